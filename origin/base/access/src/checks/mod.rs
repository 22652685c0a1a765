//! Credentials that a relay cannot check, on their path to an origin and back.

mod answering;
mod asking;

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use tokio::time::timeout;

pub(crate) use self::answering::SlowChecks;
pub(crate) use self::asking::CheckOutbox;
use crate::backend::{Backend, Call};
use crate::identify::Verdict;
use crate::question::AccessRequest;
use crate::refusal::{Reason, Refusal};

/// Maximum wait for an origin, which may itself wait for a key set and the webhook.
const ORIGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// A call or an answer takes no more beyond this size: half of the cluster's limit for a message.
const BATCH_BYTES: usize = 512 << 10;

/// One request of a batch.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Check {
    /// Random. It stays the same when the relay asks again.
    id: u64,
    /// An [`AccessRequest`]. One that cannot be read does not spoil its batch.
    request: Box<RawValue>,
}

pub(crate) fn no_origin(why: &str) -> Refusal {
    Reason::Unavailable.because(format!("no origin could check the credentials: {why}"))
}

/// Asks an origin that takes no batches.
pub(crate) async fn ask_alone(backend: &dyn Backend, request: &AccessRequest) -> Verdict {
    let call = Call::Identify(Box::new(request.clone())).encode();
    let answer = timeout(ORIGIN_TIMEOUT, backend.ask_origin(call)).await;
    let answer = answer.map_err(|_| no_origin("no answer"))?.map_err(|why| no_origin(&why))?;
    serde_json::from_slice(&answer).map_err(|_| no_origin("its answer is unreadable"))?
}
