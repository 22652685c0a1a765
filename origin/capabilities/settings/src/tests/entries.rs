//! Storing, changing and refusing entries.

use futures_util::future::join_all;
use headwater_context::testing::STRANGER;

use super::*;

#[tokio::test]
async fn the_file_comes_first_then_order_then_age() {
    let rig = Rig::start("[[play.rules]]\nstreams = 'a/file'\ntarget_latency = '1s'").await;
    let latency = |name: &str| {
        rig.node.context.target_latency(&name.parse().unwrap()).map(|time| time.as_secs())
    };
    let (status, wide) = rig
        .send(
            "PUT settings/play.rules/wide",
            json!({ "streams": "a/*", "target_latency": "2000ms" }),
        )
        .await;
    assert_eq!(
        (status, &wide["streams"], &wide["target_latency"]),
        (201, &json!(["a/*"]), &json!("2000ms"))
    );
    let one = rig
        .ok("PUT settings/play.rules/one", json!({ "streams": ["a/1"], "target_latency": "3s" }))
        .await;
    assert!(one["warnings"].to_string().contains("wide matches first"));
    assert_eq!(["a/file", "a/1", "b"].map(latency), [Some(1), Some(2), None]);

    rig.ok("PATCH settings/play.rules/one", json!({ "order": -1 })).await;
    assert_eq!(latency("a/1"), Some(3));
    for (query, ids) in [
        ("", "file-1 one wide"),
        ("stream=a/2", "wide"),
        ("search=A/1", "one"),
        ("offset=2&limit=5", "wide"),
        ("limit=2", "file-1 one"),
    ] {
        assert_eq!(
            column(&rig.get(&format!("settings/play.rules?{query}")).await, "id"),
            Vec::from_iter(ids.split(' '))
        );
    }
    rig.ok("DELETE settings/play.rules/one", json!({})).await;
    assert_eq!(latency("a/1"), Some(2));
    rig.ok("PATCH settings/play.rules/wide", json!({ "target_latency": null })).await;
    assert_eq!(latency("a/1"), None);
}

#[tokio::test]
async fn a_refusal_names_its_cause_and_stores_nothing() {
    let rig = Rig::start("[[auth.users]]\nname = 'filed'\npassword = 'long enough'").await;
    let user = |name| json!({ "name": name, "password": "long enough" });
    rig.ok("PUT settings/auth.users/first", user("ann")).await;
    for (path, body, refusal) in [
        ("nothing/a", json!({}), (404, "auth.rules")),
        ("targets/a%2Fb", json!({}), (400, "no slash")),
        ("targets/a", json!([]), (400, "an object")),
        ("targets/a", json!({ "tokem": null }), (422, "did you mean token")),
        ("targets/a", json!({ "order": 1 }), (422, "unknown key")),
        ("targets/a", json!({ "token": { "env": "HOME" } }), (422, "no variable")),
        ("targets/a", json!({ "token": [{ "file": "Cargo.toml" }] }), (422, "no variable")),
        ("targets/a", json!({ "token": "<hidden>" }), (422, "whole value")),
        ("targets/a", json!({ "to": "secret" }), (422, "to: the value is not")),
        ("targets/a", json!({ "note": "refused" }), (422, "while it is live")),
        ("targets/a", json!({ "note": "x".repeat(9_000) }), (422, "split it")),
        ("play.rules/a", json!({}), (422, "`streams` is missing")),
        ("play.rules/a", json!({ "streams": "a", "target_latency": "1h" }), (422, "between")),
        ("play.rules/a", json!({ "streams": "a", "order": 0.5 }), (422, "order")),
        ("auth.rules/a", json!({ "streams": "a", "countries": ["DE"] }), (422, "auth.geo")),
        ("auth.users/a", user("ann"), (422, "the entry first")),
        ("auth.users/a", user("filed"), (422, "configuration file")),
        ("auth.users/file-1", user("bob"), (409, "edit the file")),
    ] {
        rig.refuses(&format!("PUT settings/{path}"), body, refusal).await;
    }
    for method in ["GET", "PATCH", "DELETE"] {
        rig.refuses(&format!("{method} settings/targets/a"), json!({}), (404, "no entry")).await;
    }
    rig.releases.send_replace(Releases::Mixed("edge".into()));
    rig.refuses("PUT settings/targets/a", json!({}), (409, "edge runs an older")).await;
    assert_eq!((rig.service.store.count(), column(&rig.get("audit").await, "id").len()), (1, 1));
}

#[tokio::test]
async fn strangers_on_an_open_node_and_pages_of_other_sites_are_refused() {
    let rig = Rig::start("[auth]\nopen = true").await;
    for path in ["settings", "settings/targets", "settings/targets/a", "audit"] {
        assert_eq!(rig.node.send(STRANGER, &format!("GET /api/v1/{path}"), "").await.0, 401);
    }
    for (site, status) in [("same-site", 403), ("cross-site", 403), ("same-origin", 204)] {
        let got = rig.status(
            OPERATOR,
            "POST token-key/rotate?token=made-up",
            ("sec-fetch-site", site),
            json!({}),
        );
        assert_eq!(got.await, status);
    }
}

#[tokio::test]
async fn of_writers_with_the_same_condition_one_wins() {
    let rig = Rig::start("").await;
    let race = async |condition: (&str, &str)| {
        let write = |writer| {
            rig.status(
                OPERATOR,
                "PUT settings/targets/a",
                condition,
                json!({ "note": format!("{writer}{condition:?}") }),
            )
        };
        let mut statuses = join_all((0..3).map(write)).await;
        statuses.sort_unstable();
        statuses
    };
    assert_eq!(race(("if-none-match", "*")).await, [201, 412, 412]);
    let read = rig.get("settings/targets/a").await;
    let condition = ("if-match", read["etag"].as_str().unwrap());
    assert_eq!(race(condition).await, [200, 412, 412]);
    assert_eq!(rig.status(OPERATOR, "DELETE settings/targets/a", condition, json!({})).await, 412);
    rig.ok("DELETE settings/targets/a", json!({})).await;
    assert_eq!(race(condition).await, [412; 3]);
}

