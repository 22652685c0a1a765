//! Changes several shared values at once, each only if it still is what its writer has read.
//!
//! [`Command`] is released and cannot grow, so the edits travel as a policy with a reserved name.

use aws_lc_rs::digest::{SHA256, digest};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::config::check_lengths;
use super::{Applied, POLICIES_MAX, POLICY_BYTES_MAX, State};
use crate::command::{Answer, Command, Field, Refusal, Table};

/// Neither a stream pattern nor a shared value has this name.
pub(crate) const EDITS: &str = "!edits";

/// The difference between two values, so that a small change of a large one takes little of the log.
#[derive(Serialize, Deserialize)]
pub(crate) struct Edit {
    name: String,
    /// The hashes of the value; `None` for no value.
    before: Option<Bytes>,
    after: Option<Bytes>,
    /// Bytes that stay at its start, and at its end.
    kept: (usize, usize),
    between: Bytes,
}

fn hash(value: Option<&Bytes>) -> Option<Bytes> {
    value.map(|value| Bytes::copy_from_slice(digest(&SHA256, value).as_ref()))
}

impl Edit {
    pub(crate) fn new(name: String, old: Option<&Bytes>, new: Option<&Bytes>) -> Self {
        let (before, after) = (hash(old), hash(new));
        let [old, new] = [old, new].map(|value| value.cloned().unwrap_or_default());
        let is_same = |(one, other): &(&u8, &u8)| one == other;
        let start = match new.starts_with(&old) {
            true => old.len(),
            false => old.iter().zip(&new).take_while(is_same).count(),
        };
        let (old, new) = (old.slice(start..), new.slice(start..));
        let end = old.iter().rev().zip(new.iter().rev()).take_while(is_same).count();
        Self { name, before, after, kept: (start, end), between: new.slice(..new.len() - end) }
    }

    pub(crate) fn command(edits: &[Self]) -> Command {
        // Encoding into memory does not fail, and an empty policy would be refused.
        let policy = postcard::to_vec(edits).unwrap_or_default().into();
        Command::PutPolicy { glob: EDITS.to_owned(), policy, expects: None }
    }

    fn applied_to(&self, old: &[u8]) -> Option<Bytes> {
        let (start, rest) = old.split_at_checked(self.kept.0)?;
        let end = rest.get(rest.len().checked_sub(self.kept.1)?..)?;
        Some([start, &self.between, end].concat().into())
    }
}

impl State {
    pub(super) fn edit_policies(&mut self, encoded: &[u8]) -> Applied {
        let malformed = || Refusal::OverLimit { what: Field::Value };
        let edits: Vec<Edit> = postcard::from_bytes(encoded).map_err(|_| malformed())?;
        let config = &self.directory.config;
        let hashes: Vec<_> =
            edits.iter().map(|edit| hash(config.policies.get(&edit.name))).collect();
        if edits.iter().map(|edit| &edit.after).eq(&hashes) {
            return Ok(Answer::Done);
        }
        if edits.iter().map(|edit| &edit.before).ne(&hashes) {
            return Err(Refusal::OtherVersion { current: config.version });
        }
        let mut policies = config.policies.clone();
        for edit in edits {
            let old = policies.remove(&edit.name).unwrap_or_default();
            if edit.after.is_some() {
                let new = edit.applied_to(&old).ok_or_else(malformed)?;
                check_lengths(&edit.name, &new, POLICY_BYTES_MAX)?;
                policies.insert(edit.name, new);
            }
        }
        if policies.len() > POLICIES_MAX as usize {
            return Err(Refusal::TooMany { what: Table::Policies, max: POLICIES_MAX });
        }
        self.reconfigure(None, |config| {
            config.policies = policies;
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An empty text is no value.
    fn edit(name: &str, old: &str, new: &str) -> Edit {
        let [old, new] = [old, new].map(|text| (!text.is_empty()).then(|| text.to_owned().into()));
        Edit::new(name.into(), old.as_ref(), new.as_ref())
    }

    fn values(state: &State) -> Vec<Bytes> {
        state.directory.config.policies.values().cloned().collect()
    }

    #[test]
    fn any_value_becomes_any_other_and_a_repeat_changes_nothing() {
        let texts = ["", "a", "aa", "aba", "abba", "ab", "ba", "xaba"];
        for (old, new) in texts.into_iter().flat_map(|old| texts.map(|new| (old, new))) {
            let mut state = State::default();
            for (from, to) in [("", old), (old, new), (old, new)] {
                assert_eq!(state.apply(1, &Edit::command(&[edit("v", from, to)])), Answer::Done);
            }
            assert_eq!(values(&state).concat(), new.as_bytes());
        }
        assert_eq!(edit("v", "one three", "one 2 three").between, "2 ");
    }

    #[test]
    fn one_edit_that_is_stale_too_large_or_malformed_stops_all() {
        let mut state = State::default();
        state.apply(1, &Edit::command(&[edit("a", "", "1"), edit("b", "", "2")]));
        let too_many = (0..POLICIES_MAX).map(|name| edit(&name.to_string(), "", "x")).collect();
        for mut edits in [
            vec![edit("b", "stale", "3")],
            vec![edit("b", "2", &"x".repeat(POLICY_BYTES_MAX + 1))],
            vec![Edit { kept: (1, 1), ..edit("b", "2", "3") }],
            too_many,
        ] {
            edits.insert(0, edit("a", "1", "changed"));
            assert!(matches!(state.apply(2, &Edit::command(&edits)), Answer::Refused(_)));
            assert_eq!(values(&state), ["1", "2"]);
        }
        assert!(state.edit_policies(b"\xff").is_err());
    }
}
