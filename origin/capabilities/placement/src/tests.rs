//! A node without sockets, which hears of other nodes by their calls.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use headwater_access::request::HttpRequest;
use headwater_balancer::Vacancy;
use headwater_cluster::command::{Command, NodeInfo, Role};
use headwater_cluster::id::Incarnation;
use headwater_context::gather;
use headwater_context::meeting::{StartObserver, StartTrace};
use headwater_context::testing::{NoRelays, OPERATOR, TestNode};
use headwater_live::placer::{Start, StartKind};
use http::HeaderMap;

use super::*;
use crate::board::Board;
use crate::reports::{Advert, Call, Overview, Report, Usage};

const OPEN: &str = "[auth]\nopen = true\n";
const ROOM: Vacancy =
    Vacancy { kilobits: 1_000_000, sessions: 100, publishers: 100, serves_http: true };

#[derive(Default)]
struct Uplink(AtomicBool);

impl StartObserver for Uplink {
    fn is_uplink_full(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }

    fn trace(&self, _: &StreamName, _: &HeaderMap) -> Option<Box<dyn StartTrace>> {
        None
    }
}

struct Rig {
    node: TestNode,
    placement: Arc<Placement>,
    uplink: Arc<Uplink>,
}

impl Rig {
    async fn start(toml: &str) -> Self {
        let node = TestNode::start(&[SCHEMA], toml).await;
        node.apply_access_settings();
        let uplink = Arc::new(Uplink::default());
        let transcoder = Transcoder::new(headwater_transcode::video::VideoOptions::default());
        let probes = Probes {
            sfu: Arc::new(|| None),
            tree: Arc::new(NoRelays),
            starts: uplink.clone(),
            transcoder,
        };
        let placement = Placement::new(&node.context, probes);
        Self { node, placement, uplink }
    }

    /// A node that is full, beside the relay 2.
    async fn full(toml: &str) -> Self {
        let rig = Self::start(toml).await;
        rig.add(2, Role::Relay, "default").await;
        rig.hear_of(&[2]);
        rig.set_full(true);
        rig
    }

    fn set_full(&self, is_full: bool) {
        self.uplink.0.store(is_full, Ordering::Relaxed);
    }

    async fn add(&self, id: u64, role: Role, region: &str) {
        let info = NodeInfo {
            id: NodeId(id),
            name: format!("n{id}").parse().unwrap(),
            role,
            region: region.parse().unwrap(),
            address: String::new(),
            http: vec![format!("http://n{id}.example")],
            capacity_mbps: 0,
            incarnation: Incarnation(1),
        };
        let cluster = &self.node.context.cluster;
        cluster.propose(Command::PutNode(info)).await.unwrap();
        cluster.linearizable().await.unwrap();
    }

    fn advert(&self) -> Advert {
        let admission = self.node.context.access.admission_id();
        Advert { vacancy: ROOM, admission, has_stated_url: true, ..Advert::default() }
    }

    fn hear_of(&self, nodes: &[u64]) {
        let adverts = nodes.iter().map(|node| (*node, self.advert())).collect();
        self.placement.exchange.peers.update(Overview { adverts, ..Overview::default() });
    }

    fn with_start<T>(
        &self,
        kind: StartKind,
        request: Sent<'_>,
        then: impl Fn(&Start<'_>) -> T,
    ) -> T {
        let uri = format!("/?{}", request.query).parse().unwrap();
        let headers =
            request.header.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap()));
        let headers = headers.into_iter().collect();
        let http = HttpRequest { peer: request.peer.into(), uri: &uri, headers: &headers };
        then(&Start {
            kind,
            stream: &"cam".parse().unwrap(),
            http,
            is_tls: false,
            is_http_1_0: false,
        })
    }

    /// Where the request is sent on to. Otherwise it is served.
    fn ask(&self, kind: StartKind, request: Sent<'_>) -> Option<String> {
        let placer = self.placement.placer();
        self.with_start(kind, request, |start| {
            let location = placer.send_on(start, None);
            if location.is_none() {
                placer.note_start(start);
            }
            location
        })
    }

    fn call(&self, from: u64, call: &Call) -> Vec<u8> {
        self.placement.exchange.answer(NodeId(from), &gather::encode(call))
    }
}

#[derive(Clone, Copy)]
struct Sent<'a> {
    peer: [u8; 4],
    query: &'a str,
    header: Option<(&'a str, &'a str)>,
}

