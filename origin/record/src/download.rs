//! A timeline as one MP4 file with its index at the front, without what lies between its recordings.

mod layout;
mod tables;
#[cfg(test)]
mod tests;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::{Stream, StreamExt as _, stream};
use headwater_media::fmp4::Samples;
use headwater_media::{StreamName, WallTime};

pub(crate) use self::layout::Layout;
use self::layout::Source;
use crate::archive::Archive;
use crate::storage::StorageError;
use crate::timeline::Timeline;

/// Segments that are read ahead.
const READ_AHEAD: usize = 8;
/// Enough for the index of some days of video and audio.
const INDEX_BYTES_MAX: u64 = 128 << 20;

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
    /// The selection's index takes more memory than is allowed.
    #[error("only about {minutes_max} minutes fit into memory at once")]
    #[non_exhaustive]
    TooLong {
        /// The length of a clip that would fit.
        minutes_max: i64,
    },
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
    let fits = |bytes| bytes <= INDEX_BYTES_MAX;
    let layout = Layout::new(&archive, &name, &timeline, fits).await?;
    let all = 0..layout.length();
    Ok(read(archive, name, Arc::new(layout), all))
}

/// A range of a file's bytes.
pub(crate) fn read(
    archive: Arc<Archive>,
    name: StreamName,
    layout: Arc<Layout>,
    range: Range<u64>,
) -> impl Stream<Item = Result<Bytes, StorageError>> + Send + 'static {
    let read_part = move |(source, within): (Source, Range<usize>)| {
        let (archive, name) = (Arc::clone(&archive), name.clone());
        async move {
            let bytes: Bytes = match source {
                Source::Head(bytes) => bytes,
                Source::Repeated(payload) => {
                    payload.repeat(within.end.div_ceil(payload.len())).into()
                }
                Source::Segment(recording, track, seq) => {
                    let segment = archive.get(&name, recording, &track.segment_file(seq)).await?;
                    Samples::parse(&segment).ok_or_else(damaged)?.payloads().concat().into()
                }
            };
            (within.end <= bytes.len()).then(|| bytes.slice(within)).ok_or_else(damaged)
        }
    };
    stream::iter(layout.parts_of(range)).map(read_part).buffered(READ_AHEAD)
}
