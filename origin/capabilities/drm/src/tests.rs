use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use axum::Router;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use headwater_context::stream_rules::StreamRules;
use headwater_context::testing::{OPERATOR, STRANGER, TestNode};
use headwater_context::versions::Releases;
use headwater_media::fmp4::subsamples::Layout;
use http::StatusCode;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::watch;

use crate::keys::KeyRequest;
use crate::layouts::LAYOUTS;
use crate::{ContentKeys, DrmService, SCHEMA};

const LICENCE: &str = "POST /drm/clearkey?stream=paid";
const ID: [u8; 16] = [0x11; 16];

/// A static key that repeats one byte.
fn with_key(byte: u8) -> String {
    format!(
        "[[drm]]\nstreams = 'paid'\nkeys = 'static:{}:{}'",
        "11".repeat(16),
        format!("{byte:02x}").repeat(16)
    )
}

fn request(id: [u8; 16]) -> String {
    json!({ "kids": [BASE64_URL_SAFE_NO_PAD.encode(id)] }).to_string()
}

async fn start(toml: &str) -> (TestNode, Arc<DrmService>) {
    start_among(toml, &watch::Sender::default()).await
}

async fn start_among(
    toml: &str,
    releases: &watch::Sender<Releases>,
) -> (TestNode, Arc<DrmService>) {
    let mut node = TestNode::start(&[SCHEMA], toml).await;
    let keys = ContentKeys::new(
        node.rules.share(),
        node.context.cluster.clone(),
        node.context.client.clone(),
    );
    let drm = DrmService::new(&node.context, keys, releases.subscribe());
    node.serve(drm.clone());
    (node, drm)
}

#[tokio::test]
async fn a_licence_has_the_key_of_the_current_configuration() {
    let (node, drm) = start(&with_key(0xaa)).await;
    for byte in [0xaa, 0xbb] {
        node.reload(&*drm, &with_key(byte));
        let (_, licence) = node.send(OPERATOR, LICENCE, &request(ID)).await;
        let [id, key] = [ID, [byte; 16]].map(|bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes));
        assert_eq!(
            licence,
            json!({ "keys": [{ "kty": "oct", "kid": id, "k": key }], "type": "temporary" })
        );
    }
}

