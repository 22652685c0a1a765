//! The votes of a counted poll, at its room's host.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::{Deserialize, Serialize};

use crate::entry::Hash;
use crate::rules::Refusal;

/// About 140 MB.
pub(crate) const COUNTED_VOTERS_MAX: usize = 5_000_000;

/// A vote, as nodes keep it and pass it on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Ballot {
    /// A hash of the subject.
    pub(crate) voter: u64,
    pub(crate) mark: Mark,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Mark {
    choice: u8,
    /// A hash of the message's id, which tells a repeat from a second vote.
    id: u16,
}

impl Ballot {
    pub(crate) fn new(subject: &str, id: &str, choice: u8) -> Self {
        Self { voter: voter_of(subject), mark: Mark { choice, id: Hash::key(&[id]) as u16 } }
    }
}

fn voter_of(subject: &str) -> u64 {
    Hash::key(&[subject]) as u64
}

pub(crate) struct Tally {
    /// Tells the poll from another of its name.
    pub(crate) opened_at: u64,
    pub(crate) term: u64,
    /// For each choice.
    pub(crate) votes: Vec<u64>,
    /// Its result is being logged, so it takes no more votes.
    pub(crate) is_closing: bool,
    /// When the host saw that its poll is closed.
    pub(super) closed_at: Option<u64>,
    voters: BTreeMap<u64, Mark>,
    /// The voters, in the order in which they were counted.
    order: Vec<u64>,
    /// With the `seq` at which the room had these bans.
    banned: (u64, HashSet<u64>),
}

impl Tally {
    pub(crate) fn new(opened_at: u64, term: u64, choices: usize) -> Self {
        let (voters, order, banned) = Default::default();
        let votes = vec![0; choices];
        Self { opened_at, term, votes, is_closing: false, closed_at: None, voters, order, banned }
    }

    pub(crate) fn has(&self, ballot: &Ballot) -> bool {
        self.voters.get(&ballot.voter) == Some(&ballot.mark)
    }

    /// The ballots that were counted after the first `count`.
    pub(crate) fn ballots_from(&self, count: usize) -> impl Iterator<Item = Ballot> {
        let voters = self.order.get(count..).unwrap_or_default().iter();
        voters.filter_map(|voter| Some(Ballot { voter: *voter, mark: *self.voters.get(voter)? }))
    }

    pub(crate) fn follow_bans(&mut self, seq: u64, bans: &BTreeSet<String>) {
        if self.banned.0 != seq {
            self.banned = (seq, bans.iter().map(|subject| voter_of(subject)).collect());
        }
    }

    /// Counts each voter once. A repeat is accepted again.
    pub(crate) fn count(&mut self, Ballot { voter, mark }: Ballot) -> Result<(), Refusal> {
        match self.voters.get(&voter) {
            Some(first) if *first == mark => return Ok(()),
            Some(_) => return Err(Refusal::AlreadyVoted),
            None if self.is_closing => return Err(Refusal::Closed),
            None if self.banned.1.contains(&voter) => return Err(Refusal::Banned),
            None if self.voters.len() >= COUNTED_VOTERS_MAX => return Err(Refusal::Full),
            None => {}
        }
        *self.votes.get_mut(usize::from(mark.choice)).ok_or(Refusal::NoSuchChoice)? += 1;
        self.voters.insert(voter, mark);
        self.order.push(voter);
        Ok(())
    }
}
