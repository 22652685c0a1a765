//! Extends a request's wait while a stream's first segment arrives.
//!
//! Nothing can be listed until a keyframe has ended that segment, which fixes the target duration.

use std::time::Duration;

use crate::packager::StreamRenditions;
use crate::packager::snapshot::Snapshot;

/// The default of `[media] max_group`. It also bridges a pause of the encoder.
const EXTENSION_MIN: Duration = Duration::from_secs(10);
/// The highest value of `[media] max_group`.
const EXTENSION_MAX: Duration = Duration::from_secs(60);

/// How much longer than usual one request waits.
pub(super) struct FirstSegmentWait {
    /// The stream's age when the request began to wait.
    began: Duration,
    /// The most media seen in a rendition that could not be listed.
    micros: Option<i64>,
    extension: Duration,
}

impl FirstSegmentWait {
    pub(super) fn new(stream: &StreamRenditions) -> Self {
        Self { began: stream.age(), micros: None, extension: Duration::ZERO }
    }

    /// Extends the wait if `snapshot` has new media, but cannot be listed yet. Its end cuts the wait short.
    pub(super) fn observe(&mut self, stream: &StreamRenditions, snapshot: &Snapshot) {
        if snapshot.target_duration_s.is_some() || snapshot.segments.is_empty() {
            return;
        }
        let micros = Some(snapshot.segments.iter().map(|segment| segment.micros()).sum());
        if snapshot.ended {
            self.extension = Duration::ZERO;
        } else if micros > self.micros {
            self.micros = micros;
            let waited = stream.age().saturating_sub(self.began);
            self.extension = waited.clamp(EXTENSION_MIN, EXTENSION_MAX);
        }
    }

    /// It stays after the keyframe, since the segment is listed whole only a part later.
    pub(super) fn extension(&self) -> Duration {
        self.extension
    }

    /// Whether the request has waited for the first segment, and `snapshot` is yet to list it whole.
    /// Plain HLS players fail for good on such a playlist.
    pub(super) fn goes_on(&self, snapshot: &Snapshot) -> bool {
        self.micros.is_some() && !snapshot.ended && !snapshot.has_whole_segment()
    }
}
