//! Tells the origins which of the sources that wait for viewers have some.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use headwater_cluster::id::NodeId;
use headwater_config::When;
use headwater_context::calls::CallKind;
use headwater_media::StreamName;
use tokio::sync::mpsc;

use super::{PullRule, Sources};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a source stays connected after its last viewer.
const LINGER: Duration = Duration::from_secs(10);
/// Streams whose first viewers wait to be reported.
const DEMANDS_MAX: usize = 256;

impl Sources {
    pub(super) fn is_wanted(&self, stream: &StreamName, when: When) -> bool {
        when == When::Always
            || self.watched.lock().get(stream).is_some_and(|at| at.elapsed() < LINGER)
    }

    /// Waits until the last viewer has been gone for a while.
    pub(super) async fn unwatched(&self, stream: &StreamName) {
        while self.is_wanted(stream, When::Watched) {
            tokio::time::sleep(REPORT_INTERVAL).await;
        }
    }

    /// Takes a report that a stream has viewers.
    pub(super) fn note_viewers(&self, stream: &[u8]) {
        let Some(stream) =
            str::from_utf8(stream).ok().and_then(|name| StreamName::parse(name).ok())
        else {
            return;
        };
        let mut watched = self.watched.lock();
        watched.retain(|_, at| at.elapsed() < LINGER);
        watched.insert(stream.clone(), Instant::now());
        for connection in self.connections().get(&stream).into_iter().flatten() {
            connection.demand.notify_one();
        }
    }

    /// Tells the origins of this node's viewers of streams that are pulled on demand.
    pub(super) async fn report_viewers(&self) {
        let (sender, mut demands) = mpsc::channel(DEMANDS_MAX);
        let rules = Arc::clone(&self.rules);
        let is_on_demand = move |stream: &StreamName| {
            // A rule that cannot be read may wait for viewers.
            rules
                .entries()
                .of(stream)
                .any(|(_, rule)| rule != &Ok(PullRule { waits_for_viewers: false }))
        };
        // A full queue is no loss: it has the stream already, or the viewer asks again.
        let check = is_on_demand.clone();
        self.context.streams.observe_demand(move |stream| {
            check(stream) && (sender.try_send(stream.clone()).is_ok() || !sender.is_closed())
        });
        let (mut streams, mut due, mut reported) =
            (self.context.streams.watch(), Instant::now(), BTreeSet::new());
        loop {
            let mut names: Vec<_> = self
                .context
                .streams
                .list()
                .iter()
                .map(|broadcast| broadcast.name().clone())
                .filter(&is_on_demand)
                .collect();
            tokio::select! {
                Some(stream) = demands.recv() => names = vec![stream],
                _ = streams.changed() => continue,
                () = tokio::time::sleep_until(due.into()), if !names.is_empty() => {
                    names.retain(|name| self.context.sessions.viewers(name) + headwater_hls::service::viewers(&self.context.packager, name) > 0);
                }
            }
            if Instant::now() >= due {
                (due, reported) = (Instant::now() + REPORT_INTERVAL, BTreeSet::new());
            }
            names.retain(|stream| reported.insert(stream.clone()));
            let calls = names.iter().flat_map(|stream| {
                self.pullers(stream).into_iter().map(move |node| self.report(node, stream))
            });
            let _ =
                tokio::time::timeout(REPORT_INTERVAL, join_all(calls.collect::<Vec<_>>())).await;
        }
    }

    async fn report(&self, node: NodeId, stream: &StreamName) {
        let name = stream.as_str().as_bytes();
        if node == self.context.cluster.node() {
            self.note_viewers(name);
        } else if let Err(error) =
            self.context.cluster.call_node(node, CallKind::SourceViewers.with_body(name)).await
        {
            tracing::debug!(%stream, error, "cannot tell an origin of a stream's viewers");
        }
    }
}
