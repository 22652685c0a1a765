//! Packets on the wire (draft-sharabayko-srt-01 §3).

use std::borrow::Cow;

pub(super) const HEADER_BYTES: usize = 16;
/// Largest payload: the Ethernet MTU minus the IPv4, UDP and SRT headers.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 1_500 - 20 - 8 - HEADER_BYTES;
/// Larger datagrams are discarded.
const DATAGRAM_BYTES_MAX: usize = 1_500;

pub(super) const HANDSHAKE: u16 = 0;
pub(super) const KEEP_ALIVE: u16 = 1;
pub(super) const ACK: u16 = 2;
pub(super) const NAK: u16 = 3;
pub(super) const SHUTDOWN: u16 = 5;
pub(super) const ACK_ACK: u16 = 6;
pub(super) const DROP_REQUEST: u16 = 7;
/// SRT extension messages, distinguished by subtype.
pub(super) const EXTENDED: u16 = 0x7fff;

const CONTROL: u32 = 1 << 31;
const NUMBER_MASK: u32 = (1 << 31) - 1;
/// The packet is a whole message.
const SOLO: u32 = 0b11 << 30;
const KEY_SHIFT: u32 = 27;
const RESENT: u32 = 1 << 26;
const MESSAGE_MASK: u32 = RESENT - 1;
/// In a NAK: this word starts a range and the next word ends it.
const RANGE: u32 = 1 << 31;

/// Truncates an unwrapped sequence number to the 31 bits on the wire.
pub(super) fn wire_number(number: i64) -> u32 {
    number as u32 & NUMBER_MASK
}

/// Unwraps a 31-bit sequence number to the value nearest to `near`.
pub(super) fn widen_number(wire: u32, near: i64) -> i64 {
    let difference = wire.wrapping_sub(near as u32) << 1;
    near + i64::from(difference as i32 >> 1)
}

/// The big-endian word at this index.
pub(super) fn word(bytes: &[u8], index: usize) -> Option<u32> {
    bytes.get(index * 4..)?.first_chunk().map(|bytes| u32::from_be_bytes(*bytes))
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Packet<'a> {
    Data(Data<'a>),
    Control(Control<'a>),
}

/// A data packet (§3.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Data<'a> {
    pub(super) number: u32,
    pub(super) message: u32,
    /// The payload's key: 0 none, 1 even, 2 odd.
    pub(super) key: u8,
    pub(super) resent: bool,
    pub(super) timestamp: u32,
    pub(super) payload: &'a [u8],
}

/// A control packet (§3.2).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Control<'a> {
    pub(super) kind: u16,
    pub(super) subtype: u16,
    /// The type-specific word of the header.
    pub(super) info: u32,
    pub(super) timestamp: u32,
    pub(super) body: Cow<'a, [u8]>,
}

/// Returns the destination socket id and the packet; `None` if malformed.
pub(super) fn parse(datagram: &[u8]) -> Option<(u32, Packet<'_>)> {
    if datagram.len() > DATAGRAM_BYTES_MAX {
        return None;
    }
    let (header, body) = datagram.split_at_checked(HEADER_BYTES)?;
    let [first, info, timestamp, destination] = [0, 1, 2, 3].map(|at| word(header, at));
    let (first, info, timestamp) = (first?, info?, timestamp?);
    let packet = if first & CONTROL == 0 {
        Packet::Data(Data {
            number: first,
            message: info & MESSAGE_MASK,
            key: (info >> KEY_SHIFT) as u8 & 0b11,
            resent: info & RESENT != 0,
            timestamp,
            payload: body,
        })
    } else {
        Packet::Control(Control {
            kind: (first >> 16) as u16 & 0x7fff,
            subtype: first as u16,
            info,
            timestamp,
            body: Cow::Borrowed(body),
        })
    };
    Some((destination?, packet))
}

impl Data<'_> {
    /// Encodes the header.
    pub(super) fn header(&self, destination: u32) -> [u8; HEADER_BYTES] {
        let resent = if self.resent { RESENT } else { 0 };
        let info = SOLO | u32::from(self.key) << KEY_SHIFT | resent | self.message & MESSAGE_MASK;
        header([self.number & NUMBER_MASK, info, self.timestamp, destination])
    }

    pub(super) fn encode(&self, destination: u32) -> Vec<u8> {
        let mut datagram = Vec::with_capacity(HEADER_BYTES + self.payload.len());
        datagram.extend(self.header(destination));
        datagram.extend(self.payload);
        datagram
    }
}

fn header(words: [u32; 4]) -> [u8; HEADER_BYTES] {
    let mut bytes = [0; HEADER_BYTES];
    for (target, word) in bytes.as_chunks_mut().0.iter_mut().zip(words) {
        *target = word.to_be_bytes();
    }
    bytes
}

/// The associated data for AES-GCM: the header without the retransmission flag.
pub(super) fn authenticated(datagram: &[u8]) -> [u8; HEADER_BYTES] {
    let mut header = datagram.first_chunk().copied().unwrap_or_default();
    header[4] &= !(RESENT.to_be_bytes()[0]);
    header
}

impl<'a> Control<'a> {
    pub(super) fn new(kind: u16, info: u32, body: impl Into<Cow<'a, [u8]>>) -> Self {
        Self { kind, subtype: 0, info, timestamp: 0, body: body.into() }
    }

