//! Tickets for clients that are sent on to another node.

use super::*;
use crate::redirect::{REDIRECTS, TICKET};

/// A node that has no key for tokens, as a relay with a cluster's HS256 tokens.
fn other_node() -> Access {
    let user = User { name: "somebody".into(), ..User::default() };
    let access = access(|settings| (settings.keys, settings.users) = (Vec::new(), vec![user]));
    access.set_pass_secret(b"the cluster's");
    access
}

fn first_node() -> Access {
    let access = access(|_| {});
    access.set_pass_secret(b"the cluster's");
    access
}

/// The query with which the first node sends on a client that has a token of `claims`.
async fn sent_on(first: &Access, action: Action, claims: Value) -> String {
    let grant = first.authorize(&request(action, "cam", &token(claims))).await.unwrap();
    let ticket = first.redirect_ticket(action, &name("cam"), &grant, 1).unwrap();
    format!("{REDIRECTS}=1&{TICKET}={ticket}")
}

async fn start(access: &Access, action: Action, stream: &str, query: &str) -> Option<Reason> {
    reason(access.authorize(&request(action, stream, query).for_start()).await)
}

#[tokio::test]
async fn a_ticket_carries_the_limits_of_its_token_and_no_other_rights() {
    let expires = unix_now() + 600;
    let claims = json!({
        "play": ["**"], "sub": "ada", "jti": "one", "exp": expires, "max_sessions": 2,
        "networks": ["198.51.100.0/24"], "admin": true,
    });
    let (query, other) = (sent_on(&first_node(), Action::Play, claims).await, other_node());
    let grant = other.authorize(&request(Action::Play, "cam", &query).for_start()).await.unwrap();
    assert_eq!((grant.subject(), grant.expires()), (Some("ada"), Some(expires)));
    assert!(grant.limits_sessions() && !grant.is_admin());
    let elsewhere = other.authorize(&from_host(9, &query).for_start()).await;
    assert_eq!(reason(elsewhere), Some(Reason::Location));
    other.set_revoked([TokenId::of("one")].into());
    assert_eq!(start(&other, Action::Play, "cam", &query).await, Some(Reason::TokenRevoked));
}

#[tokio::test]
async fn a_ticket_only_starts_its_own_action_on_its_own_stream() {
    let query = sent_on(&first_node(), Action::Play, json!({ "play": ["**"] })).await;
    let other = other_node();
    assert_eq!(start(&other, Action::Play, "cam", &query).await, None);
    let invalid = Some(Reason::TokenWrongKey);
    assert_eq!(start(&other, Action::Play, "other", &query).await, invalid);
    assert_eq!(start(&other, Action::Publish, "cam", &query).await, invalid);
    let counted_anew = query.replace("redirects=1", "redirects=0");
    assert_eq!(start(&other, Action::Play, "cam", &counted_anew).await, invalid);
    assert_eq!(start(&other, Action::Play, "cam", &query[..query.len() - 4]).await, invalid);
    let no_start = refusal(&other, Action::Play, "cam", &query).await;
    assert_eq!(no_start, Some(Reason::NoCredentials));
}

#[tokio::test]
async fn an_old_ticket_is_refused_unless_a_token_comes_with_it() {
    let first = first_node();
    let then = unix_now() - 61;
    let ticket = first.redirect_ticket_at(then, (Action::Play, &name("cam")), &Grant::default(), 1);
    let query = format!("{REDIRECTS}=1&{TICKET}={}", ticket.unwrap());
    assert_eq!(start(&first, Action::Play, "cam", &query).await, Some(Reason::TokenExpired));
    let with_token = format!("{query}&{}", token(json!({ "play": ["cam"] })));
    assert_eq!(start(&first, Action::Play, "cam", &with_token).await, None);
}

#[tokio::test]
async fn only_a_node_with_the_origins_secret_signs_for_a_publisher() {
    let (first, other) = (first_node(), other_node());
    assert_eq!(first.redirect_ticket(Action::Publish, &name("cam"), &Grant::default(), 1), None);
    other.set_publish_secret(b"the origins'");
    for (secret, expected) in
        [("the cluster's", Some(Reason::TokenWrongKey)), ("the origins'", None)]
    {
        first.set_publish_secret(secret.as_bytes());
        let query = sent_on(&first, Action::Publish, json!({ "publish": ["cam"] })).await;
        assert_eq!(start(&other, Action::Publish, "cam", &query).await, expected);
    }
}

#[test]
fn a_grant_that_would_not_fit_into_an_address_gets_no_ticket() {
    let grant = Grant { subject: Some("x".repeat(3_000)), ..Grant::default() };
    assert_eq!(first_node().redirect_ticket(Action::Play, &name("cam"), &grant, 1), None);
}

#[test]
fn nodes_that_would_refuse_each_others_clients_differ_in_their_admission_id() {
    assert_eq!(first_node().admission_id(), other_node().admission_id());
    let nodes = [first_node(), access(|_| {}), Access::new(true), Access::new(false)];
    let ids: std::collections::HashSet<_> = nodes.iter().map(Access::admission_id).collect();
    assert_eq!(ids.len(), 4);
    assert_eq!(Access::new(true).admission_id(), Access::new(true).admission_id());
}
