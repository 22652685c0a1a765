//! Counted polls. Their votes go to the room's host, and the log has only their opening and result.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::poll::PollView;
use super::room::POLLS_MAX;
use super::{Action, Operation, Poll, Refusal, Room, RoomEntry};

/// Who counts a poll's votes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Counting {
    /// Rises with each host that begins to count; 0 before the first vote.
    pub(crate) term: u64,
    /// A random number of that host.
    pub(crate) counter: u64,
}

/// By room and poll.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CountedPolls(BTreeMap<String, BTreeMap<String, Counting>>);

impl CountedPolls {
    /// `None` unless the poll is a counted one.
    pub(crate) fn get(&self, room: &str, poll: &str) -> Option<Counting> {
        self.0.get(room)?.get(poll).copied()
    }

    /// The rooms and polls that have had a vote.
    pub(super) fn begun(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().flat_map(|(room, polls)| {
            let begun = polls.iter().filter(|(_, counting)| counting.term > 0);
            begun.map(|(poll, _)| (room.as_str(), poll.as_str()))
        })
    }

    pub(super) fn forget(&mut self, room: &str) {
        self.0.remove(room);
    }

    /// Of two hosts that ask for the same term, the first gets it.
    pub(super) fn begin_term(&mut self, room: &str, poll: &str, next: Counting) {
        if let Some(counting) = self.0.get_mut(room).and_then(|polls| polls.get_mut(poll))
            && next.term == counting.term + 1
        {
            *counting = next;
        }
    }

    /// Whether [`Self::perform`] decides it, and not the room alone.
    pub(super) fn concerns(&self, Operation { room, action, .. }: &Operation) -> bool {
        match action {
            Action::PutCountedPoll { .. } | Action::PollResult { .. } => true,
            Action::PutPoll { .. } => self.0.contains_key(room),
            Action::Vote { poll, .. } | Action::ClosePoll { poll } => {
                self.get(room, poll).is_some()
            }
            _ => false,
        }
    }

    pub(super) fn perform<'a>(
        &mut self,
        room: &'a mut Room,
        operation: &'a Operation,
        time: u64,
    ) -> Result<RoomEntry<'a>, Refusal> {
        match &operation.action {
            Action::PutPoll { poll, question, choices }
            | Action::PutCountedPoll { poll, question, choices } => {
                let is_counted = matches!(operation.action, Action::PutCountedPoll { .. });
                self.put(room, operation, (poll, Poll::new(question, choices, time)), is_counted)?;
                let view = PollView::new(poll, question, choices, time);
                Ok(RoomEntry::Poll(PollView { counted: is_counted, ..view }))
            }
            Action::PollResult { poll: name, term, votes } => {
                let counting = self.get(&operation.room, name).ok_or(Refusal::NotFound)?;
                let poll = room.polls.get_mut(name).ok_or(Refusal::NotFound)?;
                if poll.is_open() && counting.term != *term {
                    return Err(Refusal::NotOpen);
                }
                poll.close_with(votes)?;
                Ok(RoomEntry::Poll(PollView { counted: true, ..poll.view(name) }))
            }
            Action::Vote { poll, .. } | Action::ClosePoll { poll }
                if room.polls.get(poll).is_some_and(|poll| !poll.is_open()) =>
            {
                Err(Refusal::Closed)
            }
            // From an origin that did not know the poll yet, and so did not pass it to the host.
            _ => Err(Refusal::NotOpen),
        }
    }

    fn put(
        &mut self,
        room: &mut Room,
        operation: &Operation,
        (name, poll): (&str, Poll),
        is_counted: bool,
    ) -> Result<(), Refusal> {
        let has_begun = self.get(&operation.room, name).is_some_and(|counting| counting.term > 0);
        if has_begun && room.polls.get(name).is_some_and(Poll::is_open) {
            return Err(Refusal::Begun);
        }
        self.free_slot(room, &operation.room, name)?;
        room.put_poll(name, poll)?;
        let polls = self.0.entry(operation.room.clone()).or_default();
        polls.remove(name);
        if is_counted {
            polls.insert(name.to_owned(), Counting::default());
        }
        polls.retain(|name, _| room.polls.contains_key(name));
        if polls.is_empty() {
            self.forget(&operation.room);
        }
        Ok(())
    }

    /// Drops a full room's oldest poll, but no open, counted one: the log does not have its votes.
    fn free_slot(&self, room: &mut Room, room_name: &str, new: &str) -> Result<(), Refusal> {
        if room.polls.len() < POLLS_MAX || room.polls.contains_key(new) {
            return Ok(());
        }
        let may_go = |(name, poll): &(&String, &Poll)| {
            !poll.is_open() || self.get(room_name, name).is_none()
        };
        let oldest = room.polls.iter().filter(may_go).min_by_key(|(_, poll)| poll.opened_at());
        let oldest = oldest.ok_or(Refusal::Full)?.0.clone();
        room.polls.remove(&oldest);
        Ok(())
    }
}
