use std::collections::BTreeMap;
use std::time::Duration;

use headwater_cluster::command::Command;
use headwater_context::Capability as _;
use headwater_live::fallback::FallbackSession;
use headwater_media::{Epoch, SessionId, StreamName};

use super::outbox::{OUTBOXES, Outbox};
use crate::tests::service::{Service, broken_service};
use crate::tests::{Observed, name};
use crate::webhooks::tests::webhook;

type Outboxes = BTreeMap<StreamName, Outbox>;

async fn abandon(observed: &Observed, stream: &str, epoch: Epoch) {
    let cluster = &observed.node.context.cluster;
    let (node, incarnation) = (cluster.node(), cluster.incarnation());
    let abandon = Command::Abandon { stream: name(stream), epoch, node, incarnation };
    cluster.propose(abandon).await.unwrap();
}

async fn until_outboxes(observed: &Observed, holds: impl Fn(&Outboxes) -> bool) {
    let mut views = observed.node.context.cluster.view();
    let found = views.wait_for(|view| holds(&OUTBOXES.readable(view)));
    tokio::time::timeout(Duration::from_secs(30), found).await.unwrap().unwrap();
}

async fn until_waiting(observed: &Observed, events: usize) {
    let count = |all: &Outboxes| all.values().map(|outbox| outbox.events.len()).sum::<usize>();
    until_outboxes(observed, |all| count(all) == events).await;
}

/// As an origin leaves it that dies during a show.
async fn leave_outbox(observed: &Observed, stream: &str, node: u64) {
    let leave = |it: &mut _| *it = Some(Outbox { node, is_on: true, events: Vec::new() });
    OUTBOXES.change(&observed.node.context.cluster, &name(stream), leave).await.unwrap();
}

async fn next(service: &mut Service) -> String {
    let body = service.next().await.json();
    format!("{} {}", body["event"].as_str().unwrap(), body["stream"].as_str().unwrap())
}

#[tokio::test]
async fn a_stream_starts_and_ends_as_the_cluster_records_it() {
    let mut service = Service::start().await;
    let observed = Observed::serving(&webhook(&service.url)).await;
    let epoch = observed.claim("cam").await;
    let started = service.next().await.json();
    assert_eq!([&started["event"], &started["stream"]], ["stream.started", "cam"]);
    abandon(&observed, "cam", epoch).await;
    assert_eq!(service.next().await.json()["event"], "stream.ended");
    until_outboxes(&observed, BTreeMap::is_empty).await;
}

#[tokio::test]
async fn a_streams_events_tell_of_its_publisher_and_not_of_its_fallback() {
    let mut service = Service::start().await;
    let config = format!("[ingest]\nreconnect_window = '10m'\n{}", webhook(&service.url));
    let observed = Observed::serving(&config).await;
    let now = observed.node.context.clock.now();
    let fallback = |publisher_left| FallbackSession { publisher_left }.id(0);
    observed.claim_as("idle", fallback(None)).await;
    observed.claim_as("cam", fallback(None)).await;
    let mut expect = async |event: &str| {
        let body = service.next().await.json();
        assert_eq!([&body["event"], &body["stream"]], [event, "cam"]);
    };
    observed.claim("cam").await;
    expect("stream.started").await;
    // The publisher is back within the window, and then stays away beyond it.
    observed.claim_as("cam", fallback(Some(now))).await;
    observed.claim("cam").await;
    observed.claim_as("cam", fallback(Some(now.plus_micros(-599_000_000)))).await;
    expect("stream.ended").await;
    observed.claim("cam").await;
    expect("stream.started").await;
}

#[tokio::test]
async fn a_show_whose_origin_has_crashed_or_is_gone_ends() {
    for is_gone in [false, true] {
        let mut service = Service::start().await;
        let mut observed = Observed::new(&webhook(&service.url)).await;
        let node = observed.node.context.cluster.node().0 + u64::from(is_gone);
        leave_outbox(&observed, "cam", node).await;
        observed.node.serve(observed.observer.clone());
        assert_eq!(next(&mut service).await, "stream.ended cam");
        until_outboxes(&observed, BTreeMap::is_empty).await;
    }
}

