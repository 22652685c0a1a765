//! A poll, with one vote per subject.

use std::collections::BTreeSet;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{Choice, Refusal, RoomEntry};
use crate::entry::Hash;

const VOTERS_MAX: usize = 1_000_000;

/// A poll.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Poll {
    question: String,
    /// Each with its votes.
    choices: Vec<(String, u64)>,
    opened_at: u64,
    /// Hashes of the subjects that have voted; `None` once the poll is closed.
    voters: Option<BTreeSet<u64>>,
}

impl Poll {
    pub(super) fn new(question: &str, choices: &[String], time: u64) -> Self {
        let choices = choices.iter().map(|text| (text.clone(), 0)).collect();
        Self {
            question: question.to_owned(),
            choices,
            opened_at: time,
            voters: Some(BTreeSet::new()),
        }
    }

    /// Returns the index of the choice.
    pub(super) fn vote(&mut self, subject: &str, choice: &Choice) -> Result<usize, Refusal> {
        let voters = self.voters.as_mut().ok_or(Refusal::Closed)?;
        let is_chosen = |(index, (text, _)): &(usize, &mut (String, u64))| choice.is(*index, text);
        let (index, (_, votes)) =
            self.choices.iter_mut().enumerate().find(is_chosen).ok_or(Refusal::NoSuchChoice)?;
        if voters.len() >= VOTERS_MAX {
            return Err(Refusal::Full);
        }
        if !voters.insert(Hash::key(&[subject]) as u64) {
            return Err(Refusal::AlreadyVoted);
        }
        *votes += 1;
        Ok(index)
    }

    pub(super) fn close(&mut self) -> Result<(), Refusal> {
        self.voters.take().map(drop).ok_or(Refusal::Closed)
    }

    /// Closes a counted poll with its result.
    pub(super) fn close_with(&mut self, result: &[u64]) -> Result<(), Refusal> {
        self.close()?;
        for ((_, votes), counted) in self.choices.iter_mut().zip(result) {
            *votes = *counted;
        }
        Ok(())
    }

    pub(crate) fn is_open(&self) -> bool {
        self.voters.is_some()
    }

    pub(crate) fn choices(&self) -> impl ExactSizeIterator<Item = &str> {
        self.choices.iter().map(|(text, _)| text.as_str())
    }

    pub(super) fn has_votes(&self) -> bool {
        self.choices.iter().any(|(_, votes)| *votes > 0)
    }

    pub(crate) fn opened_at(&self) -> u64 {
        self.opened_at
    }

    pub(crate) fn entry<'a>(&'a self, name: &'a str) -> RoomEntry<'a> {
        RoomEntry::Poll(self.view(name))
    }

    pub(crate) fn view<'a>(&'a self, name: &'a str) -> PollView<'a> {
        let (choices, votes) =
            self.choices.iter().map(|(text, votes)| (text.as_str(), *votes)).unzip();
        let state = if self.is_open() { "open" } else { "closed" };
        PollView {
            kind: "poll",
            poll: name,
            state,
            question: &self.question,
            choices,
            votes,
            opened_at: self.opened_at,
            counted: false,
        }
    }
}

#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Poll")]
pub(crate) struct PollView<'a> {
    #[schemars(extend("const" = "poll"))]
    pub(super) kind: &'static str,
    pub(super) poll: &'a str,
    #[schemars(extend("enum" = ["open", "closed"]))]
    pub(super) state: &'static str,
    pub(super) question: &'a str,
    pub(super) choices: Vec<&'a str>,
    /// For each of `choices`.
    pub(crate) votes: Vec<u64>,
    /// Milliseconds since 1970.
    pub(super) opened_at: u64,
    /// The log has only its result, and not each vote.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) counted: bool,
}

impl<'a> PollView<'a> {
    /// A poll that has just opened.
    pub(super) fn new(name: &'a str, question: &'a str, choices: &'a [String], time: u64) -> Self {
        Self {
            kind: "poll",
            poll: name,
            state: "open",
            question,
            choices: choices.iter().map(String::as_str).collect(),
            votes: vec![0; choices.len()],
            opened_at: time,
            counted: false,
        }
    }
}
