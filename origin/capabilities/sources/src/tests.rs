use std::sync::Arc;

use headwater_context::Capability as _;
use headwater_context::calls::CallKind;
use headwater_context::testing::{OPERATOR, TestNode};
use headwater_live::sessions::{Role, SessionInfo};
use headwater_live::streams::IngestRole;
use serde_json::json;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use crate::{SCHEMA, Sources, Standbys};

const LIST: &str = "GET /api/v1/sources";
const SWITCH: &str = "POST /api/v1/streams/show/-/switch";

async fn start(toml: &str) -> (TestNode, Arc<Sources>) {
    let mut node = TestNode::start(&[SCHEMA], toml).await;
    let sources = Sources::new(&node.context, node.rules.share());
    node.serve(sources.clone());
    (node, sources)
}

/// The `[[pull]]` of a camera that answers every request with 404.
async fn broken_camera(when: &str) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("rtsp://ann:hidden-word@{}/hidden-path", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            while socket.read(&mut [0; 4_096]).await.is_ok_and(|size| size > 0) {
                socket.write_all(b"RTSP/1.0 404 Not Found\r\nCSeq: 1\r\n\r\n").await.unwrap();
            }
        }
    });
    format!("[[pull]]\nstream = 'cam'\nfrom = '{url}'\nwhen = '{when}'")
}

#[tokio::test]
async fn a_source_that_fails_is_listed_without_its_secrets_until_a_reload_removes_it() {
    let (node, sources) = start(&broken_camera("always").await).await;
    let list = node.until(LIST, |list| list["sources"][0]["problem"].is_string()).await;
    assert!(list["sources"][0]["problem"].as_str().unwrap().contains("404"), "{list}");
    assert!(!list.to_string().contains("hidden"), "{list}");
    node.reload(&*sources, "");
    node.until(LIST, |list| list["sources"] == json!([])).await;
}

#[tokio::test]
async fn a_source_on_demand_is_dialled_once_another_node_reports_a_viewer() {
    let (node, sources) = start(&broken_camera("watched").await).await;
    node.until(LIST, |list| list["sources"][0]["state"] == "idle").await;
    sources.answer(CallKind::SourceViewers, b"cam").await;
    node.until(LIST, |list| list["sources"][0]["problem"].is_string()).await;
}

#[tokio::test]
async fn a_released_origins_entry_has_no_sources_and_an_unreadable_one_is_told() {
    let (node, sources) = start("").await;
    for (origin, entry) in
        [(7, r#"{"drm":[],"ads":[]}"#), (8, r#"{"pulls":[["cam","new"],["old",true]]}"#)]
    {
        let name = format!("stream-rules/{origin}");
        node.context.cluster.change_shared(&name, |_| Some(entry.into())).await.unwrap();
    }
    let warnings = sources.warnings(&"cam".parse().unwrap());
    assert!(warnings.len() == 1 && warnings[0].contains("a [[pull]] of node 8"), "{warnings:?}");
    assert_eq!(sources.warnings(&"old".parse().unwrap()), [""; 0]);
}

#[tokio::test]
async fn a_stream_has_one_backup_to_which_the_api_switches() {
    let mut node = TestNode::start(&[SCHEMA], "").await;
    let standbys = Standbys::new(&node.context);
    node.serve(standbys.clone());
    assert_eq!(node.send(OPERATOR, SWITCH, "").await.1["type"], "no-standby");
    let (stream, peer) = ("show".parse().unwrap(), OPERATOR.parse().unwrap());
    let info = SessionInfo { role: Role::Publisher, protocol: "srt", stream, peer };
    let [first, second] = [(); 2].map(|()| node.context.sessions.open(info.clone()).unwrap());
    let stand_by =
        |session| node.context.streams.publish_as(&info.stream, session, Some(IngestRole::Backup));
    let _backup = stand_by(&first).await.unwrap();
    assert!(stand_by(&second).await.is_err_and(|error| error.is_busy()));
    let listed =
        json!({ "role": "backup", "state": "standing-by", "protocol": "srt", "node": "test" });
    assert_eq!(
        json!(standbys.describe(&info.stream)),
        json!({ "publishers": [listed], "links": 0 })
    );
    assert_eq!(node.send(OPERATOR, SWITCH, "").await, (200, json!({ "role": "backup" })));
}
