//! Carries leases between this node and the leader, and answers as the leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use super::ledger::Ledger;
use super::reporter::{Reply, Reporter, Sent};
use super::{Batch, Lease, LeaseAnswer, LeaseUpdate, Outcome, Step, older};
use crate::backend::{Backend, Call};
use crate::identify::{Identifier, now, random};
use crate::log_limit::LogLimit;
use crate::pacer::{self, Outbox, Pacer};
use crate::refusal::{Reason, Refusal};
use crate::shares::{Allowance, ClientId, Quota};
use crate::slots::shed;

/// Steps that one holder's clients wait for, so that it cannot fill the queue of all.
const HOLDER_STEPS: Allowance = Allowance { total: u64::MAX, share: 2_500 };

type Waiter = oneshot::Sender<Result<Outcome, Failure>>;

#[derive(Clone, Copy)]
pub(crate) enum Failure {
    /// There is no leader, or it has not answered.
    Lost,
    Unreadable,
}

/// A node's leases, and while it leads, those of all nodes.
pub(crate) struct Leases {
    identifier: Arc<Identifier>,
    pacer: Pacer,
    reporter: Mutex<Reporter<Waiter>>,
    waiting: Quota,
    /// Whether each session of the backlog may go on, until [`Self::take_verdicts`].
    verdicts: Mutex<BTreeMap<u64, bool>>,
    /// There are ends to send, or verdicts to take.
    has_news: Notify,
    /// Calls wait for it without blocking a thread.
    ledger: tokio::sync::Mutex<Ledger>,
}

impl Leases {
    pub(crate) fn new(identifier: Arc<Identifier>) -> Arc<Self> {
        // Without random numbers there is no lease either.
        let seed = random().map_or(0, u64::from_be_bytes);
        Arc::new(Self {
            identifier,
            pacer: Pacer::default(),
            reporter: Mutex::new(Reporter::new(seed)),
            waiting: Quota::default(),
            verdicts: Mutex::default(),
            has_news: Notify::new(),
            ledger: tokio::sync::Mutex::new(Ledger::new(seed)),
        })
    }

    /// Makes a step at the leader. Without a leader nobody is refused: a later review ends the surplus.
    pub(crate) async fn ask(
        self: &Arc<Self>,
        step: Step,
        lease: Lease,
    ) -> Result<Outcome, Refusal> {
        let share = self.waiting.take(ClientId::Subject(lease.holder), 1, HOLDER_STEPS);
        let (waiter, outcome) = oneshot::channel();
        if share.is_err() || !self.reporter.lock().ask(step, lease, waiter) {
            return Err(shed("max_sessions"));
        }
        pacer::wake(self);
        match outcome.await {
            Ok(Ok(outcome)) => Ok(outcome),
            Ok(Err(Failure::Lost)) => Ok(Outcome::Done),
            Ok(Err(Failure::Unreadable)) | Err(_) => Err(Reason::Unavailable
                .because("this node cannot count the token's sessions: use another")),
        }
    }

    /// Frees the slot of a session that has closed. Needs no runtime.
    pub(crate) fn end(&self, lease: Lease) {
        self.reporter.lock().end(lease);
        self.has_news.notify_one();
    }

    /// Reports how the node's `sessions` differ from what the leader knows, and sweeps the ledger.
    pub(crate) async fn review(self: &Arc<Self>, sessions: BTreeMap<u64, Lease>) {
        self.reporter.lock().review(sessions, now());
        pacer::wake(self);
        while self.ledger.lock().await.sweep(now()) {
            tokio::task::yield_now().await;
        }
    }

    /// Sends ends as they come, until the leader has said whether some sessions may go on.
    pub(crate) async fn take_verdicts(self: &Arc<Self>) -> BTreeMap<u64, bool> {
        loop {
            let verdicts = std::mem::take(&mut *self.verdicts.lock());
            if !verdicts.is_empty() {
                return verdicts;
            }
            self.has_news.notified().await;
            pacer::wake(self);
        }
    }

    /// Applies a node's update as the leader.
    pub(crate) async fn answer(&self, node: u64, update: &LeaseUpdate) -> LeaseAnswer {
        let is_serving = |node| self.identifier.backend.get().is_none_or(|it| it.is_serving(node));
        self.ledger.lock().await.apply(node, update, &is_serving, now())
    }

    async fn exchange(&self, batch: &Batch) -> Result<Reply, Failure> {
        let update = LeaseUpdate { batch: Some(batch.clone()), ..LeaseUpdate::default() };
        let backend = self.identifier.backend.get();
        let answer = match backend {
            Some(backend) => call_leader(&**backend, update).await?,
            None => self.answer(0, &update).await,
        };
        match (answer, backend) {
            (LeaseAnswer::Batch(None), _) => Err(Failure::Lost),
            (LeaseAnswer::Batch(Some(answer)), _) if answer.outcomes.len() == batch.steps.len() => {
                Ok(Reply::Answered(answer))
            }
            (LeaseAnswer::Sessions(_), Some(backend)) => {
                older::make_steps(&**backend, &batch.steps).await.map(Reply::Renewed)
            }
            _ => Err(Failure::Unreadable),
        }
    }
}

impl Outbox for Leases {
    type Batch = Sent<Waiter>;

    fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    fn is_remote(&self) -> bool {
        self.identifier.backend.get().is_some_and(|backend| !backend.is_leader())
    }

    fn next_batch(&self) -> Option<Self::Batch> {
        self.reporter.lock().next_batch(now())
    }

    async fn send(&self, sent: Self::Batch) {
        let reply = self.exchange(&sent.batch).await;
        let failure = reply.as_ref().err().copied().inspect(|failure| report(*failure));
        let outcomes = self.reporter.lock().finish(&sent, reply.unwrap_or(Reply::Lost));
        let mut outcomes = outcomes.into_iter().flatten();
        for ((step, lease), waiter) in sent.batch.steps.into_iter().zip(sent.waiters) {
            let outcome = outcomes.next().ok_or(failure.unwrap_or(Failure::Lost));
            match (waiter, outcome) {
                // Its client may have left.
                (Some(waiter), outcome) => drop(waiter.send(outcome)),
                (None, Ok(outcome)) if step == Step::Keep => {
                    self.verdicts.lock().insert(lease.session, outcome != Outcome::Refused);
                    self.has_news.notify_one();
                }
                // Without a verdict, a session stays allowed or refused as it was.
                (None, _) => {}
            }
        }
    }
}

pub(super) async fn call_leader(
    backend: &dyn Backend,
    update: LeaseUpdate,
) -> Result<LeaseAnswer, Failure> {
    let answer = backend.ask_leader(Call::Leases(update).encode()).await.map_err(|error| {
        tracing::debug!(error, "cannot count sessions at the leader");
        Failure::Lost
    })?;
    serde_json::from_slice(&answer).map_err(|_| Failure::Unreadable)
}

fn report(failure: Failure) {
    static UNREADABLE: LogLimit = LogLimit::new();
    metrics::counter!("headwater_access_uncounted_total").increment(1);
    if matches!(failure, Failure::Unreadable) && UNREADABLE.may_log() {
        tracing::error!(
            "cannot read the leader's count of sessions, so tokens with max_sessions are refused: \
             run the same release on all nodes"
        );
    }
}
