//! A plain RTP publisher (RFC 3550): H.264 (RFC 6184, packetization mode 1) to one port, Opus (RFC
//! 7587) to the next even one. There is no feedback, so keyframes are sent at a fixed interval.
#![allow(clippy::disallowed_methods, reason = "driver: reads clocks, waits")]

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Instant;

use anyhow::Context as _;
use tokio::net::UdpSocket;

use super::{Schedule, Task};
use crate::counters::add;
use crate::source::Item;

/// Video payload type.
pub const VIDEO_TYPE: u8 = 96;
/// Audio payload type.
pub const AUDIO_TYPE: u8 = 111;
/// Offset from the video port to the audio port; the port between is for the video's RTCP.
pub const AUDIO_PORT: u16 = 2;
/// Maximum payload of a packet: leaves room for what WebRTC adds.
const PAYLOAD_MAX: usize = 1_150;
/// Fragment type (RFC 6184 §5.8), and its start and end flags.
const FU_A: u8 = 28;
const FU_START: u8 = 0x80;
const FU_END: u8 = 0x40;

/// Publishes until the task is stopped.
///
/// # Errors
/// The address is invalid.
pub(super) async fn run(task: &mut Task) -> anyhow::Result<()> {
    let stream = &task.stream;
    let video: SocketAddr =
        stream.address.parse().with_context(|| format!("{} is not IP:PORT", stream.address))?;
    let audio = SocketAddr::new(video.ip(), video.port() + AUDIO_PORT);
    let mut video = Sender::new(video, VIDEO_TYPE, stream.number).await?;
    let mut audio = Sender::new(audio, AUDIO_TYPE, stream.number).await?;
    let mut schedule = Schedule::start(task);
    while !task.is_stopped() {
        while let Some(item) = schedule.take(Instant::now()) {
            match item {
                Item::Video(unit) => {
                    add(&task.counters.frames, 1);
                    let bytes = unit.units.iter().map(|unit| unit.len() as u64).sum();
                    add(&task.counters.bytes, bytes);
                    let last = unit.units.len().saturating_sub(1);
                    for (index, nal) in unit.units.iter().enumerate() {
                        let parts = fragments(nal);
                        let end = parts.len().saturating_sub(1);
                        for (part, payload) in parts.iter().enumerate() {
                            video.send(unit.pts, index == last && part == end, payload).await;
                        }
                    }
                }
                Item::Audio { pts, packet } => audio.send(pts, false, packet).await,
            }
        }
        tokio::select! {
            () = tokio::time::sleep_until(schedule.due().into()) => {}
            () = task.stopped() => {}
        }
    }
    Ok(())
}

/// Sender of one RTP stream.
struct Sender {
    socket: UdpSocket,
    payload_type: u8,
    ssrc: u32,
    number: u16,
}

impl Sender {
    async fn new(to: SocketAddr, payload_type: u8, stream: u32) -> anyhow::Result<Self> {
        let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).await?;
        socket.connect(to).await.with_context(|| format!("there is no route to {to}"))?;
        let ssrc = (stream << 8) | u32::from(payload_type);
        Ok(Self { socket, payload_type, ssrc, number: 0 })
    }

    /// Sends a packet. `marker` is set on a frame's last packet.
    async fn send(&mut self, time: u64, marker: bool, payload: &[u8]) {
        let mut packet = vec![0x80, self.payload_type | (u8::from(marker) << 7)];
        packet.extend_from_slice(&self.number.to_be_bytes());
        // RTP timestamps wrap.
        packet.extend_from_slice(&(time as u32).to_be_bytes());
        packet.extend_from_slice(&self.ssrc.to_be_bytes());
        packet.extend_from_slice(payload);
        self.number = self.number.wrapping_add(1);
        // The port may be closed while the server starts. RTP has no connection, so sending goes
        // on.
        let _ = self.socket.send(&packet).await;
    }
}

/// Splits a NAL unit into packet payloads: the unit itself, or fragments of equal length.
fn fragments(unit: &[u8]) -> Vec<Vec<u8>> {
    let Some((header, body)) = unit.split_first() else { return Vec::new() };
    if unit.len() <= PAYLOAD_MAX {
        return vec![unit.to_vec()];
    }
    let count = body.len().div_ceil(PAYLOAD_MAX - 2);
    let parts = body.chunks(body.len().div_ceil(count));
    let last = parts.len() - 1;
    let fragment = |(index, part): (usize, &[u8])| {
        let start = if index == 0 { FU_START } else { 0 };
        let end = if index == last { FU_END } else { 0 };
        let mut payload = vec![(header & 0xe0) | FU_A, start | end | (header & 0x1f)];
        payload.extend_from_slice(part);
        payload
    };
    parts.enumerate().map(fragment).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_can_be_reassembled_from_its_fragments() {
        for size in [1, PAYLOAD_MAX, PAYLOAD_MAX + 1, 10_000] {
            let unit: Vec<_> =
                [0x65].into_iter().chain((1..size).map(|n| (n % 251) as u8)).collect();
            let parts = fragments(&unit);
            assert!(parts.iter().all(|part| part.len() <= PAYLOAD_MAX));
            let [first, .., last] = &*parts else {
                assert_eq!(parts, [unit]);
                continue;
            };
            assert_eq!((first[0], first[1], last[1]), (0x7c, 0x85, 0x45));
            let header = (first[0] & 0xe0) | (first[1] & 0x1f);
            let body = parts.iter().flat_map(|part| part[2..].to_vec());
            assert_eq!([header].into_iter().chain(body).collect::<Vec<_>>(), unit);
        }
    }
}
