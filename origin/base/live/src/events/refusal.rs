//! Why an event is not taken.

use headwater_media::event::{Content, Format, PAYLOAD_BYTES_MAX, TRACK_BYTES_MAX};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use super::standing::STATE_BYTES_MAX;

const JSON_BYTES_MAX: usize = 8 << 10;
const TEXT_BYTES_MAX: usize = 2 << 10;
const CAPTION_MS_MAX: u32 = 60_000;

#[derive(Clone, PartialEq, Eq, Debug, Error, Serialize, Deserialize)]
pub enum EventRefusal {
    #[error("the stream is not live")]
    NotLive,
    #[error("{0}")]
    Invalid(String),
    #[error("it has {size} bytes, and the limit is {limit}")]
    TooLarge { size: usize, limit: usize },
    #[error("the stream gets more events than `[events] rate` and `bitrate` allow")]
    TooFast,
    #[error("{0} events wait for their frames, which is the limit (`[events] waiting`)")]
    TooManyWaiting(u32),
    #[error(
        "the stream's state would exceed {STATE_BYTES_MAX} bytes: clear a track by setting it to null"
    )]
    TooMuchState,
    #[error("node {0} runs a release that does not know events: upgrade or stop it")]
    OlderNode(String),
    #[error("this node takes no events from publishers (`[events] from_publishers`)")]
    NotFromPublishers,
}

impl EventRefusal {
    /// The HTTP status, and the `type` of the problem.
    pub fn problem(&self) -> (u16, &'static str) {
        match self {
            Self::NotLive => (404, "stream-not-found"),
            Self::Invalid(_) => (400, "invalid-event"),
            Self::TooLarge { .. } => (413, "event-too-large"),
            Self::TooFast | Self::TooManyWaiting(_) => (429, "too-many-events"),
            Self::TooMuchState => (409, "too-much-state"),
            Self::OlderNode(_) => (409, "node-too-old"),
            Self::NotFromPublishers => (403, "not-allowed"),
        }
    }
}

/// Checks what does not depend on the stream.
pub fn check(content: &Content) -> Result<(), EventRefusal> {
    let (size, track) = (content.payload.len(), &content.track);
    let limit = match content.format {
        Format::Json => JSON_BYTES_MAX,
        Format::Id3 | Format::Klv => PAYLOAD_BYTES_MAX,
        Format::Caption | Format::Screen => TEXT_BYTES_MAX,
    };
    let is_json = || {
        str::from_utf8(&content.payload)
            .is_ok_and(|text| serde_json::from_str::<IgnoredAny>(text).is_ok())
    };
    Err(EventRefusal::Invalid(match content.format {
        _ if size > limit => return Err(EventRefusal::TooLarge { size, limit }),
        _ if !(1..=TRACK_BYTES_MAX).contains(&track.len()) || track.contains(char::is_control) => {
            format!("`track` must have 1 to {TRACK_BYTES_MAX} bytes, and no control characters")
        }
        Format::Json if !is_json() => "`data` must be JSON".into(),
        Format::Caption if content.payload.trim_ascii().is_empty() => {
            "`text` must not be empty".into()
        }
        Format::Caption if !(1..=CAPTION_MS_MAX).contains(&content.duration_ms) => {
            "`duration` must be above zero, and a minute at most".into()
        }
        _ => return Ok(()),
    }))
}
