//! Decides what is not in the log: chat, questions, upvotes, reactions and replays.

use std::collections::{BTreeMap, HashMap, HashSet};

use serde::{Deserialize, Serialize};

use super::outlet::Outlet;
use crate::cursor::{Cursor, Position};
use crate::entry::{Hash, Members};
use crate::feed::{Effect, Feed, question_topic};
use crate::message::{Denial, InstantReplay, Notice, Refused};
use crate::rules::Room;

/// Ids, upvotes and times of last messages that are remembered, each. Then they are forgotten at once.
const REMEMBERED_MAX: usize = 50_000;
/// Different reactions in one count.
const REACTIONS_MAX: usize = 32;

/// What a node passes to a room's host. Add variants only at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Post {
    Text { author: Author, id: String, text: String, is_question: bool },
    Upvote { author: Author, question: Cursor },
    Reactions(BTreeMap<String, u64>),
    Delete(Cursor),
    Replay(InstantReplay),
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

/// A question's last message. A host of another release may have given it further members.
#[derive(Serialize, Deserialize)]
struct Question {
    votes: u64,
    #[serde(flatten)]
    others: Members,
}

#[derive(Default)]
pub(super) struct Conversation {
    /// By a hash of author, id and text, so that a repeat is posted once.
    posted: HashMap<u128, (Cursor, u64)>,
    /// By author, for slow mode.
    posted_at: HashMap<String, u64>,
    upvoters: HashSet<u128>,
    /// Counted since the last flush, as are the reactions.
    upvotes: BTreeMap<Position, u64>,
    reactions: BTreeMap<String, u64>,
}

impl Conversation {
    pub(super) fn post(&mut self, outlet: &mut Outlet, room: Option<&Room>, post: Post) -> Posted {
        if let Post::Text { author, .. } | Post::Upvote { author, .. } = &post
            && let Some((room, subject)) = room.zip(author.subject.as_ref())
            && room.bans.contains(subject)
        {
            return Err(Denial::Banned.into());
        }
        match post {
            Post::Text { author, id, text, is_question } => {
                let key = Hash::key(&[&author.key, &id, &text]);
                if let Some(posted) = self.posted.get(&key) {
                    return Ok(*posted);
                }
                self.keep_slow_mode(&author, room.map_or(0, |room| room.slow_mode_ms), outlet.now)?;
                let cursor = send_text(outlet, &author, &id, &text, is_question);
                if self.posted.len() >= REMEMBERED_MAX {
                    self.posted.clear();
                }
                self.posted.insert(key, (cursor, outlet.now));
                return Ok((cursor, outlet.now));
            }
            Post::Upvote { author, question } => self.upvote(outlet.feed, &author, question)?,
            Post::Reactions(counts) => {
                for (name, count) in counts {
                    count_reaction(&mut self.reactions, name, count);
                }
            }
            Post::Replay(replay) => outlet.send(Effect::Passing, &Notice::Replay(replay)),
            Post::Delete(cursor) => delete(outlet, cursor)?,
        }
        Ok((outlet.feed.newest, outlet.now))
    }

    fn keep_slow_mode(
        &mut self,
        author: &Author,
        interval_ms: u64,
        now: u64,
    ) -> Result<(), Denial> {
        if interval_ms == 0 || author.is_moderator {
            return Ok(());
        }
        // A post lies in the future if the clock was set back.
        let recent = self.posted_at.get(&author.key).filter(|at| at.abs_diff(now) < interval_ms);
        let allowed_at = recent.map_or(0, |at| at.saturating_add(interval_ms));
        if now < allowed_at {
            let seconds = (allowed_at - now).div_ceil(1_000);
            return Err(Denial::SlowMode { seconds });
        }
        if self.posted_at.len() >= REMEMBERED_MAX {
            self.posted_at.clear();
        }
        self.posted_at.insert(author.key.clone(), now);
        Ok(())
    }

    fn upvote(&mut self, feed: &Feed, author: &Author, question: Cursor) -> Result<(), Denial> {
        let topic = question_topic(question.position);
        feed.state_of(&topic).ok_or(Denial::NoSuchMessage)?;
        if self.upvoters.len() >= REMEMBERED_MAX {
            self.upvoters.clear();
        }
        if self.upvoters.insert(Hash::key(&[&author.key, &topic])) {
            *self.upvotes.entry(question.position).or_default() += 1;
        }
        Ok(())
    }

    /// Sends the reactions and upvotes that were counted.
    pub(super) fn flush(&mut self, outlet: &mut Outlet) {
        for (position, more) in std::mem::take(&mut self.upvotes) {
            let topic = question_topic(position);
            let Some(message) = outlet.feed.state_of(&topic) else { continue };
            let Ok(mut question) = serde_json::from_str::<Question>(&message.text) else {
                continue;
            };
            question.votes += more;
            outlet.send(Effect::State(topic), &question);
        }
        if !self.reactions.is_empty() {
            let counts = std::mem::take(&mut self.reactions);
            outlet.send(Effect::Passing, &Notice::Reactions { counts });
        }
    }
}

/// Returns the message's cursor.
fn send_text(
    outlet: &mut Outlet,
    author: &Author,
    id: &str,
    text: &str,
    is_question: bool,
) -> Cursor {
    let cursor = outlet.next_cursor();
    let subject = author.subject.as_deref();
    if is_question {
        let question =
            Notice::Question { id, subject, text, question: cursor.to_string(), votes: 0 };
        outlet.send(Effect::State(question_topic(cursor.position)), &question);
    } else {
        outlet.send(Effect::History, &Notice::Chat { id, subject, text });
    }
    cursor
}

fn delete(outlet: &mut Outlet, cursor: Cursor) -> Result<(), Denial> {
    let message = outlet.feed.get(cursor.position);
    let is_chat = message.is_some_and(|found| found.effect == Effect::History && !found.is_entry);
    let is_question = outlet.feed.state_of(&question_topic(cursor.position)).is_some();
    if !is_chat && !is_question {
        return Err(Denial::NoSuchMessage);
    }
    outlet.send(Effect::Deletes(cursor.position), &Notice::Deleted { message: cursor.to_string() });
    Ok(())
}

/// Adds to `counts`, unless that makes too many different reactions.
pub(crate) fn count_reaction(counts: &mut BTreeMap<String, u64>, name: String, count: u64) {
    if counts.len() < REACTIONS_MAX || counts.contains_key(&name) {
        let sum = counts.entry(name).or_default();
        *sum = sum.saturating_add(count);
    }
}