#[tokio::test]
async fn a_secret_is_kept_by_its_mask_but_follows_to_no_other_server() {
    let (rig, secret) = (Rig::start("").await, "hush \"'\\\n\u{e4}");
    let stored = rig
        .ok(
            "PUT settings/targets/a",
            json!({ "to": "https://u:hush@a.test/hush", "token": secret }),
        )
        .await;
    assert_eq!([&stored["to"], &stored["token"]], ["https://a.test/<hidden>", "<hidden>"]);
    assert_eq!(rig.ok("PUT settings/targets/a", stored.clone()).await["etag"], stored["etag"]);
    assert_eq!(rig.node.context.config().list::<Target>()[0].token, Some(Secret(secret.into())));
    assert_eq!(rig.get("settings/targets?search=hush").await["total"], 0);
    let patch = "PATCH settings/targets/a";
    rig.refuses(patch, json!({ "to": "https://b.test/<hidden>" }), (422, "whole value")).await;
    rig.refuses(patch, json!({ "to": "https://b.test" }), (422, "token: give it again")).await;
    rig.ok(patch, json!({ "to": "https://b.test", "token": "hush 2" })).await;

    let audit = rig.get("audit").await;
    assert_eq!(
        audit["entries"][0]["details"]["changes"]["token"],
        json!({ "from": "<hidden>", "to": "<hidden>" })
    );
    let replicated = format!("{:?}", rig.node.context.cluster.view().borrow().config());
    assert!(replicated.contains("targets") && !format!("{audit}{replicated}").contains("hush"));
}

#[tokio::test]
async fn a_reloaded_file_wins_over_a_stored_entry_and_a_refused_one_changes_nothing() {
    let rig = Rig::start("").await;
    rig.ok("PUT settings/auth.users/a", json!({ "name": "ann", "password": "by the API" })).await;
    let file =
        Arc::new(Tree::parse(SCHEMAS, "[[auth.users]]\nname = 'ann'\npassword = 'x'").unwrap());
    let store = &rig.service.store;
    assert!(store.reload(file.clone(), |_| anyhow::bail!("refused")).is_err());
    assert_eq!(store.take().access.users.len(), 1);
    assert_eq!(store.reload(file, |_| Ok(())).unwrap().access, Default::default());
    assert!(
        rig.get("settings/auth.users/a").await["problem"]
            .as_str()
            .unwrap()
            .contains("already a user")
    );
}

#[tokio::test]
async fn a_patch_of_one_named_item_keeps_the_others() {
    let (rig, patch) = (Rig::start("").await, "PATCH settings/targets/a");
    let headers = || {
        headwater_config::json::whole(&rig.node.context.config().list::<Target>()[0])["headers"]
            .clone()
    };
    rig.ok("PUT settings/targets/a", json!({ "headers": { "a": "1", "b": "2", "c": "3" } })).await;
    rig.ok(patch, json!({ "headers": { "B": "4", "c": null } })).await;
    assert_eq!(headers(), json!(["a: 1", "b: 4"]));
    rig.ok(patch, json!({ "headers": ["b: <hidden>", "d: 5"] })).await;
    assert_eq!(headers(), json!(["b: 4", "d: 5"]));
    rig.refuses(patch, json!({ "headers": { "endpoint": "elsewhere" } }), (422, "same address"))
        .await;
    rig.refuses(patch, json!({ "headers": { "file": "Cargo.toml" } }), (422, "no variable")).await;
    rig.refuses(
        patch,
        json!({ "to": "https://b.test", "headers": { "d": "6" } }),
        (422, "give it again"),
    )
    .await;
}

#[tokio::test]
async fn an_entry_that_is_turned_off_and_on_keeps_its_secrets() {
    let rig = Rig::start("").await;
    let in_force = || rig.node.context.config().list::<Target>()[0].clone();
    let entry = json!({ "to": "https://u:hush@a.test/hush", "token": "hush" });
    rig.ok("PUT settings/targets/a", entry).await;
    let original = in_force();

    rig.ok("PATCH settings/targets/a", json!({ "enabled": false })).await;
    assert_eq!(in_force(), Target { enabled: false, ..original.clone() });
    rig.ok("PATCH settings/targets/a", json!({ "enabled": true })).await;
    assert_eq!(in_force(), original);
}

#[tokio::test]
async fn the_answer_to_a_change_has_its_sections_warning_of_what_is_lost() {
    let rig = Rig::start("[[targets]]\nfolder = 'old'\n[[targets]]\nfolder = 'new'").await;
    let is_warned = |answer: &Value| answer["warnings"].to_string().contains(FOLDER_WARNING);
    let stored = rig.ok("PUT settings/targets/a", json!({ "folder": "old" })).await;
    assert!(!is_warned(&stored), "{stored}");
    let moved = rig.ok("PATCH settings/targets/a", json!({ "folder": "new" })).await;
    assert!(is_warned(&moved), "{moved}");
}

#[tokio::test]
async fn a_deleted_entry_can_be_stored_again_as_it_was_read() {
    let rig = Rig::start("").await;
    rig.ok("PUT settings/targets/a", json!({ "note": "kept" })).await;
    let read = rig.get("settings/targets/a").await;
    rig.ok("DELETE settings/targets/a", json!({})).await;
    let (status, stored) = rig.send("PUT settings/targets/a", read).await;
    assert_eq!((status, &stored["note"]), (201, &json!("kept")));
}
