//! Pages that are large, full or damaged.

use headwater_cluster::state::{POLICIES_MAX, POLICY_BYTES_MAX};

use super::*;
use crate::record::{PAGES, PAGES_MAX, REVISION, Record};

fn record(section: &str, number: usize, public: &str) -> Vec<u8> {
    let revision = number as u64;
    Record { section, id: &number.to_string(), revision, rank: (0, revision), public, sealed: &[] }
        .encode()
}

#[test]
fn the_stored_format_stays() {
    assert_eq!(record("pull", 7, "{}"), b"\0\x04pull\x017\x07\0\x07\x02{}\0");
}

#[tokio::test]
async fn entries_that_outgrow_their_page_move_and_keep_their_order() {
    let rig = Rig::start("").await;
    for size in [1, 8_000] {
        for number in 0..12 {
            rig.ok(
                &format!("PUT settings/targets/{number}"),
                json!({ "note": format!("{number:0size$}") }),
            )
            .await;
        }
    }
    rig.refuses("PUT settings/targets/more", json!({}), (409, "its limit")).await;
    let context = &rig.node.context;
    let restarted =
        Store::new(context.cluster.clone(), SCHEMAS, context.startup.clone()).take().tree;
    assert!(restarted == context.config());
    assert!(
        restarted
            .list::<Target>()
            .iter()
            .map(|target| target.note.as_ref().unwrap().parse::<u8>().unwrap())
            .eq(0..12)
    );
    assert_eq!(context.cluster.view().borrow().shared_below(PAGES).count(), 2);
    for number in 0..12 {
        rig.ok(&format!("DELETE settings/targets/{number}"), json!({})).await;
    }
    assert_eq!(context.cluster.view().borrow().shared_below(PAGES).count(), 0);
}

#[tokio::test]
async fn a_change_among_ten_thousand_comes_into_force() {
    let rig = Rig::start("").await;
    let rule = |number| {
        record(
            "play.rules",
            number,
            &format!(r#"{{"streams":"c/{number}","target_latency":"1s"}}"#),
        )
    };
    rig.fill(PAGES, 20, |page| (page * 500..).take(500).flat_map(rule).collect()).await;
    rig.ok("PATCH settings/play.rules/7777", json!({ "target_latency": "2s" })).await;
    let (mut reloads, stream) = (rig.node.context.reloads.clone(), "c/7777".parse().unwrap());
    reloads
        .wait_for(|tree| tree.target_latency(&stream) == Some(Duration::from_secs(2)))
        .await
        .unwrap();
    rig.ok("DELETE settings/play.rules/7777", json!({})).await;
    rig.service.store.settle();
    assert_eq!(rig.node.context.target_latency(&stream), None);
    let starting = SettingsService::new(
        &rig.node.context,
        rig.service.store.clone(),
        rig.releases.subscribe(),
    );
    assert!(starting.not_ready_reason().is_some() && rig.service.not_ready_reason().is_none());
    assert_eq!(rig.get("settings/play.rules?limit=1").await["total"], 9_999);
}

#[tokio::test]
async fn full_pages_refuse_an_entry_until_one_is_deleted() {
    let rig = Rig::start("").await;
    rig.fill(PAGES, PAGES_MAX, |number| {
        record("renditions", number, &"x".repeat(POLICY_BYTES_MAX - 30))
    })
    .await;
    rig.refuses("PUT settings/targets/a", json!({}), (409, "8 MiB")).await;
    rig.ok("DELETE settings/renditions/5", json!({})).await;
    rig.ok("PUT settings/targets/a", json!({})).await;
}

#[tokio::test]
async fn without_room_for_its_audit_entry_or_without_a_cluster_nothing_changes() {
    let rig = Rig::start("").await;
    rig.fill("other/", POLICIES_MAX as usize - 3, |_| vec![0]).await;
    rig.refuses("PUT settings/targets/a", json!({}), (409, "cannot store")).await;
    rig.node.context.cluster.shutdown().await;
    rig.refuses("PUT settings/targets/a", json!({}), (503, "shutting down")).await;
    rig.refuses("POST tokens", json!({ "api": true, "expires_in": 9 }), (503, "shutting down"))
        .await;
    assert_eq!(rig.get("settings/targets").await["total"], 0);
}

#[tokio::test]
async fn what_cannot_be_read_closes_the_node_if_it_may_protect() {
    let rig = Rig::start("").await;
    let is_closed = || rig.service.store.take().access.is_incomplete;
    for (number, section, closes) in
        [(1, "play.rules", false), (2, "newer", true), (3, "auth.rules", true)]
    {
        rig.overwrite("settings/0", &record(section, number, r#"{"streams":"a","newer":1}"#)).await;
        assert_eq!(is_closed(), closes, "{section}");
    }
    rig.refuses("PATCH settings/auth.rules/3", json!({}), (422, "replace it")).await;
    rig.ok("DELETE settings/auth.rules/3", json!({})).await;
    assert!(!is_closed());
    for name in [REVISION, "settings/0"] {
        rig.overwrite(name, b"\x09newer").await;
        rig.refuses("PUT settings/targets/a", json!({}), (503, name)).await;
    }
    assert!(is_closed());
}

#[tokio::test]
async fn a_call_that_no_origin_has_sealed_is_refused() {
    let rig = Rig::start("").await;
    let call = br#"{"Check":{"section":"targets","values":{}}}"#;
    let sealed = rig.node.context.cluster.seal(call).unwrap();
    assert!(rig.service.answer_origin(&sealed).await.starts_with(br#"{"Ok""#));
    assert!(rig.service.answer_origin(call).await.starts_with(br#"{"Err""#));
    assert!(rig.service.audit.answer_relay(br#"["Settings",[]]"#).await.starts_with(br#"{"Err""#));
}
