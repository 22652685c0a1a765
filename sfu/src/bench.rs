//! Packet-path workloads for benchmarks and the instruction-count check. Not a stable API.

use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::crypto::dtls::SrtpProfile;

use crate::egress::keys::{SrtpKeys, provider};
use crate::egress::stream::{Egress, FrameOut, Identity, PayloadTypes, Stream};
use crate::egress::{ExtensionIds, Path, RtxBuffer, SendQueue, SrtpSender};
use crate::packetize::{LocalPackets, Packets};

/// Keying material for AES-256-GCM, the profile negotiated with browsers.
const MATERIAL_BYTES: usize = 88;

fn srtp() -> SrtpSender {
    let material = (0..MATERIAL_BYTES).map(|byte| byte as u8).collect();
    let keys = SrtpKeys { profile: SrtpProfile::AEAD_AES_256_GCM, material, active: false };
    match SrtpSender::new(&provider(), &keys) {
        Ok(srtp) => srtp,
        Err(_) => unreachable!("the material has the profile's length"),
    }
}

fn payloads(count: usize, bytes: usize) -> Vec<Arc<[u8]>> {
    (0..count).map(|n| Arc::from(vec![n as u8; bytes])).collect()
}

/// Sends frames to many viewers: RTP headers, SRTP and batching, without the system call.
pub struct Fanout {
    viewers: Vec<(Stream, SrtpSender, Path)>,
    packets: Arc<LocalPackets>,
    send_queue: SendQueue,
    now: Instant,
    frame: u32,
}

impl Fanout {
    /// A workload of `viewers` viewers and frames of `packets` packets, `payload_bytes` each.
    #[must_use]
    pub fn new(viewers: usize, packets: usize, payload_bytes: usize, now: Instant) -> Self {
        let viewer = |n: usize| {
            let identity = Identity {
                ssrc: n as u32,
                rtx_ssrc: Some(!(n as u32)),
                mid: String::from("0"),
                extensions: ExtensionIds { mid: Some(4), playout_delay: Some(12), transport: None },
                cname: String::from("bench"),
                rate_hz: 90_000,
            };
            let rtx_buffer = RtxBuffer::new(512, Duration::from_secs(1), 0.15);
            let destination = ([127, 0, 0, 1], n as u16).into();
            let path = Path { tcp: false, destination, from: None };
            (Stream::new(identity, 1, rtx_buffer), srtp(), path)
        };
        let mut send_queue = SendQueue::default();
        send_queue.set_segments_max(usize::MAX);
        Self {
            viewers: (0..viewers).map(viewer).collect(),
            packets: LocalPackets::new(Arc::new(Packets::of(payloads(packets, payload_bytes)))),
            send_queue,
            now,
            frame: 0,
        }
    }

    /// Writes one frame to every viewer. Returns the bytes that would be sent.
    pub fn frame(&mut self) -> usize {
        self.frame += 1;
        self.now += Duration::from_millis(33);
        let mut bytes = 0;
        for (stream, srtp, path) in &mut self.viewers {
            let mut out =
                Egress { srtp, send_queue: &mut self.send_queue, path: *path, estimator: None };
            let frame = FrameOut {
                packets: &self.packets,
                from: 0,
                time: self.frame.wrapping_mul(3_000),
                video: true,
                playout_delay: None,
                padding: 0,
            };
            let types = PayloadTypes { media: 96, rtx: Some(97), red: None };
            let mut budget = i64::MAX;
            stream.send(&mut out, &frame, types, Some(self.now), self.now, &mut budget);
            while let Some(batch) = self.send_queue.pop_udp() {
                bytes += batch.bytes().len();
                self.send_queue.recycle(batch);
            }
        }
        bytes
    }
}

/// The baseline for [`Fanout`]: SRTP encryption alone, with the same cipher.
pub struct Sealing {
    srtp: SrtpSender,
    payload: Arc<[u8]>,
    packet: Vec<u8>,
    index: u64,
}

impl Sealing {
    /// A workload of packets with `payload_bytes` of payload.
    #[must_use]
    pub fn new(payload_bytes: usize) -> Self {
        const HEADER_BYTES: usize = 12;
        let srtp = srtp();
        let packet = vec![0; HEADER_BYTES + payload_bytes + srtp.tag_bytes()];
        Self { srtp, payload: Arc::from(vec![1; payload_bytes]), packet, index: 0 }
    }

    /// Encrypts one packet.
    pub fn packet(&mut self) {
        self.index += 1;
        let header = self.packet.len() - self.payload.len() - self.srtp.tag_bytes();
        self.srtp.rtp(&mut self.packet, header, &self.payload, 1, self.index);
    }
}

/// Packetizes an H.264 access unit of length-prefixed NAL units. Returns the packet count.
#[must_use]
pub fn packetize_h264(access_unit: &[u8], payload_bytes: usize) -> usize {
    crate::packetize::h264_payloads(access_unit, payload_bytes).len()
}
