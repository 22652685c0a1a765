//! Holds a stream's events until their frames, and gives them to each track that carries events.

use std::collections::VecDeque;

use headwater_media::event::{Content, Event, Events, FRAME_BYTES_MAX, Format};
use headwater_media::{MediaKind, WallTime};

use super::budget::Budget;
use super::standing::Standing;
use super::{EventLimits, EventReceipt, EventRefusal, Source, When, check};

/// How far an event's time may be from now. More is a wrong unit or time zone.
const AHEAD_MAX_MICROS: i64 = 1_800_000_000;
const BEHIND_MAX_MICROS: i64 = 86_400_000_000;
/// Times come in whole milliseconds.
const ROUNDING_MICROS: i64 = 500;
/// A later event is due with its frame: stock players would pass over it at its own time.
const LATE_MAX_MICROS: i64 = 1_000_000;
/// How long events are kept for a layer that lags.
const KEPT_MICROS: i64 = 3_000_000;
const KEPT_MAX: usize = 4_096;
/// Once a frame has this much in new events, the others go with the next. Repeats have the remaining room.
const NEW_BYTES_MAX: usize = FRAME_BYTES_MAX / 8;

/// A frame that is about to be appended. Times are in microseconds on the broadcast's timeline.
#[derive(Clone, Copy)]
pub(crate) struct Carrier {
    pub(crate) kind: MediaKind,
    pub(crate) time: i64,
    /// The capture time of the timeline's zero.
    pub(crate) zero: WallTime,
    /// Whether a viewer can start with it.
    pub(crate) is_entry: bool,
}

/// How far a track has got.
#[derive(Default)]
pub(crate) struct Lane {
    /// The number of the next released event.
    next: u64,
    /// Its latest presentation time.
    reached: i64,
}

struct Waiting {
    id: u64,
    when: When,
    source: Source,
    is_late: bool,
    content: Content,
}

struct Released {
    number: u64,
    /// The first frame that had it.
    by: Carrier,
    event: Event,
}

#[derive(Default)]
pub(crate) struct Schedule {
    waiting: Vec<Waiting>,
    released: VecDeque<Released>,
    released_count: u64,
    standing: Standing,
    budgets: [Budget; 3],
    last_id: u64,
}

impl Schedule {
    /// Goes on with the state and the captions among a previous owner's events.
    pub(crate) fn inherit(&mut self, events: impl IntoIterator<Item = Event>) {
        for mut event in events {
            self.last_id = self.last_id.max(event.id);
            if event.content.is_state {
                // The timeline may begin anew.
                event.due = 0;
            }
            if self.standing.has_room_for([&event.content].into_iter()) {
                self.standing.note(&mut event);
            }
        }
    }

    pub(crate) fn state(&self) -> &[Event] {
        &self.standing.state
    }

    /// `newest` is the capture time of the newest frame that has gone out.
    pub(crate) fn post(
        &mut self,
        (content, when, source): (Content, When, Source),
        limits: &EventLimits,
        (newest, now): (Option<WallTime>, WallTime),
    ) -> Result<EventReceipt, EventRefusal> {
        check(&content)?;
        let date = if let When::Date(date) = when { Some(date) } else { None };
        if date.is_some_and(|date| {
            !(-BEHIND_MAX_MICROS..=AHEAD_MAX_MICROS).contains(&date.micros_since(now))
        }) {
            return Err(EventRefusal::Invalid(format!(
                "`at` must be within the last day or the next 30 minutes; it is now {}",
                now.to_rfc3339_millis()
            )));
        }
        if self.waiting.iter().filter(|waiting| waiting.source == source).count()
            >= limits.waiting as usize
        {
            return Err(EventRefusal::TooManyWaiting(limits.waiting));
        }
        let coming = self.waiting.iter().map(|waiting| &waiting.content).chain([&content]);
        if content.is_state.then_some(coming).is_some_and(|all| !self.standing.has_room_for(all)) {
            return Err(EventRefusal::TooMuchState);
        }
        if !self.budgets[source as usize].take(content.payload.len(), limits, now) {
            return Err(EventRefusal::TooFast);
        }
        // Counted from the clock, so that a later owner's are higher.
        self.last_id = self.last_id.saturating_add(1).max((now.0 / 1_000).unsigned_abs());
        let is_late = date.zip(newest).is_some_and(|(date, newest)| date <= newest);
        self.waiting.push(Waiting { id: self.last_id, when, source, is_late, content });
        Ok(EventReceipt { id: self.last_id, at: date.unwrap_or(now).0 / 1_000, late: is_late })
    }

    /// The events of a track's next frame.
    pub(crate) fn attach(&mut self, lane: &mut Lane, frame: Carrier) -> Events {
        // With B-frames an event goes on the first frame that is decoded and not shown before it.
        lane.reached = lane.reached.max(frame.time);
        self.release(frame, lane.reached + ROUNDING_MICROS);
        let (mut events, mut bytes) = (Vec::new(), 0);
        let first = self.released.partition_point(|released| released.number < lane.next);
        for Released { number, by, event } in self.released.range(first..) {
            if bytes >= NEW_BYTES_MAX || event.due > lane.reached + ROUNDING_MICROS {
                break;
            }
            lane.next = number + 1;
            if by.kind == frame.kind {
                bytes += event.content.cost();
                events.push(event.clone());
            }
        }
        if frame.is_entry {
            let is_new = |id| {
                self.released
                    .range(first..)
                    .any(|new| new.event.id == id && new.by.kind == frame.kind)
            };
            events
                .splice(..0, self.standing.repeats(frame.time).filter(|repeat| !is_new(repeat.id)));
        }
        events.into()
    }

    /// Ends the wait of the events up to the time `until`, in the order of their times.
    fn release(&mut self, frame: Carrier, until: i64) {
        let time_of = |waiting: &Waiting| match waiting.when {
            When::Date(date) => date.micros_since(frame.zero),
            When::Time(time) => time,
            When::NextFrame => frame.time,
        };
        while self.released.len() > KEPT_MAX
            || self.released.front().is_some_and(|old| frame.time - old.by.time > KEPT_MICROS)
        {
            self.released.pop_front();
        }
        let mut ready: Vec<_> =
            self.waiting.extract_if(.., |waiting| time_of(waiting) <= until).collect();
        ready.sort_by_key(|waiting| (time_of(waiting), waiting.id));
        let (mut ready, mut bytes) = (ready.into_iter(), 0);
        while bytes < NEW_BYTES_MAX
            && let Some(waiting) = ready.next()
        {
            bytes += waiting.content.cost();
            let time = time_of(&waiting);
            // A late caption must still be shown for its whole duration.
            let is_moved = frame.time - time > LATE_MAX_MICROS
                || waiting.is_late && waiting.content.format == Format::Caption;
            let (at, due) =
                (frame.zero.plus_micros(time), if is_moved { time.max(frame.time) } else { time });
            let mut event =
                Event { id: waiting.id, at, due, is_repeat: false, content: waiting.content };
            self.standing.note(&mut event);
            self.released.push_back(Released { number: self.released_count, by: frame, event });
            self.released_count += 1;
        }
        self.waiting.extend(ready);
    }
}
