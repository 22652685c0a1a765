//! Recordings: the packager's segments go through a [`Spool`] on disk into an [`Archive`], with an index
//! beside them. Video on demand, clips and DVR are a [`Timeline`] over that index.

mod api;
mod archive;
mod capacity;
mod clip_links;
mod config;
mod disk;
mod download;
#[cfg(test)]
mod examples;
mod filler;
mod index;
mod metric_help;
mod playlist;
mod queue;
mod reach;
mod recorder;
mod recordings;
mod sample_file;
mod segment_file;
#[doc(hidden)]
mod service;
mod spool;
mod storage;
mod survey;
#[cfg(test)]
mod tests;
mod timeline;
mod upload;
mod vod;

/// What the operator is told of a panic.
const INTERNAL_ERROR: &str = "an internal error, which the log describes";

pub use archive::{Archive, Summary};
pub use download::{DownloadError, mp4, shorten};
pub use index::{RecordingId, TrackKind};
#[doc(hidden)]
pub use metric_help::METRICS;
#[doc(hidden)]
pub use reach::roots;
pub use recorder::{Span, record};
pub use spool::{Destination, Spool, SpoolWriter, UploadStatus};
pub use storage::{StorageError, validate_location};
pub use timeline::{Selection, Timeline};
pub use upload::Observer;

#[doc(hidden)]
pub use {
    config::{Record, Recording, SCHEMA, StorageOptions},
    recordings::RecordingStatus,
    service::RecordService,
};
