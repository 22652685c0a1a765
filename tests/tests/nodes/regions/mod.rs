//! Fault tests of nine nodes in three regions: three origins, four relays and two relays. Links
//! have 1 ms of delay within a region, and 40 ms and 1 % loss between regions. A recorder fetches
//! everything that the nodes serve: no URI may have two versions, and no sequence number may
//! decrease.
//!
//! The tests are too heavy for a small machine, so they are ignored by default. `tests/run long`
//! runs them one at a time, as `regions`, `gateway` and `chaos`. They need root.
#![cfg(target_os = "linux")]
#![allow(clippy::expect_used, reason = "a test fails by panicking")]
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]
#![allow(clippy::print_stdout, reason = "a silent run looks hung")]

mod bytes;
mod chaos;
mod gateway;
mod long_haul;
mod lost_region;
mod partition;
mod rolling;

use std::sync::Arc;
use std::time::Duration;

use headwater_tests::cluster::fleet::{NodeSpec, origin, relay};
use headwater_tests::cluster::{Clip, Fleet, Member, Publisher, Recorder};

use headwater_tests::wan::Link;

const STREAM: &str = "live/cam";
const NODES: [NodeSpec; 9] = [
    origin("a1", "a"),
    origin("a2", "a"),
    origin("a3", "a"),
    relay("b1", "b"),
    relay("b2", "b"),
    relay("b3", "b"),
    relay("b4", "b"),
    relay("c1", "c"),
    relay("c2", "c"),
];
const INSIDE_REGION: Link = Link::delayed(Duration::from_millis(1));
const BETWEEN_REGIONS: Link = Link::delayed(Duration::from_millis(40)).with_loss(10_000);

/// The fleet, with a stream that is published at the first origin and recorded on all nodes.
struct Scenario {
    fleet: Fleet,
    recorder: Recorder,
    publisher: Publisher,
}

impl Scenario {
    async fn start() -> Self {
        Self::prepared(|_| Ok(())).await
    }

    /// Calls `prepare` on each node before its first start.
    async fn prepared(prepare: impl Fn(&mut Member) -> anyhow::Result<()>) -> Self {
        let links = (INSIDE_REGION, BETWEEN_REGIONS);
        let fleet = Fleet::prepared(&NODES, links, &[], prepare).await.expect("nine nodes");
        let clip = Arc::new(Clip::typical().await.expect("a clip"));
        let origins = fleet.members.iter().zip(&fleet.specs).filter(|(_, spec)| !spec.relay);
        let urls = origins.map(|(member, _)| member.rtmp_url(STREAM)).collect();
        let publisher = Publisher::start(&clip, urls, 0);
        let recorder = Recorder::start(&fleet.members, STREAM);
        let scenario = Self { fleet, recorder, publisher };
        scenario.wait_for_parts().await;
        scenario
    }

    /// Restarts a node with its existing data.
    async fn restart(&mut self, index: usize) {
        self.recorder.ledger.lock().restarted(index);
        self.fleet.members[index].restart().await.expect("the node restarts");
    }

    /// Waits until every node lists new parts.
    async fn wait_for_parts(&self) {
        for (index, spec) in self.fleet.specs.iter().enumerate() {
            let advanced = self.recorder.advance(index, 5).await;
            advanced.unwrap_or_else(|error| panic!("{} serves the stream: {error:#}", spec.name));
        }
    }

    /// Asserts that everything the recorder saw is consistent.
    async fn finish(self) {
        self.recorder.verify(0..self.fleet.members.len()).await;
        let totals = self.recorder.ledger.lock().totals();
        println!("{totals:?}; {:?}", self.fleet.network.counts());
        let violations = self.recorder.check();
        self.publisher.stop().await;
        assert!(violations.is_empty(), "{violations:#?}");
    }
}
