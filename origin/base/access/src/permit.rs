//! Permits, with which a relay shows that an origin has let its publisher in.
//!
//! Only origins can sign one. It holds for one session of one stream at one relay, for as long as the
//! publisher's credentials do.

use aws_lc_rs::constant_time::verify_slices_are_equal;
use headwater_media::{SessionId, StreamName};
use serde::{Deserialize, Serialize};

use crate::backend::Call;
use crate::checks::no_origin;
use crate::gate::Access;
use crate::identify::unix_now;
use crate::policy::Policy;
use crate::question::{AccessRequest, Action, Grant, TokenId};
use crate::refusal::{Reason, Refusal};

/// An origin's word that a publisher may publish.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Permit {
    expires: Option<u64>,
    token: Option<TokenId>,
    signature: Vec<u8>,
}

/// An origin's answer about a relay's publisher.
#[derive(Serialize, Deserialize)]
pub(crate) struct Permission {
    /// `None` if the origin asks for no credentials, so that the relay's own rules decide.
    pub(crate) grant: Option<Grant>,
    pub(crate) permit: Permit,
}

fn signed_context(relay: u64, stream: &StreamName, session: SessionId) -> String {
    format!("{stream} claim {relay} {session}")
}

impl Access {
    /// On a relay that takes publishers: an origin's answer about one. `None` for any other request.
    pub(crate) async fn ask_permission(
        &self,
        policy: &Policy,
        request: &AccessRequest,
    ) -> Result<Option<Permission>, Refusal> {
        let is_needed = request.action == Action::Publish && policy.is_protected;
        let Some(backend) = self.backend().filter(|it| is_needed && it.needs_permits()) else {
            return Ok(None);
        };
        self.without_credentials(policy, request)?;
        let call = Call::Publisher(Box::new(request.clone())).encode();
        let answer = backend.ask_origin(call).await.map_err(|why| no_origin(&why))?;
        serde_json::from_slice(&answer).map_err(|_| no_origin("its answer is unreadable"))?
    }

    /// On an origin: decides as for a publisher of its own. `None` if nothing is protected here.
    pub(crate) async fn give_permission(
        &self,
        relay: u64,
        request: &AccessRequest,
    ) -> Result<Option<Permission>, Refusal> {
        let policy = self.policy.load_full();
        let (Action::Publish, Some(stream), Some(session)) =
            (request.action, &request.stream, request.session)
        else {
            return Err(Reason::NoRight.because("only a publisher's session gets a permit"));
        };
        if !policy.is_protected {
            return Ok(None);
        }
        let grant = match self.without_credentials(&policy, request)? {
            Some(_) => None,
            None => Some(self.decide(&policy, request).await?),
        };
        let (expires, token) = grant.as_ref().map_or((None, None), |it| (it.expires, it.token));
        let signature =
            self.sign_permit(&signed_context(relay, stream, session), expires, token)?;
        Ok(Some(Permission { grant, permit: Permit { expires, token, signature } }))
    }

    fn sign_permit(
        &self,
        context: &str,
        expires: Option<u64>,
        token: Option<TokenId>,
    ) -> Result<Vec<u8>, Refusal> {
        let key = self.publish_key.load_full();
        let key = key.ok_or_else(|| Reason::Unavailable.because("this node is no origin"))?;
        // Numbers always serialize.
        let terms = serde_json::to_vec(&(expires, token)).unwrap_or_default();
        Ok(key.sign(context, &terms).to_vec())
    }

    /// On a relay: the permit of a publisher's open session.
    #[doc(hidden)]
    #[must_use]
    pub fn permit_of(&self, session: SessionId) -> Option<Permit> {
        self.tickets.permit_of(session)
    }

    /// On an origin: checks that `relay` may claim `stream` for `session`.
    ///
    /// # Errors
    /// The cluster is protected, and the permit is missing, another's, or no longer holds.
    #[doc(hidden)]
    pub fn check_permit(
        &self,
        (relay, stream, session): (u64, &StreamName, SessionId),
        permit: Option<&Permit>,
    ) -> Result<(), Refusal> {
        let policy = self.policy.load();
        policy.check_complete()?;
        if !policy.is_protected {
            return Ok(());
        }
        let unknown = || Reason::NoCredentials.because("no origin has let this publisher in");
        let Permit { expires, token, signature } = permit.ok_or_else(unknown)?;
        let expected =
            self.sign_permit(&signed_context(relay, stream, session), *expires, *token)?;
        verify_slices_are_equal(signature, &expected).map_err(|_| unknown())?;
        self.tickets.check(*expires, *token, unix_now())
    }
}
