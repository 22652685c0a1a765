//! Serves the nodes below this one in the rooms' trees.
//!
//! A child keeps one request open. It names only the rooms that it has begun or ceased to follow;
//! the parent remembers the others, and answers with those that have news.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

use super::open_room::{FeedSource, OpenRoom};
use super::open_rooms::OpenRooms;
use crate::cursor::Position;
use crate::feed::Message;
use crate::hub::Node;

/// The longest hold for a child that cannot end it, and so the wait of a further room for its first request.
const HOLD: Duration = Duration::from_millis(250);
/// The longest hold for a child that can: well within the time that it waits for an answer.
const LONG_HOLD: Duration = Duration::from_millis(1_500);
/// Half of what the cluster's messages hold.
const NEWS_BYTES_MAX: usize = 512 << 10;
/// What a room's news takes besides its name, and a message besides its text, at most.
const OVERHEAD_BYTES: usize = 100;
/// A child that has not asked for this long is forgotten.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// A room that a child follows.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Interest {
    pub(crate) room: StreamName,
    pub(crate) after: Position,
    pub(crate) highest_run: u64,
    pub(crate) is_ready: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct News {
    pub(super) room: StreamName,
    pub(super) messages: Vec<Message>,
    /// Messages up to here may be missing.
    pub(super) evicted: Position,
    pub(super) is_all: bool,
}

/// A child's request. After one that has failed it begins a new session.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Watch {
    pub(super) session: u64,
    pub(super) is_first: bool,
    pub(super) added: Vec<Interest>,
    pub(super) dropped: Vec<StreamName>,
    /// The child has further changes to tell, so the answer must not be held.
    pub(super) has_more: bool,
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Watched {
    /// With the rooms for which the parent has no slot.
    News(Vec<News>, Vec<StreamName>),
    UnknownSession,
}

/// The rooms that have news for one child.
#[derive(Default)]
pub(crate) struct Mailbox {
    rooms: Mutex<HashSet<StreamName>>,
    /// The child has changes to tell, so its request is to be answered now.
    is_hold_ended: AtomicBool,
    filled: Notify,
}

impl Mailbox {
    pub(super) fn announce(&self, room: &StreamName) {
        if self.rooms.lock().insert(room.clone()) {
            self.filled.notify_one();
        }
    }
}

/// A child's rooms, each with what the child has of it.
type Followed = HashMap<StreamName, (Arc<OpenRoom>, Interest)>;

struct Child {
    rooms: Arc<Mutex<Followed>>,
    mailbox: Arc<Mailbox>,
    asked_at: Instant,
}

pub(crate) struct Children {
    node: Arc<dyn Node>,
    rooms: Arc<OpenRooms>,
    sessions: Mutex<HashMap<u64, Child>>,
}

impl Children {
    pub(super) fn new(node: &Arc<dyn Node>, rooms: &Arc<OpenRooms>) -> Self {
        Self { node: Arc::clone(node), rooms: Arc::clone(rooms), sessions: Mutex::default() }
    }

    /// Takes a child's changes, and answers once one of its rooms has news, or after a moment.
    pub(crate) async fn serve(&self, watch: Watch, can_end_hold: bool) -> Watched {
        let Some((rooms, mailbox)) = self.session_of(&watch) else {
            return Watched::UnknownSession;
        };
        let mut refused = Vec::new();
        for name in &watch.dropped {
            let left = rooms.lock().remove(name);
            left.into_iter().for_each(|(room, _)| self.release(&room, watch.session));
        }
        for interest in watch.added {
            let Some(room) = self.open_for(&interest) else {
                refused.push(interest.room);
                continue;
            };
            room.state.lock().children.insert(watch.session, Arc::clone(&mailbox));
            mailbox.announce(&room.name);
            rooms.lock().insert(room.name.clone(), (room, interest));
        }
        let hold = match watch.has_more || !refused.is_empty() {
            true => Duration::ZERO,
            // The call that ends a hold may arrive before the one that begins its session.
            false if can_end_hold && !watch.is_first => LONG_HOLD,
            false => HOLD,
        };
        let until = Instant::now() + hold;
        loop {
            let news = collect_news(&mut rooms.lock(), &mailbox);
            let is_hold_ended = mailbox.is_hold_ended.swap(false, Ordering::Relaxed);
            if !news.is_empty() || is_hold_ended || Instant::now() >= until {
                return Watched::News(news, refused);
            }
            drop(tokio::time::timeout_at(until, mailbox.filled.notified()).await);
        }
    }

