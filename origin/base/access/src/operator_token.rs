//! Short-lived tokens with which an operator watches one stream. The key for passes signs them, so they
//! work on every node and need no key in `[auth]`.

use headwater_media::StreamName;

use crate::gate::Access;
use crate::identify::{Verdict, unix_now};
use crate::pass::Pass;
use crate::question::{AccessRequest, Action, Grant, Protocol};
use crate::refusal::Reason;

const PREFIX: &str = "operator.";
/// Follows the stream's name in what is signed. Names have no spaces.
const SCOPE: &str = " operator";
const SUBJECT: &str = "operator";
/// Within the default `[auth] short_lived`, so that HLS passes end with it.
const LIFETIME_SECONDS: u64 = 300;

impl Access {
    /// A token to play `stream` and its recordings, and its expiry in Unix seconds. `None` if the node
    /// has no key for passes.
    #[doc(hidden)]
    #[must_use]
    pub fn operator_token(&self, stream: &StreamName) -> Option<(String, u64)> {
        let expires = unix_now() + LIFETIME_SECONDS;
        Some((self.operator_token_until(stream, expires)?, expires))
    }

    pub(crate) fn operator_token_until(&self, stream: &StreamName, expires: u64) -> Option<String> {
        let pass = Pass { expires, personal: None };
        let signed = self.pass_key.load().as_ref()?.write(&format!("{stream}{SCOPE}"), &pass);
        Some(format!("{PREFIX}{signed}"))
    }

    /// The verdict if the request has such a token for its stream. Any other may be the webhook's.
    pub(crate) fn check_operator_token(&self, request: &AccessRequest) -> Option<Verdict> {
        let signed = request.credentials.token.as_deref()?.strip_prefix(PREFIX)?;
        let stream = request.stream.as_ref()?;
        let pass = self.pass_key.load().as_ref()?.read(&format!("{stream}{SCOPE}"), signed)?;
        if request.action != Action::Play || request.protocol == Protocol::Room {
            return Some(Err(Reason::NoRight.because("an operator's token only plays its stream")));
        }
        let (subject, expires) = (Some(SUBJECT.to_owned()), Some(pass.expires));
        Some(Ok(Grant { subject, expires, ..Grant::default() }))
    }
}
