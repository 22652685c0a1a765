//! A publisher's SCTE-35 cues, placed on the broadcast's timeline.

use std::sync::Arc;

use headwater_media::scte35::Cue;
use headwater_media::{StreamName, WallTime};

/// A cue and the frame at which it takes effect.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PlacedCue {
    /// The cue as the publisher sent it.
    pub cue: Cue,
    /// On the broadcast's timeline, in microseconds.
    pub at: i64,
    /// The date that playlists give that time.
    pub date: WallTime,
}

/// Gets a publisher's cues. Must not block.
pub(crate) type CueObserver = Arc<dyn Fn(&StreamName, PlacedCue) + Send + Sync>;
