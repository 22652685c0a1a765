//! Queries how the other nodes receive a stream, for the tree view. Cached and rate limited.
#![allow(clippy::disallowed_methods, reason = "driver: results are cached for a second")]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::control::holder::Arrival;
use headwater_cluster::id::NodeId;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::watch;

/// Maximum nodes queried; a larger tree is too big to read anyway.
const NODES_MAX: usize = 100;
/// Minimum interval between two queries for one stream: many clients may poll, and a query needs a
/// new connection to most nodes.
const QUERY_INTERVAL: Duration = Duration::from_secs(1);
/// Maximum streams queried within that interval.
const QUERIES_MAX: usize = 10;

/// Omits nodes that did not answer or do not receive the stream.
pub(super) type StatsByNode = Arc<HashMap<NodeId, Arrival>>;

/// One query to all nodes, running or finished.
struct Query {
    started: Instant,
    answers: watch::Receiver<Option<StatsByNode>>,
}

impl Query {
    /// Whether the caller that ran the query was cancelled before it finished.
    fn is_abandoned(&self) -> bool {
        self.answers.has_changed().is_err() && self.answers.borrow().is_none()
    }
}

/// The queries of the last second.
#[derive(Default)]
pub(super) struct ReceiveStatsCache {
    /// One lock, because the rate limit spans all streams.
    queries: Mutex<HashMap<StreamName, Query>>,
}

/// What a caller has to do.
enum Lookup {
    /// Run the query and share the result.
    Miss(watch::Sender<Option<StatsByNode>>),
    /// Wait for the result of an earlier query.
    Hit(watch::Receiver<Option<StatsByNode>>),
    /// The rate limit is reached.
    RateLimited,
}

impl ReceiveStatsCache {
    fn lookup(&self, stream: &StreamName, now: Instant) -> Lookup {
        let mut queries = self.queries.lock();
        queries.retain(|_, query| now < query.started + QUERY_INTERVAL && !query.is_abandoned());
        if let Some(query) = queries.get(stream) {
            return Lookup::Hit(query.answers.clone());
        }
        if queries.len() >= QUERIES_MAX {
            return Lookup::RateLimited;
        }
        let (sender, answers) = watch::channel(None);
        queries.insert(stream.clone(), Query { started: now, answers });
        Lookup::Miss(sender)
    }

    /// Queries the first [`NODES_MAX`] of `nodes`, or reuses a recent result. Empty if the rate
    /// limit is reached.
    pub(super) async fn get(
        &self,
        cluster: &Cluster,
        stream: &StreamName,
        nodes: Vec<NodeId>,
    ) -> StatsByNode {
        loop {
            match self.lookup(stream, Instant::now()) {
                Lookup::Miss(sender) => {
                    let each = nodes.into_iter().take(NODES_MAX).map(async |node| {
                        let arrival = cluster.arrival_at(node, stream).await?;
                        Some((node, arrival))
                    });
                    let arrivals = Arc::new(join_all(each).await.into_iter().flatten().collect());
                    sender.send_replace(Some(Arc::clone(&arrivals)));
                    return arrivals;
                }
                Lookup::Hit(mut answers) => {
                    // If the other caller was cancelled, try again.
                    if let Ok(result) = answers.wait_for(Option::is_some).await {
                        return result.clone().unwrap_or_default();
                    }
                }
                Lookup::RateLimited => return StatsByNode::default(),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_is_queried_once_a_second_and_callers_share_the_result() {
        let (cache, start) = (ReceiveStatsCache::default(), Instant::now());
        let name = |name: &str| StreamName::parse(name).unwrap();
        let Lookup::Miss(sender) = cache.lookup(&name("a"), start) else {
            panic!("expected a miss")
        };
        let Lookup::Hit(answers) = cache.lookup(&name("a"), start) else {
            panic!("expected a hit")
        };
        let arrival = Arrival { parent: None, bytes: 1, delay_micros: None };
        sender.send_replace(Some(Arc::new(HashMap::from([(NodeId(2), arrival)]))));
        drop(sender);
        assert_eq!(answers.borrow().as_ref().unwrap().len(), 1);
        let soon = start + QUERY_INTERVAL / 2;
        assert!(matches!(cache.lookup(&name("a"), soon), Lookup::Hit(_)));
        assert!(matches!(cache.lookup(&name("b"), soon), Lookup::Miss(_)), "another stream");
        assert!(
            matches!(cache.lookup(&name("b"), soon), Lookup::Miss(_)),
            "the query was abandoned"
        );
        assert!(matches!(cache.lookup(&name("a"), start + QUERY_INTERVAL), Lookup::Miss(_)));
    }

    #[test]
    fn queries_are_rate_limited_across_streams() {
        let (cache, now) = (ReceiveStatsCache::default(), Instant::now());
        let lookups: Vec<_> = (0..=QUERIES_MAX)
            .map(|at| cache.lookup(&StreamName::parse(&format!("s{at}")).unwrap(), now))
            .collect();
        let limited = lookups.iter().filter(|lookup| matches!(lookup, Lookup::RateLimited)).count();
        assert_eq!((lookups.len(), limited), (QUERIES_MAX + 1, 1));
    }
}
