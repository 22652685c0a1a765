//! What the cluster commits for the rooms, and its encoding.
//!
//! A batch without notes is the postcard of its operations. One with notes begins with a zero, which
//! is otherwise a whole, empty batch, and its format. Format 3 has the layout of format 2, and says
//! that all origins know the newest rules.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Counting, Operation};
use crate::entry::Head;

pub(crate) type EncodeError = postcard::SerializerError<!, !>;

const FORMAT_WITH_NOTES: u8 = 2;
const FORMAT_WITH_NEWEST_RULES: u8 = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) operations: Vec<Operation>,
    /// `None` while some origin may not know notes.
    pub(crate) notes: Option<Vec<Note>>,
    /// All origins know the second rules of a sale, and values that are stored by name. Needs `notes`.
    pub(crate) has_newest_rules: bool,
}

/// What an origin tells the rules on its own account. A note has no receipt, and may come twice.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Note {
    /// The batch of time `at` was committed promptly, and another note follows before `until`.
    Confirmed { at: u64, until: u64 },
    /// Bids may not have got through since the last confirmation.
    Interrupted,
    /// These rooms, and no others, take no bids.
    Blocked(BTreeSet<String>),
    /// An origin's receivers of `lot.closed`, and the origins that the cluster has.
    Receivers { origin: u64, ids: BTreeSet<String>, members: BTreeSet<u64> },
    /// A receiver has every closing in a room's log up to here.
    Reported { receiver: String, room: String, until: Head },
    /// Deletes a room, if its log still ends at `head`.
    Delete { room: String, head: Head },
    /// A host begins to count a poll's votes. Only with the newest rules.
    Counting { room: String, poll: String, next: Counting },
}

/// Data of the rooms that this version cannot read.
#[derive(Debug, thiserror::Error)]
#[error("a newer version of headwater wrote this part of the rooms: upgrade this node")]
pub(crate) struct UnknownFormat;

impl Batch {
    pub(crate) fn encode(&self) -> Result<Vec<u8>, EncodeError> {
        let Some(notes) = &self.notes else { return postcard::to_vec(&self.operations) };
        let format =
            if self.has_newest_rules { FORMAT_WITH_NEWEST_RULES } else { FORMAT_WITH_NOTES };
        let mut bytes = vec![0, format];
        postcard::to_extend(&(&self.operations, notes), &mut bytes)?;
        Ok(bytes)
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, UnknownFormat> {
        let decoded = match bytes {
            [0, format @ (FORMAT_WITH_NOTES | FORMAT_WITH_NEWEST_RULES), rest @ ..] => {
                let has_newest_rules = *format == FORMAT_WITH_NEWEST_RULES;
                postcard::from_bytes(rest).map(|(operations, notes)| Self {
                    operations,
                    notes: Some(notes),
                    has_newest_rules,
                })
            }
            [0, _, ..] => return Err(UnknownFormat),
            _ => {
                postcard::from_bytes(bytes).map(|operations| Self { operations, ..Self::default() })
            }
        };
        decoded.map_err(|_| UnknownFormat)
    }
}
