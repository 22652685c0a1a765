//! Placement: nodes report their load, and one that is full, draining or far sends a new client to a
//! better one. The choice itself is in `headwater-balancer`. One without spare cores gives a rendition
//! to a node that has them.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod api;
mod board;
mod config;
mod distance;
mod exchange;
mod machine;
mod metric_help;
mod own_load;
mod peers;
mod places;
mod pollers;
mod redirects;
mod reports;
#[cfg(test)]
mod tests;
mod transcoding;
mod unmet;
mod visit;

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use async_trait::async_trait;
use headwater_access::Action;
use headwater_cluster::id::NodeId;
use headwater_config::Tree;
use headwater_context::calls::CallKind;
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use headwater_http::server::Occupancy;
use headwater_live::placer::Placer;
use headwater_media::StreamName;
use headwater_transcode::video::Transcoder;
use headwater_transcode::video::helpers::Helpers;

pub use self::config::SCHEMA;
use self::exchange::Exchange;
pub use self::metric_help::METRICS;
use self::own_load::OwnLoad;
pub use self::own_load::Probes;
use self::peers::Peers;
use self::redirects::Redirects;
use self::transcoding::{Jobs, RegionHelpers};

pub struct Placement {
    own: Arc<OwnLoad>,
    exchange: Arc<Exchange>,
    redirects: Arc<Redirects>,
    helpers: Arc<RegionHelpers>,
    jobs: Arc<Jobs>,
}

impl Placement {
    pub fn new(context: &Arc<Context>, probes: Probes) -> Arc<Self> {
        let jobs = Arc::new(Jobs::new(context, &probes.transcoder));
        let own = Arc::new(OwnLoad::new(context, probes));
        let peers = Arc::new(Peers::new(context));
        let exchange = Arc::new(Exchange::new(context, &own, &peers));
        let redirects = Arc::new(Redirects::new(context, &own, &peers));
        let helpers = Arc::new(RegionHelpers::new(context, &peers));
        Arc::new(Self { own, exchange, redirects, helpers, jobs })
    }

    /// This node's transcoder, and the nodes that take what does not fit there.
    pub fn transcoders(&self) -> (Arc<Transcoder>, Option<Arc<dyn Helpers>>) {
        (Arc::clone(&self.jobs.transcoder), Some(self.helpers.clone()))
    }

    /// For the protocols whose clients may be sent on.
    pub fn placer(&self) -> Arc<dyn Placer> {
        self.redirects.clone()
    }

    /// Counts the bytes of HLS and DASH, and the listeners' connections, as load.
    pub fn watch_http(&self, sent_bytes: Arc<AtomicU64>, listeners: Vec<Occupancy>) {
        self.own.watch_http(sent_bytes, listeners);
    }

    /// A few other nodes at which the client at `address` may play or publish, the best first.
    pub fn rank(&self, action: Action, stream: &StreamName, address: IpAddr) -> Vec<NodeId> {
        self.redirects.rank(action, stream, address)
    }
}

#[async_trait]
impl Capability for Placement {
    fn api(self: Arc<Self>, api: &mut Api) {
        api::add(&mut api.with(Arc::clone(&self.exchange)));
    }

    async fn run(self: Arc<Self>) {
        tokio::join!(self.own.run(), self.exchange.run(), self.redirects.run(), self.jobs.serve());
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::Loads]
    }

    async fn answer_node(&self, from: NodeId, _: CallKind, call: &[u8]) -> Vec<u8> {
        self.exchange.answer(from, call)
    }

    fn reloaded(&self, _: &Tree, new: &Tree) {
        self.exchange.peers.set_own_places(new);
    }
}
