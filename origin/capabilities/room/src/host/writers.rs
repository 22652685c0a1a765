//! What a host remembers of a room's writers: their recent texts, and who has upvoted what.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};

use crate::cursor::{Cursor, Position};
use crate::entry::Hash;
use crate::message::Denial;

/// Texts whose repeats are recognised: a quarter of an hour at the default rate.
const TEXTS_MAX: usize = 50_000;
/// Writers who wait in slow mode.
pub(crate) const SLOWED_MAX: usize = 1_000_000;
/// Upvotes for the questions that a room shows.
pub(crate) const UPVOTES_MAX: usize = 5_000_000;

fn key_of(author: &str) -> u64 {
    Hash::key(&[author]) as u64
}

/// The cursor and the time of each recent text, by a hash of author, id and text.
#[derive(Default)]
pub(super) struct RecentTexts {
    by_key: HashMap<u128, (Cursor, u64)>,
    /// Oldest first.
    keys: VecDeque<u128>,
}

impl RecentTexts {
    pub(super) fn get(&self, key: u128) -> Option<(Cursor, u64)> {
        self.by_key.get(&key).copied()
    }

    pub(super) fn insert(&mut self, key: u128, posted: (Cursor, u64)) {
        if self.keys.len() >= TEXTS_MAX
            && let Some(oldest) = self.keys.pop_front()
        {
            self.by_key.remove(&oldest);
        }
        self.keys.push_back(key);
        self.by_key.insert(key, posted);
    }
}

/// When the writers who must still wait have written.
#[derive(Default)]
pub(super) struct SlowMode {
    written_at: BTreeMap<u64, u64>,
    /// Oldest first, each with that time.
    writers: VecDeque<(u64, u64)>,
}

impl SlowMode {
    pub(super) fn check(&mut self, author: &str, interval_ms: u64, now: u64) -> Result<(), Denial> {
        // A text lies in the future if the clock was set back.
        let is_recent = |at: u64| at.abs_diff(now) < interval_ms;
        while let Some((key, at)) = self.writers.pop_front_if(|(_, at)| !is_recent(*at)) {
            if self.written_at.get(&key) == Some(&at) {
                self.written_at.remove(&key);
            }
        }
        let recent = self.written_at.get(&key_of(author)).filter(|at| is_recent(**at));
        match recent.map(|at| at.saturating_add(interval_ms) - now) {
            Some(wait_ms) => Err(Denial::SlowMode { wait_ms }),
            None if self.writers.len() >= SLOWED_MAX => Err(Denial::SlowModeFull(SLOWED_MAX)),
            None => Ok(()),
        }
    }

    pub(super) fn note(&mut self, author: &str, now: u64) {
        let key = key_of(author);
        self.written_at.insert(key, now);
        self.writers.push_back((key, now));
    }
}

/// Who has upvoted each question.
#[derive(Default)]
pub(super) struct Upvoters {
    by_question: HashMap<Position, BTreeSet<u64>>,
    count: usize,
}

impl Upvoters {
    /// Returns whether it is the author's first upvote of the question. Questions that are no longer
    /// `shown` are forgotten.
    pub(super) fn insert(
        &mut self,
        question: Position,
        author: &str,
        shown: impl Fn(Position) -> bool,
    ) -> Result<bool, Denial> {
        if self.count >= UPVOTES_MAX || !self.by_question.contains_key(&question) {
            for (_, voters) in self.by_question.extract_if(|question, _| !shown(*question)) {
                self.count -= voters.len();
            }
        }
        if self.count >= UPVOTES_MAX {
            return Err(Denial::UpvotesFull(UPVOTES_MAX));
        }
        let is_first = self.by_question.entry(question).or_default().insert(key_of(author));
        self.count += usize::from(is_first);
        Ok(is_first)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_mode_forgets_only_writers_whose_wait_is_over() {
        let mut slow = SlowMode::default();
        (0..60_000).for_each(|writer| slow.note(&writer.to_string(), writer / 1_000));
        assert!(matches!(slow.check("0", 100, 70), Err(Denial::SlowMode { wait_ms: 30 })));
        assert!(slow.check("0", 100, 100).is_ok());
        assert_eq!((slow.writers.len(), slow.written_at.len()), (59_000, 59_000));
        slow.writers.resize(SLOWED_MAX, (0, 100));
        assert!(matches!(slow.check("new", 100, 100), Err(Denial::SlowModeFull(_))));
    }

    #[test]
    fn upvotes_are_remembered_while_their_question_is_shown() {
        let (mut upvoters, at) = (Upvoters::default(), |number| Position { run: 1, number });
        for voter in 0..60_000 {
            assert!(upvoters.insert(at(1), &voter.to_string(), |_| true).unwrap());
        }
        assert!(!upvoters.insert(at(1), "0", |_| true).unwrap());
        upvoters.count = UPVOTES_MAX;
        assert!(matches!(upvoters.insert(at(2), "0", |_| true), Err(Denial::UpvotesFull(_))));
        assert!(upvoters.insert(at(2), "0", |question| question != at(1)).unwrap());
    }

    #[test]
    fn only_the_oldest_text_gives_way() {
        let mut texts = RecentTexts::default();
        (0..=TEXTS_MAX as u128).for_each(|key| texts.insert(key, Default::default()));
        assert!(texts.get(0).is_none() && texts.get(1).is_some());
    }
}
