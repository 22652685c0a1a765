//! A trusted relay changes a stream's value in a [`SharedMap`] through its origin, which checks whose
//! stream that is.

use headwater_cluster::cluster::{Cluster, ProposeError, SharedError};
use headwater_cluster::id::NodeId;
use headwater_media::StreamName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

use crate::calls::CallKind;
use crate::shared_map::{ChangeError, Shard, SharedMap};

/// Attempts of a change that races with others.
const ATTEMPTS_MAX: usize = 10;
/// A quarter of a shard, which other streams share.
const VALUE_BYTES_MAX: usize = 16 << 10;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Writer {
    Owner,
    /// A publisher stands by at a relay that does not own its stream.
    AnyTrusted,
}

/// The maps that relays may change.
const MAPS: [(&str, Writer); 4] = [
    ("ad-breaks/", Writer::Owner),
    ("fallback-formats/", Writer::Owner),
    ("recordings/", Writer::Owner),
    ("standbys/", Writer::AnyTrusted),
];

/// The values are JSON texts.
#[derive(Serialize, Deserialize)]
struct Replacement {
    map: String,
    stream: StreamName,
    before: Option<String>,
    after: Option<String>,
}

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Outcome {
    Done,
    /// The value is no longer the one that the relay has read.
    Outdated,
    NotAllowed,
    Failed,
}

fn failure(error: ProposeError) -> ChangeError {
    SharedError::from(error).into()
}

/// On a relay: [`SharedMap::change`].
pub(crate) async fn change<T: Serialize + DeserializeOwned, R>(
    map: &SharedMap<T>,
    cluster: &Cluster,
    stream: &StreamName,
    mut change: impl FnMut(&mut Option<T>) -> R,
) -> Result<R, ChangeError> {
    let name = map.shard_name(stream);
    for _ in 0..ATTEMPTS_MAX {
        cluster.linearizable().await.map_err(failure)?;
        let mut shard = Shard::<T>::read(&name, cluster.view().borrow().shared(&name))?;
        let before = shard.text_of(stream);
        let result = shard.change(stream, &mut change)?;
        let after = shard.text_of(stream);
        if before == after {
            return Ok(result);
        }
        let replacement =
            Replacement { map: map.prefix().to_owned(), stream: stream.clone(), before, after };
        match ask_origin(cluster, &replacement).await {
            Outcome::Done => return cluster.linearizable().await.map(|()| result).map_err(failure),
            Outcome::Outdated => {}
            Outcome::NotAllowed => return Err(failure(ProposeError::Relay)),
            Outcome::Failed => return Err(failure(ProposeError::NoQuorum)),
        }
    }
    Err(failure(ProposeError::TooBusy))
}

async fn ask_origin(cluster: &Cluster, replacement: &Replacement) -> Outcome {
    // Texts always serialize.
    let call = serde_json::to_vec(replacement).unwrap_or_default();
    let answer = cluster.call_origin(CallKind::StreamValue.with_body(&call)).await;
    answer.ok().and_then(|json| serde_json::from_slice(&json).ok()).unwrap_or(Outcome::Failed)
}

/// On an origin: answers [`CallKind::StreamValue`].
pub async fn answer(cluster: &Cluster, relay: NodeId, call: &[u8]) -> Vec<u8> {
    let outcome = match serde_json::from_slice(call) {
        Ok(replacement) => replace(cluster, relay, replacement).await,
        Err(_) => Outcome::NotAllowed,
    };
    serde_json::to_vec(&outcome).unwrap_or_default()
}

async fn replace(cluster: &Cluster, relay: NodeId, replacement: Replacement) -> Outcome {
    let Replacement { map, stream, before, after } = replacement;
    let Some((prefix, writer)) = MAPS.into_iter().find(|(prefix, _)| *prefix == map) else {
        return Outcome::NotAllowed;
    };
    let view = cluster.view().borrow().clone();
    let is_owner = view.stream(&stream).is_some_and(|record| record.claimant.node == relay);
    let may_write = is_owner || writer == Writer::AnyTrusted && view.is_trusted(relay);
    let fits = after.as_ref().is_none_or(|json| json.len() <= VALUE_BYTES_MAX);
    let (true, Ok(after)) = (may_write && fits, after.map(RawValue::from_string).transpose())
    else {
        return Outcome::NotAllowed;
    };
    let swap = |stored: &mut Option<Box<RawValue>>| {
        if stored.as_deref().map(RawValue::get) != before.as_deref() {
            return Outcome::Outdated;
        }
        stored.clone_from(&after);
        Outcome::Done
    };
    let map = SharedMap::new(prefix);
    let changed = map.change_shard(cluster, &stream, |shard| shard.change(&stream, swap)).await;
    changed.unwrap_or_else(|error| {
        tracing::debug!(%stream, prefix, %error, "cannot store a relay's value");
        Outcome::Failed
    })
}
