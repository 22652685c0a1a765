//! The child's end of a hop: what it requests from its parent, and how it handles the answers.
//!
//! After each call, run [`Child::poll`] until it returns `None`; [`Child::wake_at`] says when
//! [`Child::tick`] is due.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use headwater_media::{BroadcastState, Epoch, GroupSeq, StreamName, TrackName, WallTime};

use crate::clock::ClockOffset;
use crate::parent::{ProtocolError, Refusal, Terms};
use crate::route::Route;
use crate::wire::{Announced, Load, Message, StartAt, TrackEntry};

/// Minimum interval between keyframe requests for a track: viewers who lose packets send ten
/// requests per second, all at once, and one keyframe serves them all.
const KEYFRAME_REQUEST_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of tracks whose last request is remembered; a connection carries far fewer.
const KEYFRAME_REQUESTS_KEPT_MAX: usize = 16_384;

/// Interval of pings on a hop that carries nothing.
const QUIET_PING_INTERVAL: Duration = Duration::from_secs(1);

/// Pings at the usual interval that a new hop begins with, to measure the parent's clock.
const FIRST_PINGS: u32 = 10;

/// Names and timings of a child's end.
#[derive(Clone, Debug)]
pub struct ChildOptions {
    /// This node's id or name.
    pub node: String,
    /// This program's version.
    pub version: String,
    /// Whether the parent is to announce its streams.
    pub announcements: bool,
    /// Interval of pings, which measure the parent's clock and show that it is alive. Without an
    /// open request there is one a second.
    pub ping_interval: Duration,
    /// A parent that has sent nothing for this long counts as silent.
    pub silent_after: Duration,
}

/// What the child learned from its parent.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChildEvent {
    /// The parent has introduced itself.
    Named(String),
    /// A subscription's tracks, epoch and state.
    Tracks {
        /// The subscription.
        id: u64,
        /// The highest epoch known to the parent.
        epoch: Epoch,
        /// The broadcast's state.
        state: BroadcastState,
        /// Its tracks.
        tracks: Vec<TrackEntry>,
        /// The nodes that the stream passes on its way here; the parent is last.
        route: Route,
    },
    /// A subscription or fetch is refused or has ended early.
    Refused(u64, Refusal),
    /// A group's stream was abandoned: subscription, track, order.
    Dropped(u64, u64, u64),
    /// The parent has a stream.
    Announced(Announced),
    /// The parent no longer has a stream.
    Unannounced(StreamName),
    /// The parent is shutting down: use another one.
    Goaway(String),
    /// The parent has become silent (`true`) or answers again (`false`).
    Silent(bool),
    /// There is a new measurement of the parent's clock and load.
    Measured(Load),
}

/// What the driver has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ChildOutput {
    /// Send this message.
    Send(Message),
    /// Handle this event.
    Event(ChildEvent),
}

/// The child's protocol state, without I/O.
#[derive(Debug)]
pub struct Child {
    options: ChildOptions,
    next_id: u64,
    /// The ids of open requests.
    open: HashSet<u64>,
    greeted: bool,
    heard: Instant,
    silent: bool,
    next_ping: Instant,
    pings: u32,
    /// Whether pings are rare.
    is_quiet: bool,
    clock: ClockOffset,
    keyframe_requests: HashMap<(u64, u64), Instant>,
    out: VecDeque<ChildOutput>,
}

impl Child {
    /// A new connection: queues `Hello`.
    #[must_use]
    pub fn new(options: ChildOptions, now: Instant, wall: WallTime) -> Self {
        let hello = Message::Hello {
            version: options.version.clone(),
            node: options.node.clone(),
            time: wall,
            announcements: options.announcements,
        };
        Self {
            options,
            next_id: 1,
            open: HashSet::new(),
            greeted: false,
            heard: now,
            silent: false,
            next_ping: now,
            pings: 0,
            is_quiet: false,
            clock: ClockOffset::default(),
            keyframe_requests: HashMap::new(),
            out: VecDeque::from([ChildOutput::Send(hello)]),
        }
    }

    /// The next thing to do.
    pub fn poll(&mut self) -> Option<ChildOutput> {
        self.out.pop_front()
    }

