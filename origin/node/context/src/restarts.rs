//! The cluster ends an origin's streams when that origin restarts. Their publishers still have the reconnect
//! window, so what tells of a show's end waits for that.

use std::collections::HashMap;
use std::time::Duration;

use headwater_cluster::state::StreamRecord;
use headwater_cluster::view::View;
use headwater_media::{Epoch, StreamName, WallTime};

/// Whether the stream has no owner, and its last one has restarted since.
pub fn is_left_by_restart(view: &View, record: &StreamRecord) -> bool {
    let now = view.node(record.claimant.node).map(|node| node.info.incarnation);
    record.owner().is_none() && now.is_some_and(|now| now != record.claimant.incarnation)
}

/// Since when each such stream waits.
#[derive(Default)]
pub struct Waits(HashMap<StreamName, (Epoch, WallTime)>);

impl Waits {
    /// Of streams whose shows have not been ended yet, keeps those for which it is time.
    pub fn keep_due(
        &mut self,
        streams: &mut Vec<StreamName>,
        view: &View,
        now: WallTime,
        window: Duration,
    ) {
        let mut before = std::mem::take(&mut self.0);
        streams.retain(|stream| {
            let record = view.stream(stream).filter(|record| is_left_by_restart(view, record));
            let Some(epoch) = record.map(|record| record.epoch()) else { return true };
            let known = before.remove(stream).filter(|(known, _)| *known == epoch);
            let since = known.map_or(now, |(_, since)| since);
            self.0.insert(stream.clone(), (epoch, since));
            now.micros_since(since).unsigned_abs() >= window.as_micros() as u64
        });
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::id::{Incarnation, NodeId};

    use super::*;
    use crate::testing::TestNode;

    #[tokio::test]
    async fn each_restart_gives_its_streams_one_window_and_other_ends_are_due_at_once() {
        let (node, origin) = (TestNode::start(&[], "").await, NodeId(7));
        let (cam, other): (StreamName, _) = ("cam".parse().unwrap(), "other".parse().unwrap());
        let mut waits = Waits::default();
        let mut is_due = |stream: &StreamName, seconds: i64| {
            let (view, mut streams) =
                (node.context.cluster.view().borrow().clone(), vec![stream.clone()]);
            let (now, window) = (WallTime(seconds * 1_000_000), Duration::from_secs(10));
            waits.keep_due(&mut streams, &view, now, window);
            !streams.is_empty()
        };
        node.start_origin(origin, Incarnation(1)).await;
        for (incarnation, at) in [(2, 100), (3, 200)] {
            node.claim_at(origin, &cam).await;
            node.start_origin(origin, Incarnation(incarnation)).await;
            assert_eq!([0, 9, 10].map(|later| is_due(&cam, at + later)), [false, false, true]);
        }
        assert!(is_due(&other, 300));
        assert!(waits.is_empty());
    }
}
