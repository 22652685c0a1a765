//! A stream's timeline in the whole cluster. An origin asks the nodes, and keeps the sum for a moment.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_context::calls::CallKind;
use headwater_context::gather::{self, Gathered, gather};
use headwater_context::versions::others;
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::OnceCell;
use tokio::time::Instant;

use super::{History, Share, Timeline};
use crate::Observer;

const KEPT_FOR: Duration = Duration::from_secs(1);

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Sum {
    pub(super) timeline: Timeline,
    /// The nodes that did not answer.
    pub(super) unreachable: Vec<String>,
}

/// A sum with the time when it was made, once it is.
type Dated = Arc<OnceCell<(Instant, Sum)>>;

/// The sums that are being made, or were just made.
#[derive(Default)]
pub(crate) struct Sums(Mutex<HashMap<StreamName, Dated>>);

impl Sums {
    async fn get(&self, stream: &StreamName, make: impl Future<Output = Sum>) -> Sum {
        let cell = {
            let mut sums = self.0.lock();
            sums.retain(|_, cell| match cell.get() {
                Some((made_at, _)) => made_at.elapsed() < KEPT_FOR,
                None => Arc::strong_count(cell) > 1,
            });
            Arc::clone(sums.entry(stream.clone()).or_default())
        };
        let dated = || async {
            let sum = make.await;
            (Instant::now(), sum)
        };
        cell.get_or_init(dated).await.1.clone()
    }
}

pub(super) fn share(own: &History, copied: &History, stream: &StreamName) -> Share {
    let [own, copied] =
        [own, copied].map(|history| history.streams.get(stream).cloned().unwrap_or_default());
    Share { own, copied }
}

fn own_share(observer: &Observer, stream: &StreamName) -> Share {
    let monitor = &observer.monitor;
    share(&monitor.history.lock(), &monitor.copied_history.lock(), stream)
}

fn stream_in(call: &[u8]) -> Option<StreamName> {
    StreamName::parse(str::from_utf8(call).ok()?).ok()
}

/// Answers with this node's share.
pub(crate) fn answer(observer: &Observer, call: &[u8]) -> Vec<u8> {
    gather::encode(&stream_in(call).map(|stream| own_share(observer, &stream)))
}

/// Answers a relay with the sum.
pub(crate) async fn answer_relay(observer: &Observer, call: &[u8]) -> Vec<u8> {
    let Some(stream) = stream_in(call) else { return Vec::new() };
    gather::encode(&ask_nodes(observer, &stream).await)
}

pub(super) async fn sum_of(observer: &Observer, stream: &StreamName) -> Sum {
    let cluster = &observer.context.cluster;
    if !gather::is_left_to_origin(cluster) {
        return ask_nodes(observer, stream).await;
    }
    let question = CallKind::ClusterHistory.with_body(stream.as_str().as_bytes());
    gather::ask_origin(cluster, question).await.unwrap_or_else(|| Sum {
        timeline: Timeline::of_cluster(vec![own_share(observer, stream)]),
        unreachable: others(cluster).iter().map(|node| node.name.to_string()).collect(),
    })
}

async fn ask_nodes(observer: &Observer, stream: &StreamName) -> Sum {
    let cluster = &observer.context.cluster;
    let make = async {
        let question = CallKind::StreamHistory.with_body(stream.as_str().as_bytes());
        let Gathered { answers, unreachable } = gather(cluster, others(cluster), &question).await;
        let shares = answers.into_iter().map(|(_, share)| share);
        let shares = shares.chain([own_share(observer, stream)]).collect();
        Sum { timeline: Timeline::of_cluster(shares), unreachable }
    };
    observer.history_sums.get(stream, make).await
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn readers_at_one_moment_share_one_round_of_calls() {
        let (sums, rounds) = (Sums::default(), Cell::new(0));
        let stream = StreamName::parse("final").unwrap();
        let read = || {
            sums.get(&stream, async {
                rounds.set(rounds.get() + 1);
                tokio::time::sleep(2 * KEPT_FOR).await;
                Sum { timeline: Timeline::default(), unreachable: Vec::new() }
            })
        };
        tokio::join!(read(), read());
        read().await;
        assert_eq!(rounds.get(), 1);
        tokio::time::sleep(KEPT_FOR).await;
        read().await;
        assert_eq!(rounds.get(), 2);
    }
}
