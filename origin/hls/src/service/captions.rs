//! Decides whether the multivariant playlist says that there are no closed captions.
//!
//! Unless it does, Shaka looks for captions in three segments, and fails to start if one of them is
//! still open. But captions may begin later, so it says so only while a playlist is that short.

use headwater_media::MediaKind;

use crate::packager::StreamRenditions;
use crate::packager::multivariant::Labelled;

const SEGMENTS_PROBED: usize = 3;
/// Marks captions in an SEI message (ATSC A/53), which precedes a frame's slices.
const CAPTIONS: &[u8] = b"GA94\x03";
const FRAMES_SEARCHED: u32 = 4;
const BYTES_SEARCHED: usize = 2_048;

/// Whether to write `CLOSED-CAPTIONS=NONE` for these entries.
pub(super) fn are_ruled_out(stream: &StreamRenditions, entries: &[Labelled]) -> bool {
    let is_short = |entry: &Labelled| {
        let version = stream.get(entry.name.as_str()).map(|rendition| rendition.version());
        version.is_none_or(|version| version.snapshot().listed().len() <= SEGMENTS_PROBED)
    };
    entries.iter().any(|entry| entry.codec.kind() == MediaKind::Video && is_short(entry))
        && !has_captions(stream)
}

fn has_captions(stream: &StreamRenditions) -> bool {
    let tracks = stream.broadcast().tracks();
    let Some(video) = tracks.iter().find(|track| track.kind() == MediaKind::Video) else {
        return false;
    };
    let window = video.window();
    let mut frames = window
        .iter()
        .rev()
        .take(2)
        .flat_map(|group| (0..FRAMES_SEARCHED).filter_map(|at| group.frame(at)));
    frames.any(|frame| {
        frame.payload.windows(CAPTIONS.len()).take(BYTES_SEARCHED).any(|bytes| bytes == CAPTIONS)
    })
}
