//! RTP and RTCP packets (RFC 3550), and one track's sequence of them.

use std::collections::BTreeMap;

use bytes::Bytes;
use headwater_media::WallTime;
use headwater_media::time::widen;

const HEADER_BYTES: usize = 12;
const SENDER_REPORT: u8 = 200;
/// By UDP, a missing packet is waited for this long, or until so many later ones have come.
const REORDER_MICROS: i64 = 100_000;
const REORDER_PACKETS: usize = 256;
/// A sequence number that is further behind has started anew.
const LATE_PACKETS_MAX: i64 = 100;
/// Another SSRC takes over once the track's own has been silent for so many of its frames.
const STRANGER_FRAMES: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct Packet {
    pub(super) marker: bool,
    pub(super) payload_type: u8,
    sequence: u16,
    pub(super) timestamp: u32,
    ssrc: u32,
    pub(super) payload: Bytes,
}

/// Whether a packet is RTCP, whatever its port or channel (RFC 5761 §4).
pub(super) fn is_rtcp(packet: &[u8]) -> bool {
    matches!(packet, [_, SENDER_REPORT..=207, ..])
}

fn word(bytes: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_be_bytes(*bytes.get(at..)?.first_chunk()?))
}

impl Packet {
    pub(super) fn parse(bytes: &Bytes) -> Option<Self> {
        let [first @ 0x80..=0xbf, second, high, low, ..] = bytes[..] else { return None };
        let mut start = HEADER_BYTES + 4 * usize::from(first & 15);
        if first & 0x10 != 0 {
            start += 4 + 4 * (word(bytes, start)? & 0xffff) as usize;
        }
        let padding = if first & 0x20 == 0 { 0 } else { usize::from(*bytes.last()?) };
        // Some cameras set the bit without padding.
        let end =
            bytes.len().checked_sub(padding).filter(|end| *end >= start).unwrap_or(bytes.len());
        Some(Self {
            marker: second & 0x80 != 0,
            payload_type: second & 0x7f,
            sequence: u16::from_be_bytes([high, low]),
            timestamp: word(bytes, 4)?,
            ssrc: word(bytes, 8)?,
            payload: (start <= end).then(|| bytes.slice(start..end))?,
        })
    }
}

/// The NTP time in microseconds, and the RTP timestamp, of the sender report in a compound packet.
pub(super) fn sender_report(mut compound: &[u8]) -> Option<(i64, u32)> {
    while *compound.get(1)? != SENDER_REPORT {
        compound = compound.get(4 + 4 * (word(compound, 0)? & 0xffff) as usize..)?;
    }
    let (seconds, fraction) = (i64::from(word(compound, 8)?), i64::from(word(compound, 12)?));
    Some((seconds * 1_000_000 + ((fraction * 1_000_000) >> 32), word(compound, 16)?))
        .filter(|(ntp, _)| *ntp > 0)
}

/// A receiver report without blocks, and a name: some cameras end a session that sends none.
pub(super) const RECEIVER_REPORT: &[u8] =
    b"\x80\xc9\0\x01HdWr\x81\xca\0\x04HdWr\x01\x09headwater\0";

/// What lies between a packet and the one before it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Before {
    Nothing,
    Loss,
    /// The sender has started anew, with another clock.
    Restart,
}

/// Puts one track's packets in order, and keeps out those of other senders.
#[derive(Default)]
pub(super) struct Sequence {
    /// Packets may overtake each other, as by UDP.
    reorders: bool,
    ssrc: Option<u32>,
    next: Option<i64>,
    waiting: BTreeMap<i64, (WallTime, Packet)>,
    /// The packets of other SSRCs since the last of ours.
    strangers: Vec<Packet>,
}

impl Sequence {
    pub(super) fn new(reorders: bool) -> Self {
        Self { reorders, ..Self::default() }
    }

    /// Appends the packets that are due to `out`.
    pub(super) fn push(&mut self, packet: Packet, now: WallTime, out: &mut Vec<(Before, Packet)>) {
        if *self.ssrc.get_or_insert(packet.ssrc) != packet.ssrc {
            return self.push_stranger(packet, out);
        }
        self.strangers.clear();
        let number = widen(packet.sequence.into(), 16, self.next);
        let next = *self.next.get_or_insert(number);
        if !self.reorders || number == next || number < next - LATE_PACKETS_MAX {
            // Some cameras never count.
            let is_next = number == next || !self.reorders && number == next - 1;
            if !is_next {
                self.waiting.clear();
            }
            out.push((if is_next { Before::Nothing } else { Before::Loss }, packet));
            self.next = Some(number + 1);
        } else if number > next {
            self.waiting.insert(number, (now, packet));
        }
        while let Some((&number, (since, _))) = self.waiting.first_key_value() {
            let is_next = self.next == Some(number);
            if !is_next
                && now.micros_since(*since) < REORDER_MICROS
                && self.waiting.len() < REORDER_PACKETS
            {
                break;
            }
            let before = if is_next { Before::Nothing } else { Before::Loss };
            out.extend(self.waiting.pop_first().map(|(_, (_, packet))| (before, packet)));
            self.next = Some(number + 1);
        }
    }

    /// A new SSRC whose numbers go on is the same sender. Any other may be a stale session's, whose
    /// frames come between ours.
    fn push_stranger(&mut self, packet: Packet, out: &mut Vec<(Before, Packet)>) {
        if self.next.is_some_and(|next| next as u16 == packet.sequence) {
            (self.ssrc, self.next) = (Some(packet.ssrc), self.next.map(|next| next + 1));
            return out.push((Before::Nothing, packet));
        }
        let (ssrc, sequence) = (packet.ssrc, packet.sequence);
        self.strangers.push(packet);
        let frames = self.strangers.chunk_by(|one, other| one.timestamp == other.timestamp).count();
        if frames < STRANGER_FRAMES && self.strangers.len() < 4 * REORDER_PACKETS {
            return;
        }
        (self.ssrc, self.next) = (Some(ssrc), Some(i64::from(sequence) + 1));
        self.waiting.clear();
        let own = self.strangers.drain(..).filter(|packet| packet.ssrc == ssrc);
        out.extend(
            std::iter::once(Before::Restart).chain(std::iter::repeat(Before::Nothing)).zip(own),
        );
    }
}
