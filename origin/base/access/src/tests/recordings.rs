//! A grant's rights and limits over recordings, downloads, licences and thumbnails.

use super::services::{Services, with_webhook};
use super::*;

/// Whether `query` gets the live stream, recordings, a live key and an old key.
async fn media(access: &Access, query: &str) -> [bool; 4] {
    let request = from_host(1, query);
    [
        access.authorize(&request).await.is_ok(),
        access.authorize_recordings(request.clone(), None).await.is_ok(),
        access.authorize_licence(&request, true).await.is_ok(),
        access.authorize_licence(&request, false).await.is_ok(),
    ]
}

const LIVE: [bool; 4] = [true, false, true, false];
const RECORDED: [bool; 4] = [false, true, true, true];

async fn start(access: &Access, host: u8, query: &str) -> Result<String, Refusal> {
    let viewer = access.authorize_recordings(from_host(host, query), None).await?;
    Ok(access.start_playback(&viewer).await?.unwrap())
}

async fn download(
    access: &Access,
    host: u8,
    query: &str,
    pass: Option<&str>,
) -> Result<Ticket, Refusal> {
    access.start_download(&access.authorize_recordings(from_host(host, query), pass).await?).await
}

#[tokio::test]
async fn read_is_the_live_stream_and_playback_its_recordings_also_on_a_relay() {
    let (origin, relay) = (access(|_| {}), Access::new(false));
    relay.configure(origin.policy.load().settings.for_relays());
    Services { origin: Some(origin.clone()), ..Services::default() }.serve(&relay);
    let mediamtx =
        |action, path| json!({ "mediamtx_permissions": [{ "action": action, "path": path }] });
    for (claims, expected) in [
        (mediamtx("read", "cam"), LIVE),
        (mediamtx("playback", "cam"), RECORDED),
        (mediamtx("playback", "other"), [false; 4]),
        (json!({ "play": "cam" }), [true; 4]),
        (json!({ "play": "cam", "preview": true }), LIVE),
        (json!({ "play": "cam", "networks": "10.0.0.0/8" }), [false; 4]),
        (json!({ "play": "cam", "countries": "DE" }), [false; 4]),
        (json!({ "play": "cam", "exp": 1 }), [false; 4]),
    ] {
        for node in [&origin, &relay] {
            assert_eq!(media(node, &token(claims.clone())).await, expected, "{claims}");
        }
    }
}

#[tokio::test]
async fn the_webhook_is_asked_about_playback() {
    let (access, services) = with_webhook(|question| {
        Some((if question["action"] == question["token"] { 200 } else { 403 }, ""))
    });
    assert_eq!(media(&access, "token=read").await, LIVE);
    assert_eq!(*services.asked.lock(), ["read", "playback"]);
    assert_eq!(media(&access, "token=playback").await, RECORDED);
}

#[tokio::test]
async fn a_webhook_that_checks_only_read_does_not_give_recordings_away() {
    let (access, _) = with_webhook(|question| {
        Some(match (question["action"].as_str(), question["token"].as_str()) {
            (Some("read"), Some("preview")) => (200, r#"{"expires_in": 30, "reason": "Pay"}"#),
            (Some("read"), token) if token != Some("paid") => (403, ""),
            _ => (200, ""),
        })
    });
    assert_eq!(media(&access, "token=paid").await, [true; 4]);
    assert_eq!(media(&access, "token=preview").await, LIVE);
    assert_eq!(media(&access, "").await, [false; 4]);
}

#[tokio::test]
async fn no_pass_crosses_between_the_live_stream_and_its_recordings() {
    let access = access(|_| {});
    for claims in [json!({ "play": "cam" }), json!({ "play": "cam", "max_sessions": 2 })] {
        let request = from_host(1, &token(claims.clone()));
        let grant = access.authorize(&request).await.unwrap();
        let live = access.issue_pass(&request, &grant).await.unwrap().unwrap();
        let recorded = start(&access, 1, &token(claims)).await.unwrap();
        assert_eq!(reason(access.check_pass(&name("cam"), &recorded)), Some(Reason::Pass));
        let crossed = access.authorize_recordings(request, Some(&live)).await;
        assert_eq!(reason(crossed), Some(Reason::Pass));
    }
}

#[tokio::test]
async fn while_the_buyer_plays_a_friend_gets_nothing() {
    let access = access(|_| {});
    let query = token(json!({ "play": "cam", "sub": "buyer", "max_sessions": 1 }));
    let _buyer = access.admit(from_host(1, &query)).await.unwrap();
    let (friend, full) = (from_host(2, &query), Some(Reason::MaxSessions));
    assert_eq!(reason(start(&access, 2, &query).await), full);
    assert_eq!(reason(download(&access, 2, &query, None).await), full);
    assert_eq!(reason(access.authorize_beside_session(&friend).await), full);
    for is_live in [true, false] {
        assert_eq!(reason(access.authorize_licence(&friend, is_live).await), full);
        assert_eq!(reason(access.authorize_licence(&from_host(1, &query), is_live).await), None);
    }
    let viewer = access.authorize_recordings(friend, None).await.unwrap();
    assert_eq!(reason(access.continue_playback(&viewer)), Some(Reason::NoRight));
}

#[tokio::test]
async fn a_pass_whose_session_was_replaced_gets_no_request_through() {
    let access = access(|_| {});
    let query = token(json!({ "play": "cam", "max_sessions": 1 }));
    let given_away = start(&access, 1, &query).await.unwrap();
    let kept = start(&access, 1, &query).await.unwrap();
    let with = async |pass| reason(access.authorize_recordings(from_host(2, ""), Some(pass)).await);
    assert_eq!(with(&given_away).await, Some(Reason::MaxSessions));
    assert_eq!(with(&kept).await, None);
}

#[tokio::test]
async fn a_download_is_a_session_until_it_is_dropped() {
    let access = access(|_| {});
    tokio::spawn(access.clone().run());
    let query = token(json!({ "play": "cam", "max_sessions": 1 }));
    let first = download(&access, 1, &query, None).await.unwrap();
    assert_eq!(reason(download(&access, 1, &query, None).await), Some(Reason::MaxSessions));
    drop(first);
    assert_eq!(reason(download(&access, 2, &query, None).await), None);
}

#[tokio::test]
async fn a_download_ends_with_its_token_also_below_a_pass() {
    let access = access(|settings| settings.strict = true);
    tokio::spawn(access.clone().run());
    let query = token(json!({ "play": "cam", "jti": "refund" }));
    let pass = start(&access, 1, &query).await.unwrap();
    let mut tickets = Vec::new();
    for pass in [None, Some(pass.as_str())] {
        tickets.push((download(&access, 1, &query, pass).await.unwrap(), Reason::TokenRevoked));
    }
    access.set_revoked([TokenId::of("refund")].into());
    let ending = token(json!({ "play": "cam", "exp": unix_now() + 3 }));
    tickets.push((download(&access, 1, &ending, None).await.unwrap(), Reason::TokenExpired));
    for (ticket, expected) in tickets {
        ticket.ended().cancelled().await;
        assert_eq!(ticket.cause().unwrap().reason(), expected);
    }
    assert_eq!(media(&access, &query).await, [false; 4]);
}
