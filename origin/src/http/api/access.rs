//! Revokes tokens.

use std::sync::Arc;

use headwater_access::{TokenId, signing};
use headwater_cluster::cluster::SharedError;
use headwater_context::problems::proposal_problem;
use headwater_http::Problem;
use headwater_http::api::{Call, NoContent, Parameter, Scope};
use headwater_http::errors::invalid;
use http::{Method, StatusCode};

use crate::access::revocations::{self, RevokeError};
use crate::http::Site;

const JTI: Parameter<String> =
    Parameter::new("jti", "The token's `jti` claim, not the token itself");
const EXPIRES: Parameter<u64> =
    Parameter::new("expires", "The token's exp. Without it, the revocation is kept forever")
        .expecting("the token's exp, in Unix seconds");
/// A revocation outlasts the token by this many seconds, since the nodes' clocks may differ.
const CLOCK_MARGIN: u64 = 3_600;

pub(super) fn add(api: &mut Scope<'_, Site>) {
    let summary = "Revokes the tokens with this id in the whole cluster, and ends their sessions";
    api.add((Method::DELETE, "/api/v1/tokens/{jti}"), "revokeToken", summary, revoke)
        .parameter(&JTI)
        .parameter(&EXPIRES)
        .fails(&[409]);
}

async fn revoke(site: Arc<Site>, call: Call) -> Result<NoContent, Problem> {
    let (app, jti) = (&site.app, call.name("jti")?);
    if signing::find_token(&jti).is_some() {
        return Err(invalid("this is a whole token: send its jti claim"));
    }
    let expires = call.query(&EXPIRES)?;
    let now = u64::try_from(app.clock.now().0 / 1_000_000).unwrap_or(0);
    let until = expires.map_or(u64::MAX, |at| at.max(now).saturating_add(CLOCK_MARGIN));
    let revoked = revocations::revoke(&app.cluster, TokenId::of(&jti), until, now).await;
    revoked.map_err(|error| match error {
        RevokeError::Shared(SharedError::Propose(error)) => proposal_problem(&error),
        RevokeError::Shared(other) => {
            let detail =
                format!("cannot store another revocation ({other}): withdraw the key instead");
            Problem::new(StatusCode::CONFLICT, "limit-reached", "Limit reached", detail)
        }
        RevokeError::Unreadable => {
            let status = StatusCode::SERVICE_UNAVAILABLE;
            Problem::new(status, "access-unavailable", "Cannot check access", error.to_string())
        }
    })?;
    // The token's next request may come before the task that follows the cluster runs.
    if let Some(services) = &site.services {
        services.access.apply_revocations();
    }
    tracing::info!(peer = %call.peer, ?jti, "revoked a token");
    Ok(NoContent)
}
