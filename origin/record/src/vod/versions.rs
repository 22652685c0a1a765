//! Which length of a growing MP4 file each client has begun to get. Each length has other bytes, so a
//! download that is resumed at the same address needs the same one.

use std::collections::VecDeque;

use headwater_access::shares::ClientId;
use headwater_media::StreamName;
use parking_lot::Mutex;

use crate::Selection;

const DOWNLOADS_MAX: usize = 1_024;

pub(super) type Download = (ClientId, StreamName, Selection);

/// Each with the date of its last segment; the newest first.
#[derive(Default)]
pub(super) struct Versions(Mutex<VecDeque<(Download, i64)>>);

impl Versions {
    /// Notes that a download begins; with `None`, of a file that is complete.
    pub(super) fn begin(&self, download: Download, until: Option<i64>) {
        let mut known = self.0.lock();
        known.retain(|(other, _)| *other != download);
        if let Some(until) = until {
            known.push_front((download, until));
            known.truncate(DOWNLOADS_MAX);
        }
    }

    pub(super) fn of(&self, download: &Download) -> Option<i64> {
        self.0.lock().iter().find(|(other, _)| other == download).map(|(_, until)| *until)
    }
}
