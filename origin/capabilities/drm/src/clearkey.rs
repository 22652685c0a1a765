//! `POST /drm/clearkey`: ClearKey licences (W3C Encrypted Media Extensions), for clients that may play.

use crate::DrmService;
use headwater_http::Problem;
use headwater_http::cors::{ANY_ORIGIN, preflight};
use headwater_http::errors;
use headwater_http::params;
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
use headwater_hls::packager::protection::Key;
use headwater_media::StreamName;
use http::StatusCode;
use http::header::CACHE_CONTROL;
use http::request::Parts;
use serde::{Deserialize, Serialize};

use crate::keys::KeyRequest;
use headwater_http::Peer;

const KEYS_MAX: usize = 8;
/// A key stays live for this long after its last segment has left `[media] window`.
const LIVE_MARGIN: Duration = Duration::from_secs(60);

pub(crate) fn router() -> Router<Arc<DrmService>> {
    Router::new().route("/drm/clearkey", post(respond).options(preflight))
}

#[derive(Deserialize)]
struct LicenceRequest {
    kids: Vec<String>,
}

#[derive(Serialize)]
struct Licence {
    keys: Vec<WebKey>,
    r#type: &'static str,
}

/// RFC 7517.
#[derive(Serialize, PartialEq)]
struct WebKey {
    kty: &'static str,
    kid: String,
    k: String,
}

impl WebKey {
    fn of(Key { encryption, .. }: &Key) -> Self {
        let [kid, k] =
            [encryption.id, encryption.key].map(|bytes| BASE64_URL_SAFE_NO_PAD.encode(bytes));
        Self { kty: "oct", kid, k }
    }
}

async fn respond(
    State(drm): State<Arc<DrmService>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
    body: Body,
) -> Response {
    let licence = licence(&drm, (peer, &parts), body).await;
    (ANY_ORIGIN, [(CACHE_CONTROL, "no-store")], licence.map(Json)).into_response()
}

async fn licence(
    drm: &DrmService,
    (peer, parts): (SocketAddr, &Parts),
    body: Body,
) -> Result<Licence, Problem> {
    let context = &drm.context;
    let text = context.body_text(body).await?;
    let ids = key_ids(&text).ok_or_else(|| {
        errors::malformed_body(format!(
            "send {{\"kids\": […]}} with 1 to {KEYS_MAX} key ids in base64url"
        ))
    })?;
    let streams: Vec<StreamName> = match params::query(parts, "stream") {
        Some(name) => vec![params::stream(&name)?],
        None => {
            context.cluster.view().borrow().owned_streams().map(|(name, _)| name.clone()).collect()
        }
    };
    let (http, mut keys, mut unasked) = (params::for_access(peer, parts), Vec::new(), Vec::new());
    for id in ids {
        let wanted =
            streams.iter().find_map(|stream| drm.keys.licensable(stream, &id, context.clock.now()));
        let wanted = wanted.ok_or_else(|| {
            let detail = "no stream has this key for ClearKey; for a recording or a static key, add ?stream=NAME";
            Problem::new(StatusCode::NOT_FOUND, "key-not-found", "Key not found", detail)
        })?;
        let is_of_live_stream = is_live(drm, &wanted, &id);
        let question =
            http.question(&context.access, Action::Play, Some(&wanted.stream), Protocol::Hls);
        context
            .access
            .authorize_licence(&question, is_of_live_stream)
            .await
            .map_err(|refusal| errors::refused(&refusal, http, &context.access))?;
        let key = drm.keys.get(&wanted).await.map_err(|why| {
            Problem::new(StatusCode::SERVICE_UNAVAILABLE, "key-unavailable", "Key unavailable", why)
                .retry_after(2)
        })?;
        keys.push(WebKey::of(&key));
        // hls.js asks with the id in whichever part it has appended last, but may wait for any other key
        // of its playlist.
        let needs_same_right = |other: &[u8; 16]| is_live(drm, &wanted, other) == is_of_live_stream;
        let others =
            drm.keys.neighbours(&wanted.stream, &id, context.clock.now(), needs_same_right).await;
        unasked.extend(others.iter().map(|other| WebKey::of(other)));
    }
    for key in unasked {
        if !keys.contains(&key) {
            keys.push(key);
        }
    }
    Ok(Licence { keys, r#type: "temporary" })
}

/// Whether players of the live stream may need the key. An older one opens only recordings.
fn is_live(drm: &DrmService, key: &KeyRequest, id: &[u8; 16]) -> bool {
    let context = &drm.context;
    let age_max = context.startup.media.window + LIVE_MARGIN;
    let oldest = context.clock.now().plus_micros(-(age_max.as_micros() as i64));
    // A broadcast keeps the `rotate` with which it began.
    let renditions =
        context.packager.get(&key.stream).map(|stream| stream.list()).unwrap_or_default();
    !drm.keys.ended_before(&key.stream, id, oldest)
        || renditions.iter().any(|rendition| rendition.version().keys().contains(id))
}

fn key_ids(body: &str) -> Option<Vec<[u8; 16]>> {
    let LicenceRequest { kids } = serde_json::from_str(body).ok()?;
    let decode =
        |id: &String| BASE64_URL_SAFE_NO_PAD.decode(id.trim_end_matches('=')).ok()?.try_into().ok();
    (1..=KEYS_MAX).contains(&kids.len()).then(|| kids.iter().map(decode).collect())?
}
