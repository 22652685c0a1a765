//! Writes a track's groups to a child, each on a stream of its own, as frames arrive.
#![allow(clippy::disallowed_methods, reason = "a driver reads the clock")]

use std::time::Instant;

use bytes::{Bytes, BytesMut};
use headwater_media::{Cursor, Group, GroupSeq, Item, MediaKind, Start, Track};
use quinn::{Connection, SendStream, VarInt, WriteError};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use super::control::ControlWriter;
use super::priority_gate::PriorityGate;
use crate::drop_policy::{self, Lateness};
use crate::parent::Terms;
use crate::wire::{
    FRAME_HEAD_BYTES_MAX, FrameCoder, GroupHead, Message, StreamKind, encode_events,
    encode_group_end, encode_group_head, stream_code,
};

/// Sends one track to one child.
pub(super) struct TrackSender {
    pub(super) connection: Connection,
    pub(super) gate: PriorityGate,
    pub(super) control: ControlWriter,
    pub(super) subscription: u64,
    pub(super) id: u64,
    pub(super) track: Track,
    pub(super) terms: watch::Receiver<Terms>,
    pub(super) cancel: CancellationToken,
    /// Since when it has been behind the end of the track.
    pub(super) behind_since: Option<Instant>,
}

/// The stream of the group in flight.
struct Outgoing {
    stream: SendStream,
    /// As last set on the QUIC stream.
    priority: i32,
    coder: FrameCoder,
    seq: GroupSeq,
    order: u64,
}

/// The outcome of a write.
enum Written {
    Done,
    /// The group lags too far; continue with a newer one.
    TooOld,
    /// The child does not want it, or the subscription is over.
    Over,
}

impl TrackSender {
    /// Sends until the track or the subscription ends; returns the number of streams used.
    pub(super) async fn run(mut self, start: Start) -> u64 {
        let mut cursor = self.track.read(start);
        let mut current: Option<Outgoing> = None;
        let (cancel, sent) = (self.cancel.clone(), Sent::new());
        let (mut orders, mut skipping) = (0u64, false);
        let mut first = match start {
            Start::At(seq, frame) => Some((seq, frame)),
            _ => None,
        };
        loop {
            let item = match cursor.try_next() {
                Some(item) => {
                    self.behind_since.get_or_insert_with(Instant::now);
                    item
                }
                None => {
                    self.behind_since = None;
                    tokio::select! {
                        biased;
                        () = cancel.cancelled() => break,
                        () = cursor.changed() => continue,
                    }
                }
            };
            match item {
                Item::Group { group, skipped } => {
                    count_skipped(skipped);
                    skipping |= skipped > 0;
                    if skipping && !group.header().independent {
                        count_skipped(1);
                        continue;
                    }
                    skipping = false;
                    let window = self.track.window();
                    let resumed = first.take().filter(|(seq, _)| *seq == group.seq());
                    let from = resumed.map_or(0, |(_, frame)| frame);
                    let late = drop_policy::groups_to_skip(&window, &group, from, self.lateness());
                    if let Some(count) = late
                        && cursor.skip_to_newest()
                    {
                        count_skipped(count);
                        continue;
                    }
                    current = self.open(&group, from, orders).await;
                    orders += 1;
                }
                Item::Frame(at) => {
                    let (Some(out), Some(slot)) = (&mut current, at.slot()) else { continue };
                    let frame = slot.frame();
                    let mut head = BytesMut::with_capacity(FRAME_HEAD_BYTES_MAX);
                    encode_events(slot.events(), &mut head);
                    out.coder.encode(frame, &mut head);
                    let chunks = [head.freeze(), frame.payload.clone()];
                    match self.write(out, chunks, (&at.group, at.index), &mut cursor).await {
                        Written::Done => sent.count(frame.payload.len()),
                        Written::TooOld => {
                            metrics::counter!("headwater_relay_groups_given_up_total").increment(1);
                            self.abandon(current.take(), stream_code::TOO_OLD);
                            if cursor.skip_to_newest()
                                && let window = self.track.window()
                                && let Some(newest) = drop_policy::newest_independent(&window)
                            {
                                let after = at.group.seq().next();
                                count_skipped(drop_policy::count_between(
                                    &window,
                                    after,
                                    newest.seq(),
                                ));
                            }
                        }
                        Written::Over => {
                            self.abandon(current.take(), stream_code::UNSUBSCRIBED);
                        }
                    }
                }
                Item::GroupEnd(group) => {
                    let Some(out) = current.take() else { continue };
                    if group.is_incomplete() {
                        self.abandon(Some(out), stream_code::INCOMPLETE);
                        skipping = self.track.kind() == MediaKind::Video;
                    } else {
                        let len = group.final_len().unwrap_or(group.len());
                        self.end(out, (&group, len), &mut cursor).await;
                    }
                }
                Item::End => return orders,
            }
        }
        self.abandon(current, stream_code::UNSUBSCRIBED);
        orders
    }

    fn lateness(&self) -> Lateness {
        let behind = self.behind_since.map(|since| since.elapsed()).unwrap_or_default();
        Lateness { max_age: self.terms.borrow().max_age, behind }
    }

