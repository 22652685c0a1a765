//! The "Video Layer Selection" extension of WHEP: `GET …/layer` lists the layers, and `POST …/layer`
//! sets a preference.

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use headwater_http::Problem;
use headwater_http::errors;
use headwater_http::params;
use headwater_media::StreamName;
use http::{Method, StatusCode};

use crate::layers::Preference;
use crate::reply;
use crate::signalling::{JSON, Request, media_type};

/// The extension's `Link` relation.
const RELATION: &str = "urn:ietf:params:whep:ext:core:layer";
/// The last path segment of the extension's URL.
pub(crate) const PATH: &str = "layer";
const METHODS: &str = "GET, POST, OPTIONS";

/// The `Link` header value that advertises layer selection for the session at `location`.
pub(crate) fn link(location: &str) -> String {
    format!("<{location}/{PATH}>; rel=\"{RELATION}\"")
}

/// Handles `…/{session}/layer`.
pub(crate) async fn answer(
    request: &Request,
    stream: &StreamName,
    session: &str,
    body: Body,
) -> Result<Response, Problem> {
    match request.parts.method {
        Method::OPTIONS => return Ok(reply::options(METHODS, Some((reply::ACCEPT_POST, JSON)))),
        Method::GET | Method::POST => {}
        _ => return Err(reply::wrong_method(METHODS)),
    }
    let id = params::session(session)?;
    request.allow_session(stream, id).await?;
    let broadcast =
        request.context.streams.get(stream).ok_or_else(|| errors::no_such_stream(stream))?;
    let selector = request.service.sessions.selector(id).ok_or_else(|| {
        let detail = "the session has no video";
        Problem::new(StatusCode::NOT_FOUND, "layer-not-found", "Layer not found", detail)
    })?;
    if request.parts.method == Method::GET {
        return Ok(axum::Json(selector.describe(&selector.layers(&broadcast))).into_response());
    }
    media_type(&request.parts.headers, JSON)?;
    let text = request.text(body).await?;
    let preference: Preference = serde_json::from_str(&text).map_err(|error| {
        let detail = format!("send a JSON object such as {{\"maxHeight\": 720}} or {{\"rid\": \"video-360p\"}}: {error}");
        errors::malformed_body(detail)
    })?;
    selector.set_preference(preference, &broadcast)?;
    Ok(StatusCode::OK.into_response())
}
