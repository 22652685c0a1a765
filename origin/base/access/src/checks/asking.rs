//! The relay's side: all checks that wait go to the origin in one call.

use std::collections::VecDeque;
use std::sync::Arc;

use parking_lot::Mutex;
use serde_json::value::to_raw_value;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout};

use super::{BATCH_BYTES, Check, ORIGIN_TIMEOUT, no_origin};
use crate::backend::{Backend, Call};
use crate::identify::{Verdict, random};
use crate::pacer::{self, Outbox, Pacer};
use crate::question::AccessRequest;
use crate::refusal::Refusal;
use crate::shares::{Allowance, Claim, ClientId, Quota};
use crate::slots::{SHED_AFTER, shed};

/// Checks in one call: a few milliseconds of the origin's CPU.
const BATCH_CHECKS: usize = 600;
/// Bytes of the requests that wait or are under way: about 30,000 viewers, or 1,000 of one address.
const UNANSWERED_BYTES: Allowance = Allowance { total: 32 << 20, share: 1 << 20 };

pub(crate) struct CheckOutbox {
    backend: Arc<dyn Backend>,
    pacer: Pacer,
    unanswered: Quota,
    queue: Mutex<VecDeque<Waiting>>,
}

pub(crate) struct Waiting {
    check: Check,
    queued: Instant,
    verdict: oneshot::Sender<Verdict>,
    _claim: Claim,
}

impl CheckOutbox {
    pub(crate) fn new(backend: Arc<dyn Backend>) -> Arc<Self> {
        let (pacer, unanswered, queue) = Default::default();
        Arc::new(Self { backend, pacer, unanswered, queue })
    }

    pub(crate) async fn ask(self: &Arc<Self>, request: &AccessRequest) -> Verdict {
        let verdict = self.enqueue(request, Instant::now())?;
        pacer::wake(self);
        let verdict = timeout(ORIGIN_TIMEOUT, verdict).await;
        verdict.ok().and_then(Result::ok).ok_or_else(|| no_origin("no answer"))?
    }

    fn enqueue(
        &self,
        request: &AccessRequest,
        now: Instant,
    ) -> Result<oneshot::Receiver<Verdict>, Refusal> {
        let encoded = to_raw_value(request).map_err(|error| no_origin(&error.to_string()))?;
        let bytes = encoded.get().len() as u64;
        let claim = self.unanswered.take(ClientId::at(request.address), bytes, UNANSWERED_BYTES);
        let claim = claim.map_err(|_| shed("credentials"))?;
        let check = Check { id: u64::from_be_bytes(random()?), request: encoded };
        let mut queue = self.queue.lock();
        if queue.front().is_some_and(|first| now >= first.queued + SHED_AFTER) {
            return Err(shed("credentials"));
        }
        let (sender, receiver) = oneshot::channel();
        queue.push_back(Waiting { check, queued: now, verdict: sender, _claim: claim });
        Ok(receiver)
    }

    async fn call(&self, batch: &[Waiting]) -> Result<Vec<Option<Verdict>>, Refusal> {
        let checks = batch.iter().map(|waiting| waiting.check.clone()).collect();
        let answer = self.backend.ask_origin(Call::Checks(checks).encode()).await;
        let answer = answer.map_err(|why| no_origin(&why))?;
        let verdicts = serde_json::from_slice::<Vec<_>>(&answer).ok();
        let verdicts = verdicts.filter(|verdicts| verdicts.len() == batch.len());
        verdicts.ok_or_else(|| no_origin("its answer is unreadable"))
    }
}

impl Outbox for CheckOutbox {
    type Batch = Vec<Waiting>;

    fn pacer(&self) -> &Pacer {
        &self.pacer
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn next_batch(&self) -> Option<Self::Batch> {
        let (mut queue, mut batch, mut bytes) = (self.queue.lock(), Vec::new(), 0);
        while bytes < BATCH_BYTES && batch.len() < BATCH_CHECKS {
            let Some(waiting) = queue.pop_front() else { break };
            if !waiting.verdict.is_closed() {
                bytes += waiting.check.request.get().len();
                batch.push(waiting);
            }
        }
        (!batch.is_empty()).then_some(batch)
    }

    async fn send(&self, batch: Self::Batch) {
        let verdicts = self.call(&batch).await;
        let verdicts = verdicts.unwrap_or_else(|refusal| vec![Some(Err(refusal)); batch.len()]);
        for (waiting, verdict) in batch.into_iter().zip(verdicts) {
            match verdict {
                // Its client may have left.
                Some(verdict) => drop(waiting.verdict.send(verdict)),
                None => self.queue.lock().push_back(Waiting { queued: Instant::now(), ..waiting }),
            }
        }
    }
}
