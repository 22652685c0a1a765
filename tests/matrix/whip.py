"""Publishes a test pattern and a tone by WHIP with GStreamer's webrtcbin, as its whipsink does.

Usage: whip.py URL WIDTH HEIGHT FPS; ends the session when it is terminated.
"""
import signal
import sys
import urllib.error
import urllib.parse
import urllib.request

import gi

gi.require_version("Gst", "1.0")
gi.require_version("GstSdp", "1.0")
gi.require_version("GstWebRTC", "1.0")
from gi.repository import GLib, Gst, GstSdp, GstWebRTC  # noqa: E402

PIPELINE = """
    webrtcbin name=rtc bundle-policy=max-bundle
    videotestsrc is-live=true pattern=ball ! video/x-raw,width={width},height={height},framerate={fps}/1
    ! x264enc tune=zerolatency speed-preset=ultrafast key-int-max={keyframes} bitrate=400 threads=1
    ! video/x-h264,profile=constrained-baseline ! rtph264pay config-interval=-1 aggregate-mode=zero-latency
    ! application/x-rtp,media=video,encoding-name=H264,payload=96 ! rtc.
    audiotestsrc is-live=true volume=0.1 ! audio/x-raw,rate=48000,channels=2 ! opusenc ! rtpopuspay
    ! application/x-rtp,media=audio,encoding-name=OPUS,payload=97 ! rtc.
"""


class Publisher:
    """One session, from the offer to its end."""

    def __init__(self, url, width, height, fps):
        self.url = url
        self.session = None
        self.offered = False
        self.error = None
        self.loop = GLib.MainLoop()
        self.pipeline = Gst.parse_launch(
            PIPELINE.format(width=width, height=height, fps=fps, keyframes=2 * int(fps)))
        self.rtc = self.pipeline.get_by_name("rtc")
        # Keep a reference: GStreamer 1.22 returns the agent without adding one.
        self.agent = self.rtc.get_property("ice-agent")
        # Loopback is left out of the candidates otherwise.
        self.agent.emit("add-local-ip-address", "127.0.0.1")
        self.rtc.connect("on-negotiation-needed", self.make_offer)
        self.rtc.connect("notify::ice-gathering-state", self.gathered)
        self.rtc.connect("notify::connection-state", self.connection_changed)

    def make_offer(self, rtc):
        rtc.emit("create-offer", None, Gst.Promise.new_with_change_func(self.offer_created))

    def offer_created(self, promise):
        # The offer lives as long as the reply.
        reply = promise.get_reply()
        self.rtc.emit("set-local-description", reply.get_value("offer"), Gst.Promise.new())

    def gathered(self, *_):
        complete = GstWebRTC.WebRTCICEGatheringState.COMPLETE
        if not self.offered and self.rtc.get_property("ice-gathering-state") == complete:
            self.offered = True
            GLib.idle_add(self.post)

    def post(self):
        """Sends the offer, which has all candidates."""
        offer = self.rtc.get_property("local-description").sdp.as_text()
        request = urllib.request.Request(
            self.url, data=offer.encode(), headers={"Content-Type": "application/sdp"}, method="POST")
        try:
            answer = urllib.request.urlopen(request, timeout=10)
        except urllib.error.HTTPError as error:
            return self.end(f"refused: {error.code} {error.read().decode()}")
        self.session = urllib.parse.urljoin(self.url, answer.headers["Location"])
        _, sdp = GstSdp.SDPMessage.new()
        GstSdp.sdp_message_parse_buffer(answer.read(), sdp)
        answer = GstWebRTC.WebRTCSessionDescription.new(GstWebRTC.WebRTCSDPType.ANSWER, sdp)
        self.rtc.emit("set-remote-description", answer, Gst.Promise.new())

    def connection_changed(self, *_):
        state = self.rtc.get_property("connection-state")
        print("connection:", state.value_nick, flush=True)
        if state == GstWebRTC.WebRTCPeerConnectionState.FAILED:
            self.end("the connection failed")

    def end(self, error=None):
        self.error = error
        self.loop.quit()

    def run(self):
        for number in (signal.SIGINT, signal.SIGTERM):
            GLib.unix_signal_add(GLib.PRIORITY_DEFAULT, number, self.end)
        self.pipeline.set_state(Gst.State.PLAYING)
        self.loop.run()
        if self.session:
            urllib.request.urlopen(urllib.request.Request(self.session, method="DELETE"), timeout=5)
        self.pipeline.set_state(Gst.State.NULL)
        return self.error


Gst.init(None)
sys.exit(Publisher(*sys.argv[1:]).run())
