//! What a room's host does: it numbers the log's entries, chat, questions and counts into one feed.

mod sale;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use self::sale::SaleProgress;
use crate::chain;
use crate::cursor::{Cursor, Position};
use crate::entry::{Hash, Head};
use crate::feed::{Effect, Feed, Message, deletion_topic, question_topic};
use crate::message::Refused;
use crate::rules::Room;

/// How far back in the log a new host begins: as much as a feed holds.
const REPLAYED_BYTES: u64 = 1 << 20;
/// Ids, upvotes and times of last messages that are remembered, each. Then they are forgotten at once.
const REMEMBERED_MAX: usize = 50_000;
/// Different reactions in one count.
pub(crate) const REACTIONS_MAX: usize = 32;

/// What a node passes to a room's host.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Post {
    Text { author: Author, id: String, text: String, is_question: bool },
    Upvote { author: Author, question: Cursor },
    Reactions(BTreeMap<String, u64>),
    Delete(Cursor),
    Replay(Replay),
}

/// A replay that a director starts for all listeners.
#[derive(Clone, Debug, Serialize, Deserialize, schemars::JsonSchema)]
pub(crate) struct Replay {
    /// A capture time, in milliseconds since 1970.
    pub(crate) from: u64,
    pub(crate) to: u64,
    /// Null for the one that each viewer watches.
    pub(crate) angle: Option<String>,
    pub(crate) rate: f64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Author {
    pub(crate) subject: Option<String>,
    /// The subject, or else the client's network.
    pub(crate) key: String,
    pub(crate) is_moderator: bool,
}

/// The cursor and the time of a post's message.
pub(crate) type Posted = Result<(Cursor, u64), Refused>;

pub(crate) struct Host {
    last: Position,
    /// How much of the log was read; `None` before the first time.
    offset: Option<u64>,
    /// Whether `offset` may be within a line.
    is_mid_line: bool,
    /// The topics whose state has changed since it was sent; `None` for all.
    outdated: Option<BTreeSet<String>>,
    sale: SaleProgress,
    posted: HashMap<u128, (Cursor, u64)>,
    posted_at: HashMap<String, u64>,
    upvoters: HashSet<u128>,
    /// Counted since the last flush.
    upvotes: BTreeMap<Position, u64>,
    reactions: BTreeMap<String, u64>,
}

impl Host {
    /// Begins a run above `highest_run`, and above those of earlier hosts that it knows nothing of.
    pub(crate) fn new(highest_run: u64, now: u64) -> Self {
        Self {
            last: Position { run: now.max(highest_run.saturating_add(1)), number: 0 },
            offset: None,
            is_mid_line: false,
            outdated: None,
            sale: SaleProgress::default(),
            posted: HashMap::new(),
            posted_at: HashMap::new(),
            upvoters: HashSet::new(),
            upvotes: BTreeMap::new(),
            reactions: BTreeMap::new(),
        }
    }

    pub(crate) fn run(&self) -> u64 {
        self.last.run
    }

    fn next_cursor(&self, feed: &Feed) -> Cursor {
        Cursor {
            position: Position { number: self.last.number + 1, ..self.last },
            seq: feed.newest.seq,
        }
    }

    /// Adds a message. One with `seq` is an entry.
    fn send(&mut self, feed: &mut Feed, effect: Effect, mut body: Value, now: u64) -> Cursor {
        let seq = body["seq"].as_u64();
        let mut cursor = self.next_cursor(feed);
        cursor.seq = seq.unwrap_or(cursor.seq);
        self.last = cursor.position;
        if let Some(members) = body.as_object_mut() {
            members.insert("cursor".into(), cursor.to_string().into());
            members.entry("time").or_insert(now.into());
        }
        feed.push(Message { cursor, is_entry: seq.is_some(), effect, text: body.to_string() });
        cursor
    }

    /// The part of a log of `log_bytes` that is to be read next, as offset and length.
    pub(crate) fn unread(&mut self, log_bytes: u64) -> Option<(u64, u64)> {
        let is_first = self.offset.is_none();
        let offset = *self.offset.get_or_insert(log_bytes.saturating_sub(REPLAYED_BYTES));
        self.is_mid_line |= is_first && offset > 0;
        if log_bytes == 0 {
            self.outdated = Some(BTreeSet::new());
        }
        (offset < log_bytes).then(|| (offset, (log_bytes - offset).min(REPLAYED_BYTES)))
    }

    /// Whether all of `log`, the bytes that [`Self::unread`] named, is there and intact.
    pub(crate) fn is_intact(&self, log: &[u8], size: u64) -> bool {
        let mut lines = chain::lines(log).skip(self.is_mid_line.into());
        log.len() as u64 == size
            && log.contains(&b'\n')
            && lines.all(|line| chain::hash_of(line).is_some())
    }

