//! Ingest: every protocol pushes frames into a [`Publisher`], which assigns their final timestamps
//! and splits them into groups.

mod cadence;
mod core;
mod pause_buffer;
mod publisher;
mod source_clock;
mod timeline;
mod types;

pub use core::{ABSENCE_GROUPS_MAX, floor_of_unknown};
pub(crate) use core::{GapMarker, StreamCore, apply_cuts, write_gap_marker};

pub use publisher::{Publisher, PublisherControl};
pub use types::{EndReason, IngestOptions, PushError, RawFrame, TrackId};

pub use crate::ownership::Heritage;
