//! The origin's side. A check that waits for a password or the webhook does not hold up its batch: it
//! goes on here, and the relay asks for it again.

use std::task::Poll;
use std::time::{Duration, Instant};

use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use serde_json::value::{RawValue, to_raw_value};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::{BATCH_BYTES, Check, ORIGIN_TIMEOUT, no_origin};
use crate::identify::{Verdict, now};
use crate::question::AccessRequest;
use crate::shares::ClientId;
use crate::slots::shed;
use crate::table::{Expiring, Table};

/// Maximum time that a verdict waits for the rest of its batch.
const BATCH_WAIT_MAX: Duration = Duration::from_millis(100);
/// Checks that relays have yet to ask for again.
const KEPT_MAX: u64 = 50_000;

/// The checks that outlasted their batch, by relay and id.
pub(crate) struct SlowChecks(Table<(u64, u64), Kept>);

struct Kept {
    task: JoinHandle<Verdict>,
    since: Instant,
}

impl Expiring for Kept {
    fn is_stale(&self, now: Instant) -> bool {
        now >= self.since + ORIGIN_TIMEOUT
    }
}

enum Progress {
    Running(JoinHandle<Verdict>),
    Decided(Verdict),
}

impl Default for SlowChecks {
    fn default() -> Self {
        Self(Table::new("slow_checks", KEPT_MAX))
    }
}

impl SlowChecks {
    /// The answer to a relay's batch.
    pub(crate) async fn answer<F>(
        &self,
        relay: u64,
        checks: Vec<Check>,
        decide: impl Fn(AccessRequest) -> F,
    ) -> serde_json::Result<Vec<u8>>
    where
        F: Future<Output = Verdict> + Send + 'static,
    {
        let mut all = Vec::with_capacity(checks.len());
        for check in &checks {
            all.push(match self.0.entries.remove(&(relay, check.id)) {
                Some((_, row)) => Progress::Running(row.value.task),
                None => start(check, &decide).await,
            });
            tokio::task::consume_budget().await;
        }
        wait_for_most(&mut all).await;
        let verdicts = checks.iter().zip(all).map(|(check, progress)| match progress {
            Progress::Decided(verdict) => Some(verdict),
            Progress::Running(task) => self.keep(relay, check.id, task),
        });
        encode(verdicts)
    }

    /// Returns a refusal if there is no room for the check.
    fn keep(&self, relay: u64, id: u64, task: JoinHandle<Verdict>) -> Option<Verdict> {
        let (owner, since) = (ClientId::Subject(relay).into(), now());
        let kept = self.0.with((relay, id), owner, since, || Kept { task, since }, |_| ());
        kept.err().map(|_| Err(shed("credentials")))
    }
}

/// Only a check that has to wait gets a task.
async fn start<F>(check: &Check, decide: impl Fn(AccessRequest) -> F) -> Progress
where
    F: Future<Output = Verdict> + Send + 'static,
{
    let Ok(request) = serde_json::from_str(check.request.get()) else {
        return Progress::Decided(Err(no_origin("it cannot read the request")));
    };
    let mut verdict = Box::pin(decide(request));
    match std::future::poll_fn(|context| Poll::Ready(verdict.poll_unpin(context))).await {
        Poll::Ready(verdict) => Progress::Decided(verdict),
        Poll::Pending => Progress::Running(tokio::spawn(verdict)),
    }
}

/// Waits for one verdict, and then a moment for the others.
async fn wait_for_most(all: &mut [Progress]) {
    let has_verdict = all.iter().any(|progress| matches!(progress, Progress::Decided(_)));
    let finish = async |progress: &mut Progress| {
        if let Progress::Running(task) = progress {
            let verdict = task.await.unwrap_or_else(|_| Err(no_origin("the check has failed")));
            *progress = Progress::Decided(verdict);
        }
    };
    let mut running = FuturesUnordered::new();
    for progress in all {
        if matches!(progress, Progress::Running(_)) {
            running.push(finish(progress));
        }
    }
    if !has_verdict {
        running.next().await;
    }
    // What is not done by then is kept.
    let _ = timeout(BATCH_WAIT_MAX, running.count()).await;
}

/// Verdicts that do not fit the answer are left for the relay to ask again.
fn encode(verdicts: impl Iterator<Item = Option<Verdict>>) -> serde_json::Result<Vec<u8>> {
    let (mut answer, mut bytes) = (Vec::<Option<Box<RawValue>>>::new(), 0);
    for verdict in verdicts {
        let fitting = verdict.filter(|_| bytes < BATCH_BYTES);
        let encoded = fitting.as_ref().map(to_raw_value).transpose()?;
        bytes += encoded.as_ref().map_or(0, |json| json.get().len());
        answer.push(encoded);
    }
    serde_json::to_vec(&answer)
}
