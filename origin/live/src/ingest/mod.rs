//! Publishers in: every protocol's sessions end in one [`Publisher`], which gives frames their
//! final times and cuts them into groups.
//!
//! Not here: who owns a stream's name (`streams`), packaging (`packager`).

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
