//! Fresh tokens for open sessions, and operators' tokens.

use std::collections::HashSet;

use super::*;

async fn renew(access: &Access, ticket: &Ticket, claims: Value) -> Option<Reason> {
    let mut request = request(Action::Play, "cam", &token(claims));
    request.session = Some(ticket.session());
    reason(access.renew(&request, |_| true).await)
}

async fn admit(access: &Access, claims: Value) -> Result<Ticket, Refusal> {
    access.admit(request(Action::Play, "cam", &token(claims))).await
}

fn ends_by(access: &Access, ticket: &Ticket, seconds: u64) -> bool {
    access.tickets.end_lapsed_at(unix_now() + seconds);
    ticket.ended().is_cancelled()
}

#[tokio::test]
async fn a_session_lasts_as_long_as_its_newest_token() {
    let access = access(|_| {});
    let until = |seconds| json!({ "play": "cam", "sub": "ann", "exp": unix_now() + seconds });
    let ticket = admit(&access, until(100)).await.unwrap();
    assert_eq!(renew(&access, &ticket, until(1_000)).await, None);
    assert!(!ends_by(&access, &ticket, 500));
    assert!(ends_by(&access, &ticket, 1_001));
    assert_eq!(renew(&access, &ticket, until(5_000)).await, Some(Reason::NoRight), "it has ended");
}

#[tokio::test]
async fn a_refused_token_changes_nothing() {
    let access = access(|_| {});
    let first = json!({ "play": "cam", "sub": "ann", "exp": unix_now() + 100 });
    let ticket = admit(&access, first).await.unwrap();
    for (claims, reason) in [
        (json!({ "play": "cam", "sub": "bob" }), Reason::NoRight),
        (json!({ "play": "cam" }), Reason::NoRight),
        (json!({ "play": "other", "sub": "ann" }), Reason::NoRight),
        (json!({ "play": "cam", "sub": "ann", "exp": 1 }), Reason::TokenExpired),
        (json!({ "play": "cam", "sub": "ann", "networks": ["192.0.2.0/24"] }), Reason::Location),
        (json!({ "play": "cam", "sub": "ann", "max_sessions": 0 }), Reason::MaxSessions),
    ] {
        assert_eq!(renew(&access, &ticket, claims.clone()).await, Some(reason), "{claims}");
    }
    let mut unfit = request(Action::Play, "cam", &token(json!({ "play": "cam", "sub": "ann" })));
    unfit.session = Some(ticket.session());
    assert_eq!(reason(access.renew(&unfit, |_| false).await), Some(Reason::NoRight));
    assert!(!ends_by(&access, &ticket, 50));
    assert!(ends_by(&access, &ticket, 101));
}

#[tokio::test]
async fn only_the_revocation_of_the_newest_token_ends_the_session() {
    let access = access(|_| {});
    let with_id = |id| json!({ "play": "cam", "sub": "ann", "jti": id });
    let ticket = admit(&access, with_id("old")).await.unwrap();
    assert_eq!(renew(&access, &ticket, with_id("new")).await, None);
    access.set_revoked(HashSet::from([TokenId::of("old")]));
    assert!(!ends_by(&access, &ticket, 0));
    assert_eq!(renew(&access, &ticket, with_id("old")).await, Some(Reason::TokenRevoked));
    access.set_revoked(HashSet::from([TokenId::of("new")]));
    assert!(ends_by(&access, &ticket, 0));
}

#[tokio::test(start_paused = true)]
async fn a_renewed_session_counts_once_towards_the_fresh_tokens_limit() {
    let access = access(|_| {});
    let anns = json!({ "play": "cam", "sub": "ann", "max_sessions": 1 });
    let ticket = admit(&access, anns.clone()).await.unwrap();
    assert_eq!(renew(&access, &ticket, anns.clone()).await, None);
    assert_eq!(reason(admit(&access, anns).await), Some(Reason::MaxSessions));

    // Without a subject, each token counts its own sessions.
    let single = |id| json!({ "play": "cam", "jti": id, "max_sessions": 1 });
    let first = admit(&access, single("a")).await.unwrap();
    let second = admit(&access, single("b")).await.unwrap();
    assert_eq!(renew(&access, &first, single("c")).await, None);
    assert_eq!(renew(&access, &second, single("c")).await, Some(Reason::MaxSessions));
    assert_eq!(reason(admit(&access, single("c")).await), Some(Reason::MaxSessions));
}

#[tokio::test]
async fn an_operators_token_plays_one_stream_for_a_while_and_nothing_else() {
    let access = access(|_| {});
    let query = format!("token={}", access.operator_token(&name("cam")).unwrap().0);
    assert_eq!(refusal(&access, Action::Play, "cam", &query).await, None);
    for action in [Action::Publish, Action::Look, Action::Admin] {
        assert_eq!(refusal(&access, action, "cam", &query).await, Some(Reason::NoRight));
    }
    let room = AccessRequest { protocol: Protocol::Room, ..request(Action::Play, "cam", &query) };
    assert_eq!(reason(access.authorize(&room).await), Some(Reason::NoRight));
    assert!(refusal(&access, Action::Play, "other", &query).await.is_some());

    let old = access.operator_token_until(&name("cam"), unix_now() - 1).unwrap();
    let expired = refusal(&access, Action::Play, "cam", &format!("token={old}")).await;
    assert_eq!(expired, Some(Reason::TokenExpired));

    let viewer = request(Action::Play, "cam", &token(json!({ "play": "cam" })));
    let grant = access.authorize(&viewer).await.unwrap();
    let pass = access.issue_pass(&viewer, &grant).await.unwrap().unwrap();
    let forged = format!("token=operator.{pass}");
    assert!(refusal(&access, Action::Play, "cam", &forged).await.is_some());
}
