//! Recordings: the packager's segments go through a [`Spool`] on disk into an [`Archive`], with an index
//! beside them. Video on demand, clips and DVR are a [`Timeline`] over that index.

mod archive;
mod capacity;
mod disk;
mod download;
mod index;
mod playlist;
mod queue;
mod recorder;
mod segment_file;
mod spool;
mod storage;
mod timeline;
mod upload;

pub use archive::{Archive, Summary};
pub use download::{DownloadError, mp4, shorten};
pub use index::{RecordingId, TrackKind};
pub use recorder::{Span, record};
pub use spool::{Destination, Spool, SpoolWriter, UploadStatus};
pub use storage::{StorageError, validate_location};
pub use timeline::{Selection, Timeline};
pub use upload::Observer;