    /// Goes on after `head`, since the log cannot be read up to there. Listeners start over.
    pub(crate) fn skip_to(&mut self, feed: &mut Feed, head: Head) {
        (self.offset, self.is_mid_line, self.outdated) = (Some(head.bytes), false, None);
        self.sale = SaleProgress { seq: Some(head.seq), is_introduced: false };
        if feed.newest.seq < head.seq {
            self.last.number += 1;
            feed.evicted = self.last;
        }
    }

    /// Empties the feed of a room that was deleted at `time`, unless that is done.
    pub(crate) fn forget_deleted(&mut self, feed: &mut Feed, time: u64, now: u64) {
        let topic = deletion_topic(time);
        if feed.state_of(&topic).is_none() {
            *self = Self { last: self.last, ..Self::new(0, 0) };
            feed.newest.seq = 0;
            self.send(feed, Effect::State(topic), json!({ "kind": "gap" }), now);
        }
    }

    /// Sends the entries in `log`, the bytes that [`Self::unread`] named.
    pub(crate) fn send_entries(&mut self, feed: &mut Feed, log: &[u8], now: u64) {
        let mut has_skipped = false;
        for line in chain::lines(log) {
            self.offset = self.offset.map(|offset| offset + line.len() as u64);
            if std::mem::take(&mut self.is_mid_line) {
                has_skipped = true;
                continue;
            }
            let Ok(entry) = serde_json::from_slice::<Value>(line) else {
                tracing::error!(offset = self.offset, "an entry of a room's log is not JSON");
                continue;
            };
            if std::mem::take(&mut has_skipped) && entry["seq"].as_u64() > Some(feed.newest.seq + 1)
            {
                feed.evicted = self.last;
            }
            self.sale.seq.get_or_insert(entry["seq"].as_u64().unwrap_or(0).saturating_sub(1));
            if entry.get("action").is_some() {
                self.send_sale_entry(feed, entry, now);
                continue;
            }
            match (entry["kind"].as_str(), topic_of(&entry)) {
                // Nodes that followed another host may lack it. Listeners skip what they have.
                (Some("bid" | "lot" | "poll" | "slow-mode" | "product"), _)
                    if entry["seq"].as_u64() <= Some(feed.newest.seq) =>
                {
                    self.send(feed, Effect::Passing, entry, now);
                }
                (Some(kind @ ("bid" | "vote")), topic) => {
                    self.outdated.iter_mut().for_each(|topics| topics.extend(topic.clone()));
                    // Listeners learn only the sums of the votes.
                    if kind == "bid" {
                        self.send(feed, Effect::History, entry, now);
                    }
                }
                (_, Some(topic)) => {
                    self.outdated.iter_mut().for_each(|topics| topics.retain(|it| *it != topic));
                    self.send(feed, Effect::State(topic), entry, now);
                }
                // Bans are not announced.
                (_, None) => {}
            }
        }
    }

    /// Sends the lots and polls that bids and votes have changed, once all of `room`'s entries are sent.
    pub(crate) fn send_states(&mut self, feed: &mut Feed, room: &Room, now: u64) {
        if self.offset != Some(room.head.bytes)
            || room.head.seq < feed.newest.seq
            || self.outdated.as_ref().is_some_and(BTreeSet::is_empty)
        {
            return;
        }
        let outdated = self.outdated.replace(BTreeSet::new());
        let is_due = |topic: &String| outdated.as_ref().is_none_or(|topics| topics.contains(topic));
        let lots = room
            .lots
            .iter()
            .filter(|(name, _)| is_due(&format!("lot/{name}")))
            .map(|(name, lot)| lot.describe(name));
        let polls = room
            .polls
            .iter()
            .filter(|(name, _)| is_due(&format!("poll/{name}")))
            .map(|(name, poll)| poll.describe(name));
        let slow_mode =
            (outdated.is_none() && room.slow_mode_ms > 0).then(|| room.describe_slow_mode());
        let product =
            (outdated.is_none() && room.product.is_some()).then(|| room.describe_product());
        for state in lots.chain(polls).chain(slow_mode).chain(product) {
            if let Some(topic) = topic_of(&state) {
                self.send(feed, Effect::State(topic), state, now);
            }
        }
    }

