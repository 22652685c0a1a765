//! A relay that records tells its origin what it has in its spool, and the origin keeps the notice.

use headwater_cluster::id::NodeId;
use headwater_context::calls::CallKind;
use serde::{Deserialize, Serialize};

use super::{Announcer, EVENT, Facts, INTERVAL, Key, Notice, Uploads, notices};

/// A location with its bucket and folder.
const LOCATION_BYTES_MAX: usize = 1_024;

#[derive(Serialize, Deserialize)]
struct Report {
    key: Key,
    /// The storage's location; `None` once all is uploaded.
    uploading_to: Option<String>,
}

#[derive(Serialize, Deserialize)]
enum Reply {
    Noted,
    /// Nobody is to be told, or the cluster cannot keep the notice.
    Unkept,
    Later,
}

impl Announcer {
    /// Ends with the cluster.
    pub(super) async fn report_uploads(&self, uploads: impl Fn() -> Uploads) {
        let (mut views, this) = (self.cluster.changes(), self.cluster.node());
        loop {
            views.mark_unchanged();
            let (uploads, notices) = (uploads(), self.notices());
            self.unkept.lock().retain(|key| uploads.contains_key(key));
            self.uploaded.lock().retain(|key| notices.contains_key(key));
            let is_listed =
                |key: &Key| notices.get(key).is_some_and(|it| it.uploaders.contains(&this));
            let is_new = |key: &&Key| !is_listed(key) && !self.unkept.lock().contains(*key);
            let is_done = |key: &&Key| is_listed(key) && !uploads.contains_key(*key);
            let news: Vec<_> =
                uploads.keys().filter(is_new).chain(notices.keys().filter(is_done)).collect();
            let is_idle = news.is_empty() && uploads.is_empty();
            for key in news {
                let report = Report { key: key.clone(), uploading_to: uploads.get(key).cloned() };
                if matches!(self.send_report(&report).await, Reply::Unkept) {
                    self.unkept.lock().insert(report.key);
                }
            }
            tokio::select! {
                changed = views.changed(), if is_idle => if changed.is_err() { return },
                () = tokio::time::sleep(INTERVAL), if !is_idle => {}
                () = self.wake.notified() => {}
            }
        }
    }

    async fn send_report(&self, report: &Report) -> Reply {
        // Texts and numbers always serialize.
        let call = serde_json::to_vec(report).unwrap_or_default();
        let answer = self.cluster.call_origin(CallKind::RecordingUpload.with_body(&call)).await;
        answer.ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or(Reply::Later)
    }

    /// On an origin: answers [`CallKind::RecordingUpload`].
    pub(in crate::recordings) async fn answer(&self, relay: NodeId, call: &[u8]) -> Vec<u8> {
        let reply = match serde_json::from_slice(call) {
            Ok(report) => self.take_report(relay, report).await,
            Err(_) => Reply::Unkept,
        };
        serde_json::to_vec(&reply).unwrap_or_default()
    }

    async fn take_report(&self, relay: NodeId, Report { key, uploading_to }: Report) -> Reply {
        let receivers = self.webhooks.receivers_of(EVENT, &key.0);
        let may_begin = |to: &String| {
            self.view().is_trusted(relay) && to.len() <= LOCATION_BYTES_MAX && !receivers.is_empty()
        };
        if !uploading_to.as_ref().is_none_or(may_begin) {
            return Reply::Unkept;
        }
        let advance = |notice: Option<&Notice>| {
            let facts = Facts {
                this: self.cluster.node(),
                uploader: relay,
                now: self.clock.now(),
                uploading_to: uploading_to.as_deref(),
                // This origin's own round decides that.
                is_over: false,
                receivers: &receivers,
                is_gone: &|_| false,
            };
            notices::advanced(notice, key.1, &facts)
        };
        match self.store(&key, advance).await {
            Ok(()) => Reply::Noted,
            Err(error) if error.is_temporary() => Reply::Later,
            Err(error) => {
                tracing::error!(stream = %key.0, %error, "the cluster cannot keep {EVENT} for a relay");
                Reply::Unkept
            }
        }
    }
}