const PLAIN: Sent<'static> = Sent { peer: [198, 51, 100, 7], query: "", header: None };

#[tokio::test]
async fn a_full_node_sends_viewers_on_with_their_options_and_without_their_secrets() {
    let rig = Rig::full(OPEN).await;
    let query = "token=t&user=u&pass=p&key=k&language=de&redirects=1";
    let location = rig.ask(StartKind::Hls, Sent { query, ..PLAIN });
    assert_eq!(location.unwrap(), "http://n2.example/hls/cam/index.m3u8?language=de&redirects=2");
    assert_eq!(rig.ask(StartKind::Hls, Sent { query: "redirects=2", ..PLAIN }), None);
    rig.set_full(false);
    assert_eq!(rig.ask(StartKind::Hls, PLAIN), None);
}

#[tokio::test]
async fn a_client_with_credentials_gets_a_ticket_and_a_publisher_only_from_an_origin() {
    let rig = Rig::full("[[auth.keys]]\nsecret = 'a secret of more than thirty-two bytes'").await;
    let placer = rig.placement.placer();
    let refused =
        |kind| rig.with_start(kind, PLAIN, |it| placer.send_on_refused(it, &Default::default()));
    let location = refused(StartKind::Whep).unwrap();
    assert!(location.starts_with("http://n2.example/whep/cam?redirects=1&redirect_ticket="));
    assert_eq!(refused(StartKind::Whip), None);
    rig.node.context.access.set_publish_secret(b"the origins'");
    assert!(refused(StartKind::Whip).unwrap().starts_with("http://n2.example/whip/cam?"));
}

#[tokio::test]
async fn set_ups_that_a_redirect_would_break_get_none() {
    let proxied = Sent { header: Some(("x-forwarded-proto", "http")), ..PLAIN };
    let rig = Rig::full(OPEN).await;
    assert_eq!(rig.ask(StartKind::Hls, proxied), None);
    for toml in [
        format!("{OPEN}[cluster]\nredirect = 'never'"),
        format!("{OPEN}[hls]\nallow_origin = 'https://shop.example'"),
        format!("{OPEN}proxy_protocol = ['10.0.0.0/8']"),
    ] {
        rig.node.reload(&*rig.placement, &toml);
        assert_eq!(rig.ask(StartKind::Hls, PLAIN), None, "{toml}");
    }
    rig.node.reload(&*rig.placement, &format!("{OPEN}[cluster]\nredirect_proxied = true"));
    assert!(rig.ask(StartKind::Hls, proxied).is_some());
}

#[tokio::test]
async fn nobody_is_sent_to_a_node_that_admits_others_or_whose_load_is_forgotten() {
    let rig = Rig::full(OPEN).await;
    let peers = &rig.placement.exchange.peers;
    peers.forget_loads();
    assert_eq!(rig.ask(StartKind::Hls, PLAIN), None);
    let closed = Advert { admission: 0, ..rig.advert() };
    peers.update(Overview { adverts: [(2, closed)].into(), ..Overview::default() });
    assert_eq!(rig.ask(StartKind::Hls, PLAIN), None);
    assert_eq!(rig.placement.redirects.unmet.in_step(), 2);
}

#[tokio::test]
async fn a_draining_node_sends_on_and_is_sent_nobody() {
    let rig = Rig::full(OPEN).await;
    let cluster = &rig.node.context.cluster;
    cluster.drain(NodeId(2)).await.unwrap();
    cluster.linearizable().await.unwrap();
    assert_eq!(rig.ask(StartKind::Hls, PLAIN), None);
    cluster.end_drain(NodeId(2)).await.unwrap();
    cluster.linearizable().await.unwrap();
    rig.set_full(false);
    rig.node.context.health.draining();
    for kind in [StartKind::Hls, StartKind::Dash, StartKind::Whep, StartKind::Whip] {
        assert!(rig.ask(kind, PLAIN).is_some(), "{kind:?}");
    }
    assert_eq!(rig.placement.own.advertise().vacancy, Vacancy::default());
}

#[tokio::test]
async fn a_dash_player_stays_with_the_node_at_which_it_began() {
    let rig = Rig::start(OPEN).await;
    for id in 2..10 {
        rig.add(id, Role::Relay, "default").await;
    }
    rig.hear_of(&Vec::from_iter(2..10));
    assert_eq!(rig.ask(StartKind::Dash, PLAIN), None);
    rig.set_full(true);
    assert_eq!(rig.ask(StartKind::Dash, Sent { query: "CMCD=bl", ..PLAIN }), None);
    let later = Sent { peer: [198, 51, 100, 8], ..PLAIN };
    let location = rig.ask(StartKind::Dash, later).unwrap();
    rig.set_full(false);
    for _ in 0..1_000 {
        assert_eq!(rig.ask(StartKind::Dash, later).unwrap(), location);
    }
    rig.hear_of(&[]);
    assert_eq!(rig.ask(StartKind::Dash, later), None, "its node is gone");
}

