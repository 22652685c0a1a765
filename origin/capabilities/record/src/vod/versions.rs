//! Which version of an MP4 file each client has begun to get. A recording grows, and retention removes
//! its start. Each version has other bytes, and not every client that resumes sends `If-Range`.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use aws_lc_rs::digest::{SHA256, digest};
use http::header::USER_AGENT;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::Visit;
use crate::Selection;
use crate::disk::{blocking, found};

const DOWNLOADS_MAX: usize = 1_024;

/// A hash of a client, its program, and the file that it asks for.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Download(u64);

impl Download {
    /// `until` is that of its address.
    pub(super) fn of(visit: &Visit<'_>, selection: Selection, until: Option<i64>) -> Self {
        let (program, stream) = (visit.parts.headers.get(USER_AGENT), visit.target.stream.as_str());
        let text = format!("{:?}", (visit.client, program, stream, selection, until));
        let hash = digest(&SHA256, text.as_bytes());
        Self(hash.as_ref().first_chunk().copied().map_or(0, u64::from_be_bytes))
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Version {
    /// The date of its last segment, unless the recording was complete.
    pub(super) until: Option<i64>,
    /// Its `ETag`, unless the client was redirected.
    pub(super) tag: Option<String>,
    /// Zero unless the client asked for it without a range, as those do that save it.
    pub(super) saved_length: u64,
    /// The longest of the other versions that the client may have saved a part of.
    pub(super) other_length: u64,
}

impl Version {
    /// Whether `range` may be meant to complete another version.
    pub(super) fn is_in_doubt(&self, range: &str) -> bool {
        let start = range.strip_prefix("bytes=").and_then(|it| it.strip_suffix('-')?.parse().ok());
        start.is_some_and(|start: u64| (1..=self.other_length).contains(&start))
    }
}

/// They are also kept in a file, since a node's restart is why many downloads are resumed.
pub(crate) struct Versions {
    /// The newest first.
    known: Mutex<VecDeque<(Download, Version)>>,
    /// Locked while it is written.
    file: Mutex<PathBuf>,
}

impl Versions {
    pub(crate) fn open(file: PathBuf) -> Arc<Self> {
        let read = found(fs::read(&file).and_then(|json| Ok(serde_json::from_slice(&json)?)));
        let known = read.unwrap_or_else(|error| {
            tracing::warn!(file = %file.display(), %error, "cannot read which downloads have begun");
            None
        });
        Arc::new(Self { known: Mutex::new(known.unwrap_or_default()), file: Mutex::new(file) })
    }

    /// Notes that a download begins with this `range`.
    pub(super) async fn begin(
        self: &Arc<Self>,
        download: Download,
        version: Version,
        range: Option<&str>,
    ) {
        self.insert(download, version, range == Some("bytes=0-"));
        let this = Arc::clone(self);
        if range.is_none()
            && let Err(error) = blocking(move || this.write()).await
        {
            tracing::warn!(%error, "cannot note a download, so it must not be resumed after a restart");
        }
    }

    /// A player keeps nothing of earlier versions.
    fn insert(&self, download: Download, mut version: Version, is_player: bool) {
        let mut known = self.known.lock();
        let earlier =
            known.iter().position(|(other, _)| *other == download).and_then(|at| known.remove(at));
        if let Some((_, earlier)) = earlier.filter(|_| !is_player) {
            version.other_length = earlier.other_length;
            let length = if earlier.tag == version.tag {
                &mut version.saved_length
            } else {
                &mut version.other_length
            };
            *length = earlier.saved_length.max(*length);
        }
        known.push_front((download, version));
        known.truncate(DOWNLOADS_MAX);
    }

    fn write(&self) -> io::Result<()> {
        let file = self.file.lock();
        let json = serde_json::to_vec(&*self.known.lock())?;
        let unfinished = file.with_extension("new");
        fs::write(&unfinished, json)?;
        fs::rename(unfinished, &*file)
    }

    pub(super) fn of(&self, download: Download) -> Option<Version> {
        let known = self.known.lock();
        known.iter().find(|(other, _)| *other == download).map(|(_, version)| version.clone())
    }
}
