//! An ad break, as playlists and manifests announce it.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::scte35::{Cue, CueKind};
use crate::time::WallTime;

/// A break without a duration or an end counts as over after this long.
pub const OPEN_BREAK_MAX: Duration = Duration::from_secs(300);

/// A span of a stream that may be replaced by ads.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct AdBreak {
    /// The SCTE-35 event id.
    pub event: u32,
    /// The date of its first frame, in microseconds since 1970.
    pub start: i64,
    /// The announced duration, in microseconds.
    pub planned: Option<i64>,
    /// The actual duration, once a cue has ended it.
    pub duration: Option<i64>,
    /// The SCTE-35 section that began it.
    pub cue_out: Vec<u8>,
    /// The section that ended it.
    pub cue_in: Vec<u8>,
    /// What plays instead of the stream.
    pub ads: Vec<Ad>,
    /// Whether playlists had already ended it by its announced duration when a cue did.
    #[doc(hidden)]
    pub has_returned: bool,
    /// Where the cluster has its ads, if they are stored apart from it.
    #[doc(hidden)]
    pub pod: Option<String>,
}

/// One ad of a break.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Ad {
    /// In milliseconds.
    pub duration_ms: u64,
    /// The URL of its HLS playlist.
    pub hls: Option<String>,
    /// The URL of its MP4 file.
    pub mp4: Option<String>,
    /// The advertiser's page.
    pub link: Option<String>,
    /// VAST events, each with a URL that a player requests when it occurs.
    pub trackers: Vec<(String, String)>,
}

impl AdBreak {
    /// Unique within a stream, and safe in URLs and quotes.
    #[must_use]
    pub fn id(&self) -> String {
        format!("{}-{}", self.event, self.start / 1_000)
    }

    /// When it ends, as far as is known.
    #[must_use]
    pub fn end(&self) -> WallTime {
        WallTime(self.start).plus_micros(self.duration.unwrap_or(self.planned_or_longest()))
    }

    /// After how many microseconds it ends unless a cue ends it.
    #[doc(hidden)]
    #[must_use]
    pub fn planned_or_longest(&self) -> i64 {
        self.planned.unwrap_or(OPEN_BREAK_MAX.as_micros() as i64)
    }

    /// Its duration in playlists, whose closing tag must not change once it is out.
    #[doc(hidden)]
    #[must_use]
    pub fn marked_duration(&self) -> i64 {
        self.duration.filter(|_| !self.has_returned).unwrap_or(self.planned_or_longest())
    }

    /// The section of that tag. A break that returns by itself gets one made for it.
    #[doc(hidden)]
    #[must_use]
    pub fn marked_cue_in(&self) -> Vec<u8> {
        match self.duration {
            Some(_) if !self.has_returned => self.cue_in.clone(),
            _ => Cue::immediate(self.event, CueKind::In).section.into(),
        }
    }

    /// Whether `time` is within it.
    #[must_use]
    pub fn contains(&self, time: WallTime) -> bool {
        (self.start..self.end().0).contains(&time.0)
    }
}
