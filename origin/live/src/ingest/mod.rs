//! Ingest: every protocol pushes frames into a [`Publisher`], which assigns their final timestamps
//! and splits them into groups.

mod cadence;
mod core;
mod held;
mod policy;
mod publisher;
mod source_clock;
mod timeline;

pub use core::{ABSENCE_GROUPS_MAX, Heritage, floor_of_unknown};
pub(crate) use core::{Mark, StreamCore, begin_empty, end_as_agreed};

pub use policy::{EndReason, IngestOptions, PushError, RawFrame, TrackId};
pub use publisher::{Publisher, PublisherControl};
