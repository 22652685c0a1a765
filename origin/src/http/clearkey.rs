//! `POST /drm/clearkey`: ClearKey licences (W3C Encrypted Media Extensions), for clients that may play.

use headwater_http::cors::{ANY_ORIGIN, preflight};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Extension, Json, Router};
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use headwater_access::{Action, Protocol};
use headwater_media::StreamName;
use http::StatusCode;
use http::header::CACHE_CONTROL;
use http::request::Parts;
use serde::Deserialize;
use serde_json::{Value, json};

use super::server::Peer;
use super::{App, NodeServices, Problem, body, errors, params};
use crate::drm::KeyRequest;

const KEYS_MAX: usize = 8;
/// A key stays live for this long after its last segment has left `[media] window`.
const LIVE_MARGIN: Duration = Duration::from_secs(60);

pub(super) fn router() -> Router<Arc<App>> {
    Router::new().route("/drm/clearkey", post(respond).options(preflight))
}

#[derive(Deserialize)]
struct LicenceRequest {
    kids: Vec<String>,
}

async fn respond(
    State(app): State<Arc<App>>,
    Extension(services): Extension<Arc<NodeServices>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
    body: Body,
) -> Response {
    let licence = licence(&app, &services, (peer, &parts), body).await;
    (ANY_ORIGIN, [(CACHE_CONTROL, "no-store")], licence.map(Json)).into_response()
}

async fn licence(
    app: &App,
    services: &NodeServices,
    (peer, parts): (SocketAddr, &Parts),
    body: Body,
) -> Result<Value, Problem> {
    let text = body::text(body, app.config.values().limits.http_body_timeout).await?;
    let ids = key_ids(&text).ok_or_else(|| {
        errors::malformed_body(format!(
            "send {{\"kids\": […]}} with 1 to {KEYS_MAX} key ids in base64url"
        ))
    })?;
    let streams: Vec<StreamName> = match params::query(parts, "stream") {
        Some(name) => vec![params::stream(&name)?],
        None => app.cluster.view().borrow().owned_streams().map(|(name, _)| name.clone()).collect(),
    };
    let (http, mut keys) = (params::for_access(peer, parts), Vec::new());
    for id in ids {
        let wanted = streams
            .iter()
            .find_map(|stream| services.keys.licensable(stream, &id, app.clock.now()));
        let wanted = wanted.ok_or_else(|| {
            let detail = "no stream has this key for ClearKey; for a recording or a static key, add ?stream=NAME";
            Problem::new(StatusCode::NOT_FOUND, "key-not-found", "Key not found", detail)
        })?;
        let question =
            http.question(&app.access, Action::Play, Some(&wanted.stream), Protocol::Hls);
        app.access
            .authorize_licence(&question, is_live(app, services, &wanted, &id))
            .await
            .map_err(|it| errors::refused(&it, http, &app.access))?;
        let key = services.keys.get(&wanted).await.map_err(|why| {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, "key-unavailable", "Key unavailable", why)
                .retry_after(2)
        })?;
        let [id, key] = [id, key.encryption.key].map(|bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes));
        keys.push(json!({ "kty": "oct", "kid": id, "k": key }));
    }
    Ok(json!({ "keys": keys, "type": "temporary" }))
}

/// Whether players of the live stream may need the key. An older one opens only recordings.
fn is_live(app: &App, services: &NodeServices, key: &KeyRequest, id: &[u8; 16]) -> bool {
    let age_max = app.config.values().media.window + LIVE_MARGIN;
    let oldest = app.clock.now().plus_micros(-(age_max.as_micros() as i64));
    // A broadcast keeps the `rotate` with which it began.
    let renditions = app.packager.get(&key.stream).map(|stream| stream.list()).unwrap_or_default();
    !services.keys.ended_before(&key.stream, id, oldest)
        || renditions.iter().any(|it| it.version().keys().contains(id))
}

fn key_ids(body: &str) -> Option<Vec<[u8; 16]>> {
    let LicenceRequest { kids } = serde_json::from_str(body).ok()?;
    let decode =
        |id: &String| BASE64_URL_SAFE_NO_PAD.decode(id.trim_end_matches('=')).ok()?.try_into().ok();
    (1..=KEYS_MAX).contains(&kids.len()).then(|| kids.iter().map(decode).collect())?
}
