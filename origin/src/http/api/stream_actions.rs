//! Routes the requests below `/api/v1/streams/{stream}/-/`, but for thumbnails.

use std::sync::Arc;

use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::response::Response;
use headwater_access::Action;
use http::header::{ALLOW, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};

use super::cluster::shared_problem;
use super::{ad_breaks, json, recordings};
use crate::http::params::{self, PathParam};
use crate::http::server::Peer;
use crate::http::{App, NodeServices, Problem};
use crate::recordings::Command;
use crate::shared_map::{ChangeError, Unreadable};

pub(super) fn unreadable_problem(error: Unreadable) -> Problem {
    let status = StatusCode::SERVICE_UNAVAILABLE;
    Problem::new(status, "state-unreadable", "Stored state unreadable", error.to_string())
}

pub(super) fn change_problem(error: ChangeError) -> Problem {
    match error {
        ChangeError::Unreadable(error) => unreadable_problem(error),
        ChangeError::Cluster(error) => shared_problem(error),
    }
}

pub(super) async fn respond(
    State(app): State<Arc<App>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
    body: Body,
) -> Result<Response, Problem> {
    let path = params::path(path)?;
    let (name, rest) = path.split_once("/-/").unwrap_or((&path, ""));
    let (resource, id) = rest.split_once('/').unwrap_or((rest, ""));
    let methods = match (resource, id) {
        ("" | "thumbnail.jpg", _) => "GET,HEAD",
        ("interstitials", "") => "GET,HEAD,POST",
        ("interstitials", _) => "DELETE",
        ("record", "") => "POST,DELETE",
        ("record", "pause") | ("switch", "") => "POST",
        _ => "",
    };
    let services = parts.extensions.get::<Arc<NodeServices>>().filter(|_| !methods.is_empty());
    let services = services.ok_or_else(|| {
        Problem::new(
            StatusCode::NOT_FOUND,
            "not-found",
            "Not found",
            "a stream has thumbnail.jpg, interstitials, record, record/pause and switch",
        )
    })?;
    if !methods.split(',').any(|method| method == parts.method) {
        let wrong = Problem::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "method-not-allowed",
            "Wrong method",
            format!("use {methods}"),
        );
        return Err(wrong.with_header(ALLOW, HeaderValue::from_static(methods)));
    }
    app.allow(peer, &parts, if parts.method.is_safe() { Action::Look } else { Action::Admin })
        .await?;
    let stream = &params::stream(name)?;
    match (resource, &parts.method) {
        ("record", method) => {
            let command = if method == Method::DELETE {
                Command::Stop
            } else if id.is_empty() {
                Command::Start
            } else {
                Command::Pause
            };
            recordings::command(&app, services, stream, command).await
        }
        ("switch", _) => {
            let role = services.standbys.switch(stream).await.map_err(change_problem)?.ok_or_else(
                || {
                    Problem::new(
                        StatusCode::CONFLICT,
                        "no-standby",
                        "No standby",
                        "no publisher stands by for this stream",
                    )
                },
            )?;
            Ok(json(serde_json::json!({ "role": role })))
        }
        (_, &Method::POST) => ad_breaks::add(&app, services, stream, (&parts, body)).await,
        (_, &Method::DELETE) => ad_breaks::end(services, stream, id).await,
        _ => ad_breaks::list(services, stream),
    }
}
