//! Reads one group's stream from a parent: puts its frames on the bus, or hands a fetched group to
//! the caller.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use headwater_media::event::Events;
use parking_lot::Mutex;
use quinn::{ReadError, RecvStream, VarInt};
use tokio::sync::oneshot;

use super::{FetchError, FetchedGroup, HopError, HopOptions, PulledStream, now};
use crate::intake::{Admission, Break, RefuseReason, SourceId, Ticket};
use crate::wire::{GroupDecoder, GroupEvent, GroupHead, StreamKind, WireError, stream_code};

/// Maximum time to receive a stream's head.
const HEAD_WAIT: Duration = Duration::from_secs(10);

/// A subscription's stream and its number on this node.
#[derive(Clone)]
pub(super) struct ActiveSubscription {
    pub(super) pulled: Arc<PulledStream>,
    pub(super) source: SourceId,
}

/// The caller that waits for a fetched group.
pub(crate) struct FetchReply {
    /// Only the first frame is wanted.
    pub(super) first_only: bool,
    pub(super) answer: oneshot::Sender<Result<Fetched, FetchError>>,
}

/// A group, and the events of each of its frames.
pub(crate) type Fetched = (FetchedGroup, Vec<Events>);

/// State shared by the readers of a hop: its open requests by id, and when data last arrived.
pub(super) struct ReadContext {
    pub(super) subscriptions: Mutex<HashMap<u64, ActiveSubscription>>,
    pub(super) fetches: Mutex<HashMap<u64, FetchReply>>,
    options: Arc<HopOptions>,
    start: Instant,
    /// Time from `start` to the last bytes of any group; atomic because every chunk updates it.
    received_micros: AtomicU64,
}

impl ReadContext {
    pub(super) fn new(options: Arc<HopOptions>) -> Self {
        let (subscriptions, fetches) = Default::default();
        Self { subscriptions, fetches, options, start: now(), received_micros: AtomicU64::new(0) }
    }

    pub(super) fn subscription(&self, id: u64) -> Option<ActiveSubscription> {
        self.subscriptions.lock().get(&id).cloned()
    }

    /// When the last bytes of any group arrived.
    pub(super) fn last_received(&self) -> Instant {
        self.start + Duration::from_micros(self.received_micros.load(Ordering::Relaxed))
    }

    fn mark_received(&self) {
        let micros = u64::try_from(now().saturating_duration_since(self.start).as_micros());
        self.received_micros.store(micros.unwrap_or(u64::MAX), Ordering::Relaxed);
    }
}

/// Why a stream has no more events.
enum Stop {
    /// It was finished without the group's end.
    Finished,
    /// The parent reset it with this code.
    Reset(u32),
    /// The connection was lost.
    Lost,
    /// Its bytes break the protocol.
    Wire(WireError),
}

struct Reader<'a> {
    stream: RecvStream,
    decoder: GroupDecoder,
    context: &'a ReadContext,
}

impl Reader<'_> {
    /// The next event; cancel-safe.
    async fn next(&mut self) -> Result<GroupEvent, Stop> {
        loop {
            if let Some(event) = self.decoder.poll().map_err(Stop::Wire)? {
                return Ok(event);
            }
            match self.stream.read_chunk(usize::MAX, true).await {
                Ok(Some(chunk)) => {
                    self.context.mark_received();
                    self.decoder.feed(chunk.bytes);
                }
                Ok(None) => return Err(Stop::Finished),
                Err(ReadError::Reset(code)) => {
                    return Err(Stop::Reset(u32::try_from(code.into_inner()).unwrap_or(u32::MAX)));
                }
                Err(_) => return Err(Stop::Lost),
            }
        }
    }

    fn refuse(&mut self, code: u32) {
        let _ = self.stream.stop(VarInt::from_u32(code));
    }
}

/// Reads a stream to its end; returns the id of the fetch that it answered, if any. An error ends
/// the hop.
pub(super) async fn run(
    stream: RecvStream,
    context: Arc<ReadContext>,
) -> Result<Option<u64>, HopError> {
    let decoder = GroupDecoder::new(context.options.limits.frame_bytes);
    let mut reader = Reader { stream, decoder, context: &context };
    let head = match tokio::time::timeout(HEAD_WAIT, reader.next()).await {
        Ok(Ok(GroupEvent::Head(head))) => head,
        // Without its head, the stream belongs to no known track, which could then not continue.
        Ok(Err(Stop::Wire(error))) => return Err(error.into()),
        Ok(Ok(_)) => return Err(WireError::Text("group head").into()),
        // Abandoned by the parent, which says so on the control stream too.
        Ok(Err(Stop::Finished | Stop::Reset(_) | Stop::Lost)) | Err(_) => return Ok(None),
    };
    match head.kind {
        StreamKind::Subscription { id, track, order } => {
            let Some(subscription) = context.subscription(id) else {
                reader.refuse(stream_code::UNSUBSCRIBED);
                return Ok(None);
            };
            receive_group(reader, &subscription, (track, order), &head).await;
            Ok(None)
        }
        StreamKind::Fetch { id } => {
            let reply = context.fetches.lock().remove(&id);
            if let Some(FetchReply { first_only, mut answer }) = reply {
                let fetched = receive_fetched(reader, *head, first_only);
                tokio::select! {
                    // The caller has given up: dropping the reader stops the stream.
                    () = answer.closed() => {}
                    fetched = fetched => drop(answer.send(fetched)),
                }
            } else {
                reader.refuse(stream_code::NOT_WANTED);
            }
            Ok(Some(id))
        }
    }
}

