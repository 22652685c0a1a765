//! The parent's end of a hop: what a child may request, and the answers.
//!
//! After each call, run [`Parent::poll`] until it returns `None`.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::Duration;

use headwater_media::{Epoch, GroupSeq, StreamName, TrackName, WallTime};
use thiserror::Error;

use crate::wire::{Announced, Load, Message, RefusalCode, StartAt};

/// Concurrent fetches of one child.
pub(crate) const FETCHES_MAX: usize = 64;
/// Maximum number of streams announced to a child: twice a node's default limit.
pub(crate) const ANNOUNCED_MAX: usize = 2_000;

/// The peer broke the protocol; the connection ends.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum ProtocolError {
    /// A message arrived before `Hello`, or a second `Hello`.
    #[error("the first message, and no other, must be a hello")]
    Hello,
    /// A message that only the other end may send.
    #[error("a message that only the other end may send")]
    Unexpected,
    /// The id of a subscription or fetch is not higher than the last one.
    #[error("the id {0} is not higher than the last one")]
    Number(u64),
}

/// Why a request is refused.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Refusal {
    /// Why.
    pub code: RefusalCode,
    /// The highest epoch known of the stream.
    pub epoch: Epoch,
    /// A node that may have it.
    pub hint: Option<String>,
}

impl Refusal {
    /// A refusal without a hint.
    #[must_use]
    pub fn new(code: RefusalCode) -> Self {
        Self { code, epoch: Epoch(0), hint: None }
    }
}

/// A child's request for a stream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Subscription {
    /// Its id on the connection.
    pub id: u64,
    /// Which stream.
    pub stream: StreamName,
    /// One track, or all.
    pub track: Option<TrackName>,
    /// The highest epoch that the child knows.
    pub epoch: Epoch,
    /// Where to start.
    pub start: StartAt,
    /// Priority and maximum age.
    pub terms: Terms,
}

/// How a subscription is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Terms {
    /// Higher goes first.
    pub priority: u8,
    /// How far a group may lag behind the newest before it is abandoned.
    pub max_age: Duration,
}

impl Terms {
    fn of(priority: u8, max_age_ms: u32) -> Self {
        Self { priority, max_age: Duration::from_millis(max_age_ms.into()) }
    }
}

/// A child's request for one group of the window.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FetchRequest {
    /// Its id on the connection.
    pub id: u64,
    /// Which stream.
    pub stream: StreamName,
    /// Which track.
    pub track: TrackName,
    /// Which group.
    pub group: GroupSeq,
    /// The first frame to send.
    pub frame: u32,
}

/// What the driver has to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ParentOutput {
    /// Send this message.
    Send(Message),
    /// Look the stream up and send it, or call [`Parent::refuse`].
    Start(Subscription),
    /// Use these terms for a subscription from now on.
    Update(u64, Terms),
    /// Stop sending a subscription.
    Stop(u64),
    /// Forward a keyframe request for this track of the subscription.
    Wish(u64, u64),
    /// Send one group, then call [`Parent::done`], or call [`Parent::refuse`].
    Fetch(FetchRequest),
    /// The child has introduced itself.
    Named(String),
    /// The child is shutting down.
    Leaving(String),
}

/// Limits and names of a parent's end.
#[derive(Clone, Debug)]
pub struct ParentOptions {
    /// This node's id or name.
    pub node: String,
    /// This program's version.
    pub version: String,
    /// Maximum number of subscriptions of one child.
    pub subscriptions_max: usize,
}

/// The parent's protocol state, without I/O.
#[derive(Debug)]
pub struct Parent {
    options: ParentOptions,
    greeted: bool,
    wants_announcements: bool,
    last_id: Option<u64>,
    /// Open requests by id; `true` for a fetch.
    open: HashMap<u64, bool>,
    announced: BTreeMap<StreamName, Announced>,
    out: VecDeque<ParentOutput>,
}

impl Parent {
    /// A new connection, before the child's `Hello`.
    #[must_use]
    pub fn new(options: ParentOptions) -> Self {
        Self {
            options,
            greeted: false,
            wants_announcements: false,
            last_id: None,
            open: HashMap::new(),
            announced: BTreeMap::new(),
            out: VecDeque::new(),
        }
    }

    /// The next thing to do.
    pub fn poll(&mut self) -> Option<ParentOutput> {
        self.out.pop_front()
    }

