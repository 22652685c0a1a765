//! Redirect tickets, which carry a client's grant to the node that it is sent on to.
//!
//! Browsers drop `Authorization` at a redirect to another host, and an address is no place for a
//! password. A ticket is for one action on one stream, and only starts it.

use std::sync::Arc;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use headwater_media::StreamName;
use serde::{Deserialize, Serialize};

use crate::gate::Access;
use crate::identify::{Verdict, unix_now};
use crate::pass::{PassKey, SIGNATURE_BYTES};
use crate::question::{AccessRequest, Action, Grant};
use crate::refusal::Reason;

/// The query parameter with the ticket.
pub const TICKET: &str = "redirect_ticket";
/// The query parameter that says how often the request has been sent on.
pub const REDIRECTS: &str = "redirects";
/// Enough for a slow phone, and for clocks that differ a little.
const LIFETIME_SECONDS: u64 = 60;
/// ffmpeg takes addresses of 4,096 bytes.
const TICKET_BYTES_MAX: usize = 3_000;

#[derive(Serialize, Deserialize)]
struct Contents {
    /// Unix seconds.
    until: u64,
    grant: Grant,
}

fn parameter<'a>(query: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs.find(|(key, _)| *key == name).map(|(_, value)| value)
}

/// How often the request with this query has been sent on.
pub fn redirects_in(query: &str) -> u8 {
    parameter(query, REDIRECTS).and_then(|count| count.parse().ok()).unwrap_or(0)
}

/// The count is signed, so that a client cannot renew its ticket by being sent on without end.
fn signed_context(action: Action, stream: &StreamName, redirects: u8) -> String {
    format!("{stream} redirect {redirects} {}", action.verb())
}

impl AccessRequest {
    /// Marks a request that starts to play or publish, which a redirect ticket may allow.
    #[doc(hidden)]
    #[must_use]
    pub fn for_start(self) -> Self {
        Self { is_start: true, ..self }
    }

    pub(crate) fn redirect_ticket(&self) -> Option<&str> {
        parameter(&self.credentials.query, TICKET).filter(|_| self.is_start)
    }
}

#[doc(hidden)]
impl Access {
    /// Sets the secret that signs publishers' tickets. Relays must not have it, or they could publish.
    pub fn set_publish_secret(&self, secret: &[u8]) {
        self.publish_key.store(Some(Arc::new(PassKey::new(secret))));
    }

    /// Equal on two nodes if each admits the clients that the other sends on to it.
    #[must_use]
    pub fn admission_id(&self) -> u32 {
        let key = self.pass_key.load_full().filter(|_| self.is_protected());
        let Some(key) = key else { return self.is_open().into() };
        let signature = key.sign(" admission", &[]);
        u32::from_be_bytes(signature.first_chunk().copied().unwrap_or_default())
    }

    /// The ticket for a client that is sent on for the `redirects`th time. `None` if this node cannot
    /// sign it, or it would not fit into an address.
    #[must_use]
    pub fn redirect_ticket(
        &self,
        action: Action,
        stream: &StreamName,
        grant: &Grant,
        redirects: u8,
    ) -> Option<String> {
        self.redirect_ticket_at(unix_now(), (action, stream), grant, redirects)
    }

    pub(crate) fn redirect_ticket_at(
        &self,
        now: u64,
        (action, stream): (Action, &StreamName),
        grant: &Grant,
        redirects: u8,
    ) -> Option<String> {
        // A start needs no other rights.
        let grant = Grant { admin: false, room: Default::default(), sale: None, ..grant.clone() };
        let contents = Contents { until: now + LIFETIME_SECONDS, grant };
        let mut bytes = serde_json::to_vec(&contents).ok()?;
        let context = signed_context(action, stream, redirects);
        bytes.extend(self.ticket_key(action)?.sign(&context, &bytes));
        Some(BASE64_URL_SAFE_NO_PAD.encode(bytes)).filter(|text| text.len() <= TICKET_BYTES_MAX)
    }

    /// The verdict of the request's ticket; `None` if it has none, or other credentials decide.
    pub(crate) fn check_redirect_ticket(&self, request: &AccessRequest) -> Option<Verdict> {
        let contents = self.read_ticket(request.redirect_ticket()?, request);
        let refusal = match contents {
            Some(Contents { until, grant }) if unix_now() < until => return Some(Ok(grant)),
            Some(_) => Reason::TokenExpired.because(
                "the ticket in this address has expired: start again at the address that led here",
            ),
            None => Reason::TokenWrongKey.because(
                "the ticket in this address is invalid: start again at the address that led here",
            ),
        };
        request.credentials.is_empty().then_some(Err(refusal))
    }

    fn read_ticket(&self, text: &str, request: &AccessRequest) -> Option<Contents> {
        let bytes = BASE64_URL_SAFE_NO_PAD.decode(text).ok()?;
        let (signed, signature) = bytes.split_last_chunk::<SIGNATURE_BYTES>()?;
        let redirects = redirects_in(&request.credentials.query);
        let context = signed_context(request.action, request.stream.as_ref()?, redirects);
        let expected = self.ticket_key(request.action)?.sign(&context, signed);
        verify_slices_are_equal(signature, &expected).ok()?;
        serde_json::from_slice(signed).ok()
    }

    fn ticket_key(&self, action: Action) -> Option<Arc<PassKey>> {
        match action {
            Action::Play => self.pass_key.load_full(),
            Action::Publish => self.publish_key.load_full(),
            Action::Look | Action::Admin => None,
        }
    }
}
