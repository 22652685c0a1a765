use std::sync::Arc;

use axum::Router;
use axum::routing::get;
use headwater_context::Capability;
use headwater_context::testing::{OPERATOR, STRANGER, TestNode};
use headwater_http::api::Api;
use serde_json::json;
use tokio::net::TcpListener;

use crate::{AdService, SCHEMA};

const LIST: &str = "GET /api/v1/streams/a/b/-/interstitials";
const ADD: &str = "POST /api/v1/streams/a/b/-/interstitials";
const AD: &str = r#"{"duration":"30s","url":"https://ads.example/1.mp4?x"}"#;

async fn start(toml: &str) -> (TestNode, Arc<AdService>) {
    let mut node = TestNode::start(&[SCHEMA], toml).await;
    let ads = AdService::new(&node.context, node.rules.share());
    node.serve(ads.clone());
    (node, ads)
}

#[tokio::test]
async fn a_break_is_added_reaches_a_waiting_player_and_is_withdrawn() {
    let (node, ads) = start("").await;
    assert_eq!(node.send(OPERATOR, ADD, AD).await.1["type"], "stream-not-found");
    let (publisher, _session) = node.publish("a/b").await;
    let stream = publisher.broadcast().name();
    let before = json!(ads.watch(stream, None).await.unwrap());
    let (seen, (status, added)) =
        tokio::join!(ads.watch(stream, before["version"].as_str()), node.send(OPERATOR, ADD, AD));
    assert_eq!((status, &added["ads"][0]["mp4"]), (201, &json!("https://ads.example/1.mp4?x")));
    assert_eq!(json!(seen.unwrap())["breaks"], json!([added]));
    assert_eq!(node.send(OPERATOR, ADD, AD).await.1["type"], "break-overlaps");

    let end =
        format!("DELETE /api/v1/streams/a/b/-/interstitials/{}", added["id"].as_str().unwrap());
    assert_eq!(node.send(STRANGER, &end, "").await.0, 401);
    assert_eq!(node.send(OPERATOR, &end, "").await.0, 204);
    node.until(LIST, |list| list["breaks"] == json!([])).await;
}

/// The API without the task that follows the cluster, as when that task is late.
struct ApiOnly(Arc<AdService>);

impl Capability for ApiOnly {
    fn api(self: Arc<Self>, api: &mut Api) {
        Arc::clone(&self.0).api(api);
    }
}

#[tokio::test]
async fn a_confirmed_change_is_in_the_list_and_on_the_broadcast() {
    let mut node = TestNode::start(&[SCHEMA], "").await;
    let ads = AdService::new(&node.context, node.rules.share());
    node.serve(Arc::new(ApiOnly(ads)));
    let (publisher, _session) = node.publish("a/b").await;
    let body = json!({ "duration": "30s", "start": node.context.clock.now().0 / 1_000 + 600_000 });
    let (_, added) = node.send(OPERATOR, ADD, &body.to_string()).await;
    assert_eq!(node.send(OPERATOR, LIST, "").await.1["breaks"], json!([added]));
    assert_eq!(publisher.broadcast().ad_breaks().len(), 1);

    let end =
        format!("DELETE /api/v1/streams/a/b/-/interstitials/{}", added["id"].as_str().unwrap());
    assert_eq!(node.send(OPERATOR, &end, "").await.0, 204);
    assert_eq!(node.send(OPERATOR, LIST, "").await.1["breaks"], json!([]));
    assert!(publisher.broadcast().ad_breaks().is_empty());
}

#[tokio::test]
async fn a_wrong_break_is_refused_with_its_member() {
    let (node, _) = start("").await;
    let _live = node.publish("a/b").await;
    for (body, member) in [
        (r#"{"duration":30}"#, "duration"),
        (r#"{"duration":"0s"}"#, "duration"),
        (r#"{"duration":"2h"}"#, "duration"),
        (r#"{"duration":"25h"}"#, "an hour at most"),
        (r#"{"duration":"9s","start":"2001-01-01T00:00:00Z"}"#, "start"),
        (r#"{"duration":"9s","mp4":"javascript:alert(1)"}"#, "mp4"),
        (r#"{"duration":"9s","begin":1}"#, "begin"),
    ] {
        let (status, problem) = node.send(OPERATOR, ADD, body).await;
        assert!(status == 400 && problem["detail"].as_str().unwrap().contains(member), "{problem}");
    }
}

#[tokio::test]
async fn a_failing_ad_server_leaves_a_break_without_ads() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/vast", listener.local_addr().unwrap());
    let server = Router::new().route("/vast", get(async || "<html>not VAST</html>"));
    tokio::spawn(axum::serve(listener, server).into_future());
    let (node, _) = start(&format!("[[ads]]\nstreams = '**'\nvast = '{url}'")).await;
    let _live = node.publish("a/b").await;
    let (status, added) = node.send(OPERATOR, ADD, r#"{"duration":"30s"}"#).await;
    assert_eq!((status, &added["ads"]), (201, &json!([])));
}

#[tokio::test]
async fn another_origins_rule_applies_and_an_unreadable_one_is_told() {
    let (node, ads) = start("").await;
    let rules =
        r#"{"drm":[],"ads":[[["old"],"https://a.example/slate.png"],[["new"],{"slates":[]}]]}"#;
    let cluster = &node.context.cluster;
    cluster.change_shared("stream-rules/7", |_| Some(rules.into())).await.unwrap();
    let [old, new, other] = ["old", "new", "other"].map(|name| name.parse().unwrap());
    assert_eq!(ads.rule(&old).unwrap().slate.unwrap(), "https://a.example/slate.png");
    assert!(ads.rule(&new).unwrap().slate.is_none() && ads.rule(&other).is_none());
    assert!(
        ads.warnings(&new)[0].contains("an [[ads]] of node 7") && ads.warnings(&old).is_empty()
    );
}
