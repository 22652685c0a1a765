//! Ingest: every protocol pushes frames into a [`Publisher`], which assigns their final timestamps
//! and splits them into groups.

mod cadence;
mod core;
mod cue;
mod drift;
mod keeping;
mod pause_buffer;
mod publisher;
mod source_clock;
mod takeover;
mod timeline;
mod types;

pub(crate) use core::{GapMarker, StreamCore, apply_cuts, write_gap_marker};
pub use core::{RECONNECT_GROUPS_MAX, first_group_for_unknown};

pub use publisher::{Publisher, PublisherControl};
pub use types::{EndReason, IngestOptions, PushError, RawFrame, TrackId};

pub(crate) use self::cue::CueObserver;
pub use self::cue::PlacedCue;
pub(crate) use self::takeover::Takeover;
pub use crate::ownership::InheritedTiming;
