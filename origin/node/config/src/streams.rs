//! The `streams` of a repeated section.

use headwater_access::StreamGlob;
use headwater_media::StreamName;

/// Whether one of a section's `streams` matches.
pub fn matches_any(patterns: &[StreamGlob], stream: &StreamName) -> bool {
    patterns.iter().any(|pattern| pattern.matches(stream))
}

/// # Errors
/// There is no pattern.
pub fn require_streams(streams: &[StreamGlob]) -> Result<(), String> {
    match streams {
        [] => Err("`streams` is missing; \"**\" matches every stream".into()),
        _ => Ok(()),
    }
}

/// The streams to which a section applies.
#[derive(Clone, Copy, Default)]
pub struct Selection<'a> {
    pub patterns: &'a [StreamGlob],
    pub names: &'a [StreamName],
}

impl<'a> Selection<'a> {
    pub fn matching(patterns: &'a [StreamGlob]) -> Self {
        Self { patterns, names: &[] }
    }

    pub fn named(names: &'a [StreamName]) -> Self {
        Self { patterns: &[], names }
    }

    pub fn includes(self, stream: &StreamName) -> bool {
        matches_any(self.patterns, stream) || self.names.contains(stream)
    }

    pub(crate) fn texts(self) -> impl Iterator<Item = &'a str> {
        let names = self.names.iter().map(StreamName::as_str);
        self.patterns.iter().map(StreamGlob::as_str).chain(names)
    }
}