/// Waits for the group's turn, then takes its frames.
async fn receive_group(
    mut reader: Reader<'_>,
    subscription: &ActiveSubscription,
    stream_key: (u64, u64),
    head: &GroupHead,
) {
    let since = now();
    let mut turns = subscription.pulled.intake.lock().turns();
    let mut ticket = loop {
        turns.mark_unchanged();
        let first = (&head.header, head.first_frame);
        let admission = {
            let mut intake = subscription.pulled.intake.lock();
            intake.admit(subscription.source, stream_key, first, since, now())
        };
        match admission {
            Admission::Go(ticket) => break ticket,
            Admission::Wait(until) => {
                let until = tokio::time::Instant::from_std(until);
                tokio::select! {
                    _ = turns.changed() => {}
                    () = tokio::time::sleep_until(until) => {}
                }
            }
            Admission::Refuse(reason) => {
                tracing::debug!(stream = %subscription.pulled.name, group = %head.header.seq,
                    reason = reason.as_str(), "group rejected");
                reader.refuse(stream_code::NOT_WANTED);
                if subscription.pulled.intake.lock().wants_resume(subscription.source) {
                    subscription.pulled.changed.notify_one();
                }
                return;
            }
        }
    };
    if take_frames(&mut reader, subscription, &mut ticket).await.is_err() {
        reader.refuse(stream_code::NOT_WANTED);
    } else {
        // The end of the stream follows at once; reading it saves a packet to the parent.
        let _ = reader.stream.read_chunk(1, true).await;
    }
}

async fn take_frames(
    reader: &mut Reader<'_>,
    subscription: &ActiveSubscription,
    ticket: &mut Ticket,
) -> Result<(), RefuseReason> {
    let intake = &subscription.pulled.intake;
    // If this task is dropped because the hop ends, the group stays open for another parent.
    let mut open = InterruptGuard { subscription, ticket: Some(ticket) };
    loop {
        let event = reader.next().await;
        let Some(ticket) = open.ticket.as_deref_mut() else { return Ok(()) };
        match event {
            Ok(GroupEvent::Frame(frame)) => {
                let bytes = u64::try_from(frame.payload.len()).unwrap_or(u64::MAX);
                metrics::counter!("headwater_relay_received_bytes_total").increment(bytes);
                subscription.pulled.flow.came(bytes);
                let capture = frame.capture;
                let mut intake = intake.lock();
                intake.frame_with(ticket, (frame, reader.decoder.take_events()))?;
                let clock = intake.clock_micros();
                drop(intake);
                if let Some(clock) = clock {
                    let arrival = reader.context.options.wall.now().plus_micros(clock);
                    // The clock offset is known to about a millisecond: a capture time in the
                    // future means just now.
                    let delay = u64::try_from(arrival.micros_since(capture)).unwrap_or_default();
                    subscription.pulled.flow.took(delay);
                    record_delay(delay);
                }
            }
            Ok(GroupEvent::End(frames)) => {
                intake.lock().group_end(ticket, frames);
                open.ticket = None;
                return Ok(());
            }
            Ok(GroupEvent::Head(_)) => return Err(RefuseReason::Old),
            Err(stop) => {
                let reason = match stop {
                    Stop::Lost | Stop::Finished | Stop::Reset(stream_code::UNSUBSCRIBED) => {
                        Break::Interrupted
                    }
                    Stop::Reset(stream_code::INCOMPLETE) => Break::Torn,
                    Stop::Reset(_) => Break::Reset,
                    Stop::Wire(error) => {
                        tracing::warn!(stream = %subscription.pulled.name, %error,
                            "malformed group");
                        reader.refuse(stream_code::MALFORMED);
                        Break::Reset
                    }
                };
                intake.lock().broken(ticket, reason);
                open.ticket = None;
                return Ok(());
            }
        }
    }
}

/// Records the time from a frame's capture, by its owner's clock, to its arrival here.
fn record_delay(micros: u64) {
    let delay = Duration::from_micros(micros).as_secs_f64();
    metrics::histogram!("headwater_relay_delay_seconds").record(delay);
}

/// Frees the track for the next stream if a reader ends before its group does.
struct InterruptGuard<'a> {
    subscription: &'a ActiveSubscription,
    ticket: Option<&'a mut Ticket>,
}

impl Drop for InterruptGuard<'_> {
    fn drop(&mut self) {
        if let Some(ticket) = &self.ticket {
            self.subscription.pulled.intake.lock().broken(ticket, Break::Interrupted);
        }
    }
}

async fn receive_fetched(
    mut reader: Reader<'_>,
    head: GroupHead,
    first_only: bool,
) -> Result<Fetched, FetchError> {
    let mut events = Vec::new();
    let GroupHead { header, first_frame, .. } = head;
    let mut group = FetchedGroup { header, first_frame, frames: Vec::new(), final_len: None };
    let (mut bytes, bytes_max) = (0usize, reader.context.options.limits.track_bytes);
    loop {
        match reader.next().await {
            Ok(GroupEvent::Frame(frame)) if bytes <= bytes_max => {
                // An empty frame counts too.
                bytes = bytes.saturating_add(frame.payload.len().max(FRAME_COST_BYTES));
                bytes = bytes.saturating_add(events.push_mut(reader.decoder.take_events()).cost());
                group.frames.push(frame);
                if first_only {
                    reader.refuse(stream_code::NOT_WANTED);
                    return Ok((group, events));
                }
            }
            Ok(GroupEvent::End(frames)) => {
                group.final_len = Some(frames);
                return Ok((group, events));
            }
            Err(Stop::Finished) => return Ok((group, events)),
            Ok(_) | Err(_) => {
                reader.refuse(stream_code::MALFORMED);
                return Err(FetchError::Broken);
            }
        }
    }
}

/// Memory that a frame takes beside its payload.
const FRAME_COST_BYTES: usize = 256;
