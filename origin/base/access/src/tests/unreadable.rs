//! What cannot be read refuses.

use super::services::{Services, with_webhook};
use super::*;

#[tokio::test]
async fn with_incomplete_settings_only_this_machine_gets_in_and_only_to_the_api() {
    let access = access(|settings| {
        (settings.open, settings.rules) = (true, vec![rule("free", Audience::Anyone)]);
    });
    let all = token(json!({ "play": "**", "publish": "**", "admin": true }));
    let pass = access.operator_recording_pass(&name("cam")).unwrap();
    let mut settings = access.policy.load().settings.clone();
    settings.mark_incomplete();
    access.configure(settings);
    for action in [Action::Play, Action::Publish, Action::Look, Action::Admin] {
        for query in ["", &all] {
            assert_eq!(refusal(&access, action, "free", query).await, Some(Reason::Unavailable));
        }
    }
    assert!(!access.is_public(&name("free"), CLIENT.into(), || Nearness::Direct));
    assert_eq!(reason(access.check_recording_pass(&name("cam"), &pass)), Some(Reason::Unavailable));
    let local = AccessRequest::new(Action::Admin, None, Protocol::Api, [127, 0, 0, 1].into());
    assert!(access.authorize(&local).await.is_ok());

    let relay = Access::new(false);
    relay.configure(access.policy.load().settings.for_relays());
    let shared = serde_json::to_vec(&relay.policy.load().settings).unwrap();
    relay.configure(serde_json::from_slice(&shared).unwrap());
    Services { origin: Some(access), ..Services::default() }.serve(&relay);
    assert_eq!(refusal(&relay, Action::Play, "cam", &all).await, Some(Reason::Unavailable));
}

#[test]
fn a_rule_with_an_invalid_pattern_is_unreadable() {
    let written = serde_json::to_string(&rule("paid/**", Audience::Token)).unwrap();
    assert!(serde_json::from_str::<Rule>(&written).is_ok());
    assert!(serde_json::from_str::<Rule>(&written.replace("**", "{a,b}")).is_err());
}

#[tokio::test]
async fn an_unreadable_answer_of_the_leader_or_an_origin_refuses() {
    let access = access(|settings| settings.origin_checks_credentials = true);
    Services::default().serve(&access);
    let counted = token(json!({ "play": "cam", "max_sessions": 1 }));
    let foreign = format!("token={}", signed("another secret", json!({ "play": "cam" })));
    for query in [counted, foreign] {
        assert_eq!(reason(access.admit(from_host(1, &query)).await), Some(Reason::Unavailable));
    }
    assert!(access.answer(1, b"{\"Leases\":").await.is_empty());
}

#[tokio::test]
async fn a_webhooks_answer_that_is_cut_off_does_not_lose_its_limits() {
    let (access, _) = with_webhook(|question| {
        Some((200, if question["token"] == "cut" { r#" {"expires_in": 30, "rea"# } else { "OK" }))
    });
    let verdict = async |query| refusal(&access, Action::Play, "cam", query).await;
    assert_eq!(verdict("token=cut").await, Some(Reason::WebhookFailed));
    assert_eq!(verdict("token=plain").await, None);
}
