//! What a key set's tokens may do, by their audience.

use super::services::{Services, with_webhook};
use super::*;
use crate::SaleRights;

/// An origin that trusts a provider's key set, and the provider's private key.
fn trusting_a_provider(audience: Option<&str>) -> (Access, String) {
    let (private, public) = signing::new_key_pair().unwrap();
    let der = BASE64_STANDARD.decode(public.lines().nth(1).unwrap()).unwrap();
    let x = BASE64_URL_SAFE_NO_PAD.encode(&der[der.len() - 32..]);
    let origin = access(|settings| {
        settings.jwks = vec!["keys".into()];
        settings.audience = audience.map(str::to_owned);
    });
    let key_set = json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": x }] });
    Services { key_set, ..Services::default() }.serve(&origin);
    (origin, private)
}

/// Whether a token with every right may play, read the API, administer and moderate.
async fn rights(access: &Access, key: &str, audience: &Value) -> [bool; 4] {
    let claims = json!({
        "aud": audience, "play": "cam", "admin": true, "api": true, "room": ["chat", "moderate"],
        "mediamtx_permissions": [{ "action": "api" }, { "action": "metrics" }],
    });
    let query = format!("token={}", signed(key, claims));
    let may = async |action| refusal(access, action, "cam", &query).await.is_none();
    let room = AccessRequest { protocol: Protocol::Room, ..request(Action::Play, "cam", &query) };
    let grant = access.authorize(&room).await;
    let moderates = grant.is_ok_and(|grant| access.room_rights(&room, &grant).moderate);
    [may(Action::Play).await, may(Action::Look).await, may(Action::Admin).await, moderates]
}

#[tokio::test]
async fn only_a_key_sets_token_for_this_service_operates_it() {
    let (all, only_play, none) = ([true; 4], [true, false, false, false], [false; 4]);
    for (configured, audience, expected) in [
        (None, json!("wiki"), only_play),
        (None, json!(["wiki", "mail"]), only_play),
        (None, json!([]), only_play),
        (None, json!(null), only_play),
        (None, json!("headwater"), all),
        (None, json!(["wiki", "headwater"]), all),
        (Some("live"), json!(["wiki", "live"]), all),
        (Some("live"), json!("headwater"), none),
        (Some("live"), json!(null), none),
    ] {
        let (origin, provider) = trusting_a_provider(configured);
        // One relay fetches the key set, and one cannot and asks the origin.
        let (fetching, _) = trusting_a_provider(None);
        let asking = Access::new(false);
        Services { origin: Some(origin.clone()), ..Services::default() }.serve(&asking);
        assert_eq!(rights(&origin, &provider, &audience).await, expected, "{audience}");
        fetching.policy.store(origin.policy.load_full());
        for relay in [fetching, asking] {
            let shared = serde_json::to_vec(&origin.policy.load().settings.for_relays()).unwrap();
            let mut settings = Settings::default();
            settings.inherit(serde_json::from_slice(&shared).unwrap());
            relay.configure(settings);
            assert_eq!(rights(&relay, &provider, &audience).await, expected, "relay, {audience}");
        }
    }
}

#[tokio::test]
async fn the_nodes_own_keys_need_no_audience() {
    let (origin, _) = trusting_a_provider(None);
    assert_eq!(rights(&origin, SECRET, &json!(null)).await, [true; 4]);
    let described = origin.policy.load().settings.describe().join(" ");
    assert!(described.contains("Without [auth] audience"), "{described}");
}

/// A token's part in a sale, or the refusal's words.
async fn sale_rights(access: &Access, key: &str, mut claims: Value) -> Result<SaleRights, String> {
    claims["play"] = "cam".into();
    let query = format!("token={}", signed(key, claims));
    let room = AccessRequest { protocol: Protocol::Room, ..request(Action::Play, "cam", &query) };
    let grant = access.authorize(&room).await.map_err(|refusal| refusal.to_string())?;
    Ok(access.sale_rights(&room, &grant))
}