    pub(crate) fn end_hold(&self, session: u64) {
        if let Some(child) = self.sessions.lock().get(&session) {
            child.mailbox.is_hold_ended.store(true, Ordering::Relaxed);
            child.mailbox.filled.notify_one();
        }
    }

    fn session_of(&self, watch: &Watch) -> Option<(Arc<Mutex<Followed>>, Arc<Mailbox>)> {
        let mut children = self.sessions.lock();
        let asked_at = Instant::now();
        if watch.is_first {
            let new = || Child { rooms: Arc::default(), mailbox: Arc::default(), asked_at };
            children.entry(watch.session).or_insert_with(new);
            self.rooms.upkeep.notify_one();
        }
        let child = children.get_mut(&watch.session)?;
        child.asked_at = asked_at;
        Some((Arc::clone(&child.rooms), Arc::clone(&child.mailbox)))
    }

    /// Opens a room for a child, and passes the child's highest run on towards the host.
    fn open_for(&self, interest: &Interest) -> Option<Arc<OpenRoom>> {
        let room = self.rooms.open(&interest.room).ok()?;
        let mut state = room.state.lock();
        if interest.highest_run > state.highest_known_run() {
            state.highest_run = interest.highest_run;
            match state.source {
                FeedSource::Parent(parent) => self.rooms.subscriptions.renew(parent, &room.name),
                FeedSource::Host(_) | FeedSource::Unknown => self.rooms.settle_now(&room.name),
            }
        }
        drop(state);
        Some(room)
    }

    fn release(&self, room: &OpenRoom, session: u64) {
        let mut state = room.state.lock();
        state.children.remove(&session);
        state.used_at = self.node.now();
    }

    /// Returns whether any children remain.
    pub(super) fn forget_silent(&self) -> bool {
        let mut children = self.sessions.lock();
        let silent: Vec<_> =
            children.extract_if(|_, child| child.asked_at.elapsed() > SILENCE_MAX).collect();
        let has_children = !children.is_empty();
        drop(children);
        for (session, child) in silent {
            child.rooms.lock().values().for_each(|(room, _)| self.release(room, session));
        }
        has_children
    }

    /// Waits briefly for news in any of the rooms, for a caller without a session.
    pub(crate) async fn news_for(&self, interests: &[Interest]) -> Vec<News> {
        let rooms: Vec<_> = interests
            .iter()
            .filter_map(|interest| Some((interest, self.open_for(interest)?)))
            .collect();
        let mut changes = self.rooms.changes.subscribe();
        let wait = async {
            loop {
                let mut budget = NEWS_BYTES_MAX;
                let news: Vec<_> = rooms
                    .iter()
                    .filter_map(|(interest, room)| news_in(room, interest, &mut budget))
                    .collect();
                if !news.is_empty() || changes.changed().await.is_err() {
                    return news;
                }
            }
        };
        tokio::time::timeout(HOLD, wait).await.unwrap_or_default()
    }
}

/// Takes as much news as one answer holds, and counts it as delivered.
fn collect_news(rooms: &mut Followed, mailbox: &Mailbox) -> Vec<News> {
    let announced = std::mem::take(&mut *mailbox.rooms.lock());
    let mut budget = NEWS_BYTES_MAX;
    let mut all = Vec::new();
    for name in announced {
        let Some((room, interest)) = rooms.get_mut(&name) else { continue };
        if let Some(news) = news_in(room, interest, &mut budget) {
            interest.after =
                news.messages.last().map_or(interest.after, |last| last.cursor.position);
            interest.is_ready |= news.is_all;
            all.push(news);
        }
        if budget == 0 {
            mailbox.announce(&name);
        }
    }
    all
}

fn news_in(room: &OpenRoom, interest: &Interest, budget: &mut usize) -> Option<News> {
    let state = room.state.lock();
    if !state.is_ready || *budget == 0 {
        return None;
    }
    let mut messages = Vec::new();
    // A third, since the shortest texts are half as long as their overhead.
    let available = state.feed.after(interest.after, *budget / 3 + 1);
    for message in &available {
        *budget = budget.saturating_sub(message.text.len() + OVERHEAD_BYTES);
        messages.push(Message::clone(message));
    }
    let last = messages.last().map_or(interest.after, |message| message.cursor.position);
    let is_all = state.feed.after(last, 1).is_empty();
    if messages.is_empty() && interest.is_ready {
        return None;
    }
    let rest = budget.saturating_sub(room.name.as_str().len() + OVERHEAD_BYTES);
    *budget = if is_all { rest } else { 0 };
    Some(News { room: room.name.clone(), messages, evicted: state.feed.evicted, is_all })
}
