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
