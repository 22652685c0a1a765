//! The audit log: who changed what, and when. Each entry also goes to the node's own log.

mod api;
mod pages;

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, join_all};
use headwater_access::log_limit::LogLimit;
use headwater_cluster::cluster::ProposeError;
use headwater_cluster::command::Role;
use headwater_context::Context;
use headwater_context::calls::CallKind;
use headwater_http::api::{Act, Auditor};
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;

pub(crate) use self::api::add;
pub(crate) use self::pages::{Series, append};
use crate::SettingsError;

/// Entries of one series that wait for a quorum.
pub(crate) const QUEUED_MAX: usize = 10_000;
/// With the largest entries, still within a message between nodes.
const BATCH_MAX: usize = 64;
/// Routine entries are collected for this long, and a failed write is repeated after it.
const INTERVAL: Duration = Duration::from_millis(250);
/// Maximum delay of an answer while its entry is written.
const WRITE_TIMEOUT: Duration = Duration::from_secs(1);
/// Attempts of a write that races with other origins.
const ATTEMPTS_MAX: usize = 50;
/// Of a path and of a subject.
const TEXT_BYTES_MAX: usize = 512;

/// A change by the API.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub(crate) struct AuditEntry {
    /// Later entries have higher ids, compared as text.
    pub(crate) id: String,
    #[schemars(extend("format" = "date-time"))]
    pub(crate) time: String,
    /// The node that was asked.
    pub(crate) node: String,
    #[serde(flatten)]
    pub(crate) act: Act,
    /// Of a setting: `section`, `id`, and its `changes` without secrets. Of a token: its claims.
    pub(crate) details: Value,
}

impl AuditEntry {
    pub(crate) fn log(&self) {
        let Act { subject, address, operation, path, .. } = &self.act;
        tracing::info!(subject, %address, operation, path, details = %self.details, "audit");
    }
}

/// The token is cancelled once the entry is written.
type Queued = (AuditEntry, CancellationToken);

pub(crate) struct AuditLog {
    context: Arc<Context>,
    /// The time of this node's newest entry, in microseconds.
    newest: Mutex<i64>,
    /// By series.
    queues: [Mutex<VecDeque<Queued>>; Series::ALL.len()],
    has_queued: Notify,
    /// An answer waits for a queued entry.
    is_awaited: Notify,
    writing: tokio::sync::Mutex<()>,
}

impl Auditor for AuditLog {
    fn record(&self, act: Act) -> BoxFuture<'_, ()> {
        // What is done to one stream or in its room.
        let series = if act.path.contains("/-/") { Series::Routine } else { Series::Operations };
        Box::pin(self.add(series, self.entry(act, None::<()>)))
    }
}

impl AuditLog {
    pub(crate) fn new(context: &Arc<Context>) -> Arc<Self> {
        let (newest, queues, has_queued, is_awaited, writing) = Default::default();
        Arc::new(Self {
            context: Arc::clone(context),
            newest,
            queues,
            has_queued,
            is_awaited,
            writing,
        })
    }

