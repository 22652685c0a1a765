//! The last audio packets of a stream, from which lost ones are repaired: as blocks of a RED payload
//! (RFC 2198), or by sending the same packet again.
//!
//! Browsers negotiate no RTX for audio, so a packet is repeated under its own sequence number. It must
//! then have the same bytes, or SRTP would encrypt two texts with one key stream.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::rtx::HeaderFields;
use crate::packetize::LocalPackets;
use crate::repair::{DISTANCE_MAX, Redundancy};

/// A second of 20 ms packets, and those that the oldest of them repeats.
const PACKETS_MAX: usize = 64;
/// How often a packet is retransmitted on request.
const RESENDS_MAX: u8 = 4;
/// Opus always has a clock of 48 kHz (RFC 7587 §4.1).
const TICKS_PER_MS: u32 = 48;

/// The fields of a block's header have 14 and 10 bits.
const OFFSET_MAX: u32 = (1 << 14) - 1;
const BLOCK_BYTES_MAX: usize = (1 << 10) - 1;
const BLOCK_HEADER_BYTES: usize = 4;
const PRIMARY_HEADER_BYTES: usize = 1;

/// A set of distances back from a packet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Distances(u16);

const _: () = assert!(DISTANCE_MAX as u32 <= u16::BITS);

impl Distances {
    pub(super) fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// The oldest first.
    pub(super) fn iter(self) -> impl Iterator<Item = u64> {
        (1..=u64::from(DISTANCE_MAX))
            .rev()
            .filter(move |distance| self.0 >> (distance - 1) & 1 == 1)
    }
}

/// All that decides a packet's bytes.
#[derive(Debug)]
pub(super) struct AudioPacket {
    pub(super) packets: Arc<LocalPackets>,
    /// RTP timestamp.
    pub(super) time: u32,
    /// The payload type of Opus. That in `fields` is RED's if there are blocks.
    pub(super) codec: u8,
    pub(super) fields: HeaderFields,
    /// Id and value of the transport-wide sequence number.
    pub(super) transport: Option<(u8, u16)>,
    /// The earlier packets that its RED payload repeats.
    pub(super) blocks: Distances,
    /// Bytes of RTP padding.
    pub(super) padding: u8,
}

impl AudioPacket {
    fn primary(&self) -> &[u8] {
        self.packets.payloads.first().map_or(&[], |payload| payload)
    }

    /// `payload` with this packet's padding, whose last byte is its length (RFC 3550 §5.1).
    pub(super) fn padded<'a>(&self, payload: &'a [u8]) -> Cow<'a, [u8]> {
        let Some(zeros) = self.padding.checked_sub(1) else { return Cow::Borrowed(payload) };
        Cow::Owned([payload, &[0; u8::MAX as usize][..zeros.into()], &[self.padding]].concat())
    }
}

#[derive(Debug)]
struct Kept {
    packet: AudioPacket,
    resends: u8,
    /// The age in ticks before which its last retransmission may still be in flight.
    in_flight_until: u32,
}

/// Packets with consecutive sequence numbers.
#[derive(Debug, Default)]
pub(super) struct AudioHistory {
    kept: VecDeque<Kept>,
    /// The extended sequence number after the newest packet's.
    next: u64,
}

impl AudioHistory {
    pub(super) fn record(&mut self, sequence: u64, packet: AudioPacket) {
        if self.kept.len() == PACKETS_MAX {
            self.kept.pop_front();
        }
        self.kept.push_back(Kept { packet, resends: 0, in_flight_until: 0 });
        self.next = sequence + 1;
    }

    fn index_of(&self, sequence: u64) -> Option<usize> {
        let back = usize::try_from(self.next.checked_sub(sequence)?).ok()?;
        self.kept.len().checked_sub(back)
    }

    pub(super) fn get(&self, sequence: u64) -> Option<&AudioPacket> {
        Some(&self.kept.get(self.index_of(sequence)?)?.packet)
    }

    /// Those of the wanted packets that can go with the next one, of this time and payload.
    pub(super) fn fitting(&self, time: u32, primary: &[u8], wanted: &Redundancy) -> Distances {
        let mut bytes = PRIMARY_HEADER_BYTES + primary.len();
        let mut fitting = Distances::default();
        for distance in wanted.distances.into_iter().filter(|distance| *distance > 0) {
            let earlier = self.next.checked_sub(distance.into()).and_then(|at| self.get(at));
            let Some(earlier) = earlier else { continue };
            let (offset, size) = (time.wrapping_sub(earlier.time), earlier.primary().len());
            if (1..=OFFSET_MAX).contains(&offset)
                && size <= BLOCK_BYTES_MAX
                && bytes + BLOCK_HEADER_BYTES + size <= wanted.bytes_max
            {
                bytes += BLOCK_HEADER_BYTES + size;
                fitting.0 |= 1 << (distance - 1);
            }
        }
        fitting
    }