    /// Handles a message from the child, at `now` by this node's wall clock.
    ///
    /// # Errors
    /// The child broke the protocol.
    pub fn handle(
        &mut self,
        message: Message,
        now: WallTime,
        load: Load,
    ) -> Result<(), ProtocolError> {
        if self.greeted == matches!(message, Message::Hello { .. }) {
            return Err(ProtocolError::Hello);
        }
        match message {
            Message::Hello { node, announcements, .. } => {
                self.greeted = true;
                self.wants_announcements = announcements;
                let own = self.options.node.clone();
                let version = self.options.version.clone();
                self.send(Message::Hello { version, node: own, time: now, announcements: false });
                self.out.push_back(ParentOutput::Named(node));
            }
            Message::Subscribe { id, stream, track, epoch, start, priority, max_age_ms } => {
                self.take_id(id)?;
                let subscriptions = self.open.values().filter(|is_fetch| !**is_fetch).count();
                if subscriptions >= self.options.subscriptions_max {
                    self.refuse(id, &Refusal::new(RefusalCode::Limit));
                } else {
                    self.open.insert(id, false);
                    let terms = Terms::of(priority, max_age_ms);
                    let wanted = Subscription { id, stream, track, epoch, start, terms };
                    self.out.push_back(ParentOutput::Start(wanted));
                }
            }
            // The subscription may have ended meanwhile, which is no error.
            Message::SubscribeUpdate { id, priority, max_age_ms } => {
                if self.open.contains_key(&id) {
                    let terms = Terms::of(priority, max_age_ms);
                    self.out.push_back(ParentOutput::Update(id, terms));
                }
            }
            Message::Unsubscribe { id } => {
                // A fetch counts until it is done.
                if self.open.get(&id) == Some(&false) {
                    self.open.remove(&id);
                    self.out.push_back(ParentOutput::Stop(id));
                }
            }
            Message::KeyframeWish { id, track } => {
                if self.open.contains_key(&id) {
                    self.out.push_back(ParentOutput::Wish(id, track));
                }
            }
            Message::Fetch { id, stream, track, group, frame } => {
                self.take_id(id)?;
                if self.open.values().filter(|is_fetch| **is_fetch).count() >= FETCHES_MAX {
                    self.refuse(id, &Refusal::new(RefusalCode::Limit));
                } else {
                    self.open.insert(id, true);
                    let request = FetchRequest { id, stream, track, group, frame };
                    self.out.push_back(ParentOutput::Fetch(request));
                }
            }
            Message::Ping { sent, .. } => self.send(Message::Pong { sent, received: now, load }),
            Message::Goaway { reason } => self.out.push_back(ParentOutput::Leaving(reason)),
            Message::Pong { .. } => {}
            Message::Announce(_)
            | Message::Unannounce(_)
            | Message::Tracks { .. }
            | Message::Refused { .. }
            | Message::Dropped { .. } => return Err(ProtocolError::Unexpected),
        }
        Ok(())
    }

    fn take_id(&mut self, id: u64) -> Result<(), ProtocolError> {
        if self.last_id.is_some_and(|last| id <= last) {
            return Err(ProtocolError::Number(id));
        }
        self.last_id = Some(id);
        Ok(())
    }

    fn send(&mut self, message: Message) {
        self.out.push_back(ParentOutput::Send(message));
    }

    /// Refuses a subscription or fetch, or ends it early.
    pub fn refuse(&mut self, id: u64, refusal: &Refusal) {
        self.open.remove(&id);
        let Refusal { code, epoch, hint } = refusal.clone();
        metrics::counter!("headwater_relay_refusals_total", "code" => code.as_str()).increment(1);
        self.send(Message::Refused { id, code, epoch, hint });
    }

    /// A subscription has ended with its stream, or a fetch is done.
    pub fn done(&mut self, id: u64) {
        self.open.remove(&id);
    }

    /// The number of open subscriptions and fetches.
    #[must_use]
    pub fn open(&self) -> usize {
        self.open.len()
    }

    /// Notifies the child that this node is shutting down and that it should use another one.
    pub fn leave(&mut self, reason: &str) {
        self.send(Message::Goaway { reason: reason.to_owned() });
    }

