use std::time::Duration;

use aws_lc_rs::hmac;
use headwater_config::{Entry, Tree};
use headwater_context::Capability as _;
use headwater_context::calls::CallKind;
use headwater_context::meeting::KeptEvent;
use headwater_media::WallTime;
use serde_json::json;

use super::batches::Posted;
use crate::tests::service::{Service, broken_service};
use crate::tests::{Observed, name};
use crate::{SCHEMA, Webhook};

const SECRET: &str = "0123456789abcdef";

pub(super) fn webhook(url: &str) -> String {
    format!("[[webhooks]]\nurl = '{url}'\n")
}

fn lot_closed(id: &str) -> KeptEvent {
    KeptEvent {
        id: id.into(),
        name: "lot.closed",
        stream: name("sale/art"),
        time: WallTime(0),
        detail: ("lot", json!({ "id": "1" })),
    }
}

/// Offers an event to its only receiver, and returns whether that settles it.
async fn offer(observed: &Observed, event: &KeptEvent) -> bool {
    let events = observed.observer.events();
    let receiver = events.receivers_of(event.name, &event.stream).pop().unwrap();
    events.offer(&receiver, event).await.is_ok()
}

/// Removes all receivers, and waits until their queues are empty.
async fn drain(observed: &Observed) {
    observed.node.reload(&*observed.observer, "");
    let tasks = &observed.observer.webhooks.tasks;
    tasks.close();
    tasks.wait().await;
}

#[tokio::test]
async fn a_receiver_gets_only_its_events_of_its_streams() {
    let mut service = Service::start().await;
    let filters = "events = ['session.ended']\nstreams = ['sale/*']";
    let observed = Observed::new(&(webhook(&format!("{}/ends", service.url)) + filters)).await;
    drop(observed.node.publish("sports/final").await);
    drop(observed.node.publish("sale/art").await);
    drain(&observed).await;
    let [request] = &service.take_all()[..] else { panic!("expected one event") };
    let event = request.json();
    assert_eq!(
        json!([request.path, event["event"], event["stream"], event["session"]["role"]]),
        json!(["/ends", "session.ended", "sale/art", "publisher"])
    );
}

#[tokio::test]
async fn a_failed_event_is_sent_again_before_the_next_of_its_session() {
    let mut service = Service::start().await;
    let observed = Observed::new(&webhook(&service.url)).await;
    service.answer_next_with(503);
    drop(observed.node.publish("a").await);
    let refused = service.next().await.json();
    assert_eq!(refused["event"], "session.started");
    // Skips the pause before the retry.
    tokio::time::pause();
    tokio::time::sleep(Duration::from_secs(1)).await;
    tokio::time::resume();
    assert_eq!(service.next().await.json(), refused);
    assert_eq!(service.next().await.json()["event"], "session.ended");
}

#[tokio::test]
async fn a_kept_event_stays_with_its_source_unless_it_is_taken_or_refused_for_good() {
    let mut service = Service::start().await;
    let observed = Observed::new(&webhook(&service.url)).await;
    for (status, is_done) in [(200, true), (410, true), (401, false), (404, false), (503, false)] {
        service.answer_next_with(status);
        assert_eq!(offer(&observed, &lot_closed("7")).await, is_done, "{status}");
        assert_eq!(service.next().await.json()["id"], "7");
    }
}

#[tokio::test]
async fn a_kept_event_stays_with_its_source_if_its_receiver_hangs_up_or_is_unknown_here() {
    let observed = Observed::new(&webhook(&broken_service().await)).await;
    assert!(!offer(&observed, &lot_closed("7")).await);
    assert!(observed.observer.events().offer("unknown", &lot_closed("7")).await.is_err());
}

#[tokio::test]
async fn a_receiver_can_verify_the_signature_of_the_time_and_the_body() {
    let mut service = Service::start().await;
    let observed = Observed::new(&format!("{}secret = '{SECRET}'", webhook(&service.url))).await;
    let seconds = || observed.node.context.clock.now().micros() / 1_000_000;
    let before = seconds();
    assert!(offer(&observed, &lot_closed("7")).await);
    let request = service.next().await;
    let header = request.headers["headwater-signature"].to_str().unwrap();
    let (time, hex) = header.strip_prefix("t=").unwrap().split_once(",v1=").unwrap();
    assert!((before..=seconds()).contains(&time.parse().unwrap()), "{time}");
    let byte_at = |at: usize| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
    let tag: Vec<_> = (0..hex.len()).step_by(2).map(byte_at).collect();
    let key = hmac::Key::new(hmac::HMAC_SHA256, SECRET.as_bytes());
    hmac::verify(&key, &[time.as_bytes(), b".", &request.body].concat(), &tag).unwrap();
}

