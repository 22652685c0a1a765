//! Old names of public items, and items that the node no longer uses.

use headwater_media::TrackName;

use crate::packager::StreamRenditions;
use crate::packager::playlist::Report;
use crate::packager::snapshot::Snapshot;

impl StreamRenditions {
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