    fn priority(&self) -> i32 {
        let is_audio = self.track.kind() == MediaKind::Audio;
        drop_policy::stream_priority(self.terms.borrow().priority, is_audio)
    }

    /// Opens the group's stream and writes its head. The number `order` is used up in any case.
    async fn open(&mut self, group: &Group, first_frame: u32, order: u64) -> Option<Outgoing> {
        let kind = StreamKind::Subscription { id: self.subscription, track: self.id, order };
        let header = group.header().clone();
        let head = match encode_group_head(&GroupHead { kind, header, first_frame }) {
            Ok(head) => head,
            Err(error) => {
                tracing::warn!(track = %self.track.name(), %error, "cannot send a group");
                self.report_dropped(order);
                return None;
            }
        };
        let opened = tokio::select! {
            biased;
            () = self.cancel.cancelled() => return None,
            opened = self.connection.open_uni() => opened,
        };
        let mut stream = opened.ok()?;
        let mut terms = self.terms.clone();
        let mut chunks = [head];
        // Heads are short: a link that blocks here also blocks the first frame, where lag is
        // checked.
        while chunks.iter().any(|chunk| !chunk.is_empty()) {
            let _ = stream.set_priority(self.priority());
            let written = tokio::select! {
                biased;
                () = self.cancel.cancelled() => return None,
                // Apply a changed priority at once.
                Ok(()) = terms.changed() => continue,
                written = self.gate.write(self.priority(), &mut stream, &mut chunks) => written,
            };
            if written.is_err() {
                self.report_dropped(order);
                return None;
            }
        }
        metrics::counter!("headwater_relay_sent_groups_total").increment(1);
        let (coder, priority) = (FrameCoder::new(group.header()), self.priority());
        Some(Outgoing { stream, priority, coder, seq: group.seq(), order })
    }

    /// Writes chunks of the group, at its frame `index`.
    async fn write<const N: usize>(
        &self,
        out: &mut Outgoing,
        mut chunks: [Bytes; N],
        (group, index): (&Group, u32),
        cursor: &mut Cursor,
    ) -> Written {
        let mut terms = self.terms.clone();
        let mut done = 0;
        while chunks.iter().any(|chunk| !chunk.is_empty()) {
            if out.priority != self.priority() {
                out.priority = self.priority();
                let _ = out.stream.set_priority(out.priority);
            }
            let rest = chunks.get_mut(done..).unwrap_or_default();
            tokio::select! {
                biased;
                () = self.cancel.cancelled() => return Written::Over,
                written = self.gate.write(self.priority(), &mut out.stream, rest) => match written {
                    Ok(written) => done += written.chunks,
                    Err(WriteError::Stopped(_)) => {
                        // The child has the group already, or continues without it.
                        self.report_dropped(out.order);
                        return Written::Over;
                    }
                    Err(_) => return Written::Over,
                },
                () = cursor.changed() => {
                    let window = self.track.window();
                    if drop_policy::should_abandon(&window, group, index, self.lateness()) {
                        return Written::TooOld;
                    }
                }
                // Apply a changed priority at once.
                Ok(()) = terms.changed() => {}
            }
        }
        Written::Done
    }

    async fn end(&self, mut out: Outgoing, (group, len): (&Group, u32), cursor: &mut Cursor) {
        let mut end = BytesMut::with_capacity(8);
        encode_group_end(len, &mut end);
        match self.write(&mut out, [end.freeze()], (group, len), cursor).await {
            Written::Done => {
                // Send its tail before the next group's head.
                let _ = out.stream.set_priority(self.priority().saturating_add(1));
                let _ = out.stream.finish();
            }
            Written::TooOld => self.abandon(Some(out), stream_code::TOO_OLD),
            Written::Over => self.abandon(Some(out), stream_code::UNSUBSCRIBED),
        }
    }

    fn abandon(&self, out: Option<Outgoing>, code: u32) {
        let Some(mut out) = out else { return };
        tracing::debug!(track = %self.track.name(), group = %out.seq, code, "group abandoned");
        let _ = out.stream.reset(VarInt::from_u32(code));
        if code != stream_code::UNSUBSCRIBED {
            self.report_dropped(out.order);
        }
    }

    fn report_dropped(&self, order: u64) {
        let (id, track) = (self.subscription, self.id);
        // A blocked control stream ends the hop on its own.
        let _ = self.control.send(&Message::Dropped { id, track, order });
    }
}

/// Counters, looked up once and not for each frame and child.
struct Sent {
    bytes: metrics::Counter,
    frames: metrics::Counter,
}

impl Sent {
    fn new() -> Self {
        Self {
            bytes: metrics::counter!("headwater_relay_sent_bytes_total"),
            frames: metrics::counter!("headwater_relay_sent_frames_total"),
        }
    }

    fn count(&self, bytes: usize) {
        self.bytes.increment(u64::try_from(bytes).unwrap_or(u64::MAX));
        self.frames.increment(1);
    }
}

fn count_skipped(groups: u64) {
    if groups > 0 {
        metrics::counter!("headwater_relay_groups_left_out_total").increment(groups);
    }
}
