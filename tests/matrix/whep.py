"""Plays by WHEP with aiortc and prints a line for each decoded frame: "video 320x180" or "audio".

Usage: whep.py URL. Starts a new session when one ends, as players do.
"""
import asyncio
import sys
import urllib.error
import urllib.request

import aioice.ice
from aiortc import RTCPeerConnection, RTCSessionDescription
from aiortc.mediastreams import MediaStreamError

RETRY_S = 1
# Loopback addresses are left out of the candidates otherwise.
aioice.ice.get_host_addresses = lambda use_ipv4, use_ipv6: ["127.0.0.1"]


async def read(track):
    while True:
        try:
            frame = await track.recv()
        except MediaStreamError:
            return
        print(f"video {frame.width}x{frame.height}" if track.kind == "video" else "audio", flush=True)


def post(url, offer):
    headers = {"Content-Type": "application/sdp"}
    request = urllib.request.Request(url, data=offer.encode(), headers=headers, method="POST")
    with urllib.request.urlopen(request, timeout=20) as answer:
        return answer.read().decode()


async def play(url):
    """One session, until its connection ends."""
    peer = RTCPeerConnection()
    ended = asyncio.Event()
    readers = []
    peer.on("track", lambda track: readers.append(asyncio.ensure_future(read(track))))

    @peer.on("connectionstatechange")
    def changed():
        print("connection:", peer.connectionState, flush=True)
        if peer.connectionState in ("failed", "closed"):
            ended.set()

    try:
        for kind in ("video", "audio"):
            peer.addTransceiver(kind, direction="recvonly")
        await peer.setLocalDescription(await peer.createOffer())
        answer = await asyncio.to_thread(post, url, peer.localDescription.sdp)
        await peer.setRemoteDescription(RTCSessionDescription(answer, "answer"))
        await ended.wait()
    finally:
        await peer.close()
        await asyncio.gather(*readers, return_exceptions=True)


async def main(url):
    while True:
        try:
            await play(url)
        except urllib.error.URLError as error:
            print("refused:", error, flush=True)
        await asyncio.sleep(RETRY_S)


asyncio.run(main(sys.argv[1]))
