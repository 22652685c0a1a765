//! With the `replace` policy, a publisher takes over a live stream from one on another protocol.

use std::time::Duration;

use headwater_tests::node::Node;
use headwater_tests::program::{Program, static_ffmpeg};
use serde_json::Value;

use crate::protocols::support::TIMEOUT;

fn publish(arguments: &str) -> Program {
    let input = "-hide_banner -nostdin -loglevel error -re -f lavfi -i \
        testsrc2=size=320x180:rate=30 -pix_fmt yuv420p -c:v libx264 -preset ultrafast \
        -profile:v baseline -bf 0 -g 30";
    let words = input.split_whitespace().chain(arguments.split_whitespace());
    Program::start(&static_ffmpeg().expect("the static ffmpeg"), words).expect("ffmpeg starts")
}

/// The protocol of the stream's publisher.
async fn protocol(node: &Node) -> Option<String> {
    let response = node.client().get("/api/v1/streams/live/a").await.expect("a response");
    let view: Value = serde_json::from_slice(&response.body).expect("JSON");
    view["publisher"]["protocol"].as_str().map(str::to_owned)
}

#[tokio::test]
async fn a_publisher_by_whip_takes_over_from_one_by_rtmp() {
    let node = Node::start(&[("INGEST__POLICY", "replace")]).await.expect("a node");
    let first = publish(&format!("-f flv rtmp://{}/live/a", node.rtmp));
    node.live("live/a").await.expect("live");
    assert_eq!(protocol(&node).await.as_deref(), Some("rtmp"));

    let _second = publish(&format!("-f whip http://{}/whip/live/a", node.http));
    first.finish(TIMEOUT).await.expect("the first publisher is disconnected");
    let taken = async {
        while protocol(&node).await.as_deref() != Some("whip") {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, taken).await.expect("the second one publishes");
}
