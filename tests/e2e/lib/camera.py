"""An RTSP camera with a password: GStreamer's server, on the loopback port that is given."""
import sys

import gi

gi.require_version("Gst", "1.0")
gi.require_version("GstRtspServer", "1.0")
from gi.repository import GLib, Gst, GstRtspServer

Gst.init(None)
server = GstRtspServer.RTSPServer(address="127.0.0.1", service=sys.argv[1])
permissions = GstRtspServer.RTSPPermissions()
for right in ("access", "construct"):
    permissions.add_permission_for_role("user", f"media.factory.{right}", True)
PICTURE = "videotestsrc is-live=true ! video/x-raw,format=I420,width=320,height=180,framerate=30/1"
TONE = "audiotestsrc is-live=true ! audioconvert"
X264 = "x264enc speed-preset=ultrafast key-int-max=30 bitrate=300"
X265 = 'x265enc speed-preset=ultrafast bitrate=300 option-string="keyint=30:open-gop=1:bframes=2:log-level=none"'
for path, video, audio in [
    ("/main", f"{X264} tune=zerolatency ! rtph264pay", "avenc_aac ! rtpmp4gpay pt=97"),
    ("/g711", f"{X264} bframes=2 ! rtph264pay", "alawenc ! rtppcmapay"),
    ("/h265", f"{X265} ! rtph265pay", "avenc_aac ! rtpmp4apay pt=97"),
]:
    factory = GstRtspServer.RTSPMediaFactory()
    factory.set_launch(f"( {PICTURE} ! {video} name=pay0 pt=96 {TONE} ! {audio} name=pay1 )")
    factory.set_permissions(permissions)
    server.get_mount_points().add_factory(path, factory)
token = GstRtspServer.RTSPToken()
token.set_string("media.factory.role", "user")
auth = GstRtspServer.RTSPAuth()
auth.set_supported_methods(2)  # Digest.
auth.add_digest("admin", "s3#cret", token)
server.set_auth(auth)
server.attach(None)
GLib.MainLoop().run()
