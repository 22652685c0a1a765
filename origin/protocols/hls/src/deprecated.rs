//! Old names of public items, and items that the node no longer uses.

use std::sync::Arc;
use std::time::Instant;

use headwater_media::{MediaKind, TrackName};

use crate::packager::playlist::Report;
use crate::packager::snapshot::Snapshot;
use crate::packager::{Rendition, StreamRenditions, Version};

pub(crate) mod packager {
    #[deprecated(note = "use `served_micros`")]
    pub use crate::packager::served_micros as taken_micros;
}

impl Version {
    /// See [`Self::published_at`].
    #[must_use]
    #[deprecated(note = "use `published_at`")]
    pub fn born(&self) -> Option<Instant> {
        self.published_at()
    }
}

impl StreamRenditions {
    /// See [`Self::previous`].
    #[must_use]
    #[deprecated(note = "use `previous`")]
    pub fn before(&self, name: &str, has: impl Fn(&Snapshot) -> bool) -> Option<Arc<Rendition>> {
        self.previous(name, has)
    }

    /// See [`Self::video_stalled`].
    #[must_use]
    #[deprecated(note = "use `video_stalled`")]
    pub fn is_dark(&self) -> bool {
        self.video_stalled()
    }

    /// See [`Self::note_audio_request`].
    #[must_use]
    #[deprecated(note = "use `note_audio_request`")]
    pub fn is_heard_again(&self) -> bool {
        self.note_audio_request()
    }

    /// See [`Self::audio_stalled`].
    #[must_use]
    #[deprecated(note = "use `audio_stalled`")]
    pub fn is_mute(&self) -> bool {
        self.audio_stalled()
    }

    /// See [`Self::note_served`].
    #[deprecated(note = "use `note_served`")]
    pub fn note_taken(&self, kind: MediaKind, now: Instant, micros: i64) {
        self.note_served(kind, now, micros);
    }

    /// The rendition reports of every rendition except `name`.
    #[deprecated(note = "use `siblings`")]
    #[must_use]
    pub fn reports_without(&self, name: &TrackName) -> Vec<Report> {
        self.siblings(name).reports
    }
}

impl Snapshot {
    /// The index of the next part of segment `msn`; `None` if that segment is complete.
    #[deprecated(note = "`reload` without a part waits for the whole segment")]
    #[must_use]
    pub fn next_part(&self, msn: u64) -> Option<u64> {
        match self.find(msn) {
            Some(segment) => segment.is_open().then(|| segment.part_count()),
            None => self.segments.last().is_some_and(|last| last.seq.0 < msn).then_some(0),
        }
    }
}
