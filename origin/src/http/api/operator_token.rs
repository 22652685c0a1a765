//! `POST /api/v1/streams/{stream}/-/operator-token`.

use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json, Scope};
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

use crate::http::Site;

/// Lets an operator watch a protected stream.
#[derive(Serialize, JsonSchema)]
struct OperatorToken {
    /// Plays this stream and its recordings, at any node.
    token: String,
    /// In Unix seconds.
    expires: u64,
}

pub(super) fn add(api: &mut Scope<'_, Site>) {
    let route = (Method::POST, "/api/v1/streams/{stream}/-/operator-token");
    let summary = "A token that plays the stream for five minutes";
    api.add(route, "createOperatorToken", summary, create);
}

async fn create(site: Arc<Site>, call: Call) -> Result<Json<OperatorToken>, Problem> {
    let stream = call.stream()?;
    let (token, expires) = site.app.access.operator_token(&stream).ok_or_else(|| {
        let (status, detail) = (StatusCode::SERVICE_UNAVAILABLE, "this node has no key for passes");
        Problem::new(status, "access-unavailable", "Cannot check access", detail)
    })?;
    tracing::info!(peer = %call.peer, %stream, "gave an operator a token to watch");
    Ok(Json(OperatorToken { token, expires }))
}
