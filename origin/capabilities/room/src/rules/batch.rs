//! What the cluster commits for the rooms, and its encoding.
//!
//! A batch without notes is the postcard of its operations. One with notes begins with a zero, which
//! is otherwise a whole, empty batch, and its format.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Operation;
use crate::entry::Head;

const FORMAT_WITH_NOTES: u8 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Batch {
    pub(crate) operations: Vec<Operation>,
    /// `None` while some origin may not know notes.
    pub(crate) notes: Option<Vec<Note>>,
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
}

/// Data of the rooms that this version cannot read.
#[derive(Debug, thiserror::Error)]
#[error("a newer version of headwater wrote this part of the rooms: upgrade this node")]
pub(crate) struct UnknownFormat;

impl Batch {
    pub(crate) fn encode(&self) -> postcard::Result<Vec<u8>> {
        match &self.notes {
            Some(notes) => {
                postcard::to_extend(&(&self.operations, notes), vec![0, FORMAT_WITH_NOTES])
            }
            None => postcard::to_stdvec(&self.operations),
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, UnknownFormat> {
        let decoded = match bytes {
            [0, FORMAT_WITH_NOTES, rest @ ..] => postcard::from_bytes(rest)
                .map(|(operations, notes)| Self { operations, notes: Some(notes) }),
            [0, _, ..] => return Err(UnknownFormat),
            _ => postcard::from_bytes(bytes).map(|operations| Self { operations, notes: None }),
        };
        decoded.map_err(|_| UnknownFormat)
    }
}
