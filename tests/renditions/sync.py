"""Plays a stream with a flash and a beep each second by WHEP, and prints when each begins: "video SECONDS", "audio SECONDS".

Usage: sync.py URL. The times are those that a browser synchronizes by: RTP timestamps, mapped by the sender reports.
"""
import array
import asyncio
import sys
import urllib.request

import aioice.ice
from aiortc import RTCPeerConnection, RTCSessionDescription, rtcrtpreceiver
from aiortc.rtp import RtcpSrPacket

RATES = {"video": 90_000, "audio": 48_000}
BRIGHT, LOUD = 128, 1000
aioice.ice.get_host_addresses = lambda use_ipv4, use_ipv6: ["127.0.0.1"]
# aiortc would count from the first timestamp, and keeps the reports to itself.
rtcrtpreceiver.TimestampMapper.map = lambda _, timestamp: timestamp
handle_rtcp = rtcrtpreceiver.RTCRtpReceiver._handle_rtcp_packet
reports = {}


async def keep_report(receiver, packet):
    if isinstance(packet, RtcpSrPacket):
        reports[receiver.track.kind] = packet.sender_info
    await handle_rtcp(receiver, packet)


def onset(kind, frame):
    """Where in the frame the flash or the beep is first seen, in ticks."""
    data = bytes(frame.planes[0])
    if kind == "video":
        return 0 if data[0] > BRIGHT else None
    left = array.array("h", data)[: 2 * frame.samples : 2]
    return next((at for at, sample in enumerate(left) if abs(sample) > LOUD), None)


async def read(track):
    was_on = True
    while True:
        frame = await track.recv()
        at, report = onset(track.kind, frame), reports.get(track.kind)
        if at is not None and not was_on and report:
            ticks = (frame.pts + at - report.rtp_timestamp + 2**31) % 2**32 - 2**31
            print(track.kind, report.ntp_timestamp / 2**32 + ticks / RATES[track.kind], flush=True)
        was_on = at is not None


async def main(url):
    rtcrtpreceiver.RTCRtpReceiver._handle_rtcp_packet = keep_report
    peer = RTCPeerConnection()
    tracks = []
    peer.on("track", tracks.append)
    for kind in RATES:
        peer.addTransceiver(kind, direction="recvonly")
    await peer.setLocalDescription(await peer.createOffer())
    request = urllib.request.Request(url, peer.localDescription.sdp.encode(), {"Content-Type": "application/sdp"})
    await peer.setRemoteDescription(RTCSessionDescription(urllib.request.urlopen(request).read().decode(), "answer"))
    await asyncio.gather(*map(read, tracks))


asyncio.run(main(sys.argv[1]))
