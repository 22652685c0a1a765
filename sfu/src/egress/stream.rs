//! One track's RTP stream to a viewer: sequence numbers, headers, retransmissions, sender reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::WallTime;

use super::header::{ExtensionIds, Header};
use super::resend::{Again, Form, Resends, Stretch};
use super::rtcp::{self, SenderInfo};
use super::runs::{Path, Runs};
use super::seal::Sealer;
use crate::packetize::Held;

/// Size of the original sequence number that starts an RTX payload (RFC 4588 §4).
const ORIGINAL_BYTES: usize = 2;
/// Per-packet overhead charged to the pacer: IP, UDP, RTP with extensions, authentication tag.
const OVERHEAD_BYTES: usize = 80;

/// Interval of sender reports. A player cannot synchronize audio and video before the first one.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a due report may wait to be sent with a frame: a separate wake-up and system call cost
/// more than the report.
const REPORT_SLACK: Duration = Duration::from_millis(100);

/// A track's payload type, and its RTX payload type if negotiated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PayloadTypes {
    pub(crate) first: u8,
    pub(crate) resent: Option<u8>,
}

/// A stream's parameters, as negotiated in the answer.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) ssrc: u32,
    pub(crate) resent_ssrc: Option<u32>,
    pub(crate) mid: String,
    pub(crate) extensions: ExtensionIds,
    pub(crate) cname: String,
    /// RTP clock rate.
    pub(crate) rate_hz: u32,
}

/// A frame to send, possibly partly sent already.
pub(crate) struct FrameOut<'a> {
    pub(crate) packets: &'a Arc<Held>,
    /// Index of the first unsent packet.
    pub(crate) from: usize,
    /// RTP timestamp.
    pub(crate) time: u32,
    /// Video gets the marker bit on its last packet and can be retransmitted.
    pub(crate) marked: bool,
    pub(crate) keyframe: bool,
}

/// Where packets are written: the SRTP context, the send queue and the path to the viewer.
pub(crate) struct Egress<'a> {
    pub(crate) sealer: &'a mut Sealer,
    pub(crate) runs: &'a mut Runs,
    pub(crate) path: Path,
}

impl Egress<'_> {
    /// Writes a packet, encrypted under its extended sequence number. Returns the datagram's size.
    fn packet(&mut self, header: &Header<'_>, payload: &[u8], sequence: u64) -> usize {
        let header_bytes = header.bytes();
        let size = header_bytes + payload.len() + self.sealer.tag_bytes();
        let sealer = &mut *self.sealer;
        self.runs.append(self.path, size, |packet| {
            header.write(packet);
            sealer.rtp(packet, header_bytes, payload, header.ssrc, sequence);
        });
        size
    }
}

/// Counts of datagrams and their bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sent {
    pub(crate) packets: u64,
    pub(crate) bytes: u64,
}

impl Sent {
    fn add(&mut self, bytes: usize) {
        self.packets += 1;
        self.bytes += bytes as u64;
    }
}

impl std::ops::AddAssign for Sent {
    fn add_assign(&mut self, other: Self) {
        self.packets += other.packets;
        self.bytes += other.bytes;
    }
}

/// An RTP stream.
pub(crate) struct Stream {
    identity: Identity,
    /// The next extended sequence number.
    sequence: u64,
    resent_sequence: u64,
    resends: Resends,
    /// A receiver report has arrived, so the viewer knows the SSRC.
    known: bool,
    packets: u32,
    payload_bytes: u32,
    /// The last frame's RTP timestamp and the instant that it corresponds to.
    last: Option<(u32, Instant)>,
    report_at: Option<Instant>,
}

impl Stream {
    /// A stream that starts at `sequence`, with the roll-over counter of 0 that a new receiver
    /// assumes (RFC 3711 §3.3.1).
    pub(crate) fn new(identity: Identity, sequence: u16, resends: Resends) -> Self {
        Self {
            identity,
            sequence: sequence.into(),
            resent_sequence: 1,
            resends,
            known: false,
            packets: 0,
            payload_bytes: 0,
            last: None,
            report_at: None,
        }
    }

    pub(crate) fn ssrc(&self) -> u32 {
        self.identity.ssrc
    }

