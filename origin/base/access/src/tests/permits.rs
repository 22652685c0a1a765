//! An origin lets a relay's publisher in, and checks that again at the claim.

use std::sync::Arc;

use async_trait::async_trait;
use headwater_media::SessionId;

use super::*;

const RELAY: u64 = 4;

/// The way from a trusted relay to its origin, if that is there.
struct Uplink(Option<Access>);

#[async_trait]
impl Backend for Uplink {
    async fn fetch(&self, _: &str, _: Option<Vec<u8>>) -> Result<(u16, Vec<u8>), String> {
        Err("no network".into())
    }

    async fn ask_origin(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        Ok(self.0.as_ref().ok_or("no origin")?.answer(RELAY, &call).await)
    }

    async fn ask_leader(&self, call: Vec<u8>) -> Result<Vec<u8>, String> {
        self.ask_origin(call).await
    }

    fn is_serving(&self, _: u64) -> bool {
        true
    }

    fn needs_permits(&self) -> bool {
        true
    }
}

fn origin() -> Access {
    let origin = access(|_| {});
    origin.set_publish_secret(b"the origins'");
    origin
}

/// It has a key of its own, which no origin knows.
fn relay_of(origin: Option<&Access>) -> Access {
    let relay = access(|settings| settings.keys = vec![Key::Secret(Secret(SECRET.repeat(2)))]);
    relay.connect(Arc::new(Uplink(origin.cloned())));
    relay
}

#[tokio::test]
async fn a_permit_holds_for_one_session_of_one_stream_at_one_relay_until_its_token_is_revoked() {
    let origin = origin();
    let (relay, query) =
        (relay_of(Some(&origin)), token(json!({ "publish": ["**"], "jti": "one" })));
    let ticket = relay.admit(request(Action::Publish, "cam", &query)).await.unwrap();
    let (session, permit) = (ticket.session(), relay.permit_of(ticket.session()));
    let check = |node, stream, session| {
        reason(origin.check_permit((node, &name(stream), session), permit.as_ref()))
    };
    assert_eq!(check(RELAY, "cam", session), None);
    let refused = Some(Reason::NoCredentials);
    assert_eq!(check(RELAY + 1, "cam", session), refused);
    assert_eq!(check(RELAY, "other", session), refused);
    assert_eq!(check(RELAY, "cam", SessionId::from_random([1; 16])), refused);
    assert_eq!(reason(origin.check_permit((RELAY, &name("cam"), session), None)), refused);
    origin.set_revoked([TokenId::of("one")].into());
    assert_eq!(check(RELAY, "cam", session), Some(Reason::TokenRevoked));
}

#[tokio::test]
async fn a_relay_lets_in_no_publisher_whom_no_origin_has() {
    let own_token = format!("token={}", signed(&SECRET.repeat(2), json!({ "publish": ["**"] })));
    let relay = relay_of(Some(&origin()));
    for (query, refusal) in [
        (String::new(), Reason::NoCredentials),
        (own_token.clone(), Reason::TokenWrongKey),
        (token(json!({ "play": ["cam"] })), Reason::NoRight),
    ] {
        assert_eq!(
            reason(relay.admit(request(Action::Publish, "cam", &query)).await),
            Some(refusal)
        );
    }
    let cut_off = relay_of(None).admit(request(Action::Publish, "cam", &own_token)).await;
    assert_eq!(reason(cut_off), Some(Reason::Unavailable));

    let unprotected = Access::new(true);
    let (relay, session) = (relay_of(Some(&unprotected)), SessionId::from_random([1; 16]));
    assert_eq!(reason(relay.admit(request(Action::Publish, "cam", &own_token)).await), None);
    assert!(relay.admit(request(Action::Publish, "cam", "")).await.is_err(), "its own rules hold");
    assert_eq!(reason(unprotected.check_permit((RELAY, &name("cam"), session), None)), None);
}
