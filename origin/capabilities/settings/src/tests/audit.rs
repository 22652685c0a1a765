//! What the audit log keeps, also when the cluster refuses it.

use headwater_access::signing::random_text;
use headwater_cluster::state::POLICIES_MAX;
use headwater_http::api::Act;

use super::*;
use crate::audit::{QUEUED_MAX, Series};

async fn add(rig: &Rig, series: Series, operation: &str, bytes: usize) {
    let (method, path) = Default::default();
    let act = Act {
        subject: None,
        address: [127, 0, 0, 1].into(),
        operation: operation.into(),
        method,
        path,
    };
    let log = &rig.service.audit;
    log.add(series, log.entry(act, Some(random_text(bytes).unwrap()))).await;
}

#[tokio::test]
async fn a_flood_of_routine_entries_pushes_out_only_its_own_oldest() {
    let rig = Rig::start("").await;
    add(&rig, Series::Operations, "drain", 0).await;
    for number in 0..20 {
        add(&rig, Series::Routine, &number.to_string(), 30_000).await;
    }
    let is_done =
        |log: &Value| log["entries"][0]["operation"] == "19" && column(log, "id").len() == 17;
    rig.node.until("GET /api/v1/audit", is_done).await;
    let first = rig.get("audit?limit=15").await;
    let rest = rig.get(&format!("audit?before={}", first["next"].as_str().unwrap())).await;
    assert_eq!(column(&rest, "operation"), ["4", "drain"]);
    assert!(rest["next"].is_null());
}

#[tokio::test]
async fn an_entry_waits_while_the_cluster_refuses_it() {
    let rig = Rig::start("").await;
    rig.fill("other/", POLICIES_MAX as usize - 1, |_| vec![0]).await;
    add(&rig, Series::Operations, "drain", 0).await;
    assert!(column(&rig.get("audit").await, "id").is_empty());
    let cluster = &rig.node.context.cluster;
    cluster.change_shared("other/0", |_| None).await.unwrap();
    cluster.view().wait_for(|view| view.shared("audit/operations/0").is_some()).await.unwrap();
    assert_eq!(column(&rig.get("audit").await, "operation"), ["drain"]);
}

#[tokio::test]
async fn a_full_queue_drops_only_the_newest_entries_of_its_own_series() {
    let rig = Rig::start("").await;
    // Nothing is written meanwhile, since this task does not yield.
    for number in 0..=QUEUED_MAX {
        add(&rig, Series::ViewerTokens, &number.to_string(), 0).await;
    }
    add(&rig, Series::Routine, "bid", 0).await;
    rig.service.audit.write_queued().await.unwrap();
    let newest = column(&rig.get("audit?limit=2").await, "operation");
    assert_eq!(newest, ["bid", &(QUEUED_MAX - 1).to_string()]);
}

#[tokio::test]
async fn operations_at_the_same_time_share_their_writes() {
    let rig = Rig::start("").await;
    let index = || rig.node.context.cluster.view().borrow().index();
    let before = index();
    let operator = async |_| {
        for _ in 0..5 {
            add(&rig, Series::Operations, "drain", 0).await;
        }
    };
    futures_util::future::join_all((0..20).map(operator)).await;
    rig.node.until("GET /api/v1/audit?limit=200", |log| column(log, "id").len() == 100).await;
    assert!(index() - before < 20, "{} writes", index() - before);
}

#[tokio::test]
async fn a_damaged_page_is_named_and_the_log_goes_on() {
    let rig = Rig::start("").await;
    rig.overwrite("audit/settings/0", b"damaged").await;
    rig.ok("PUT settings/targets/a", json!({})).await;
    let log = rig.get("audit?search=TARGETS").await;
    assert_eq!((column(&log, "id").len(), &log["unreadable"]), (1, &json!(["audit/settings/0"])));
}

#[tokio::test]
async fn a_page_is_compressed_to_hold_over_a_thousand_entries() {
    let rig = Rig::start("").await;
    for number in 0..1_500 {
        add(&rig, Series::ViewerTokens, &number.to_string(), 12).await;
    }
    rig.node.until("GET /api/v1/audit?operation=1499", |log| column(log, "id").len() == 1).await;
    assert_eq!(rig.node.context.cluster.view().borrow().shared_below("audit/").count(), 1);
    let first = rig.get("audit?limit=1000").await;
    let rest =
        rig.get(&format!("audit?limit=1000&before={}", first["next"].as_str().unwrap())).await;
    let expected: Vec<_> = (0..1_500).rev().map(|number| number.to_string()).collect();
    assert_eq!([first, rest].map(|log| column(&log, "operation")).concat(), expected);
}
