//! One track's RTP stream to a viewer: sequence numbers, headers, retransmissions, sender reports.

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::WallTime;

use super::audio::{AudioHistory, AudioPacket, Distances};
use super::header::{ExtensionIds, Header};
use super::playout_delay::PlayoutDelay;
use super::rtcp::{self, SenderInfo};
use super::rtx::{HeaderFields, Retransmission, RtxBuffer, SentRange};
use super::send_queue::{Path, SendQueue};
use super::srtp::SrtpSender;
use crate::bandwidth::Estimator;
use crate::packetize::LocalPackets;
use crate::repair::Redundancy;

/// Size of the original sequence number that starts an RTX payload (RFC 4588 §4).
const OSN_BYTES: usize = 2;
/// Per-packet overhead charged to the pacer: IP, UDP, RTP with extensions, authentication tag.
const OVERHEAD_BYTES: usize = 80;

/// Interval of sender reports. A player cannot synchronize audio and video before the first one.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a due report may wait to be sent with a frame: a separate wake-up and system call cost
/// more than the report.
const REPORT_SLACK: Duration = Duration::from_millis(100);

/// A loss is noticed with the next frame, so its first request arrives within a round trip and this.
const FIRST_REQUEST_SLACK: Duration = Duration::from_millis(60);

/// A track's payload type, and those of RTX and RED if negotiated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PayloadTypes {
    pub(crate) media: u8,
    pub(crate) rtx: Option<u8>,
    pub(crate) red: Option<u8>,
}

/// A stream's parameters, as negotiated in the answer.
#[derive(Clone, Debug)]
pub(crate) struct Identity {
    pub(crate) ssrc: u32,
    pub(crate) rtx_ssrc: Option<u32>,
    pub(crate) mid: String,
    pub(crate) extensions: ExtensionIds,
    pub(crate) cname: String,
    /// RTP clock rate.
    pub(crate) rate_hz: u32,
}

/// A frame to send, possibly partly sent already.
pub(crate) struct FrameOut<'a> {
    pub(crate) packets: &'a Arc<LocalPackets>,
    /// Index of the first unsent packet.
    pub(crate) from: usize,
    /// RTP timestamp.
    pub(crate) time: u32,
    /// Video is paced, and gets the marker bit on its last packet.
    pub(crate) video: bool,
    /// Set on video keyframes, and when it has changed. Players keep it until the next.
    pub(crate) playout_delay: Option<PlayoutDelay>,
    /// Bytes of RTP padding for an audio packet.
    pub(crate) padding: u8,
}

/// Where packets are written: the SRTP context, the send queue and the path to the viewer.
pub(crate) struct Egress<'a> {
    pub(crate) srtp: &'a mut SrtpSender,
    pub(crate) send_queue: &'a mut SendQueue,
    pub(crate) path: Path,
    /// Numbers the packets, if the viewer sends transport-wide feedback.
    pub(crate) estimator: Option<&'a mut Estimator>,
}

