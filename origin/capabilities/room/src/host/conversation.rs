//! Decides what is not in the log: chat, questions, upvotes, reactions and replays.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::chat_rate::ChatRate;
use super::outlet::Outlet;
use super::writers::{RecentTexts, SlowMode, Upvoters};
use crate::cursor::{Cursor, Position};
use crate::entry::{Hash, Members};
use crate::feed::{Effect, Feed, question_topic};
use crate::message::{Declined, Denial, InstantReplay, Notice};
use crate::rules::Room;

/// Questions whose upvotes are sent in one flush. The others take their turns later.
const UPVOTED_MAX: usize = 2;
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
pub(crate) type Posted = Result<(Cursor, u64), Declined>;

/// A question's last message. A host of another release may have given it further members.
#[derive(Serialize, Deserialize)]
struct Question {
    votes: u64,
    #[serde(flatten)]
    others: Members,
}

#[derive(Default)]
pub(super) struct Conversation {
    /// So that a repeat is posted once.
    texts: RecentTexts,
    slow_mode: SlowMode,
    pub(super) chat_rate: ChatRate,
    upvoters: Upvoters,
    /// Counted and not sent yet, in the order of the questions' turns.
    upvotes: VecDeque<(Position, u64)>,
    /// Counted since the last flush.
    reactions: BTreeMap<String, u64>,
}

impl Conversation {
    pub(super) fn post(
        &mut self,
        outlet: &mut Outlet,
        room: Option<&Room>,
        post: Post,
        chat_rate: u32,
    ) -> Posted {
        if let Post::Text { author, .. } | Post::Upvote { author, .. } = &post
            && let Some((room, subject)) = room.zip(author.subject.as_ref())
            && room.bans.contains(subject)
        {
            return Err(Denial::Banned.into());
        }
        match post {
            Post::Text { author, id, text, is_question } => {
                let key = Hash::key(&[&author.key, &id, &text]);
                if let Some(posted) = self.texts.get(key) {
                    return Ok(posted);
                }
                let interval_ms = room.map_or(0, |room| room.slow_mode_ms);
                self.admit(&author, interval_ms, chat_rate, outlet.now)?;
                let cursor = send_text(outlet, &author, &id, &text, is_question);
                self.texts.insert(key, (cursor, outlet.now));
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

    /// Applies slow mode and the room's rate. A text that one of them refuses counts for neither.
    fn admit(
        &mut self,
        author: &Author,
        interval_ms: u64,
        chat_rate: u32,
        now: u64,
    ) -> Result<(), Denial> {
        if author.is_moderator {
            return Ok(());
        }
        self.slow_mode.check(&author.key, interval_ms, now)?;
        self.chat_rate.take(chat_rate, now).map_err(|wait_ms| Denial::ChatRate { wait_ms })?;
        if interval_ms > 0 {
            self.slow_mode.note(&author.key, now);
        }
        Ok(())
    }

    fn upvote(&mut self, feed: &Feed, author: &Author, question: Cursor) -> Result<(), Denial> {
        let question = question.position;
        let is_shown = |question| feed.state_of(&question_topic(question)).is_some();
        if !is_shown(question) {
            return Err(Denial::NoSuchMessage);
        }
        if self.upvoters.insert(question, &author.key, is_shown)? {
            match self.upvotes.iter_mut().find(|(waiting, _)| *waiting == question) {
                Some((_, more)) => *more += 1,
                None => self.upvotes.push_back((question, 1)),
            }
        }
        Ok(())
    }

    /// Sends the reactions and some of the upvotes that were counted. Returns whether more wait.
    pub(super) fn flush(&mut self, outlet: &mut Outlet) -> bool {
        self.upvotes.retain(|(at, _)| outlet.feed.state_of(&question_topic(*at)).is_some());
        let due = self.upvotes.len().min(UPVOTED_MAX);
        for (position, more) in self.upvotes.drain(..due) {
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
        !self.upvotes.is_empty()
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