    pub(super) fn extended(subtype: u16, body: impl Into<Cow<'a, [u8]>>) -> Self {
        Self { subtype, ..Self::new(EXTENDED, 0, body) }
    }

    pub(super) fn encode(&self, timestamp: u32, destination: u32) -> Vec<u8> {
        let first = CONTROL | u32::from(self.kind) << 16 | u32::from(self.subtype);
        let mut datagram = Vec::with_capacity(HEADER_BYTES + self.body.len().max(4));
        datagram.extend(header([first, self.info, timestamp, destination]));
        datagram.extend(&*self.body);
        if self.body.is_empty() {
            // libsrt 1.5.4 and later ignore a shutdown, a keep-alive or an ACKACK without a body.
            datagram.extend([0; 4]);
        }
        datagram
    }
}

/// The body of an ACK (§3.2.4).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Ack {
    /// Sequence number after the last acknowledged packet.
    pub(super) next: u32,
    /// Absent in a light ACK.
    pub(super) state: Option<AckState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct AckState {
    /// Round-trip time and its variance in microseconds.
    pub(super) rtt: u32,
    pub(super) rtt_variation: u32,
    /// Free receive buffer in packets.
    pub(super) room: u32,
    /// Receive rate and link capacity in packets per second, then receive rate in bytes per second.
    pub(super) rates: [u32; 3],
}

impl Ack {
    pub(super) fn parse(body: &[u8]) -> Option<Self> {
        let next = word(body, 0)? & NUMBER_MASK;
        let rate = |at| word(body, at).unwrap_or(0);
        let state = match (word(body, 1), word(body, 2), word(body, 3)) {
            (Some(rtt), Some(rtt_variation), Some(room)) => {
                Some(AckState { rtt, rtt_variation, room, rates: [rate(4), rate(5), rate(6)] })
            }
            _ => None,
        };
        Some(Self { next, state })
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let mut words = vec![self.next];
        if let Some(state) = self.state {
            words.extend([state.rtt, state.rtt_variation, state.room]);
            words.extend(state.rates);
        }
        words.into_iter().flat_map(u32::to_be_bytes).collect()
    }
}

/// The inclusive ranges in a NAK (§3.2.5, appendix A).
pub(super) fn nak_ranges(body: &[u8]) -> impl Iterator<Item = (u32, u32)> {
    let mut at = 0;
    std::iter::from_fn(move || {
        let first = word(body, at)?;
        at += 1;
        if first & RANGE == 0 {
            return Some((first, first));
        }
        let last = word(body, at)?;
        at += 1;
        Some((first & NUMBER_MASK, last & NUMBER_MASK))
    })
}

/// Encodes ranges into as many NAK bodies as needed.
pub(super) fn naks(ranges: &[(i64, i64)]) -> impl Iterator<Item = Vec<u8>> {
    const RANGES_MAX: usize = PAYLOAD_BYTES_MAX / 8;
    ranges.chunks(RANGES_MAX).map(|ranges| {
        let mut body = Vec::with_capacity(ranges.len() * 8);
        for (first, last) in ranges {
            let more = if last > first { RANGE } else { 0 };
            body.extend((wire_number(*first) | more).to_be_bytes());
            if last > first {
                body.extend(wire_number(*last).to_be_bytes());
            }
        }
        body
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_data_packet_round_trips() {
        let data = Data {
            number: 0x7fff_fffe,
            message: 0x03ff_ffff,
            key: 2,
            resent: true,
            timestamp: u32::MAX,
            payload: b"ts",
        };
        let datagram = data.encode(9);
        assert_eq!(parse(&datagram), Some((9, Packet::Data(data))));
        let first = Data { resent: false, ..data };
        assert_eq!(authenticated(&datagram), first.header(9));
    }

    #[test]
    fn control_packets_have_a_body() {
        let datagram = Control::new(SHUTDOWN, 0, vec![]).encode(7, 9);
        assert_eq!(datagram.len(), HEADER_BYTES + 4);
        let Some((9, Packet::Control(control))) = parse(&datagram) else { panic!() };
        assert_eq!((control.kind, control.timestamp), (SHUTDOWN, 7));
    }

    #[test]
    fn sequence_numbers_wrap_only_on_the_wire() {
        let near = (1 << 31) - 5;
        for number in [near - 1_000, near, near + 4, near + 5, near + 1_000] {
            assert_eq!(widen_number(wire_number(number), near), number);
        }
    }

    #[test]
    fn naks_round_trip_and_fit_a_packet() {
        let ranges = [(1, 1), ((1 << 31) - 1, 1 << 31), (7, 9)];
        let body = naks(&ranges).next().unwrap();
        let read: Vec<_> = nak_ranges(&body).collect();
        assert_eq!(read, [(1, 1), ((1 << 31) - 1, 0), (7, 9)]);
        let many: Vec<_> = (0..1_000).map(|at| (at * 4, at * 4 + 1)).collect();
        assert!(naks(&many).all(|body| body.len() <= PAYLOAD_BYTES_MAX));
        assert_eq!(naks(&many).map(|body| nak_ranges(&body).count()).sum::<usize>(), 1_000);
    }
}
