//! Signing tokens.

use headwater_context::testing::STRANGER;

use super::*;

#[tokio::test]
async fn a_token_names_its_subject_in_the_audit_log_and_works_until_the_key_is_rotated() {
    let rig = Rig::start("[auth]\nissuer = 'shop'\naudience = 'live'").await;
    let claims =
        json!({ "admin": true, "play": "a", "sub": "ann", "name": "Private", "expires_in": "1h" });
    let signed = rig.ok("POST tokens", claims).await;
    assert!(signed["warnings"][0].as_str().unwrap().contains("ignores tokens"));
    let token = signed["token"].as_str().unwrap();
    let bearer = format!("Bearer {token}");
    let send = |peer, request| rig.status(peer, request, ("authorization", &bearer), json!({}));
    assert_eq!(send(STRANGER, "PUT settings/targets/a").await, 201);
    assert_eq!(send(OPERATOR, "POST token-key/rotate").await, 204);
    assert_eq!(send(STRANGER, "GET audit").await, 401);

    assert_eq!(
        column(&rig.get("audit?subject=ann").await, "operation"),
        ["rotateTokenKey", "putSetting"]
    );
    let made = rig.get("audit?operation=createToken").await;
    assert_eq!(made["entries"][0]["details"]["jti"], signed["jti"]);
    assert!(!made.to_string().contains(token) && !made.to_string().contains("Private"));
}

#[tokio::test]
async fn claims_that_would_not_work_are_refused() {
    let rig = Rig::start("[auth]\nissuer = 'shop'").await;
    for (claim, value, cause) in [
        ("expires_in", json!(null), "give either"),
        ("expires_in", json!(1_800_000_000), "ten years"),
        ("expires_in", json!("soon"), "3h"),
        ("nbf", json!(u64::MAX), "before it starts"),
        ("play", json!("a b"), "a pattern"),
        ("play", json!([]), "allow nothing"),
        ("play", json!(vec!["a-long-name"; 900]), "8192 bytes"),
        ("max_session", json!(1), "unknown field"),
        ("admin", json!("yes"), "admin"),
        ("room", json!(["bidder"]), "clerk"),
        ("networks", json!("office"), "a network"),
        ("countries", json!("Germany"), "a code"),
        ("iss", json!("other"), "leave them out"),
    ] {
        let mut claims = json!({ "play": "a", "expires_in": 60 });
        claims[claim] = value;
        rig.refuses("POST tokens", claims, (400, cause)).await;
    }
}

#[tokio::test]
async fn rotating_mends_an_unreadable_key_and_only_a_viewers_token_needs_no_cluster() {
    let (rig, claims) = (Rig::start("").await, json!({ "play": "a", "expires_in": 60 }));
    rig.overwrite(token_key::NAME, b"?").await;
    rig.refuses("POST tokens", claims.clone(), (503, "cannot be read")).await;
    rig.ok("POST token-key/rotate", json!({})).await;
    rig.node.context.cluster.shutdown().await;
    rig.ok("POST tokens", claims).await;
    rig.refuses("POST tokens", json!({ "admin": true, "expires_in": 9 }), (503, "shutting down"))
        .await;
}