#[tokio::test]
async fn a_receiver_that_was_away_gets_all_in_order_and_has_delayed_no_other() {
    let (mut steady, mut returned) = (Service::start().await, Service::start().await);
    let with = |other: &str| webhook(&steady.url) + &webhook(other);
    let (away, back) = (with(&broken_service().await), with(&returned.url));
    let observed = Observed::serving(&away).await;
    for session in [1, 2] {
        let epoch = observed.claim_as("cam", SessionId::from_random([session; 16])).await;
        assert_eq!(next(&mut steady).await, "stream.started cam");
        abandon(&observed, "cam", epoch).await;
        assert_eq!(next(&mut steady).await, "stream.ended cam");
    }
    until_waiting(&observed, 4).await;
    observed.node.reload(&*observed.observer, &back);
    for event in ["started", "ended", "started", "ended"] {
        assert_eq!(next(&mut returned).await, format!("stream.{event} cam"));
    }
    until_outboxes(&observed, BTreeMap::is_empty).await;
    assert!(steady.take_all().is_empty());
}

#[tokio::test]
async fn an_event_that_is_refused_comes_again_as_it_was() {
    let mut service = Service::start().await;
    let observed = Observed::serving(&webhook(&service.url)).await;
    service.answer_next_with(404);
    observed.claim("cam").await;
    assert_eq!(service.next().await.json(), service.next().await.json());
    until_waiting(&observed, 0).await;
}

#[tokio::test]
async fn an_event_that_the_cluster_has_no_room_for_is_sent_from_memory() {
    let mut service = Service::start().await;
    let observed = Observed::serving(&webhook(&service.url)).await;
    let (cluster, shard) = (&observed.node.context.cluster, OUTBOXES.shard_name(&name("cam")));
    cluster.change_shared(&shard, |_| Some("of a later release".into())).await.unwrap();
    observed.claim("cam").await;
    assert_eq!(next(&mut service).await, "stream.started cam");
}

#[tokio::test]
async fn an_origin_that_stops_offers_what_it_could_not_write() {
    let mut service = Service::start().await;
    let observed = Observed::new(&webhook(&service.url)).await;
    observed.observer.stream_events.note(&name("cam"), super::Change::end);
    observed.observer.finish().await;
    assert_eq!(next(&mut service).await, "stream.ended cam");
}

#[tokio::test]
async fn without_a_quorum_events_wait_in_order_and_none_is_sent_ahead() {
    let mut service = Service::start().await;
    let observed = Observed::new(&webhook(&service.url)).await;
    observed.node.context.cluster.shutdown().await;
    let events = &observed.observer.stream_events;
    events.note(&name("cam"), super::Change::start);
    events.note(&name("cam"), super::Change::end);
    tokio::time::pause();
    assert!(tokio::time::timeout(Duration::from_secs(20), events.write()).await.is_err());
    tokio::time::resume();
    assert_eq!(events.unwritten.lock().len(), 2);
    observed.observer.finish().await;
    assert_eq!(next(&mut service).await, "stream.started cam");
    assert_eq!(next(&mut service).await, "stream.ended cam");
    assert!(service.take_all().is_empty());
}

#[tokio::test]
async fn a_delivery_that_cannot_be_noted_stays_in_the_outbox() {
    let observed = Observed::serving(&webhook(&broken_service().await)).await;
    observed.claim("cam").await;
    until_waiting(&observed, 1).await;
    observed.node.context.cluster.shutdown().await;
    let events = &observed.observer.stream_events;
    let receiver = events.webhooks.receivers.load()[0].id();
    let id = events.waiting()[&name("cam")][0].id.clone();
    events.settle(&receiver, vec![(name("cam"), vec![id.clone()])]).await;
    let kept = &events.waiting()[&name("cam")][0];
    assert!(kept.id == id && kept.taken_by.is_empty());
}
