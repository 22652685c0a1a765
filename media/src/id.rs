//! Typed names and numbers that identify things across the cluster.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use thiserror::Error;

/// Maximum number of segments in a stream name.
pub const STREAM_NAME_SEGMENTS_MAX: usize = 8;
/// Maximum size of one segment of a stream name.
pub const STREAM_NAME_SEGMENT_BYTES_MAX: usize = 64;

/// The name of a broadcast: 1 to 8 segments of `[A-Za-z0-9._~-]{1,64}` joined by `/`, none of
/// them `.`, `..` or `-`. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct StreamName(Arc<str>);

/// Why a string is not a valid stream name.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum StreamNameError {
    /// The string is empty.
    #[error("a stream name may not be empty")]
    Empty,
    /// More than [`STREAM_NAME_SEGMENTS_MAX`] segments.
    #[error("a stream name has at most {STREAM_NAME_SEGMENTS_MAX} segments, this one has {0}")]
    TooManySegments(usize),
    /// A segment that is empty, too long, reserved or has a forbidden character.
    #[error(
        "segment {0:?} of the stream name is not allowed: use 1 to {STREAM_NAME_SEGMENT_BYTES_MAX} \
         characters of A-Z a-z 0-9 . _ ~ -, and not \".\", \"..\" or \"-\" alone"
    )]
    Segment(String),
}

impl StreamName {
    /// Validates `text`.
    ///
    /// # Errors
    /// The error names the invalid segment and the allowed characters.
    pub fn parse(text: &str) -> Result<Self, StreamNameError> {
        if text.is_empty() {
            return Err(StreamNameError::Empty);
        }
        let segments = text.split('/').count();
        if segments > STREAM_NAME_SEGMENTS_MAX {
            return Err(StreamNameError::TooManySegments(segments));
        }
        for segment in text.split('/') {
            let allowed =
                |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'~' | b'-');
            if segment.is_empty()
                || segment.len() > STREAM_NAME_SEGMENT_BYTES_MAX
                || matches!(segment, "." | ".." | "-")
                || !segment.bytes().all(allowed)
            {
                let shown: String = segment.chars().take(80).collect();
                return Err(StreamNameError::Segment(shown));
            }
        }
        Ok(Self(text.into()))
    }

    /// The name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for StreamName {
    type Err = StreamNameError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text)
    }
}

impl fmt::Display for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for StreamName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// The name of a track, which is also its rendition's name: `video`, `audio`, `video-720p`,
/// `audio-aac`. One segment under the rules of [`StreamName`]. Cheap to clone.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct TrackName(Arc<str>);

impl TrackName {
    /// Validates `text`.
    ///
    /// # Errors
    /// As for one segment of a [`StreamName`].
    pub fn parse(text: &str) -> Result<Self, StreamNameError> {
        if text.contains('/') {
            return Err(StreamNameError::Segment(text.chars().take(80).collect()));
        }
        StreamName::parse(text).map(|name| Self(name.0))
    }

    /// The name of the source track that this is a rendition of: `video` for both `video` and
    /// `video-360p`. A second camera is `video-2`.
    #[must_use]
    pub fn source_name(&self) -> &str {
        let is_size =
            |part: &str| part.strip_suffix('p').is_some_and(|it| it.parse::<u32>().is_ok());
        let mut offset = 0;
        for part in self.0.split('-') {
            if offset > 0 && is_size(part) {
                return self.0.get(..offset - 1).unwrap_or(&self.0);
            }
            offset += part.len() + 1;
        }
        &self.0
    }

    /// The source video track: `video`.
    #[must_use]
    pub fn video() -> Self {
        Self("video".into())
    }

    /// The source audio track: `audio`.
    #[must_use]
    pub fn audio() -> Self {
        Self("audio".into())
    }

