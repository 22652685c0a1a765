use std::sync::Arc;
use std::time::Duration;

use headwater_access::signing::sign;
use headwater_config::Tree;
use headwater_context::Capability as _;
use headwater_context::calls::CallKind;
use headwater_context::meeting::Scenes as _;
use headwater_context::testing::{OPERATOR, STRANGER, TestNode};
use headwater_context::versions::NodeVersions;
use headwater_media::StreamName;
use serde_json::json;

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
async fn a_refused_event_names_its_cause() {
    let (node, _) = start("").await;
    let _live = node.publish("a/b").await;
    let in_two_hours = node.context.clock.now().0 / 1_000 + 7_200_000;
    for (stream, event, expected_status, cause) in [
        ("a/none", json!({ "track": "a", "data": 1 }), 404, "a/none"),
        ("a/b", json!({ "track": "a", "data": "x".repeat(9_000) }), 413, "the limit is 8192"),
        ("a/b", json!({ "track": "a", "data": 1, "at": in_two_hours }), 400, "30 minutes"),
        ("a/b", json!({ "track": "", "data": 1 }), 400, "`track`"),
    ] {
        let request = format!("POST /api/v1/streams/{stream}/-/events");
        let (status, problem) = node.send(OPERATOR, &request, &event.to_string()).await;
        assert_eq!(status, expected_status, "{problem}");
        assert!(problem["detail"].as_str().unwrap().contains(cause), "{problem}");
    }
}

#[tokio::test]
async fn on_a_node_with_keys_an_event_needs_a_token_that_may_publish() {
    const SECRET: &str = "a-made-up-secret-of-more-than-32-bytes";
    const YEAR_2100: u64 = 4_102_444_800;
    let (node, _) = start(&format!("[[auth.keys]]\nsecret = '{SECRET}'")).await;
    node.apply_access_settings();
    let _live = node.publish("a/b").await;
    let viewer = sign(SECRET, &json!({ "exp": YEAR_2100, "play": ["a/*"] })).unwrap();
    let publisher = sign(SECRET, &json!({ "exp": YEAR_2100, "publish": ["a/*"] })).unwrap();
    for peer in [OPERATOR, STRANGER] {
        for (token, expected_status) in [("", 401), (&viewer, 403), (&publisher, 202)] {
            let (status, answer) = node.send(peer, &format!("{EVENTS}?token={token}"), SCORE).await;
            assert_eq!(status, expected_status, "from {peer}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_caption_in_another_language_is_refused_with_the_declared_ones() {
    let (node, _) = start("[[captions]]\nstreams = '**'\nlanguages = ['en', 'de']").await;
    let _live = node.publish("a/b").await;
    let (status, problem) =
        node.send(OPERATOR, CAPTIONS, r#"{"language":"fr","text":"But"}"#).await;
    assert_eq!(status, 400);
    assert!(problem["detail"].as_str().unwrap().contains(r#""en", "de""#), "{problem}");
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
async fn each_angle_gets_its_own_offset_and_its_scenes_choice_of_clock() {
    let scene = "[[angles]]\nstreams = ['a', 'b']\noffsets = ['0s', '9s']\nencoder_clock = false";
    let (node, sports) = start(scene).await;
    sports.apply_angles();
    let settings = node.context.streams.event_settings().read();
    for (stream, seconds) in [("a", 0), ("b", 9)] {
        let angle = &settings.angles[&StreamName::parse(stream).unwrap()];
        assert_eq!(angle.offset, Duration::from_secs(seconds));
        assert!(!angle.uses_encoder_clock);
    }
}

#[tokio::test]
async fn a_damaged_call_and_the_state_of_an_unknown_stream_are_not_taken() {
    let (node, sports) = start("").await;
    assert_eq!(sports.answer(CallKind::StreamEvents, b"{").await, b"");
    assert_eq!(
        sports
            .answer(CallKind::StreamEvents, br#"{"CopyState":{"stream":"a","state":[{}]}}"#)
            .await,
        b"false"
    );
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
