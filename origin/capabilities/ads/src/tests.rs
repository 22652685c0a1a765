use std::collections::HashMap;
use std::sync::Arc;

use axum::Router;
use axum::response::{IntoResponse as _, Redirect};
use headwater_context::Capability;
use headwater_context::testing::{OPERATOR, STRANGER, TestNode};
use headwater_http::api::Api;
use headwater_media::WallTime;
use headwater_media::ad_break::Ad;
use http::{StatusCode, Uri};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::mpsc;

use crate::pods::{self, PodError};
use crate::{AdService, SCHEMA};

const LIST: &str = "GET /api/v1/streams/a/b/-/interstitials";
const ADD: &str = "POST /api/v1/streams/a/b/-/interstitials";
const AD: &str = r#"{"duration":"30s","url":"https://ads.example/1.mp4?x"}"#;

pub(crate) struct AdServer {
    pub(crate) url: String,
    seen: mpsc::Receiver<String>,
}

impl AdServer {
    /// An answer that begins with `-> ` is a redirect. `/silent` never answers.
    pub(crate) async fn start<const N: usize>(answers: [(&'static str, String); N]) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let ((sender, seen), answers) = (mpsc::channel(100), Arc::new(HashMap::from(answers)));
        let respond = async move |uri: Uri| {
            if let Some(tracker) = uri.to_string().strip_prefix("/seen/") {
                sender.send(tracker.to_owned()).await.unwrap();
            }
            match answers.get(uri.path()).map(|text| (text, text.strip_prefix("-> "))) {
                Some((_, Some(location))) => Redirect::to(location).into_response(),
                Some((text, None)) => text.clone().into_response(),
                None if uri == "/silent" => std::future::pending().await,
                None => StatusCode::NOT_FOUND.into_response(),
            }
        };
        tokio::spawn(axum::serve(listener, Router::new().fallback(respond)).into_future());
        Self { url, seen }
    }

    fn section(&self) -> String {
        format!("[[ads]]\nstreams = '**'\nvast = '{}/vast'", self.url)
    }

    /// The next requests below `/seen/`.
    pub(crate) async fn seen(&mut self, count: usize) -> Vec<String> {
        let mut seen = Vec::new();
        while seen.len() < count {
            seen.extend(self.seen.recv().await);
        }
        seen
    }
}

pub(crate) fn inline(attributes: &str, duration: &str, file: &str) -> String {
    format!(
        "<Ad {attributes}><InLine><Error>/seen/inline?[ERRORCODE]</Error><Impression/><Impression> \
         <![CDATA[ https://t.test/i?a&b ]]> </Impression><Creatives><Creative><Linear><Duration>{duration}</Duration>\
         <TrackingEvents><Tracking event='skip'>https://t.test/s</Tracking></TrackingEvents><VideoClicks>\
         <ClickTracking>https://t.test/c</ClickTracking></VideoClicks><MediaFiles>\
         <MediaFile type='application/x-mpegURL'>{file}</MediaFile></MediaFiles></Linear></Creative></Creatives></InLine></Ad>"
    )
}

pub(crate) fn vast(ads: &[String]) -> String {
    format!("\u{feff}\n<VAST xmlns='http://www.iab.com/VAST'>{}</VAST>", ads.concat())
}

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
    let server = AdServer::start([("/vast", "<html>not VAST</html>".into())]).await;
    let (node, _) = start(&server.section()).await;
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

#[tokio::test]
async fn ads_with_long_tracking_urls_are_kept_whole_and_leave_with_their_break() {
    let noise = |seed: u64| format!("{:016x}", seed.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let tracker = |number: u64| {
        let signature: String = (number * 300..).take(300).map(noise).collect();
        format!("<Impression>https://t.test/{signature}</Impression>")
    };
    let ad = |number: u64| {
        inline(&format!("sequence='{number}'"), "00:00:05", "https://a.test/1.m3u8")
            .replace("<Impression/>", &(number * 12..).take(12).map(tracker).collect::<String>())
    };
    let server = AdServer::start([("/vast", vast(&(0..6).map(ad).collect::<Vec<_>>()))]).await;
    let (node, _) = start(&server.section()).await;
    let _live = node.publish("a/b").await;
    let body = json!({ "duration": "30s", "start": node.context.clock.now().0 / 1_000 + 600_000 });
    let (_, added) = node.send(OPERATOR, ADD, &body.to_string()).await;
    assert_eq!(added["ads"][5]["trackers"].as_array().unwrap().len(), 15);
    assert!(node.send(OPERATOR, LIST, "").await.1["breaks"] == json!([added]));
    let values = || node.context.cluster.view().borrow().shared_below("ad-pods/").count();
    assert!(values() > 1);

    let end =
        format!("DELETE /api/v1/streams/a/b/-/interstitials/{}", added["id"].as_str().unwrap());
    assert_eq!(node.send(OPERATOR, &end, "").await.0, 204);
    assert_eq!(values(), 0);
}

#[tokio::test]
async fn a_pod_that_no_break_names_expires_and_one_that_cannot_be_stored_is_an_error() {
    let (node, _) = start("").await;
    let (cluster, mut ads) = (&node.context.cluster, [Ad::default()]);
    let pod = pods::write(cluster, &ads, WallTime(7)).await.unwrap();
    for (now, is_kept) in [(6, true), (7, false)] {
        pods::remove(cluster, |pod| pods::has_expired(pod, WallTime(now))).await;
        assert_eq!(pods::read(&cluster.view().borrow(), &pod).is_ok(), is_kept);
    }
    cluster.shutdown().await;
    assert!(matches!(pods::write(cluster, &ads, WallTime(7)).await, Err(PodError::Cluster(_))));
    ads[0].link = Some("x".repeat(2 << 20));
    assert!(matches!(pods::write(cluster, &ads, WallTime(7)).await, Err(PodError::TooLarge)));
}

#[tokio::test]
async fn pods_take_only_their_share_of_the_cluster() {
    let node = TestNode::start(&[SCHEMA], "").await;
    let (cluster, ads) = (&node.context.cluster, [Ad::default()]);
    node.fill_shared("ad-pods/9-other/", pods::VALUES_MAX - 1).await;
    let last = pods::write(cluster, &ads, WallTime(7)).await.unwrap();
    assert!(matches!(pods::write(cluster, &ads, WallTime(7)).await, Err(PodError::Full)));
    pods::remove(cluster, |pod| pod == last).await;
    pods::write(cluster, &ads, WallTime(7)).await.unwrap();
}