#[tokio::test]
async fn a_receiver_keeps_its_id_and_so_its_pending_events_when_its_secret_changes() {
    let url = webhook(&broken_service().await);
    let observed = Observed::new(&url).await;
    let before = observed.observer.events().all_receivers_of("lot.closed");
    observed.node.reload(&*observed.observer, &format!("{url}secret = '{SECRET}'"));
    assert_eq!(before.len(), 1);
    assert_eq!(observed.observer.events().all_receivers_of("lot.closed"), before);
}

#[tokio::test]
async fn after_a_reload_queued_events_go_to_the_old_receiver_and_new_ones_to_the_new() {
    let mut service = Service::start().await;
    let observed = Observed::new(&webhook(&format!("{}/old", service.url))).await;
    observed.observer.events().queue(&lot_closed("before"));
    observed.node.reload(&*observed.observer, &webhook(&format!("{}/new", service.url)));
    observed.observer.events().queue(&lot_closed("after"));
    drain(&observed).await;
    let mut requests = service.take_all();
    requests.sort_by(|one, other| one.path.cmp(&other.path));
    let delivered: Vec<_> =
        requests.iter().map(|request| json!([request.path, request.json()["id"]])).collect();
    assert_eq!(delivered, [json!(["/new", "after"]), json!(["/old", "before"])]);
}

#[tokio::test]
async fn a_broken_receiver_delays_neither_another_nor_the_nodes_end() {
    let mut service = Service::start().await;
    let both = webhook(&broken_service().await) + &webhook(&service.url);
    let observed = Observed::new(&both).await;
    for id in ["1", "2", "3"] {
        observed.observer.events().queue(&lot_closed(id));
    }
    for id in ["1", "2", "3"] {
        assert_eq!(service.next().await.json()["id"], id);
    }
    tokio::time::pause();
    tokio::time::timeout(Duration::from_secs(5), observed.observer.finish()).await.unwrap();
}

/// An origin with the stored webhook "hook".
async fn with_stored_webhook(url: &str) -> Observed {
    let observed = Observed::new("").await;
    let mut config = Tree::parse(&[SCHEMA], &webhook(url)).unwrap();
    let stored: Webhook = config.list::<Webhook>()[0].clone();
    config.add_stored(&[(&"hook".into(), &stored as &dyn Entry)]);
    observed.observer.webhooks.configure(&config);
    observed
}

/// The answer to a relay's batch of events of one session.
async fn post_batch(observed: &Observed, id: &str, events: &[&str]) -> Option<Posted> {
    let line = |event| json!({ "event": event, "session": { "id": "1" } }).to_string();
    let lines: Vec<_> = events.iter().map(line).collect();
    let call = format!("{id} {}", lines.join("\n"));
    let answer = observed.observer.answer(CallKind::PostWebhooks, call.as_bytes()).await;
    serde_json::from_slice(&answer).unwrap()
}

#[tokio::test]
async fn an_origin_answers_for_a_relays_event_once_the_receiver_has() {
    let mut service = Service::start().await;
    let observed = with_stored_webhook(&service.url).await;
    assert_eq!(post_batch(&observed, "unknown", &["session.ended"]).await, None);
    for (status, settled) in [(200, 2), (410, 2), (503, 1)] {
        service.answer_next_with(status);
        let posted = post_batch(&observed, "hook", &["lot.closed", "session.ended"]).await.unwrap();
        assert_eq!((posted.settled, posted.failure.is_some()), (settled, status == 503));
        let [request] = &service.take_all()[..] else { panic!("expected one event") };
        assert_eq!(request.json()["event"], "session.ended");
    }
}

#[tokio::test]
async fn an_origin_posts_nothing_of_a_batch_after_an_event_that_failed() {
    let mut service = Service::start().await;
    let observed = with_stored_webhook(&service.url).await;
    service.answer_next_with(500);
    let posted = post_batch(&observed, "hook", &["session.started", "session.ended"]).await;
    assert_eq!((posted.unwrap().settled, service.take_all().len()), (0, 1));
}

#[tokio::test]
async fn an_origin_posts_only_session_events_for_a_relay_and_only_to_stored_webhooks() {
    let mut service = Service::start().await;
    let observed = with_stored_webhook(&service.url).await;
    for (id, event, status) in [
        ("hook", "lot.closed", "400"),
        ("file-1", "session.ended", "503"),
        ("unknown", "session.ended", "503"),
        ("hook", "session.started", "202"),
    ] {
        let call = format!("{id} {}", json!({ "event": event, "session": { "id": "1" } }));
        let answer = observed.observer.answer(CallKind::PostWebhook, call.as_bytes()).await;
        assert_eq!(answer, status.as_bytes(), "{call}");
    }
    drain(&observed).await;
    let [request] = &service.take_all()[..] else { panic!("expected one event") };
    assert_eq!(request.json()["event"], "session.started");
}