    /// Sends a frame's packets while `budget` is positive, and charges them to it. Returns the
    /// index of the first unsent packet. `moment` is the instant that the RTP timestamp corresponds
    /// to, or `None` if the timestamp is synthetic.
    pub(crate) fn send(
        &mut self,
        out: &mut Egress<'_>,
        frame: &FrameOut<'_>,
        types: PayloadTypes,
        moment: Option<Instant>,
        now: Instant,
        budget: &mut i64,
    ) -> (usize, Sent) {
        let payloads = &frame.packets.payloads;
        let last = payloads.len().saturating_sub(1);
        let (first, mut sent, mut bytes) = (self.sequence, Sent::default(), 0);
        let form =
            Form { payload_type: types.first, mid: !self.known, no_delay: self.no_delay(frame) };
        let mut next = frame.from;
        while let Some(payload) = payloads.get(next).filter(|_| *budget > 0) {
            let header = self.header(form, frame.time, self.sequence, frame.marked && next == last);
            sent.add(out.packet(&header, payload, self.sequence));
            *budget -= (payload.len() + OVERHEAD_BYTES) as i64;
            self.sequence += 1;
            bytes += payload.len();
            next += 1;
        }
        self.packets = self.packets.wrapping_add(sent.packets as u32);
        self.payload_bytes = self.payload_bytes.wrapping_add(bytes as u32);
        self.last = moment.map(|moment| (frame.time, moment)).or(self.last);
        self.report_at.get_or_insert(now);
        // Audio is not retransmitted: it would arrive too late.
        if frame.marked && next > frame.from {
            let apart = types.resent.filter(|_| self.identity.resent_ssrc.is_some());
            let stretch = Stretch {
                first,
                packets: Arc::clone(frame.packets),
                from: frame.from,
                count: next - frame.from,
                time: frame.time,
                again: apart
                    .map_or(Again::AsTheyWere(form), |payload_type| Again::Apart { payload_type }),
                at: now,
            };
            self.resends.record(stretch, bytes);
        }
        (next, sent)
    }

    /// Turns on or off the larger retransmission budget that keyframe-only mode needs under heavy
    /// loss.
    pub(crate) fn resend_more(&mut self, more: bool) {
        self.resends.allow_more(more);
    }

    /// Retransmits a packet if it is still buffered.
    pub(crate) fn resend(
        &mut self,
        out: &mut Egress<'_>,
        sequence: u16,
        now: Instant,
        round_trip: Duration,
    ) -> Sent {
        let mut sent = Sent::default();
        let Some((stretch, place, original)) = self.resends.take(sequence, now, round_trip) else {
            return sent;
        };
        let Some(payload) = stretch.packets.payloads.get(place) else { return sent };
        let marker = place + 1 == stretch.packets.payloads.len();
        match (stretch.again, self.identity.resent_ssrc) {
            (Again::AsTheyWere(form), _) => {
                let header = self.header(form, stretch.time, original, marker);
                sent.add(out.packet(&header, payload, original));
            }
            (Again::Apart { payload_type }, Some(ssrc)) => {
                let mut body = Vec::with_capacity(ORIGINAL_BYTES + payload.len());
                body.extend_from_slice(&(original as u16).to_be_bytes());
                body.extend_from_slice(payload);
                let form = Form { payload_type, mid: !self.known, no_delay: None };
                let header = self.header(form, stretch.time, self.resent_sequence, marker);
                let header = Header { ssrc, ..header };
                sent.add(out.packet(&header, &body, self.resent_sequence));
                self.resent_sequence += 1;
            }
            (Again::Apart { .. }, None) => {}
        }
        sent
    }

    fn header(&self, form: Form, time: u32, sequence: u64, marker: bool) -> Header<'_> {
        let mid = self.identity.extensions.mid.filter(|_| form.mid);
        Header {
            payload_type: form.payload_type,
            marker,
            sequence: sequence as u16,
            time,
            ssrc: self.identity.ssrc,
            mid: mid.map(|id| (id, self.identity.mid.as_str())),
            no_delay: form.no_delay,
        }
    }

    /// Sends a sender report if one is due.
    pub(crate) fn report(&mut self, out: &mut Egress<'_>, now: Instant, wall: WallTime) -> Sent {
        let mut sent = Sent::default();
        let Some((time, moment)) = self.last.filter(|_| self.report_at.is_some_and(|at| at <= now))
        else {
            return sent;
        };
        self.report_at = Some(now + REPORT_INTERVAL);
        let since = now.saturating_duration_since(moment).as_micros();
        let ticks = since.saturating_mul(u128::from(self.identity.rate_hz)) / 1_000_000;
        let info = SenderInfo {
            ssrc: self.identity.ssrc,
            wall,
            // RTP timestamps wrap.
            time: time.wrapping_add(ticks as u32),
            packets: self.packets,
            bytes: self.payload_bytes,
        };
        let datagram = out.sealer.rtcp(&rtcp::report(&info, &self.identity.cname));
        out.runs.push(out.path, &datagram);
        sent.add(datagram.len());
        sent
    }

    /// The deadline for calling [`Self::report`].
    pub(crate) fn report_at(&self) -> Option<Instant> {
        self.report_at.map(|at| at + REPORT_SLACK)
    }

    /// Records that a receiver report for this stream has arrived.
    pub(crate) fn acknowledged(&mut self) {
        self.known = true;
    }

    fn no_delay(&self, frame: &FrameOut<'_>) -> Option<u8> {
        self.identity.extensions.playout_delay.filter(|_| frame.keyframe && frame.marked)
    }
}