#[tokio::test]
async fn no_licence_goes_to_a_stranger_or_for_another_key() {
    let (node, _) = start(&with_key(0xaa)).await;
    assert_eq!(node.send(STRANGER, LICENCE, &request(ID)).await.0, 401);
    assert_eq!(node.send(OPERATOR, LICENCE, &request([7; 16])).await.1["type"], "key-not-found");
    assert_eq!(node.send(OPERATOR, LICENCE, r#"{"kids":[]}"#).await.1["type"], "malformed-body");
}

#[tokio::test]
async fn an_origin_stores_its_rule_without_the_key_until_a_reload_removes_it() {
    let (mut node, drm) = start(&with_key(0xaa)).await;
    let (cluster, paid) = (node.context.cluster.clone(), "paid".parse().unwrap());
    let unused = StreamRules::new(cluster.clone(), node.context.reloads.clone());
    tokio::spawn(std::mem::replace(&mut node.rules, unused).run());
    let mut views = cluster.view();
    let view =
        views.wait_for(|view| view.shared("stream-rules/1").is_some()).await.unwrap().clone();
    let stored = String::from_utf8_lossy(view.shared("stream-rules/1").unwrap());
    assert!(
        stored.starts_with(r#"{"drm":[[["paid"],{"scheme":"cbcs""#) && !stored.contains("170"),
        "{stored}"
    );
    assert!(drm.keys.requires_encryption(&paid));

    node.reload(&*drm, "");
    views.wait_for(|view| view.shared("stream-rules/1").is_none()).await.unwrap();
    assert!(!drm.keys.requires_encryption(&paid));
}

#[tokio::test]
async fn a_broadcast_keeps_the_layout_that_all_nodes_knew_when_it_began() {
    let releases = watch::Sender::default();
    let (node, drm) = start_among(&with_key(0xaa), &releases).await;
    let source = drm.keys.protector()(&"paid".parse().unwrap()).unwrap();
    let (mut views, mut starts) = (node.context.cluster.view(), vec![node.context.clock.now()]);
    assert_eq!(source.layout(starts[0]), Layout::AfterHeader, "a node that is alone need not wait");
    for next in [Releases::Current, Releases::Mixed("old".into()), Releases::Current] {
        let before = views.borrow().shared(LAYOUTS).cloned();
        releases.send_replace(next);
        views.wait_for(|view| view.shared(LAYOUTS) != before.as_ref()).await.unwrap();
        starts.push(node.context.clock.now());
    }
    let is_fixed = starts.into_iter().map(|began| source.layout(began) == Layout::Fixed);
    assert_eq!(is_fixed.collect::<Vec<_>>(), [false, false, true, false]);
}

#[tokio::test]
async fn a_licence_also_has_the_neighbouring_keys_that_its_viewer_could_ask_for() {
    let (node, drm) = start("[[drm]]\nstreams = 'paid'\nrotate = '24h'").await;
    let source = drm.keys.protector()(&"paid".parse().unwrap()).unwrap();
    let now = source.period(node.context.clock.now());
    let id = async |period| source.key(period).await.unwrap().encryption.id;
    for (asked, other, is_given) in [
        (now + 1, now, true),
        (now + 1, now + 2, false),
        (now + 1, now - 2, false),
        (now - 9, now - 3, true),
        (now - 9, now - 12, true),
        (now - 9, now, false),
    ] {
        let (_, licence) = node.send(OPERATOR, LICENCE, &request(id(asked).await)).await;
        assert_eq!(licence["keys"][0]["kid"], BASE64_URL_SAFE_NO_PAD.encode(id(asked).await));
        let has_other =
            licence.to_string().contains(&BASE64_URL_SAFE_NO_PAD.encode(id(other).await));
        assert_eq!(has_other, is_given, "{other} with {asked}, in {now}");
    }
}

#[tokio::test]
async fn a_licence_has_its_own_key_while_the_key_server_refuses_the_neighbours() {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    let answer_once = async |request: String| {
        if REQUESTS.fetch_add(1, Ordering::Relaxed) > 0 {
            return Err((StatusCode::FORBIDDEN, [("x-amzn-errortype", "ForbiddenException")]));
        }
        let id = &request.split_once("kid=\"").unwrap().1[..36];
        let value = "<PlainValue>AAAAAAAAAAAAAAAAAAAAAA==</PlainValue>";
        Ok(format!("<CPIX><ContentKey kid='{id}'>{value}</ContentKey></CPIX>"))
    };
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let keys = format!("keys = 'cpix:http://{}'", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer_once)).into_future());
    let rule = format!("[[drm]]\nstreams = 'paid'\nrotate = '24h'\nsystems = ['clearkey']\n{keys}");
    let (node, drm) = start(&rule).await;
    let (stream, now) = ("paid".parse().unwrap(), node.context.clock.now());
    let (terms, _) = drm.keys.rules.protection(&stream).unwrap();
    let licence_of = async |period: u64| {
        let wanted = json!({ "stream": stream, "terms": terms, "period": period });
        let id = serde_json::from_value::<KeyRequest>(wanted).unwrap().key_id();
        node.send(OPERATOR, LICENCE, &request(id)).await
    };

    let (status, licence) = licence_of(terms.period(now)).await;
    assert_eq!((status, licence["keys"].as_array().map(Vec::len)), (200, Some(1)), "{licence}");
    let (status, problem) = licence_of(terms.period(now) + 1).await;
    assert!(status == 503 && problem.to_string().contains("set [[drm]] aws_region"), "{problem}");
}
