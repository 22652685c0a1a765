//! Standby sessions: with `?standby=1` a WHEP session connects but gets no media, and is no viewer,
//! until `POST …/resume`. A player keeps one at a second node, for when its own fails.

use axum::response::{IntoResponse as _, Response};
use headwater_http::{Problem, params};
use headwater_media::{SessionId, StreamName};
use headwater_sfu::{Sfu, SfuError};
use http::{Method, StatusCode};

use crate::reply;
use crate::signalling::{Request, sfu_problem};

/// The last path segment of the URL that resumes a session.
pub(crate) const PATH: &str = "resume";
const METHODS: &str = "POST, OPTIONS";

pub(crate) fn is_requested(request: &Request) -> bool {
    params::flag(&request.parts, "standby")
}

/// A draining node still takes viewers, who may have no other, but no standby.
pub(crate) fn admit(request: &Request) -> Result<(), Problem> {
    let is_refused = is_requested(request) && request.context.is_draining();
    if is_refused { Err(sfu_problem(SfuError::ShuttingDown)) } else { Ok(()) }
}

pub(crate) fn set(request: &Request, sfu: &Sfu, session: SessionId, is_standby: bool) {
    sfu.set_standby(session, is_standby);
    request.context.sessions.set_standby(session, is_standby);
}

/// Handles `…/{session}/resume`.
pub(crate) async fn resume(
    request: &Request,
    stream: &StreamName,
    session: &str,
) -> Result<Response, Problem> {
    match request.parts.method {
        Method::OPTIONS => return Ok(reply::options(METHODS, None)),
        Method::POST => {}
        _ => return Err(reply::wrong_method(METHODS)),
    }
    let id = params::session(session)?;
    request.allow_session(stream, id).await?;
    set(request, &*request.sfu()?, id, false);
    Ok(StatusCode::NO_CONTENT.into_response())
}