    /// Decides a post.
    pub(crate) fn post(
        &mut self,
        feed: &mut Feed,
        room: Option<&Room>,
        post: Post,
        now: u64,
    ) -> Posted {
        if let Post::Text { author, .. } | Post::Upvote { author, .. } = &post
            && room
                .zip(author.subject.as_ref())
                .is_some_and(|(room, subject)| room.bans.contains(subject))
        {
            return Err(Refused::new("not-allowed", "this subject is banned from the room"));
        }
        let unknown =
            || Refused::new("not-found", "there is no such message: it is old, or was deleted");
        match post {
            Post::Text { author, id, text, is_question } => {
                let key = Hash::key(&[&author.key, &id, &text]);
                if let Some(posted) = self.posted.get(&key) {
                    return Ok(*posted);
                }
                self.keep_slow_mode(&author, room.map_or(0, |room| room.slow_mode_ms), now)?;
                let (cursor, mut body) = (
                    self.next_cursor(feed),
                    json!({ "id": id, "subject": author.subject, "text": text }),
                );
                let (more, effect) = match is_question {
                    true => (
                        json!({ "kind": "question", "question": cursor.to_string(), "votes": 0 }),
                        Effect::State(question_topic(cursor.position)),
                    ),
                    false => (json!({ "kind": "chat" }), Effect::History),
                };
                crate::message::merge(&mut body, more);
                self.send(feed, effect, body, now);
                if self.posted.len() >= REMEMBERED_MAX {
                    self.posted.clear();
                }
                self.posted.insert(key, (cursor, now));
                return Ok((cursor, now));
            }
            Post::Upvote { author, question } => {
                let topic = question_topic(question.position);
                feed.state_of(&topic).ok_or_else(unknown)?;
                if self.upvoters.len() >= REMEMBERED_MAX {
                    self.upvoters.clear();
                }
                if self.upvoters.insert(Hash::key(&[&author.key, &topic])) {
                    *self.upvotes.entry(question.position).or_default() += 1;
                }
            }
            Post::Reactions(counts) => counts
                .into_iter()
                .for_each(|(name, count)| count_reaction(&mut self.reactions, name, count)),
            Post::Replay(replay) => {
                let mut body = json!({ "kind": "replay" });
                crate::message::merge(&mut body, json!(replay));
                self.send(feed, Effect::Passing, body, now);
            }
            Post::Delete(cursor) => {
                let is_chat = feed
                    .get(cursor.position)
                    .is_some_and(|it| it.effect == Effect::History && !it.is_entry);
                if !is_chat && feed.state_of(&question_topic(cursor.position)).is_none() {
                    return Err(unknown());
                }
                let body = json!({ "kind": "deleted", "message": cursor.to_string() });
                self.send(feed, Effect::Deletes(cursor.position), body, now);
            }
        }
        Ok((feed.newest, now))
    }

    fn keep_slow_mode(
        &mut self,
        author: &Author,
        interval_ms: u64,
        now: u64,
    ) -> Result<(), Refused> {
        if interval_ms == 0 || author.is_moderator {
            return Ok(());
        }
        let allowed_at =
            self.posted_at.get(&author.key).map_or(0, |at| at.saturating_add(interval_ms));
        if now < allowed_at {
            let seconds = (allowed_at - now).div_ceil(1_000);
            return Err(Refused::new("too-many", format!("slow mode is on: wait {seconds} s")));
        }
        if self.posted_at.len() >= REMEMBERED_MAX {
            self.posted_at.clear();
        }
        self.posted_at.insert(author.key.clone(), now);
        Ok(())
    }

    /// Sends the reactions and upvotes that were counted.
    pub(crate) fn flush(&mut self, feed: &mut Feed, now: u64) {
        for (position, more) in std::mem::take(&mut self.upvotes) {
            let topic = question_topic(position);
            let question =
                feed.state_of(&topic).and_then(|it| serde_json::from_str::<Value>(&it.text).ok());
            let Some(mut question) = question else { continue };
            let votes = question["votes"].as_u64().unwrap_or(0) + more;
            crate::message::merge(&mut question, json!({ "votes": votes }));
            self.send(feed, Effect::State(topic), question, now);
        }
        if !self.reactions.is_empty() {
            let body =
                json!({ "kind": "reactions", "counts": std::mem::take(&mut self.reactions) });
            self.send(feed, Effect::Passing, body, now);
        }
    }
}

/// Adds to `counts`, unless that makes too many different reactions.
pub(crate) fn count_reaction(counts: &mut BTreeMap<String, u64>, name: String, count: u64) {
    if counts.len() < REACTIONS_MAX || counts.contains_key(&name) {
        let sum = counts.entry(name).or_default();
        *sum = sum.saturating_add(count);
    }
}

/// The topic whose state an entry or message gives or changes.
fn topic_of(message: &Value) -> Option<String> {
    match message["kind"].as_str()? {
        "lot" | "bid" => Some(format!("lot/{}", message["lot"].as_str()?)),
        "poll" | "vote" => Some(format!("poll/{}", message["poll"].as_str()?)),
        kind @ ("slow-mode" | "product") => Some(kind.to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_host_repeats_entries_for_those_who_followed_another() {
        let log = br#"{"kind":"bid","lot":"1","seq":1}
{"kind":"bid","lot":"1","seq":2}
"#;
        let mut feed = Feed::default();
        for run in [10, 30] {
            let mut host = Host::new(0, run);
            host.unread(log.len() as u64);
            host.send_entries(&mut feed, log, run);
        }
        let seqs = |messages: Vec<std::sync::Arc<Message>>| {
            messages.iter().map(|it| it.cursor.seq).collect::<Vec<_>>()
        };
        assert_eq!(seqs(feed.after(Position { run: 20, number: 1 }, usize::MAX)), [1, 2]);
        assert_eq!(seqs(feed.introduction()), [1, 2]);
    }
}
