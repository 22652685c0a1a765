//! The built-in pages, the player library, and ACME's challenge.

use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::get;
use axum::{Extension, Router};
use headwater_access::{Action, Protocol};
use headwater_http::api::Json;
use headwater_http::cors::ANY_ORIGIN;
use headwater_http::params::{self, PathParam};
use headwater_http::{Peer, Problem, errors};
use http::header::{CONTENT_SECURITY_POLICY, HeaderValue};
use http::request::Parts;
use http::{HeaderMap, Uri};

use super::Site;
use super::api::page_status;
use crate::assets;

pub(super) fn router() -> Router<Arc<Site>> {
    Router::new()
        .route("/", get(page))
        .route("/recordings", get(page))
        .route("/publish/{*stream}", get(stream_page))
        .route("/play/{*stream}", get(stream_page))
        .route("/embed/{*stream}", get(embed))
        .route("/check/{*stream}", get(stream_page))
        .route("/examples/{*page}", get(page))
        .route("/sdk/headwater.js", get(page))
        .route("/sdk/sports.js", get(page))
        .route("/sdk/vendors.js", get(page))
        .route("/sdk/publisher.js", get(page))
        .route("/sdk/headwater.d.ts", get(page))
        .route("/assets/{*file}", get(page))
        .route("/favicon.ico", get(page))
        .route("/.well-known/acme-challenge/{token}", get(acme_challenge))
}

/// A page whose path contains a stream name, or what it polls. That allows cross-origin requests,
/// since pages fail over to other nodes.
async fn stream_page(
    State(site): State<Arc<Site>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
) -> Result<Response, Problem> {
    let (name, caller) = (params::path(path)?, (peer, &parts));
    if let Some(name) = name.strip_suffix("/-/status") {
        let action =
            if parts.uri.path().starts_with("/publish/") { Action::Publish } else { Action::Play };
        let status = page_status::get(&site, caller, action, &params::stream(name)?).await;
        return Ok((ANY_ORIGIN, status).into_response());
    }
    if let Some((name, named)) = name.strip_suffix("/-/breaks").zip(site.named()) {
        let (stream, after) = (params::stream(name)?, params::query(&parts, "after"));
        let breaks = async {
            site.context.authorize(caller, Action::Play, &stream, Protocol::WebRtc).await?;
            named.ads.watch(&stream, after.as_deref()).await.map(Json)
        };
        return Ok((ANY_ORIGIN, breaks.await).into_response());
    }
    params::stream(name.strip_suffix('/').unwrap_or(&name))?;
    page(parts.uri, parts.headers).await
}

/// The player alone, for other sites' iframes.
async fn embed(
    site: State<Arc<Site>>,
    peer: Extension<Peer>,
    path: PathParam,
    parts: Parts,
) -> Result<Response, Problem> {
    let policy = assets::embedding_policy(&site.context.config().play.frame_ancestors);
    let mut response = stream_page(site, peer, path, parts).await?;
    if let Ok(policy) = HeaderValue::try_from(policy) {
        response.headers_mut().insert(CONTENT_SECURITY_POLICY, policy);
    }
    Ok(response)
}

/// ACME's `http-01` challenge.
async fn acme_challenge(
    State(site): State<Arc<Site>>,
    token: PathParam,
    uri: Uri,
) -> Result<String, Problem> {
    let answer = || site.services.as_ref()?.certificates.first()?.http_challenge(&token.ok()?);
    answer().ok_or_else(|| not_found(&uri))
}

async fn page(uri: Uri, headers: HeaderMap) -> Result<Response, Problem> {
    let Some(asset) = assets::find(uri.path()) else { return Err(not_found(&uri)) };
    Ok(assets::respond(asset, &headers).map(Body::from))
}

pub(super) fn not_found(uri: &Uri) -> Problem {
    errors::not_found(format!("there is nothing at {}", uri.path()))
}
