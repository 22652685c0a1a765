//! What players tell the node besides their requests: CMCD events, and questions to the steering server.

use headwater_http::cors::{ANY_ORIGIN, preflight};
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Extension, Json, Router};
use headwater_access::{Action, Protocol};
use http::StatusCode;
use http::header::CACHE_CONTROL;
use http::request::Parts;

use super::params::{self, PathParam};
use super::server::Peer;
use super::{App, NodeServices, Problem, body, errors};
use crate::quality::Report;
use crate::steering::Question;

/// Reports that are read from one request.
const REPORTS_MAX: usize = 100;

pub(super) fn router() -> Router<Arc<App>> {
    Router::new()
        .route("/cmcd/{*stream}", post(take_events).options(preflight))
        .route("/steering.json", get(steer))
}

async fn take_events(
    State(app): State<Arc<App>>,
    Extension(services): Extension<Arc<NodeServices>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
    body: Body,
) -> Response {
    let take = async {
        let (stream, http) =
            (params::stream(&params::path(path)?)?, params::for_access(peer, &parts));
        let question = http.question(&app.access, Action::Play, Some(&stream), Protocol::Hls);
        app.access
            .authorize(&question)
            .await
            .map_err(|it| errors::refused(&it, http, &app.access))?;
        let text = body::text(body, app.config.values().limits.http_body_timeout).await?;
        let reports: Vec<_> =
            text.lines().take(REPORTS_MAX).filter_map(|line| Report::parse([line])).collect();
        if reports.is_empty() {
            let detail = "expected CMCD as text, one report per line, each with its sid";
            return Err(Problem::new(
                StatusCode::BAD_REQUEST,
                "invalid-request",
                "Invalid request",
                detail,
            ));
        }
        reports.iter().for_each(|report| services.monitor.quality.take(&stream, report));
        Ok(StatusCode::NO_CONTENT)
    };
    (ANY_ORIGIN, take.await).into_response()
}

async fn steer(Extension(services): Extension<Arc<NodeServices>>, parts: Parts) -> Response {
    let query = |name: &str| params::query(&parts, name);
    // DASH players list all that they have used since their last request.
    let reported = |name: &str| {
        let value = query(&format!("_HLS_{name}")).or_else(|| query(&format!("_DASH_{name}")))?;
        Some(value.rsplit(',').next()?.trim_matches('"').to_owned())
    };
    let question = Question {
        is_dash: query("for").is_some_and(|format| format == "dash"),
        seed: query("seed")
            .and_then(|seed| seed.parse().ok())
            .unwrap_or_else(|| RandomState::new().hash_one(0)),
        sent_to: query("sent"),
        current: reported("pathway"),
        throughput: reported("throughput").and_then(|bits| bits.parse().ok()),
    };
    let manifest = services.steering.answer(services.reloader.current().extended(), &question);
    let off = || {
        Problem::new(
            StatusCode::NOT_FOUND,
            "not-found",
            "Not found",
            "content steering is off: set [steering] url",
        )
    };
    (ANY_ORIGIN, [(CACHE_CONTROL, "no-store")], manifest.map(Json).ok_or_else(off)).into_response()
}