    /// When [`Self::tick`] is due.
    #[must_use]
    pub fn wake_at(&self) -> Instant {
        if self.is_quiet && !self.open.is_empty() {
            return self.heard;
        }
        let silent_at = self.heard + self.silent_after();
        if self.silent { self.next_ping } else { self.next_ping.min(silent_at) }
    }

    /// The estimated offset of the parent's clock.
    #[must_use]
    pub fn clock(&self) -> &ClockOffset {
        &self.clock
    }

    /// Subscribes to a stream; returns the subscription's id.
    pub fn subscribe(
        &mut self,
        stream: StreamName,
        track: Option<TrackName>,
        (epoch, start): (Epoch, StartAt),
        terms: Terms,
    ) -> u64 {
        let id = self.take_id();
        let (priority, max_age_ms) = (terms.priority, millis(terms.max_age));
        let subscribe =
            Message::Subscribe { id, stream, track, epoch, start, priority, max_age_ms };
        self.send(subscribe);
        id
    }

    /// Changes the priority or maximum age of a subscription.
    pub fn update(&mut self, id: u64, terms: Terms) {
        if self.open.contains(&id) {
            let (priority, max_age_ms) = (terms.priority, millis(terms.max_age));
            self.send(Message::SubscribeUpdate { id, priority, max_age_ms });
        }
    }

    /// Ends a subscription.
    pub fn unsubscribe(&mut self, id: u64) {
        if self.forget(id) {
            self.send(Message::Unsubscribe { id });
        }
    }

    /// Requests one group of the parent's window, from a frame on; returns the fetch's id.
    pub fn fetch(
        &mut self,
        stream: StreamName,
        track: TrackName,
        group: GroupSeq,
        frame: u32,
    ) -> u64 {
        let id = self.take_id();
        self.send(Message::Fetch { id, stream, track, group, frame });
        id
    }

    /// The fetch has been answered.
    pub fn fetched(&mut self, id: u64) {
        self.open.remove(&id);
    }

    /// A viewer needs a keyframe of a subscription's track.
    pub fn request_keyframe(&mut self, id: u64, track: u64, now: Instant) {
        let recent =
            |last: &Instant| now.saturating_duration_since(*last) < KEYFRAME_REQUEST_INTERVAL;
        if self.open.contains(&id) && !self.keyframe_requests.get(&(id, track)).is_some_and(recent)
        {
            if self.keyframe_requests.len() >= KEYFRAME_REQUESTS_KEPT_MAX {
                self.keyframe_requests.clear();
            }
            self.keyframe_requests.insert((id, track), now);
            metrics::counter!("headwater_relay_keyframe_wishes_total").increment(1);
            self.send(Message::KeyframeWish { id, track });
        }
    }

    /// Notifies the parent that this node is shutting down.
    pub fn leave(&mut self, reason: &str) {
        self.send(Message::Goaway { reason: reason.to_owned() });
    }

    /// Data arrived from the parent at `at`, for example bytes of a group.
    pub fn heard(&mut self, at: Instant) {
        if at <= self.heard {
            return;
        }
        self.heard = at;
        if self.silent {
            self.silent = false;
            self.event(ChildEvent::Silent(false));
        }
    }

    /// Handles a message from the parent.
    ///
    /// # Errors
    /// The parent broke the protocol.
    pub fn handle(
        &mut self,
        message: Message,
        now: Instant,
        wall: WallTime,
    ) -> Result<(), ProtocolError> {
        if self.greeted == matches!(message, Message::Hello { .. }) {
            return Err(ProtocolError::Hello);
        }
        self.heard(now);
        match message {
            Message::Hello { node, .. } => {
                self.greeted = true;
                self.event(ChildEvent::Named(node));
            }
            Message::Tracks { id, epoch, state, tracks, route } => {
                if self.open.contains(&id) {
                    self.event(ChildEvent::Tracks { id, epoch, state, tracks, route });
                }
            }
            Message::Refused { id, code, epoch, hint } => {
                if self.forget(id) {
                    self.event(ChildEvent::Refused(id, Refusal { code, epoch, hint }));
                }
            }
            Message::Dropped { id, track, order } => {
                self.event(ChildEvent::Dropped(id, track, order));
            }
            Message::Announce(announced) => self.event(ChildEvent::Announced(announced)),
            Message::Unannounce(stream) => self.event(ChildEvent::Unannounced(stream)),
            Message::Goaway { reason } => self.event(ChildEvent::Goaway(reason)),
            Message::Ping { sent, .. } => {
                let load = Load::default();
                self.send(Message::Pong { sent, received: wall, load });
            }
            Message::Pong { sent, received, load } => {
                self.clock.take(sent, received, wall);
                self.event(ChildEvent::Measured(load));
            }
            Message::Subscribe { .. }
            | Message::SubscribeUpdate { .. }
            | Message::Unsubscribe { .. }
            | Message::KeyframeWish { .. }
            | Message::Fetch { .. } => return Err(ProtocolError::Unexpected),
        }
        Ok(())
    }