#[tokio::test]
async fn a_clerk_is_named_by_this_services_tokens_and_an_unreadable_limit_is_refused() {
    let (origin, provider) = trusting_a_provider(None);
    for (key, claims, is_clerk) in [
        (SECRET, json!({ "room": "clerk" }), true),
        (SECRET, json!({ "admin": true }), true),
        (SECRET, json!({ "room": "moderate", "api": true }), false),
        (&provider, json!({ "room": "clerk" }), false),
        (&provider, json!({ "room": "clerk", "aud": "headwater" }), true),
    ] {
        assert_eq!(
            sale_rights(&origin, key, claims.clone()).await.unwrap().clerk,
            is_clerk,
            "{claims}"
        );
    }
    let claims = json!({ "room": "bid", "paddle": 12, "name": { "given": "Ann" }, "bid_limit": 5e3, "iat": 7.5 });
    let rights = sale_rights(&origin, SECRET, claims).await.unwrap();
    assert_eq!(
        (rights.paddle.as_deref(), rights.name, rights.bid_limit, rights.issued),
        (Some("12"), None, Some(5_000), Some(7))
    );
    for (member, value) in
        [("bid_limit", json!("5000")), ("bid_limit", json!(-1)), ("paddle", json!(" "))]
    {
        let refusal = sale_rights(&origin, SECRET, json!({ "room": "bid", member: value })).await;
        assert!(refusal.unwrap_err().contains(member));
    }
}

fn request_for_room(query: &str) -> AccessRequest {
    AccessRequest { protocol: Protocol::Room, ..request(Action::Play, "cam", query) }
}

#[tokio::test(start_paused = true)]
async fn a_webhook_that_fails_or_garbles_a_bidder_neither_admits_nor_disowns_it() {
    let (origin, _) = with_webhook(|question| match question["token"].as_str()? {
        "good" => Some((200, r#"{"room": ["bid"], "paddle": 12, "bid_limit": 500}"#)),
        "limit" => Some((200, r#"{"room": ["bid"], "bid_limit": "500"}"#)),
        "paddle" => Some((200, r#"{"room": ["bid"], "paddle": 1.5}"#)),
        "stranger" => Some((403, "")),
        "broken" => Some((500, "")),
        _ => None,
    });
    let confirm = async |token| origin.confirm(&request_for_room(&format!("token={token}"))).await;
    let grant = confirm("good").await.unwrap().unwrap();
    let rights = origin.sale_rights(&request_for_room("token=good"), &grant);
    assert_eq!((rights.paddle.as_deref(), rights.bid_limit), (Some("12"), Some(500)));
    assert!(confirm("stranger").await.unwrap().is_none());
    for (token, cause) in
        [("limit", "`bid_limit`"), ("paddle", "`paddle`"), ("broken", "500"), ("silent", "webhook")]
    {
        let refusal = confirm(token).await.unwrap_err();
        assert!(refusal.to_string().contains(cause), "{token}: {refusal}");
    }
}

#[tokio::test]
async fn a_granting_claim_of_another_type_grants_nothing_and_spoils_nothing() {
    let access = access(|_| {});
    for claim in ["admin", "api", "publish", "room", "video", "mediamtx_permissions"] {
        for value in [json!("true"), json!(1), json!({ "room": 7 }), json!(["cam", true])] {
            let query = token(json!({ "play": "cam", claim: value }));
            let grant = access.authorize(&request(Action::Play, "cam", &query)).await.unwrap();
            assert!(!grant.admin, "{claim}: {value}");
            for action in [Action::Publish, Action::Look, Action::Admin] {
                let refused = refusal(&access, action, "cam", &query).await;
                assert_eq!(refused, Some(Reason::NoRight), "{claim}: {value}");
            }
        }
    }
}

#[tokio::test]
async fn a_restricting_claim_of_another_type_refuses_and_is_named() {
    let access = access(|_| {});
    for claim in [
        "exp",
        "nbf",
        "iss",
        "aud",
        "sub",
        "jti",
        "max_sessions",
        "networks",
        "countries",
        "preview",
    ] {
        let query = token(json!({ "play": "cam", claim: { "of": "another service" } }));
        let refusal = access.authorize(&request(Action::Play, "cam", &query)).await.unwrap_err();
        assert_eq!(refusal.reason(), Reason::TokenMalformed);
        assert!(refusal.to_string().contains(&format!("`{claim}` must be")), "{refusal}");
    }
}
