//! A timeline as one MP4 file with its index at the front, without what lies between its recordings.

mod file;
mod layout;
mod section;
mod tables;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use bytes::Bytes;
use futures_util::Stream;
use headwater_media::fmp4::Samples;
use headwater_media::{StreamName, WallTime};

pub(crate) use self::file::{MayKeep, Mp4File};
use crate::archive::{Archive, Windows};
use crate::storage::StorageError;
use crate::timeline::Timeline;

/// The index of about a day of video and audio.
const KEPT_BYTES_MAX: u64 = 64 << 20;

/// Why a selection has no MP4 file, or no playlist.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DownloadError {
    /// The selection cannot be one file.
    #[error("{0}")]
    Unfit(String),
    /// A segment cannot be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// An index file cannot be read, so the selection would lack some of its media.
    #[error(
        "the recording's index is damaged for the five minutes from {}: ask for clips that are \
         ten minutes away from that; the node's log names the file",
        .date.to_rfc3339_millis()
    )]
    #[non_exhaustive]
    DamagedIndex {
        /// The date from which on the file lists segments.
        date: WallTime,
    },
    /// The selection's index is larger than that of an MP4 file can be.
    #[error("an MP4 file can hold only {} days of this: ask for parts, with from and to", .minutes_max / 1_440)]
    #[non_exhaustive]
    TooLong {
        /// The length of a clip that would fit.
        minutes_max: i64,
    },
}

impl From<DownloadError> for StorageError {
    fn from(error: DownloadError) -> Self {
        match error {
            DownloadError::Storage(error) => error,
            other => Self::Failed(other.to_string()),
        }
    }
}

fn damaged() -> StorageError {
    StorageError::Failed("a stored segment is damaged".into())
}

/// A segment without the frames that are shown `ticks` or more after its first.
#[must_use]
pub fn shorten(segment: &Bytes, ticks: i64) -> Option<Bytes> {
    let mut samples = Samples::parse(segment)?;
    let first = samples.shown().next()?;
    samples.truncate(first.saturating_add(ticks));
    samples.into_fragment()
}

/// The file's bytes.
///
/// # Errors
/// The timeline is encrypted or too long, its codec changes, or the storage fails.
pub async fn mp4(
    archive: Arc<Archive>,
    name: StreamName,
    timeline: Timeline,
) -> Result<impl Stream<Item = Result<Bytes, StorageError>> + Send + 'static, DownloadError> {
    let last = timeline.slots.last().ok_or_else(damaged)?.leader.segment.date;
    let mut windows = Windows::new(timeline.into());
    windows.end_after(last);
    let mut may_keep = |bytes| bytes <= KEPT_BYTES_MAX;
    let file = Mp4File::new(&archive, name, windows, &mut may_keep).await?;
    let all = 0..file.length();
    Ok(file.read(archive, all, may_keep))
}