    /// The payload of `packet` as number `sequence`. `None` once one of its blocks is forgotten.
    pub(super) fn payload<'a>(
        &self,
        sequence: u64,
        packet: &'a AudioPacket,
    ) -> Option<Cow<'a, [u8]>> {
        if packet.blocks.is_empty() {
            return Some(Cow::Borrowed(packet.primary()));
        }
        let blocks = packet.blocks.iter().map(|distance| self.get(sequence.checked_sub(distance)?));
        let blocks: Vec<&AudioPacket> = blocks.collect::<Option<_>>()?;
        let mut payload = Vec::new();
        for block in &blocks {
            let offset = packet.time.wrapping_sub(block.time);
            let header = 1 << 31
                | u32::from(block.codec) << 24
                | offset << 10
                | block.primary().len() as u32;
            payload.extend_from_slice(&header.to_be_bytes());
        }
        payload.push(packet.codec);
        for block in blocks.into_iter().chain([packet]) {
            payload.extend_from_slice(block.primary());
        }
        Some(Cow::Owned(payload))
    }

    /// The extended sequence number of a requested packet, if it is to be sent again. Players repeat
    /// their request with every packet that arrives, so it is granted once per round trip.
    pub(super) fn grant(&mut self, sequence: u16, round_trip: Duration) -> Option<u64> {
        let back = (self.next as u16).wrapping_sub(sequence);
        let sequence = self.next.checked_sub(back.into())?;
        let (index, newest) = (self.index_of(sequence)?, self.kept.back()?.packet.time);
        let kept = self.kept.get_mut(index)?;
        let age = newest.wrapping_sub(kept.packet.time);
        if kept.resends == RESENDS_MAX || age < kept.in_flight_until {
            return None;
        }
        let round_trip_ms = u32::try_from(round_trip.as_millis()).unwrap_or(u32::MAX);
        kept.in_flight_until = age.saturating_add(round_trip_ms.saturating_mul(TICKS_PER_MS));
        kept.resends += 1;
        Some(sequence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packetize::Packets;

    const TICKS: u32 = 960;

    fn packet(time: u32, payload: &[u8]) -> AudioPacket {
        AudioPacket {
            packets: LocalPackets::new(Arc::new(Packets::of(vec![payload.into()]))),
            time,
            codec: 111,
            fields: HeaderFields { payload_type: 111, mid: false, playout_delay: None },
            transport: None,
            blocks: Distances::default(),
            padding: 0,
        }
    }

    /// Packets with these sequence numbers, each with two bytes of its number.
    fn history(sequences: std::ops::Range<u64>) -> AudioHistory {
        let mut history = AudioHistory::default();
        sequences.for_each(|at| history.record(at, packet(at as u32 * TICKS, &[at as u8; 2])));
        history
    }

    #[test]
    fn a_red_payload_has_the_oldest_block_first() {
        let (history, mut next) = (history(0..5), packet(5 * TICKS, &[5; 3]));
        next.blocks = history.fitting(
            next.time,
            next.primary(),
            &Redundancy { distances: [1, 3, 0, 0], bytes_max: 99 },
        );
        let headers = [0xef, 0x2d, 0x00, 0x02, 0xef, 0x0f, 0x00, 0x02, 0x6f];
        let expected = [&headers[..], &[2, 2, 4, 4, 5, 5, 5]].concat();
        assert_eq!(history.payload(5, &next).unwrap(), expected);
    }

    #[test]
    fn blocks_that_red_or_the_packet_cannot_hold_are_left_out() {
        let fitting = |history: &AudioHistory, time, bytes_max| {
            let wanted = Redundancy { distances: [1, 9, 4, 2], bytes_max };
            history.fitting(time, &[0; 3], &wanted).iter().collect::<Vec<_>>()
        };
        let mut history = history(0..5);
        assert_eq!(fitting(&history, 5 * TICKS, 99), [4, 2, 1], "the ninth was never sent");
        assert_eq!(fitting(&history, 5 * TICKS, 16), [4, 1], "the least useful one has no room");
        assert_eq!(fitting(&history, 21 * TICKS, 99), [1], "the others are too long ago");
        assert_eq!(fitting(&history, 0, 99), [0; 0], "the time went back");
        history.record(5, packet(5 * TICKS, &[0; 1_024]));
        assert_eq!(fitting(&history, 6 * TICKS, 9_999), [4, 2], "the first is too long");
    }

    #[test]
    fn a_packet_whose_blocks_are_forgotten_cannot_be_made_again() {
        let mut history = history(0..100);
        let wanted = Redundancy { distances: [16, 0, 0, 0], bytes_max: 99 };
        let mut red = packet(100 * TICKS, &[1]);
        red.blocks = history.fitting(red.time, red.primary(), &wanted);
        let first = history.payload(100, &red).unwrap().into_owned();
        history.record(100, red);
        for at in 101..160 {
            let again = history.payload(100, history.get(100).unwrap());
            assert_eq!(again.as_deref(), (at <= 148).then_some(&first[..]), "before {at}");
            history.record(at, packet(at as u32 * TICKS, &[0]));
        }
    }

    #[test]
    fn a_request_is_granted_once_per_round_trip_and_a_few_times_in_all() {
        let mut history = history(65_500..65_540);
        let mut granted = Vec::new();
        for at in 65_540..65_580 {
            granted.extend(history.grant(2, Duration::from_millis(80)).map(|it| (it, at - 65_540)));
            history.record(at, packet(at as u32 * TICKS, &[0]));
        }
        assert_eq!(granted, [0, 4, 8, 12].map(|after| (65_538, after)));
        for unknown in [65_515, 44, 45, 30_000] {
            assert_eq!(history.grant(unknown, Duration::ZERO), None, "{unknown}");
        }
    }
}
