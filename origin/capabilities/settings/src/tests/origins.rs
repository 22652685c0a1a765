//! What one origin's file allows and another's does not, and what the nodes tell each other.

use super::*;

const WITH_FOLDER: &str = "[[targets]]\nfolder = 'recordings'";

#[tokio::test]
async fn an_entry_that_reaches_further_than_the_file_allows_is_refused() {
    let rig = Rig::start(WITH_FOLDER).await;
    let elsewhere = json!({ "folder": "elsewhere" });
    rig.refuses("PUT settings/targets/a", elsewhere, (422, FOLDER_REFUSAL)).await;
    rig.ok("PUT settings/targets/a", json!({ "folder": "recordings" })).await;
}

#[tokio::test]
async fn an_origin_whose_file_does_not_allow_a_stored_entry_leaves_it_out_and_says_why() {
    let rig = Rig::start(WITH_FOLDER).await;
    rig.ok("PUT settings/targets/a", json!({ "folder": "recordings" })).await;
    assert_eq!(rig.get("settings/targets/a").await["problem"], Value::Null);

    let bare_file = Arc::new(Tree::parse(SCHEMAS, "").unwrap());
    let in_force = rig.service.store.reload(bare_file, |_| Ok(())).unwrap();
    assert!(in_force.tree.list::<Target>().is_empty());
    assert_eq!(rig.get("settings/targets/a").await["problem"], FOLDER_REFUSAL);
}

#[tokio::test]
async fn an_origin_tells_the_leader_that_its_file_does_not_allow_an_entry() {
    let rig = Rig::start("").await;
    let call = json!({ "Check": { "section": "targets", "values": { "folder": "recordings" } } });
    let sealed = rig.node.context.cluster.seal(call.to_string().as_bytes()).unwrap();
    let answer: Value = serde_json::from_slice(&rig.service.answer_origin(&sealed).await).unwrap();
    assert_eq!(answer, json!({ "Err": { "Invalid": FOLDER_REFUSAL } }));
}

#[tokio::test]
async fn a_users_password_and_a_keys_secret_are_in_no_answer_and_not_in_what_relays_get() {
    let rig = Rig::start("").await;
    let secret = "hush-0123456789-0123456789-0123456789";
    let user = json!({ "name": "ann", "password": secret, "play": ["cam/*"] });
    rig.ok("PUT settings/auth.users/a", user).await;
    rig.ok("PUT settings/auth.keys/a", json!({ "secret": secret })).await;

    for path in ["settings/auth.users", "settings/auth.keys", "audit"] {
        let answer = rig.get(path).await.to_string();
        assert!(answer.contains("<hidden>") && !answer.contains("hush"), "{answer}");
    }
    let replicated = format!("{:?}", rig.node.context.cluster.view().borrow().config());
    assert!(replicated.contains("auth.users") && replicated.contains("auth.keys"));
    assert!(!replicated.contains("hush"), "{replicated}");
}
