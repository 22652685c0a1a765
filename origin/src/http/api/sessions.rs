//! `/api/v1/sessions`.

use std::sync::Arc;

use headwater_http::api::{Call, Json, NoContent, Parameter, Scope};
use headwater_http::{Problem, errors, params};
use http::Method;
use schemars::JsonSchema;
use serde::Serialize;

use super::view::SessionView;
use crate::http::Site;

const STREAM: Parameter<String> = Parameter::new("stream", "Only the sessions of this stream");
const LIMIT: Parameter<usize> = Parameter::new("limit", "The most to return; by default 1,000");
const SESSION: Parameter<String> = Parameter::new("session", "The session's whole `id`");
const LIMIT_DEFAULT: usize = 1_000;

pub(super) fn add(api: &mut Scope<'_, Site>) {
    let summary = "Sessions of publishers and viewers, oldest first";
    api.add((Method::GET, "/api/v1/sessions"), "listSessions", summary, list)
        .parameter(&STREAM)
        .parameter(&LIMIT);
    api.add(
        (Method::DELETE, "/api/v1/sessions/{session}"),
        "endSession",
        "Ends a session on any node",
        kick,
    )
    .parameter(&SESSION)
    .fails(&[404]);
}

#[derive(Serialize, JsonSchema)]
struct SessionList {
    sessions: Vec<ListedSession>,
    /// The count before the limit is applied.
    total: usize,
}

#[derive(Serialize, JsonSchema)]
struct ListedSession {
    #[serde(flatten)]
    session: SessionView,
    /// The token's `sub` or the user's name; only for operators.
    #[serde(skip_serializing_if = "Option::is_none")]
    subject: Option<String>,
    /// Whether it is a viewer's idle second session, which is no viewer itself.
    standby: bool,
}

async fn list(site: Arc<Site>, call: Call) -> Result<Json<SessionList>, Problem> {
    let (limit, wanted) =
        (call.query(&LIMIT)?.unwrap_or(LIMIT_DEFAULT), call.query_stream(&STREAM)?);
    let mut all = site.app.sessions.list();
    all.retain(|session| wanted.as_ref().is_none_or(|name| session.info.stream == *name));
    let total = all.len();
    let sessions = all.into_iter().take(limit).map(|session| ListedSession {
        subject: site.app.sessions.subject(session.id).filter(|_| call.is_operator()),
        standby: site.app.sessions.is_standby(session.id),
        session: SessionView::of(session, call.is_operator()),
    });
    Ok(Json(SessionList { sessions: sessions.collect(), total }))
}

async fn kick(site: Arc<Site>, call: Call) -> Result<NoContent, Problem> {
    let id = params::session(&call.name("session").map_err(|_| errors::no_such_session())?)?;
    super::kick::end(&site.context, &call, id).await?;
    tracing::info!(session = %id, peer = %call.peer, "kicked through the API");
    Ok(NoContent)
}