#[tokio::test]
async fn only_under_nearest_a_client_goes_to_its_own_region() {
    let regions = "[[regions]]\nname = 'au'\nnetworks = ['198.51.100.0/24']\n";
    let rig = Rig::start(&format!("{OPEN}{regions}")).await;
    rig.add(2, Role::Relay, "default").await;
    rig.add(3, Role::Relay, "au").await;
    rig.hear_of(&[2, 3]);
    assert_eq!(rig.ask(StartKind::Hls, PLAIN), None);
    rig.node.reload(&*rig.placement, &format!("{OPEN}{regions}[cluster]\nredirect = 'nearest'"));
    assert!(rig.ask(StartKind::Hls, PLAIN).unwrap().starts_with("http://n3.example/"));
    assert_eq!(rig.ask(StartKind::Hls, Sent { peer: [192, 0, 2, 1], ..PLAIN }), None);
    let ranked = |address: [u8; 4]| {
        rig.placement.rank(Action::Play, &"cam".parse().unwrap(), address.into())
    };
    assert_eq!(ranked(PLAIN.peer), [NodeId(3), NodeId(2)]);
    assert_eq!(ranked([192, 0, 2, 1]), [NodeId(2), NodeId(3)]);
}

fn report(version: &str) -> Report {
    Report { usage: Usage { version: version.into(), ..Usage::default() }, ..Report::default() }
}

#[tokio::test]
async fn an_origin_takes_a_relays_own_report_and_those_of_others_only_from_an_origin() {
    let mut rig = Rig::start(OPEN).await;
    for (id, role) in [(2, Role::Relay), (3, Role::Relay), (4, Role::Origin)] {
        rig.add(id, role, "default").await;
    }
    rig.call(2, &Call::Share(vec![(3, report("forged"))]));
    rig.call(4, &Call::Share(vec![(4, report("shared")), (9, report("unknown"))]));
    let overview: Overview = gather::decode(&rig.call(2, &Call::Report(report("own")))).unwrap();
    assert_eq!(Vec::from_iter(overview.adverts.into_keys()), [2, 4]);
    assert!(rig.placement.exchange.answer(NodeId(2), b"no deflate").is_empty());

    rig.node.serve(rig.placement.clone());
    let has_disk = |answer: &serde_json::Value| answer["nodes"][0]["disk_total_bytes"].is_u64();
    rig.node.until("GET /api/v1/cluster/load", has_disk).await;
    let (_, answer) = rig.node.send(OPERATOR, "GET /api/v1/cluster/load", "").await;
    let versions = answer["nodes"].as_array().unwrap().iter().map(|node| &node["version"]);
    assert_eq!(Vec::from_iter(versions), [env!("CARGO_PKG_VERSION"), "own", "shared"]);
}

#[tokio::test]
#[allow(clippy::disallowed_methods, reason = "only differences count")]
async fn a_report_is_bounded_shared_once_and_forgotten_but_its_distances_stay() {
    let rig = Rig::start(OPEN).await;
    rig.add(2, Role::Relay, "au").await;
    let view = rig.node.context.cluster.view().borrow().clone();
    let (mut board, now) = (Board::default(), Instant::now());
    let mut large = report(&"é".repeat(100));
    large.advert.streams = vec![headwater_balancer::StreamKey::of("cam"); 10_000];
    large.round_trips = [("default".into(), 280), ("made-up".into(), 1)].into();
    assert!(board.take(&view, 2, large.clone(), now));
    assert!(!board.take(&view, 2, large, now), "nothing has changed");
    let [(2, kept)] = &board.take_unshared()[..] else { panic!() };
    let sizes = (kept.usage.version.len(), kept.advert.streams.len(), kept.round_trips.len());
    assert_eq!(sizes, (64, 256, 1));
    assert!(board.take_unshared().is_empty());
    board.sweep(&view, now + Duration::from_secs(10));
    assert!(board.adverts().is_empty());
    assert_eq!(board.distances().get("default", "au"), Some(280));
}