    /// The name as a string.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TrackName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl fmt::Debug for TrackName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

macro_rules! number {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default)]
        #[derive(Serialize, Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $inner);

        impl $name {
            /// The number after this one.
            #[must_use]
            pub fn next(self) -> Self {
                Self(self.0 + 1)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number! {
    /// Number of a group and its segment. Increases for the life of the stream name, across
    /// publishers and owners. All tracks of a broadcast share the numbering.
    GroupSeq(u64)
}
number! {
    /// Fencing token for the ownership of a stream. It only increases.
    Epoch(u64)
}
number! {
    /// `EXT-X-DISCONTINUITY-SEQUENCE` of a group: incremented on every change of publisher or break
    /// in the timeline.
    DiscontinuitySeq(u64)
}
number! {
    /// The `n` of `init-{n}.mp4`: increases with every change of a track's configuration, for the
    /// life of the stream name.
    ConfigVersion(u32)
}

/// One publisher's or viewer's connection: 128 random bits, written as 32 hexadecimal digits.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct SessionId(u128);

impl SessionId {
    /// Creates an id from 16 random bytes.
    #[must_use]
    pub fn from_random(bytes: [u8; 16]) -> Self {
        Self(u128::from_be_bytes(bytes))
    }

    /// Reverses [`Self::from_random`].
    #[doc(hidden)]
    #[must_use]
    pub fn to_bytes(self) -> [u8; 16] {
        self.0.to_be_bytes()
    }

    /// The id with the low 16 bits of the number of the node that has the session. 112 bits stay random.
    #[doc(hidden)]
    #[must_use]
    pub fn of_node(self, node: u64) -> Self {
        const NODE: u128 = 0xffff << 64;
        Self(self.0 & !NODE | u128::from(node) << 64 & NODE)
    }

    /// Whether [`Self::of_node`] may have made it for this node.
    #[doc(hidden)]
    #[must_use]
    pub fn is_of_node(self, node: u64) -> bool {
        self.of_node(node) == self
    }
}

impl fmt::Display for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl fmt::Debug for SessionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

/// The string is not 32 hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("a session id is 32 hexadecimal digits")]
pub struct SessionIdError;

impl FromStr for SessionId {
    type Err = SessionIdError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text.len() != 32 || !text.bytes().all(|b| b.is_ascii_hexdigit()) {
            return Err(SessionIdError);
        }
        u128::from_str_radix(text, 16).map(Self).map_err(|_| SessionIdError)
    }
}

/// Serializes an id as its text, and validates it when it is read.
macro_rules! serde_as_text {
    ($name:ident, $parse:path) => {
        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                serializer.collect_str(self)
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                $parse(&String::deserialize(deserializer)?).map_err(de::Error::custom)
            }
        }
    };
}

serde_as_text!(StreamName, StreamName::parse);
serde_as_text!(TrackName, TrackName::parse);
serde_as_text!(SessionId, SessionId::from_str);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_names_follow_the_contract() {
        for good in ["a", "auction/lot-7", "a/b/c/d/e/f/g/h", "~x._-", &"a".repeat(64)] {
            assert!(StreamName::parse(good).is_ok(), "{good}");
        }
        for bad in [
            "",
            "/",
            "a/",
            "/a",
            "a//b",
            "a/-/b",
            "-",
            ".",
            "a/..",
            "a b",
            "ä",
            "a/b/c/d/e/f/g/h/i",
        ] {
            assert!(StreamName::parse(bad).is_err(), "{bad}");
        }
        assert!(StreamName::parse(&"a".repeat(65)).is_err());
    }

    #[test]
    fn a_session_id_reads_back_what_it_writes() {
        let id = SessionId::from_random([7; 16]);
        assert_eq!(id.to_string().parse::<SessionId>(), Ok(id));
        for bad in
            ["", "07", "+7070707070707070707070707070707", "zz070707070707070707070707070707"]
        {
            assert!(bad.parse::<SessionId>().is_err(), "{bad}");
        }
    }
}