    /// Does what is due at `now`.
    pub fn tick(&mut self, now: Instant, wall: WallTime, load: Load) {
        // Time for which this process itself was suspended does not count as the parent's silence.
        let late = now.saturating_duration_since(self.wake_at());
        self.heard = (self.heard + late).min(now);
        if self.is_quiet && !self.open.is_empty() {
            (self.heard, self.next_ping) = (now, now);
        }
        if now >= self.next_ping {
            self.pings = self.pings.saturating_add(1);
            self.is_quiet = self.open.is_empty() && self.pings > FIRST_PINGS && self.answers(now);
            self.next_ping = now + self.ping_interval();
            self.send(Message::Ping { sent: wall, load });
        }
        let silent = now.saturating_duration_since(self.heard) >= self.silent_after();
        if silent && !self.silent {
            self.silent = true;
            metrics::counter!("headwater_relay_parent_silences_total").increment(1);
            self.event(ChildEvent::Silent(true));
        }
    }

    /// Whether the parent is heard, or a quiet hop still waits for it.
    fn answers(&self, now: Instant) -> bool {
        !self.silent && now < self.heard + self.silent_after()
    }

    fn ping_interval(&self) -> Duration {
        let least = if self.is_quiet { QUIET_PING_INTERVAL } else { Duration::ZERO };
        self.options.ping_interval.max(least)
    }

    /// Maximum silence of the parent. If one packet is lost on an idle hop, the next answer shows
    /// it, half a round trip later.
    fn silent_after(&self) -> Duration {
        let lost = self.clock.round_trip().map(|it| 2 * self.ping_interval() + it + it / 2);
        self.options.silent_after.max(lost.unwrap_or_default())
    }

    fn take_id(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        self.open.insert(id);
        id
    }

    fn forget(&mut self, id: u64) -> bool {
        self.keyframe_requests.retain(|(of, _), _| *of != id);
        self.open.remove(&id)
    }

    fn send(&mut self, message: Message) {
        self.out.push_back(ChildOutput::Send(message));
    }

    fn event(&mut self, event: ChildEvent) {
        self.out.push_back(ChildOutput::Event(event));
    }
}

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "tests begin at some time")]
mod tests {
    use super::*;
    use crate::wire::RefusalCode;

    fn child(now: Instant) -> Child {
        let options = ChildOptions {
            node: "c".into(),
            version: "1".into(),
            announcements: false,
            ping_interval: Duration::from_millis(100),
            silent_after: Duration::from_millis(300),
        };
        let mut child = Child::new(options, now, WallTime(0));
        let hello = Message::Hello {
            version: "1".into(),
            node: "p".into(),
            time: WallTime(0),
            announcements: false,
        };
        child.handle(hello, now, WallTime(0)).unwrap();
        drain(&mut child);
        child
    }

    fn drain(child: &mut Child) -> Vec<ChildOutput> {
        std::iter::from_fn(|| child.poll()).collect()
    }

    #[test]
    fn parent_silence_and_recovery_are_each_reported_once() {
        let start = Instant::now();
        let mut child = child(start);
        let mut silent_at = None;
        for ms in (0..1_000).step_by(10) {
            let now = start + Duration::from_millis(ms);
            child.tick(now, WallTime(0), Load::default());
            if drain(&mut child).contains(&ChildOutput::Event(ChildEvent::Silent(true))) {
                assert_eq!(silent_at.replace(ms), None);
            }
        }
        assert_eq!(silent_at, Some(300));
        child.heard(start + Duration::from_secs(1));
        assert_eq!(drain(&mut child), [ChildOutput::Event(ChildEvent::Silent(false))]);
    }