    /// Takes the streams that this node has now, and sends the changes to a child that asked for
    /// announcements.
    pub fn announce(&mut self, streams: &[Announced]) {
        if !self.wants_announcements {
            return;
        }
        let kept = streams.iter().take(ANNOUNCED_MAX);
        let now: BTreeMap<_, _> = kept.map(|one| (one.stream.clone(), one.clone())).collect();
        for gone in self.announced.keys().filter(|stream| !now.contains_key(*stream)) {
            self.out.push_back(ParentOutput::Send(Message::Unannounce(gone.clone())));
        }
        for (stream, announced) in &now {
            if self.announced.get(stream) != Some(announced) {
                let message = Message::Announce(announced.clone());
                self.out.push_back(ParentOutput::Send(message));
            }
        }
        self.announced = now;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parent() -> Parent {
        let (node, version) = ("p".to_owned(), "1".to_owned());
        Parent::new(ParentOptions { node, version, subscriptions_max: 2 })
    }

    fn hello(announcements: bool) -> Message {
        let (version, node) = (String::new(), "c".to_owned());
        Message::Hello { version, node, time: WallTime(0), announcements }
    }

    fn subscribe(id: u64) -> Message {
        Message::Subscribe {
            id,
            stream: StreamName::parse("a").unwrap(),
            track: None,
            epoch: Epoch(0),
            start: StartAt::Newest,
            priority: 128,
            max_age_ms: 2_000,
        }
    }

    fn say(parent: &mut Parent, message: Message) -> Result<Vec<ParentOutput>, ProtocolError> {
        parent.handle(message, WallTime(5), Load::default())?;
        Ok(std::iter::from_fn(|| parent.poll()).collect())
    }

    #[test]
    fn a_child_says_hello_first_and_once() {
        let mut fresh = parent();
        assert_eq!(say(&mut fresh, subscribe(1)), Err(ProtocolError::Hello));
        let answers = say(&mut fresh, hello(false)).unwrap();
        assert!(
            matches!(&answers[0], ParentOutput::Send(Message::Hello { node, .. }) if node == "p")
        );
        assert_eq!(say(&mut fresh, hello(false)), Err(ProtocolError::Hello));
    }

    #[test]
    fn subscription_ids_must_rise_and_their_number_is_limited() {
        let mut parent = parent();
        say(&mut parent, hello(false)).unwrap();
        for id in [1, 5] {
            let answers = say(&mut parent, subscribe(id)).unwrap();
            assert!(matches!(&answers[..], [ParentOutput::Start(sub)] if sub.id == id));
        }
        assert_eq!(say(&mut parent, subscribe(5)), Err(ProtocolError::Number(5)));
        let answers = say(&mut parent, subscribe(6)).unwrap();
        let limit =
            |m: &Message| matches!(m, Message::Refused { id: 6, code: RefusalCode::Limit, .. });
        assert!(matches!(&answers[..], [ParentOutput::Send(message)] if limit(message)));
        assert_eq!(
            say(&mut parent, Message::Unsubscribe { id: 1 }),
            Ok(vec![ParentOutput::Stop(1)])
        );
        assert_eq!(say(&mut parent, Message::Unsubscribe { id: 1 }), Ok(vec![]), "once");
        let (stream, track) = (StreamName::parse("a").unwrap(), TrackName::video());
        let fetch = Message::Fetch { id: 6_000, stream, track, group: GroupSeq(1), frame: 0 };
        assert_eq!(say(&mut parent, fetch).unwrap().len(), 1);
        let open = parent.open();
        assert_eq!(say(&mut parent, Message::Unsubscribe { id: 6_000 }), Ok(vec![]), "a fetch");
        assert_eq!(parent.open(), open, "it still counts");
        assert_eq!(say(&mut parent, subscribe(6_001)).unwrap().len(), 1);
    }

    #[test]
    fn a_ping_is_answered_with_the_time() {
        let mut parent = parent();
        say(&mut parent, hello(false)).unwrap();
        let ping = Message::Ping { sent: WallTime(1), load: Load::default() };
        let pong =
            Message::Pong { sent: WallTime(1), received: WallTime(5), load: Load::default() };
        assert_eq!(say(&mut parent, ping), Ok(vec![ParentOutput::Send(pong)]));
    }

    #[test]
    fn a_child_may_not_send_a_parents_messages() {
        let mut parent = parent();
        say(&mut parent, hello(false)).unwrap();
        let dropped = Message::Dropped { id: 1, track: 0, order: 0 };
        assert_eq!(say(&mut parent, dropped), Err(ProtocolError::Unexpected));
    }

    #[test]
    fn only_changed_announcements_are_sent() {
        let state = headwater_media::BroadcastState::Live;
        let one = |name: &str, epoch: u64| Announced {
            stream: StreamName::parse(name).unwrap(),
            epoch: Epoch(epoch),
            state,
        };
        let mut parent = parent();
        say(&mut parent, hello(true)).unwrap();
        let mut told = |streams: &[Announced]| {
            parent.announce(streams);
            std::iter::from_fn(|| parent.poll()).count()
        };
        assert_eq!(told(&[one("a", 1), one("b", 1)]), 2);
        assert_eq!(told(&[one("a", 1), one("b", 1)]), 0);
        assert_eq!(told(&[one("b", 2)]), 2, "a is gone, b is of a new epoch");
    }
}
