//! The in-process bus: each track has one writer and any number of readers, each with a cursor.
//!
//! Readers share groups by reference and take no lock per frame. A slow reader never blocks the
//! writer: it skips the groups that have left the window.

mod cursor;
mod dormancy;
mod group;
mod track;
mod writer;

pub use cursor::{Cursor, FrameRef, Item, Start};
pub(crate) use dormancy::Dormancy;
pub use dormancy::GroupSummary;
pub use group::{FrameSlot, Group, GroupHeader};
pub use track::Track;
pub(crate) use track::TrackShared;
pub use writer::{TrackWriter, WriteError};

#[cfg(test)]
mod tests;