impl Egress<'_> {
    /// The next transport-wide number with the id of its extension, if that was negotiated.
    fn number(
        &mut self,
        id: Option<u8>,
        payload: &[u8],
        is_audio: bool,
        now: Instant,
    ) -> Option<(u8, u16)> {
        Some((id?, self.estimator.as_mut()?.sent(payload.len() + OVERHEAD_BYTES, is_audio, now)))
    }

    /// Writes a packet, encrypted under its extended sequence number. Returns the datagram's size.
    fn packet(&mut self, header: &Header<'_>, payload: &[u8], sequence: u64) -> usize {
        let header_bytes = header.bytes();
        let size = header_bytes + payload.len() + self.srtp.tag_bytes();
        let srtp = &mut *self.srtp;
        self.send_queue.append(self.path, size, |packet| {
            header.write(packet);
            srtp.rtp(packet, header_bytes, payload, header.ssrc, sequence);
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
    rtx_sequence: u64,
    rtx_buffer: RtxBuffer,
    /// Kept only for a viewer that may request audio again, or that has had loss.
    audio: Option<AudioHistory>,
    redundancy: Redundancy,
    /// A receiver report has arrived, so the viewer knows the SSRC.
    ssrc_known: bool,
    packets: u32,
    payload_bytes: u32,
    /// The last frame's RTP timestamp and the instant that it corresponds to.
    last: Option<(u32, Instant)>,
    report_at: Option<Instant>,
}

impl Stream {
    /// A stream that starts at `sequence`, with the roll-over counter of 0 that a new receiver
    /// assumes (RFC 3711 §3.3.1).
    pub(crate) fn new(identity: Identity, sequence: u16, rtx_buffer: RtxBuffer) -> Self {
        Self {
            identity,
            sequence: sequence.into(),
            rtx_sequence: 1,
            rtx_buffer,
            audio: None,
            redundancy: Redundancy::default(),
            ssrc_known: false,
            packets: 0,
            payload_bytes: 0,
            last: None,
            report_at: None,
        }
    }

    pub(crate) fn ssrc(&self) -> u32 {
        self.identity.ssrc
    }

    /// Keeps audio from now on, so that it can be sent again.
    pub(crate) fn keep_audio(&mut self) {
        self.audio.get_or_insert_default();
    }

    /// Sets which earlier audio packets go with each new one.
    pub(crate) fn set_redundancy(&mut self, redundancy: Redundancy) {
        if !redundancy.is_off() {
            self.keep_audio();
        }
        self.redundancy = redundancy;
    }

    /// Sets the share of the video's bytes that may be retransmitted.
    pub(crate) fn set_rtx_ratio(&mut self, ratio: f32) {
        self.rtx_buffer.set_ratio(ratio);
    }

    /// Sends a frame; of video, as many packets as `budget` allows, which they are charged to.
    /// Returns the index of the first unsent packet. `capture_at` is the instant that the RTP
    /// timestamp corresponds to, or `None` if the timestamp is synthetic.
    pub(crate) fn send(
        &mut self,
        out: &mut Egress<'_>,
        frame: &FrameOut<'_>,
        types: PayloadTypes,
        capture_at: Option<Instant>,
        now: Instant,
        budget: &mut i64,
    ) -> (usize, Sent) {
        self.last = capture_at.map(|capture_at| (frame.time, capture_at)).or(self.last);
        self.report_at.get_or_insert(now);
        let fields = HeaderFields {
            payload_type: types.media,
            mid: !self.ssrc_known,
            playout_delay: self.identity.extensions.playout_delay.zip(frame.playout_delay),
        };
        if frame.video {
            return self.send_video(out, frame, fields, types.rtx, now, budget);
        }
        // Audio is not paced: it is small and would be delayed behind video.
        (frame.packets.payloads.len(), self.send_audio(out, frame, fields, types.red, now))
    }

    fn send_video(
        &mut self,
        out: &mut Egress<'_>,
        frame: &FrameOut<'_>,
        fields: HeaderFields,
        rtx: Option<u8>,
        now: Instant,
        budget: &mut i64,
    ) -> (usize, Sent) {
        let payloads = &frame.packets.payloads;
        let last = payloads.len().saturating_sub(1);
        let (first, mut sent, mut bytes) = (self.sequence, Sent::default(), 0);
        let rtx = rtx.filter(|_| self.identity.rtx_ssrc.is_some());
        // An identical retransmission cannot have a new number.
        let transport = self.identity.extensions.transport.filter(|_| rtx.is_some());
        let mut next = frame.from;
        while let Some(payload) = payloads.get(next).filter(|_| *budget > 0) {
            let header = self.header(fields, frame.time, self.sequence, next == last);
            let header = Header { transport: out.number(transport, payload, false, now), ..header };
            sent.add(out.packet(&header, payload, self.sequence));
            *budget -= (payload.len() + OVERHEAD_BYTES) as i64;
            self.sequence += 1;
            bytes += payload.len();
            next += 1;
        }
        self.count(sent.packets, bytes);
        if next > frame.from {
            let range = SentRange {
                first,
                packets: Arc::clone(frame.packets),
                from: frame.from,
                count: next - frame.from,
                time: frame.time,
                mode: rtx.map_or(Retransmission::Identical(fields), |payload_type| {
                    Retransmission::Rtx { payload_type }
                }),
                at: now,
            };
            self.rtx_buffer.record(range, bytes);
        }
        (next, sent)
    }

    /// Sends an audio packet with its redundancy: inside it by RED, or else as earlier packets again.
    fn send_audio(
        &mut self,
        out: &mut Egress<'_>,
        frame: &FrameOut<'_>,
        fields: HeaderFields,
        red: Option<u8>,
        now: Instant,
    ) -> Sent {
        let mut sent = Sent::default();
        let Some(primary) = frame.packets.payloads.first() else { return sent };
        let (sequence, time) = (self.sequence, frame.time);
        let history = self.audio.as_ref().filter(|_| !self.redundancy.is_off());
        let earlier = history.map(|history| history.fitting(time, primary, &self.redundancy));
        let earlier = earlier.unwrap_or_default();
        let red = red.filter(|_| !earlier.is_empty());
        let blocks = red.map_or(Distances::default(), |_| earlier);
        let codec = fields.payload_type;
        let fields = HeaderFields { payload_type: red.unwrap_or(codec), ..fields };
        // Redundancy changes the size anyway.
        let padding = if earlier.is_empty() { frame.padding } else { 0 };
        let packets = Arc::clone(frame.packets);
        let mut packet =
            AudioPacket { packets, time, codec, fields, transport: None, blocks, padding };
        let payload = history.and_then(|history| history.payload(sequence, &packet));
        let payload = payload.as_deref().unwrap_or(primary);
        let (payload_bytes, payload) = (payload.len(), packet.padded(payload));
        let transport = out.number(self.identity.extensions.transport, &payload, true, now);
        let header = Header { transport, ..self.audio_header(&packet, sequence) };
        sent.add(out.packet(&header, &payload, sequence));
        self.count(1, payload_bytes);
        self.sequence += 1;
        packet.transport = transport;
        if let Some(history) = &mut self.audio {
            history.record(sequence, packet);
        }
        if blocks != earlier {
            earlier.iter().for_each(|distance| sent += self.repeat_audio(out, sequence - distance));
        }
        sent
    }

    fn repeat_audio(&self, out: &mut Egress<'_>, sequence: u64) -> Sent {
        let mut sent = Sent::default();
        let Some(history) = &self.audio else { return sent };
        let Some(packet) = history.get(sequence) else { return sent };
        let Some(payload) = history.payload(sequence, packet) else { return sent };
        let payload = packet.padded(&payload);
        sent.add(out.packet(&self.audio_header(packet, sequence), &payload, sequence));
        if let Some(estimator) = &mut out.estimator {
            estimator.repeated_audio(payload.len() + OVERHEAD_BYTES);
        }
        sent
    }

    fn audio_header(&self, packet: &AudioPacket, sequence: u64) -> Header<'_> {
        let header = self.header(packet.fields, packet.time, sequence, false);
        Header { transport: packet.transport, is_padded: packet.padding > 0, ..header }
    }

    /// Counts packets for the sender report, whose fields wrap.
    fn count(&mut self, packets: u64, payload_bytes: usize) {
        self.packets = self.packets.wrapping_add(packets as u32);
        self.payload_bytes = self.payload_bytes.wrapping_add(payload_bytes as u32);
    }

    /// Retransmits a packet if it is still buffered. After a lost request or retransmission, little
    /// time is left for a further one, so video is sent twice if the link `has_room`.
    pub(crate) fn resend(
        &mut self,
        out: &mut Egress<'_>,
        sequence: u16,
        now: Instant,
        round_trip: Duration,
        has_room: bool,
    ) -> Sent {
        if let Some(history) = &mut self.audio {
            let granted = history.grant(sequence, round_trip);
            return granted.map(|sequence| self.repeat_audio(out, sequence)).unwrap_or_default();
        }
        let Some(packet) = self.rtx_buffer.take(sequence, now, round_trip) else {
            return Sent::default();
        };
        let is_late = now > packet.0.at + round_trip + FIRST_REQUEST_SLACK;
        let mut sent = self.repeat(out, &packet, now);
        if is_late && has_room && self.rtx_buffer.charge_copy(sent.bytes) {
            sent += self.repeat(out, &packet, now);
        }
        sent
    }

    /// Retransmits nothing that was sent so far: a keyframe follows.
    pub(crate) fn forget_sent(&mut self) {
        self.rtx_buffer.clear();
    }

    /// Sends a recent packet again by RTX, to probe the link.
    pub(crate) fn pad(&mut self, out: &mut Egress<'_>, now: Instant) -> Sent {
        let packet = self
            .rtx_buffer
            .padding()
            .filter(|(range, ..)| matches!(range.mode, Retransmission::Rtx { .. }));
        packet.map(|packet| self.repeat(out, &packet, now)).unwrap_or_default()
    }

    /// Whether the viewer's feedback on this stream can be used, and the link be probed.
    pub(crate) fn can_probe(&self) -> bool {
        self.identity.rtx_ssrc.is_some() && self.identity.extensions.transport.is_some()
    }

    fn repeat(
        &mut self,
        out: &mut Egress<'_>,
        &(ref range, index, original): &(SentRange, usize, u64),
        now: Instant,
    ) -> Sent {
        let mut sent = Sent::default();
        let Some(payload) = range.packets.payloads.get(index) else { return sent };
        let marker = index + 1 == range.packets.payloads.len();
        match (range.mode, self.identity.rtx_ssrc) {
            (Retransmission::Identical(fields), _) => {
                let header = self.header(fields, range.time, original, marker);
                sent.add(out.packet(&header, payload, original));
            }
            (Retransmission::Rtx { payload_type }, Some(ssrc)) => {
                let mut body = Vec::with_capacity(OSN_BYTES + payload.len());
                body.extend_from_slice(&(original as u16).to_be_bytes());
                body.extend_from_slice(payload);
                let fields =
                    HeaderFields { payload_type, mid: !self.ssrc_known, playout_delay: None };
                let header = self.header(fields, range.time, self.rtx_sequence, marker);
                let transport = out.number(self.identity.extensions.transport, &body, false, now);
                let header = Header { ssrc, transport, ..header };
                sent.add(out.packet(&header, &body, self.rtx_sequence));
                self.rtx_sequence += 1;
            }
            (Retransmission::Rtx { .. }, None) => {}
        }
        sent
    }

    fn header(&self, fields: HeaderFields, time: u32, sequence: u64, marker: bool) -> Header<'_> {
        let mid = self.identity.extensions.mid.filter(|_| fields.mid);
        Header {
            payload_type: fields.payload_type,
            marker,
            is_padded: false,
            sequence: sequence as u16,
            time,
            ssrc: self.identity.ssrc,
            mid: mid.map(|id| (id, self.identity.mid.as_str())),
            playout_delay: fields.playout_delay,
            transport: None,
        }
    }

    /// Sends a sender report if one is due.
    pub(crate) fn report(&mut self, out: &mut Egress<'_>, now: Instant, wall: WallTime) -> Sent {
        let mut sent = Sent::default();
        let Some((time, capture_at)) =
            self.last.filter(|_| self.report_at.is_some_and(|at| at <= now))
        else {
            return sent;
        };
        self.report_at = Some(now + REPORT_INTERVAL);
        let since = now.saturating_duration_since(capture_at).as_micros();
        let ticks = since.saturating_mul(u128::from(self.identity.rate_hz)) / 1_000_000;
        let info = SenderInfo {
            ssrc: self.identity.ssrc,
            wall,
            // RTP timestamps wrap.
            time: time.wrapping_add(ticks as u32),
            packets: self.packets,
            bytes: self.payload_bytes,
        };
        let datagram = out.srtp.rtcp(&rtcp::report(&info, &self.identity.cname));
        out.send_queue.push(out.path, &datagram);
        sent.add(datagram.len());
        sent
    }

    /// The deadline for calling [`Self::report`].
    pub(crate) fn report_at(&self) -> Option<Instant> {
        self.report_at.map(|at| at + REPORT_SLACK)
    }

    /// Records that a receiver report for this stream has arrived.
    pub(crate) fn acknowledged(&mut self) {
        self.ssrc_known = true;
    }
}
