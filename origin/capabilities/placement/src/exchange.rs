//! Carries load reports: from a relay to its origin, between the origins, and back to every relay.
//! They bypass the Raft log, and need no quorum.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use headwater_balancer::{BUSY_REPORT_INTERVAL, REPORT_INTERVAL};
use headwater_cluster::command::{PLACEMENT_VERSION, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_context::calls::CallKind;
use headwater_context::versions::other_origins;
use headwater_context::{Context, gather};
use headwater_media::tick;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;

use crate::board::{Board, REPORT_LIFETIME};
use crate::distance::RoundTrips;
use crate::own_load::OwnLoad;
use crate::peers::Peers;
use crate::reports::{Call, Overview, Report, Usage};

const CALL_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an origin gives the same answer to all its relays.
const OVERVIEW_LIFETIME: Duration = Duration::from_millis(100);
/// Each node gets all others' adverts, so the intervals grow once for so many nodes.
const NODES_PER_INTERVAL: usize = 1_024;

pub(crate) struct Exchange {
    context: Arc<Context>,
    own: Arc<OwnLoad>,
    pub(crate) peers: Arc<Peers>,
    round_trips: RoundTrips,
    /// Empty on a relay.
    board: Mutex<Board>,
    /// The encoded overview, and when it was made.
    answer: Mutex<Option<(Instant, Vec<u8>)>>,
}

pub(crate) fn encode(call: &Call) -> Vec<u8> {
    CallKind::Loads.with_body(&gather::encode(call))
}

impl Exchange {
    pub(crate) fn new(context: &Arc<Context>, own: &Arc<OwnLoad>, peers: &Arc<Peers>) -> Self {
        Self {
            context: Arc::clone(context),
            own: Arc::clone(own),
            peers: Arc::clone(peers),
            round_trips: RoundTrips::default(),
            board: Mutex::default(),
            answer: Mutex::default(),
        }
    }

    /// Never returns.
    pub(crate) async fn run(&self) {
        tokio::join!(self.report(), self.round_trips.measure(&self.context.cluster, &self.peers));
    }

    async fn report(&self) {
        let mut answered = Instant::now();
        loop {
            let began = tokio::time::Instant::now();
            if self.context.cluster.role() == Role::Origin {
                self.share_with_origins();
            } else if let Err(error) = self.report_to_origin().await {
                tracing::debug!(%error, "no origin has told the other nodes' loads");
                if answered.elapsed() >= REPORT_LIFETIME {
                    self.peers.forget_loads();
                }
            } else {
                answered = Instant::now();
            }
            let (_, nodes) = self.view().next_node_and_count();
            let slowdown = u32::try_from(nodes.div_ceil(NODES_PER_INTERVAL)).unwrap_or(1).max(1);
            tokio::select! {
                () = tick::next(REPORT_INTERVAL * slowdown) => {}
                () = self.peers.until_busy() => {
                    tokio::time::sleep_until(began + BUSY_REPORT_INTERVAL * slowdown).await;
                }
            }
        }
    }

    fn view(&self) -> Arc<View> {
        self.context.cluster.view().borrow().clone()
    }

    fn own_report(&self) -> Report {
        let round_trips = self.round_trips.measured();
        Report { advert: self.own.advertise(), usage: self.own.usage(), round_trips }
    }

    async fn report_to_origin(&self) -> anyhow::Result<()> {
        let overview: Overview = self.ask_origin(&Call::Report(self.own_report())).await?;
        let digest = overview.places_digest;
        self.peers.update(overview);
        if !self.peers.has_origins_places(digest) {
            self.peers.set_origins_places(digest, self.ask_origin(&Call::Places).await?);
        }
        Ok(())
    }

    async fn ask_origin<T: DeserializeOwned>(&self, call: &Call) -> anyhow::Result<T> {
        let cluster = &self.context.cluster;
        let version = cluster.origin_version().context("no origin feeds this relay")?;
        anyhow::ensure!(version >= PLACEMENT_VERSION, "this relay's origin runs an older release");
        let answer = tokio::time::timeout(CALL_TIMEOUT, cluster.call_origin(encode(call))).await?;
        gather::decode(&answer.map_err(anyhow::Error::msg)?)
    }

    fn share_with_origins(&self) {
        let (cluster, view, now) = (&self.context.cluster, self.view(), Instant::now());
        let own = self.own_report();
        let unshared = {
            let mut board = self.board.lock();
            board.take(&view, cluster.node().0, own, now);
            board.sweep(&view, now);
            board.take_unshared()
        };
        self.peers.update(self.overview());
        let mut origins = other_origins(cluster);
        if origins.is_empty() {
            return;
        }
        let older = cluster.origins_maybe_below(PLACEMENT_VERSION);
        origins.retain(|origin| !older.contains(&origin.id));
        let call = encode(&Call::Share(unshared));
        for origin in origins {
            let (cluster, call) = (cluster.clone(), call.clone());
            // A dead origin must not hold up the others. The timeout bounds these tasks.
            tokio::spawn(async move {
                let shared = tokio::time::timeout(CALL_TIMEOUT, cluster.call_node(origin.id, call));
                if !matches!(shared.await, Ok(Ok(_))) {
                    tracing::debug!(node = %origin.id, "an origin has not taken the load reports");
                }
            });
        }
    }

    fn overview(&self) -> Overview {
        let (places_digest, board) = (self.peers.own_places_digest(), self.board.lock());
        Overview { adverts: board.adverts(), distances: board.distances().clone(), places_digest }
    }

    /// Each node's usage, as the origins know it.
    pub(crate) async fn usage(&self) -> anyhow::Result<BTreeMap<u64, Usage>> {
        match self.context.cluster.role() {
            Role::Origin => Ok(self.board.lock().usage()),
            Role::Relay => self.ask_origin(&Call::Usage).await,
        }
    }

    pub(crate) fn nodes(&self) -> Vec<(u64, String)> {
        self.view().nodes().map(|node| (node.info.id.0, node.info.name.to_string())).collect()
    }

    /// The caller takes an empty answer for a failure, unless it expects nothing.
    pub(crate) fn answer(&self, from: NodeId, call: &[u8]) -> Vec<u8> {
        let (view, now) = (self.view(), Instant::now());
        let is_origin = self.context.cluster.role() == Role::Origin;
        let is_from_origin = view.node(from).is_some_and(|node| node.info.role == Role::Origin);
        match gather::decode(call) {
            Ok(Call::Report(report)) if is_origin => {
                if self.board.lock().take(&view, from.0, report, now) {
                    self.peers.note_busy();
                }
                self.encoded_overview(now)
            }
            Ok(Call::Share(reports)) if is_origin && is_from_origin => {
                let mut board = self.board.lock();
                for (node, report) in reports {
                    if board.take_shared(&view, node, report, now) {
                        self.peers.note_busy();
                    }
                }
                Vec::new()
            }
            Ok(Call::Places) => gather::encode(&*self.peers.own_places()),
            Ok(Call::Usage) => gather::encode(&self.board.lock().usage()),
            Ok(Call::Ping | Call::Report(_) | Call::Share(_)) => Vec::new(),
            Err(error) => {
                tracing::debug!(%from, %error, "cannot read a call about loads");
                Vec::new()
            }
        }
    }

    fn encoded_overview(&self, now: Instant) -> Vec<u8> {
        let mut answer = self.answer.lock();
        answer.take_if(|(made, _)| now >= *made + OVERVIEW_LIFETIME);
        answer.get_or_insert_with(|| (now, gather::encode(&self.overview()))).1.clone()
    }
}
