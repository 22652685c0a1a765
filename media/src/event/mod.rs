//! Events: scores, ID3 tags, KLV packets and captions, which travel beside their frame.

pub mod id3;
mod message;

use std::collections::BTreeSet;
use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use self::message::Message;
use crate::time::WallTime;

/// The label of the WebRTC data channel that carries events.
pub const CHANNEL_LABEL: &str = "events";
pub const TRACK_BYTES_MAX: usize = 64;
/// Of any payload. In base64 it still fits one message of a data channel.
pub const PAYLOAD_BYTES_MAX: usize = 32 << 10;
/// What an event counts as besides its payload: its track, its times, and the boxes around it.
pub const OVERHEAD_BYTES: usize = 256;
/// Of all events of one frame, by [`Content::cost`].
pub const FRAME_BYTES_MAX: usize = 256 << 10;
/// How every key of KLV begins (SMPTE ST 336).
const UNIVERSAL_LABEL: [u8; 4] = [0x06, 0x0e, 0x2b, 0x34];

/// What an event's payload is.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Format {
    #[default]
    Json,
    Id3,
    Klv,
    /// Text that is shown for a duration. Its track is its language.
    Caption,
    /// All text that a channel of CEA-608 or 708 shows from now on. Its track is the channel.
    Screen,
}

impl Format {
    pub fn is_text(self) -> bool {
        matches!(self, Self::Caption | Self::Screen)
    }
}

/// An event as its source gives it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Content {
    pub track: Arc<str>,
    pub format: Format,
    pub payload: Bytes,
    /// Whether it holds until the next of its track, and so is repeated at each keyframe.
    pub is_state: bool,
    /// Of a caption.
    pub duration_ms: u32,
}

impl Content {
    pub fn new(track: &str, format: Format, payload: impl Into<Bytes>) -> Self {
        let is_state = format == Format::Screen;
        Self { track: track.into(), format, payload: payload.into(), is_state, duration_ms: 0 }
    }

    /// A caption that lasts long enough to read it.
    pub fn caption(language: &str, text: &str) -> Self {
        let duration_ms = (1_000 + 60 * text.chars().count()).clamp(3_000, 7_000) as u32;
        Self { duration_ms, ..Self::new(language, Format::Caption, text.to_owned()) }
    }

    /// An ID3 tag or KLV packets, recognized by their first bytes.
    pub fn recognize(payload: Bytes) -> Option<Self> {
        if payload.starts_with(b"ID3") {
            return Some(Self::new("id3", Format::Id3, payload));
        }
        payload.starts_with(&UNIVERSAL_LABEL).then(|| Self::new("klv", Format::Klv, payload))
    }

    /// The bytes that limits count.
    pub fn cost(&self) -> usize {
        OVERHEAD_BYTES + self.payload.len()
    }

    /// Whether it takes away its track's state.
    pub fn clears_state(&self) -> bool {
        self.is_state && self.format == Format::Json && self.payload == "null"
    }

    /// The ID3 tag that stands for it, if it is ID3 or JSON.
    pub fn to_id3(&self) -> Option<Bytes> {
        match self.format {
            Format::Id3 => Some(self.payload.clone()),
            Format::Json => Some(id3::user_text(&self.track, &self.payload)),
            Format::Klv | Format::Caption | Format::Screen => None,
        }
    }
}

/// An event on a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Event {
    /// Unique within its stream.
    pub id: u64,
    /// The capture time that it belongs to.
    pub at: WallTime,
    /// When players act on it, in microseconds on the broadcast's timeline. That is at `at`, except for
    /// repeated state and a very late event, which are due with their frame.
    pub due: i64,
    /// Whether an earlier frame had it too.
    pub is_repeat: bool,
    pub content: Content,
}

impl Event {
    /// Where a caption ends on the broadcast's timeline.
    pub fn end(&self) -> i64 {
        self.due.saturating_add(i64::from(self.content.duration_ms) * 1_000)
    }
}

/// The events of one frame. Without any it is a null pointer.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Events(Option<Arc<Vec<Event>>>);

impl Events {
    /// See [`Content::cost`].
    pub fn cost(&self) -> usize {
        self.iter().map(|event| event.content.cost()).sum()
    }
}

impl From<Vec<Event>> for Events {
    fn from(events: Vec<Event>) -> Self {
        Self((!events.is_empty()).then(|| Arc::new(events)))
    }
}

impl Deref for Events {
    type Target = [Event];

    fn deref(&self) -> &[Event] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }
}

/// What an output has sent lately, so that neither a repeat nor a change of layer sends an event twice.
#[derive(Debug, Default)]
pub struct SentEvents {
    newer: BTreeSet<u64>,
    older: BTreeSet<u64>,
}

impl SentEvents {
    /// More than come between two keyframes at the usual limits.
    const GENERATION: usize = 512;

    /// Notes an id, and returns whether it is new.
    pub fn insert(&mut self, id: u64) -> bool {
        if self.newer.len() >= Self::GENERATION {
            self.older = std::mem::take(&mut self.newer);
        }
        self.newer.insert(id) && !self.older.contains(&id)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) const KLV: &[u8] =
        b"\x06\x0e\x2b\x34\x02\x0b\x01\x01\x0e\x01\x03\x01\x01\0\0\0\x03\x41\x01\x0d";

    /// One of each format, due a second apart.
    pub(crate) fn examples() -> Vec<Event> {
        let contents = [
            Content { is_state: true, ..Content::new("score", Format::Json, r#"{"Köln":1}"#) },
            Content::recognize(id3::user_text("title", &[b'x'; 400])).unwrap(),
            Content::recognize(KLV.into()).unwrap(),
            Content::caption("en", "a \"goal\""),
            Content::new("CC1", Format::Screen, "ONE\nTWO"),
        ];
        let event = |(number, content): (i64, Content)| Event {
            id: (1 << 40) + number as u64,
            at: WallTime(1_800_000_000_000_000 + number * 1_000),
            due: number * 1_000_000,
            is_repeat: number == 1,
            content,
        };
        (1..).zip(contents).map(event).collect()
    }

    #[test]
    fn state_that_is_repeated_is_never_new_again() {
        let mut sent = SentEvents::default();
        assert!(sent.insert(0));
        for id in 1..10_000 {
            assert!(sent.insert(id));
            assert!(id % 400 != 0 || !sent.insert(0), "{id}");
        }
        assert!(sent.newer.len() + sent.older.len() <= 2 * SentEvents::GENERATION);
    }
}
