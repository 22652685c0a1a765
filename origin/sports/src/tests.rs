use std::sync::Arc;
use std::time::Duration;

use headwater_config::Tree;
use headwater_context::Capability as _;
use headwater_context::meeting::Scenes as _;
use headwater_context::testing::{OPERATOR, STRANGER, TestNode};
use headwater_context::versions::NodeVersions;

use crate::{SCHEMA, Sports};

const EVENTS: &str = "POST /api/v1/streams/a/b/-/events";
const CAPTIONS: &str = "POST /api/v1/streams/a/b/-/captions";
const SCORE: &str = r#"{"track":"score","data":{"home":1},"state":true}"#;

async fn start(toml: &str) -> (TestNode, Arc<Sports>) {
    let mut node = TestNode::start(&[SCHEMA], toml).await;
    let sports = Sports::new(
        &node.context,
        &mut node.rules,
        NodeVersions::new(&node.context.cluster).releases(),
    );
    node.serve(sports.clone());
    (node, sports)
}

#[tokio::test]
async fn an_event_is_taken_from_a_publisher_of_a_live_stream_within_the_limits() {
    let (node, _) = start("[events]\nwaiting = 2").await;
    assert_eq!(node.send(OPERATOR, EVENTS, SCORE).await.1["type"], "stream-not-found");
    let _live = node.publish("a/b").await;
    assert_eq!(node.send(STRANGER, EVENTS, SCORE).await.0, 401);
    let at = node.context.clock.now().0 / 1_000 + 5_000;
    let (status, receipt) =
        node.send(OPERATOR, EVENTS, &format!(r#"{{"track":"a","data":null,"at":{at}.2}}"#)).await;
    assert_eq!(
        (status, receipt["at"].as_i64(), receipt["late"].as_bool()),
        (202, Some(at), Some(false))
    );
    assert!(node.send(OPERATOR, EVENTS, SCORE).await.1["id"].as_u64() > receipt["id"].as_u64());
    let large = format!(r#"{{"track":"a","data":"{}"}}"#, "x".repeat(8_191));
    for (body, status, named) in [
        (SCORE, 429, "[events] waiting"),
        (&large, 413, "8193 bytes"),
        (r#"{"track":"a"}"#, 400, "`data`"),
        (r#"{"track":"a","data":1,"at":1801425600}"#, 400, "not seconds"),
        (r#"{"track":"a","data":1,"at":"2099-01-01T00:00:00Z"}"#, 400, "it is now"),
    ] {
        let (got, problem) = node.send(OPERATOR, EVENTS, body).await;
        assert!(got == status && problem["detail"].as_str().unwrap().contains(named), "{problem}");
    }
    node.context.streams.event_settings().write().older_node = Some("relay-7".into());
    let (status, problem) = node.send(OPERATOR, EVENTS, SCORE).await;
    assert!(status == 409 && problem["detail"].as_str().unwrap().contains("relay-7"), "{problem}");
}

#[tokio::test]
async fn a_caption_needs_a_declared_language_which_a_reload_may_add() {
    let (node, sports) = start("").await;
    let _live = node.publish("a/b").await;
    let caption = r#"{"language":"pt-br","text":"Gol","duration":"2s"}"#;
    assert!(
        node.send(OPERATOR, CAPTIONS, caption).await.1["detail"]
            .as_str()
            .unwrap()
            .contains("[[captions]]")
    );
    node.reload(&*sports, "[[captions]]\nstreams = 'a/*'\nlanguages = ['en', 'pt-BR']");
    assert_eq!(node.send(OPERATOR, CAPTIONS, caption).await.0, 202);
    for wrong in
        [caption.replace("2s", "2m"), caption.replace("2s", "0s"), caption.replace("Gol", " ")]
    {
        assert_eq!(node.send(OPERATOR, CAPTIONS, &wrong).await.0, 400, "{wrong}");
    }
}

#[tokio::test]
async fn players_of_a_scene_wait_for_its_slowest_angle() {
    let (node, sports) =
        start("[[angles]]\nstreams = ['a', 'b']\noffsets = ['0ms', '400ms']").await;
    let [a, b, c] = ["a", "b", "c"].map(|name| name.parse().unwrap());
    assert!(sports.apply_angles());
    assert_eq!(
        [&a, &c].map(|name| node.context.target_latency(name)),
        [Some(Duration::from_millis(1_200)), None]
    );
    assert_eq!(sports.angles_of(&b), [a, b]);
}

#[tokio::test]
async fn a_damaged_call_and_the_state_of_an_unknown_stream_are_not_taken() {
    let (node, sports) = start("").await;
    assert_eq!(sports.answer(0, b"{").await, b"");
    assert_eq!(sports.answer(0, br#"{"CopyState":{"stream":"a","state":[{}]}}"#).await, b"false");
    assert!(node.context.streams.event_settings().read().copied_state.is_empty());
}

#[test]
fn mistakes_in_the_sections_are_named() {
    for (toml, named) in [
        ("[[angles]];streams = ['a']", "2 to 16"),
        ("[[angles]];streams = ['a', 'b/*']", "stream names"),
        ("[[angles]];streams = ['a', 'b'];[[angles]];streams = ['c', 'b']", "second time"),
        ("[[angles]];streams = ['a', 'b'];offsets = ['1s']", "one offset"),
        ("[[angles]];streams = ['a', 'b'];latency = '1m'", "10s"),
        ("[[captions]];streams = 'a'", "needs languages"),
        ("[[captions]];streams = 'a';channels = ['CC5']", "CC1 to CC4"),
    ] {
        let error = format!("{:?}", Tree::parse(&[SCHEMA], &toml.replace(';', "\n")).err());
        assert!(error.contains(named), "{toml}: {error}");
    }
}
