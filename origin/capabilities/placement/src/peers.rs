//! What this node knows of the others: their loads, their regions' clients, and its balancer over them.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, RandomState};
use std::net::IpAddr;
use std::sync::Arc;

use headwater_balancer::{Balancer, Client, Condition, Decision, LoadTable, Member};
use headwater_cluster::command::{NodeInfo, NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_config::Tree;
use headwater_context::Context;
use headwater_transcode::video::helpers::Need;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use crate::places::Places;
use crate::reports::{Advert, Overview};

pub(crate) struct Peers {
    context: Arc<Context>,
    loads: Mutex<Loads>,
    /// Each with its digest.
    own_places: Mutex<(u64, Arc<Places>)>,
    origins_places: Mutex<(u64, Arc<Places>)>,
    busy: Notify,
}

struct Loads {
    overview: Overview,
    balancer: Balancer,
    /// The view from which the balancer's table was made; `None` if the overview is newer.
    view: Option<Arc<View>>,
}

impl Peers {
    pub(crate) fn new(context: &Arc<Context>) -> Self {
        let this = context.cluster.node().0;
        let balancer = Balancer::new(this, RandomState::new().hash_one(this));
        let peers = Self {
            context: Arc::clone(context),
            loads: Mutex::new(Loads { overview: Overview::default(), balancer, view: None }),
            own_places: Mutex::default(),
            origins_places: Mutex::default(),
            busy: Notify::new(),
        };
        peers.set_own_places(&context.config());
        peers
    }

    pub(crate) fn update(&self, overview: Overview) {
        let mut loads = self.loads.lock();
        loads.balancer.note_new_reports();
        (loads.overview, loads.view) = (overview, None);
    }

    /// For a relay without an origin. The distances still hold.
    pub(crate) fn forget_loads(&self) {
        let mut loads = self.loads.lock();
        loads.overview.adverts.clear();
        loads.view = None;
    }

    /// Asks for the next exchange of reports sooner than usual.
    pub(crate) fn note_busy(&self) {
        self.busy.notify_one();
    }

    pub(crate) async fn until_busy(&self) {
        self.busy.notified().await;
    }

    /// The table is made when it is needed, and follows the nodes' states at once.
    fn current(&self) -> (MutexGuard<'_, Loads>, Arc<View>) {
        let view = self.context.cluster.view().borrow().clone();
        let mut loads = self.loads.lock();
        if !loads.view.as_ref().is_some_and(|known| known.has_nodes_of(&view)) {
            let table = table(&view, &loads.overview);
            loads.balancer.update(Arc::new(table));
            loads.view = Some(Arc::clone(&view));
        }
        (loads, view)
    }

    /// Whether any other node has told its load.
    pub(crate) fn has_any(&self) -> bool {
        let this = self.context.cluster.node().0;
        self.loads.lock().overview.adverts.keys().any(|node| *node != this)
    }

    /// Chooses among the nodes for which `url_of` has an address, and returns the chosen one's too.
    pub(crate) fn place(
        &self,
        client: &Client<'_>,
        condition: Condition,
        url_of: impl for<'a> Fn(&'a NodeInfo, &Advert) -> Option<&'a str>,
    ) -> (Decision, Option<String>) {
        let (mut loads, view) = self.current();
        let Loads { overview, balancer, .. } = &mut *loads;
        let url = |node| url_of(&view.node(NodeId(node))?.info, overview.adverts.get(&node)?);
        match balancer.place(client, condition, |node| url(node).is_some()) {
            decision @ Decision::SendOn { node, .. } => (decision, url(node).map(str::to_owned)),
            Decision::Stay => (Decision::Stay, None),
        }
    }

    pub(crate) fn rank(&self, client: &Client<'_>, suits: impl Fn(&Member) -> bool) -> Vec<NodeId> {
        let (mut loads, view) = self.current();
        let has_url = |id| view.node(NodeId(id)).is_some_and(|node| !node.info.http.is_empty());
        let ranked = loads.balancer.rank(client, |member| suits(member) && has_url(member.id));
        ranked.into_iter().map(NodeId).collect()
    }

    /// The other nodes whose last report meets `need`.
    pub(crate) fn offering(&self, need: &Need) -> Vec<NodeId> {
        let loads = self.loads.lock();
        let meets = |advert: &Advert| advert.transcoding.as_ref().is_some_and(|it| it.meets(need));
        let offering = loads.overview.adverts.iter().filter(|(_, advert)| meets(advert));
        let nodes = offering.map(|(node, _)| NodeId(*node));
        nodes.filter(|node| *node != self.context.cluster.node()).collect()
    }

    /// In each region, the node with the lowest id of those that are up and report.
    pub(crate) fn first_of_each_region(&self) -> BTreeMap<String, NodeId> {
        let view = self.context.cluster.view().borrow().clone();
        let mut firsts = BTreeMap::new();
        for id in self.loads.lock().overview.adverts.keys().copied().map(NodeId) {
            if let Some(node) = view.node(id).filter(|node| node.state() == NodeState::Up) {
                firsts.entry(node.info.region.to_string()).or_insert(id);
            }
        }
        firsts
    }

    pub(crate) fn set_own_places(&self, config: &Tree) {
        let places = Places::of(config);
        *self.own_places.lock() = (places.digest(), Arc::new(places));
    }

    pub(crate) fn own_places(&self) -> Arc<Places> {
        Arc::clone(&self.own_places.lock().1)
    }

    pub(crate) fn own_places_digest(&self) -> u64 {
        self.own_places.lock().0
    }

    pub(crate) fn has_origins_places(&self, digest: u64) -> bool {
        self.origins_places.lock().0 == digest
    }

    pub(crate) fn set_origins_places(&self, digest: u64, places: Places) {
        *self.origins_places.lock() = (digest, Arc::new(places));
    }

    /// By this node's `[[regions]]`, or else by those of its origin.
    pub(crate) fn region_of(&self, address: IpAddr) -> Option<String> {
        let geo = self.context.access.geo();
        let lists = [self.own_places(), Arc::clone(&self.origins_places.lock().1)];
        lists.iter().find_map(|places| places.region_of(address, geo.as_ref())).map(str::to_owned)
    }
}

fn table(view: &View, overview: &Overview) -> LoadTable {
    let members = view.nodes().map(|node| {
        let advert = overview.adverts.get(&node.info.id.0);
        Member {
            id: node.info.id.0,
            region: node.info.region.to_string(),
            is_origin: node.info.role == Role::Origin,
            is_up: node.state() == NodeState::Up,
            vacancy: advert.map(|advert| advert.vacancy),
            streams: advert.map(|advert| advert.streams.clone()).unwrap_or_default(),
        }
    });
    LoadTable::new(members.collect(), &overview.distances)
}