    /// Runs the child for some milliseconds. Returns its pings, and when it found the parent silent.
    fn run(
        child: &mut Child,
        (start, millis): (Instant, std::ops::Range<u64>),
        is_answered: bool,
    ) -> (usize, Option<u64>) {
        let (mut pings, mut silent_at) = (0, None);
        for ms in millis {
            let now = start + Duration::from_millis(ms);
            if now >= child.wake_at() {
                child.tick(now, WallTime(0), Load::default());
            }
            for output in drain(child) {
                if let ChildOutput::Send(Message::Ping { sent, load }) = output {
                    pings += 1;
                    if is_answered {
                        let pong = Message::Pong { sent, received: sent, load };
                        child.handle(pong, now, sent).unwrap();
                    }
                } else if output == ChildOutput::Event(ChildEvent::Silent(true)) {
                    silent_at = Some(ms);
                }
            }
        }
        (pings, silent_at)
    }

    #[test]
    fn a_hop_that_carries_nothing_is_pinged_once_a_second_and_still_watched() {
        let start = Instant::now();
        let mut child = child(start);
        assert_eq!(run(&mut child, (start, 0..1_000), true), (10, None));
        assert_eq!(run(&mut child, (start, 1_000..11_000), true), (10, None));
        assert_eq!(run(&mut child, (start, 11_000..13_000), false).1, Some(12_000));
    }

    #[test]
    fn a_subscription_on_a_quiet_hop_gives_the_parent_the_usual_time() {
        for (is_answered, outcome) in [(true, (10, None)), (false, (10, Some(5_800)))] {
            let start = Instant::now();
            let mut child = child(start);
            run(&mut child, (start, 0..5_500), true);
            let terms = Terms { priority: 128, max_age: Duration::from_secs(2) };
            let stream = StreamName::parse("a").unwrap();
            child.subscribe(stream, None, (Epoch(0), StartAt::Newest), terms);
            assert_eq!(run(&mut child, (start, 5_500..6_500), is_answered), outcome);
        }
    }

    #[test]
    fn keyframe_requests_are_limited_to_five_per_second() {
        let start = Instant::now();
        let mut child = child(start);
        let stream = StreamName::parse("a").unwrap();
        let terms = Terms { priority: 128, max_age: Duration::from_secs(2) };
        let id = child.subscribe(stream, None, (Epoch(0), StartAt::Newest), terms);
        drain(&mut child);
        for ms in 0..1_000 {
            child.request_keyframe(id, 0, start + Duration::from_millis(ms));
        }
        assert_eq!(drain(&mut child).len(), 5);
        child.unsubscribe(id);
        assert_eq!(drain(&mut child), [ChildOutput::Send(Message::Unsubscribe { id })]);
        child.request_keyframe(id, 0, start + Duration::from_secs(9));
        assert_eq!(drain(&mut child), []);
    }

    #[test]
    fn a_refused_subscription_is_reported_once() {
        let now = Instant::now();
        let mut child = child(now);
        let stream = StreamName::parse("a").unwrap();
        let terms = Terms { priority: 128, max_age: Duration::from_secs(2) };
        let id = child.subscribe(stream, None, (Epoch(0), StartAt::Newest), terms);
        drain(&mut child);
        let code = RefusalCode::NotOwner;
        let refused = Message::Refused { id, code, epoch: Epoch(3), hint: Some("other".into()) };
        child.handle(refused.clone(), now, WallTime(0)).unwrap();
        let refusal = Refusal { code, epoch: Epoch(3), hint: Some("other".into()) };
        assert_eq!(drain(&mut child), [ChildOutput::Event(ChildEvent::Refused(id, refusal))]);
        child.handle(refused, now, WallTime(0)).unwrap();
        assert_eq!(drain(&mut child), []);
    }

    #[test]
    fn an_answer_to_a_ping_measures_the_clock() {
        let now = Instant::now();
        let mut child = child(now);
        let pong =
            Message::Pong { sent: WallTime(0), received: WallTime(501_000), load: Load::default() };
        child.handle(pong, now, WallTime(2_000)).unwrap();
        assert_eq!(child.clock().micros(), Some(500_000));
    }
}
