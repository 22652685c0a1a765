//! Old public items that the node no longer uses.

use bytes::Bytes;

use crate::flv::{AudioTag, FlvError, TrackTags, VideoTag, audio_tags, video_tags};

/// A tag, and whether it held tracks beside the first.
#[deprecated(note = "use `TrackTags`")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Parsed<T> {
    /// The first track's tag; none where the packet says nothing about it.
    pub tag: Option<T>,
    /// Whether there were other tracks.
    pub other_tracks: bool,
}

#[allow(deprecated, reason = "makes one")]
impl<T> From<TrackTags<T>> for Parsed<T> {
    fn from(tags: TrackTags<T>) -> Self {
        let other_tracks = tags.iter().any(|(track, _)| *track != 0);
        let tag = tags.into_iter().find(|(track, _)| *track == 0).map(|(_, tag)| tag);
        Self { tag, other_tracks }
    }
}

/// Reads the first track of an audio message.
///
/// # Errors
/// See [`audio_tags`].
#[deprecated(note = "use `audio_tags`")]
#[allow(deprecated, reason = "gives one")]
pub fn parse_audio(body: Bytes) -> Result<Parsed<AudioTag>, FlvError> {
    audio_tags(body).map(Parsed::from)
}

/// Reads the first track of a video message.
///
/// # Errors
/// See [`video_tags`].
#[deprecated(note = "use `video_tags`")]
#[allow(deprecated, reason = "gives one")]
pub fn parse_video(body: Bytes) -> Result<Parsed<VideoTag>, FlvError> {
    video_tags(body).map(Parsed::from)
}
