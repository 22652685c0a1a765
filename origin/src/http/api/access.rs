//! Revokes tokens and reloads the configuration.

use std::sync::Arc;

use axum::response::Response;
use axum::routing::{delete, post};
use axum::{Extension, Router};
use headwater_access::{TokenId, signing};
use headwater_cluster::cluster::SharedError;
use http::StatusCode;
use http::request::Parts;

use super::cluster::proposal_problem;
use super::{Operator, invalid, json};
use crate::access::revocations::{self, RevokeError};
use crate::http::params::PathParam;
use crate::http::{App, NodeServices, Problem, params};

/// A revocation outlasts the token by this many seconds, since the nodes' clocks may differ.
const CLOCK_MARGIN: u64 = 3_600;

pub(super) fn router() -> Router<Arc<App>> {
    Router::new()
        .route("/api/v1/tokens/{jti}", delete(revoke))
        .route("/api/v1/node/reload", post(reload))
}

async fn revoke(
    Operator { app, peer }: Operator,
    path: PathParam,
    parts: Parts,
) -> Result<StatusCode, Problem> {
    let jti = path.map_err(|_| invalid("the token's id is not UTF-8".into()))?.0;
    if signing::find_token(&jti).is_some() {
        return Err(invalid("this is a whole token: send its jti claim".into()));
    }
    let expires: Option<u64> =
        params::number(&parts, "expires", "the token's exp, in Unix seconds")?;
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
    tracing::info!(%peer, ?jti, "revoked a token");
    Ok(StatusCode::NO_CONTENT)
}

async fn reload(
    _: Operator,
    Extension(services): Extension<Arc<NodeServices>>,
) -> Result<Response, Problem> {
    let keys = Arc::clone(&services.reloader).reload().await.map_err(|error| {
        let detail = format!("the old configuration stays in use: {error:#}");
        Problem::new(
            StatusCode::UNPROCESSABLE_ENTITY,
            "invalid-config",
            "Invalid configuration",
            detail,
        )
    })?;
    Ok(json(serde_json::json!({ "needs_restart": keys })))
}
