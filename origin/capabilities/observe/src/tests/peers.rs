//! Other nodes that do not answer, or whose calls are damaged.

use headwater_context::Capability as _;
use headwater_context::testing::OPERATOR;
use serde_json::json;

use super::*;
use crate::quality::Report;

#[tokio::test]
async fn a_node_that_does_not_answer_is_named_in_the_history() {
    let observed = Observed::serving("").await;
    observed.add_relay(NodeId(2)).await;
    tokio::time::pause();
    let (status, history) =
        observed.node.send(OPERATOR, "GET /api/v1/streams/cam/-/history", "").await;
    assert_eq!((status, &history["unreachable"]), (200, &json!(["relay-2"])));
}

#[tokio::test]
async fn a_node_that_does_not_answer_costs_only_its_own_viewers() {
    let observed = Observed::new("").await;
    observed.add_relay(NodeId(2)).await;
    observed.claim("cam").await;
    let report = Report::parse(["sid=\"a\",sta=p"]).unwrap();
    observed.observer.monitor.quality.take(&name("cam"), &report);
    assert_eq!(observed.observer.quality().await.of(&name("cam")).viewers(), 1);
}

#[tokio::test]
async fn a_damaged_call_of_another_node_is_no_panic() {
    let observed = Observed::new("").await;
    for kind in observed.observer.calls() {
        for call in [&b""[..], b"\xff", b"\xff\xff\xff\xff", b"{}", b"../ {"] {
            observed.observer.answer(*kind, call).await;
        }
    }
}