    pub(crate) fn entry(&self, mut act: Act, details: Option<impl Serialize>) -> AuditEntry {
        for text in act.subject.iter_mut().chain([&mut act.path]) {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        let (now, mut newest) = (self.context.clock.now(), self.newest.lock());
        *newest = now.micros().max(*newest + 1);
        AuditEntry {
            id: format!("{:014x}-{}", *newest, self.context.cluster.node().0),
            time: now.to_rfc3339_millis(),
            node: self.context.node_name(),
            act,
            // Maps with text keys always convert.
            details: serde_json::to_value(details).unwrap_or_default(),
        }
    }

    fn queue(&self, series: Series) -> &Mutex<VecDeque<Queued>> {
        &self.queues[series as usize]
    }

    /// Only an operator waits for the write, never a clerk or a shop.
    pub(crate) async fn add(&self, series: Series, entry: AuditEntry) {
        entry.log();
        match &mut *self.queue(series).lock() {
            queue if queue.len() < QUEUED_MAX => queue.push_back((entry, CancellationToken::new())),
            _ => return metrics::counter!("headwater_audit_dropped_total").increment(1),
        }
        self.has_queued.notify_one();
        if series == Series::Operations {
            self.write_now(&[series]).await;
        }
    }

    /// Writes an entry of an operation that must not happen without it.
    pub(crate) async fn store(&self, entry: AuditEntry) -> Result<(), SettingsError> {
        // Without a quorum, callers fail side by side, not in turn.
        self.context.cluster.linearizable().await?;
        let _turn = self.writing.lock().await;
        self.commit(Series::Operations, std::slice::from_ref(&entry)).await?;
        entry.log();
        Ok(())
    }

    pub(crate) fn report_unwritten(&self) {
        let entries: usize = self.queues.iter().map(|queue| queue.lock().len()).sum();
        if entries > 0 {
            tracing::warn!(entries, "the node stops with audit entries that are only in this log");
        }
    }

    /// Waits for what is queued now. What is not written in time stays queued.
    async fn write_now(&self, series: &[Series]) {
        let mut newest = Vec::new();
        for series in series {
            if let Some((_, written)) = self.queue(*series).lock().back() {
                newest.push(written.clone().cancelled_owned());
                self.is_awaited.notify_one();
            }
        }
        if timeout(WRITE_TIMEOUT, join_all(newest)).await.is_err() {
            tracing::debug!("answering before the audit entries are written");
        }
    }

    /// Never returns.
    pub(crate) async fn run(&self) {
        static FAILURES: LogLimit = LogLimit::new();
        loop {
            self.has_queued.notified().await;
            tokio::select! {
                () = sleep(INTERVAL) => {}
                () = self.is_awaited.notified() => {}
                () = self.context.closing.cancelled() => {}
            }
            while let Err(error) = self.write_queued().await {
                if FAILURES.may_log() {
                    tracing::warn!(%error, "entries of the audit log wait for the cluster");
                }
                sleep(INTERVAL).await;
            }
        }
    }

    /// A batch may be written twice; readers skip a repeated id.
    pub(crate) async fn write_queued(&self) -> Result<(), SettingsError> {
        let _turn = self.writing.lock().await;
        for series in Series::ALL {
            let mut left = self.queue(series).lock().len();
            while left > 0 {
                let batch: Vec<_> = self
                    .queue(series)
                    .lock()
                    .iter()
                    .take(BATCH_MAX)
                    .map(|(entry, _)| entry.clone())
                    .collect();
                match self.context.cluster.role() {
                    Role::Origin => self.commit(series, &batch).await?,
                    Role::Relay => self.hand_over(series, &batch).await?,
                }
                self.queue(series)
                    .lock()
                    .drain(..batch.len())
                    .for_each(|(_, written)| written.cancel());
                left = left.saturating_sub(batch.len());
            }
        }
        Ok(())
    }

    async fn commit(&self, series: Series, batch: &[AuditEntry]) -> Result<(), SettingsError> {
        let cluster = &self.context.cluster;
        for _ in 0..ATTEMPTS_MAX {
            cluster.linearizable().await?;
            let view = cluster.view().borrow().clone();
            if cluster.replace_shared(&view, append(cluster, &view, series, batch)?).await? {
                return Ok(());
            }
        }
        Err(ProposeError::TooBusy.into())
    }

    async fn hand_over(&self, series: Series, batch: &[AuditEntry]) -> Result<(), SettingsError> {
        let unreadable = |_| SettingsError::Unavailable("the origin runs another release".into());
        let mut call = vec![CallKind::AuditEntries.byte()];
        serde_json::to_writer(&mut call, &(series, batch)).map_err(unreadable)?;
        let answer =
            self.context.cluster.call_origin(call).await.map_err(SettingsError::Unavailable)?;
        serde_json::from_slice(&answer).map_err(unreadable)?
    }

    pub(crate) async fn answer_relay(&self, call: &[u8]) -> Vec<u8> {
        let outcome = match serde_json::from_slice::<(Series, Vec<AuditEntry>)>(call) {
            Ok((series, batch)) if series != Series::Settings => self.commit(series, &batch).await,
            _ => Err(SettingsError::Unavailable("the origin cannot read the entries".into())),
        };
        // The relay reports an empty answer.
        serde_json::to_vec(&outcome).unwrap_or_default()
    }
}
