//! Which version of an MP4 file each client has begun to get. A recording grows, and retention removes
//! its start. Each version has other bytes, and not every client that resumes sends `If-Range`.

use std::collections::VecDeque;

use headwater_access::shares::ClientId;
use headwater_media::StreamName;
use parking_lot::Mutex;

use crate::Selection;

const DOWNLOADS_MAX: usize = 1_024;

/// With the `until` of its address.
pub(super) type Download = (ClientId, StreamName, Selection, Option<i64>);

#[derive(Clone)]
pub(super) struct Version {
    /// The date of its last segment, unless the recording was complete.
    pub(super) until: Option<i64>,
    /// Its `ETag`, unless the client was redirected.
    pub(super) tag: Option<String>,
}

/// The newest first.
#[derive(Default)]
pub(super) struct Versions(Mutex<VecDeque<(Download, Version)>>);

impl Versions {
    /// Notes that a download begins.
    pub(super) fn begin(&self, download: Download, version: Version) {
        let mut known = self.0.lock();
        known.retain(|(other, _)| *other != download);
        known.push_front((download, version));
        known.truncate(DOWNLOADS_MAX);
    }

    pub(super) fn of(&self, download: &Download) -> Option<Version> {
        let known = self.0.lock();
        known.iter().find(|(other, _)| other == download).map(|(_, version)| version.clone())
    }
}
