//! What players tell the node besides their requests: CMCD events, and questions to the steering server.

use crate::Observer;
use headwater_http::cors::{ANY_ORIGIN, preflight};
use headwater_http::errors;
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

use crate::quality::Report;
use crate::steering::Question;
use headwater_http::Peer;
use headwater_http::params::{self, PathParam};

/// Reports that are read from one request.
const REPORTS_MAX: usize = 100;

pub(crate) fn router() -> Router<Arc<Observer>> {
    Router::new()
        .route("/cmcd/{*stream}", post(take_events).options(preflight))
        .route("/steering.json", get(steer))
}

async fn take_events(
    State(observer): State<Arc<Observer>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
    body: Body,
) -> Response {
    let take = async {
        let (context, stream) = (&observer.context, params::stream(&params::path(path)?)?);
        context.authorize((peer, &parts), Action::Play, &stream, Protocol::Hls).await?;
        let text = context.body_text(body).await?;
        let reports: Vec<_> =
            text.lines().take(REPORTS_MAX).filter_map(|line| Report::parse([line])).collect();
        if reports.is_empty() {
            let detail = "expected CMCD as text, one report per line, each with its sid";
            return Err(errors::invalid(detail));
        }
        reports.iter().for_each(|report| observer.monitor.quality.take(&stream, report));
        Ok(StatusCode::NO_CONTENT)
    };
    (ANY_ORIGIN, take.await).into_response()
}

async fn steer(State(observer): State<Arc<Observer>>, parts: Parts) -> Response {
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
    let manifest = observer.steering.answer(&observer.context.config(), &question);
    let off = || errors::not_found("content steering is off: set [steering] url");
    (ANY_ORIGIN, [(CACHE_CONTROL, "no-store")], manifest.map(Json).ok_or_else(off)).into_response()
}
