//! A place in a room's messages, which is the same on every node.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A message's number. A *run* is the time of one host: each new host takes a higher `run`, and counts
/// its messages from 1. So positions only rise, also when a host dies.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub(crate) struct Position {
    pub(crate) run: u64,
    pub(crate) number: u64,
}

/// What a listener has received. Opaque to clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    pub(crate) position: Position,
    /// The last entry of the log. A new host may send entries again.
    pub(crate) seq: u64,
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}-{:x}-{:x}", self.position.run, self.position.number, self.seq)
    }
}

impl FromStr for Cursor {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers: Option<Vec<_>> =
            text.split('-').take(4).map(|it| u64::from_str_radix(it, 16).ok()).collect();
        match numbers.as_deref() {
            Some(&[run, number, seq]) => Ok(Self { position: Position { run, number }, seq }),
            _ => Err("expected the `cursor` of a message"),
        }
    }
}
