//! `/rooms/{stream}`: a WebSocket, or `POST` for one message and `/-/events` to listen.
//! Below it are a sale's pages and catalogue.

mod answers;
mod caller;
mod listening;
mod pulse;
mod sale;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::body::Body;
use axum::extract::ws::WebSocketUpgrade;
use axum::extract::{FromRequestParts as _, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Router};
use headwater_access::request::HttpRequest;
use headwater_access::{Action, Protocol};
use headwater_context::Context;
use headwater_http::cors::{ANY_ORIGIN, preflight};
use headwater_http::params::{self, PathParam};
use headwater_http::{Peer, Problem, errors};
use headwater_media::StreamName;
use http::StatusCode;
use http::request::Parts;

use self::caller::Caller;
use self::listening::Listening;
use crate::feed::Lots;
use crate::hub::{Listener, Visitor};
use crate::message::Refused;
use crate::service::RoomService;

pub(crate) fn router() -> Router<Arc<RoomService>> {
    Router::new().route("/rooms/{*stream}", get(listen).post(send).options(preflight))
}

/// A request to a room.
pub(crate) struct Visit<'a> {
    context: &'a Context,
    rooms: &'a RoomService,
    parts: &'a Parts,
    http: HttpRequest<'a>,
    caller: Caller,
}

impl<'a> Visit<'a> {
    pub(crate) fn new(
        rooms: &'a RoomService,
        (peer, parts): (SocketAddr, &'a Parts),
        room: StreamName,
    ) -> Self {
        let (context, http) = (&*rooms.context, params::for_access(peer, parts));
        let question = http.question(&context.access, Action::Play, Some(&room), Protocol::Room);
        let caller = Caller { room, question, name: params::query(parts, "name") };
        Self { context, rooms, parts, http, caller }
    }

    /// Decides a single request.
    pub(crate) async fn authorize(&self) -> Result<Visitor, Problem> {
        let grant = self.context.access.authorize(&self.caller.question).await;
        let grant =
            grant.map_err(|refusal| errors::refused(&refusal, self.http, &self.context.access))?;
        Ok(self.caller.visitor(self.rooms, &grant)?)
    }

    /// Whether a client without credentials may listen. A refusal is not counted against it.
    pub(crate) fn is_open_to_strangers(&self) -> bool {
        self.context.access.needs_no_credentials(&self.caller.question)
    }

    pub(crate) fn has_credentials(&self) -> bool {
        !self.caller.question.credentials.is_empty()
    }

    /// Whether it has credentials other than an operator's token, which may not allow to listen.
    pub(crate) fn may_name_a_clerk(&self) -> bool {
        self.has_credentials() && !self.caller.question.credentials.claims_admin()
    }

    /// Opens a session that listens.
    async fn listen(&self, rooms: &Arc<RoomService>) -> Result<Listening, Problem> {
        let ticket = self.context.access.admit(self.caller.question.clone()).await;
        let ticket =
            ticket.map_err(|refusal| errors::refused(&refusal, self.http, &self.context.access))?;
        if self.context.closing.is_cancelled() {
            let detail = "this node is shutting down: use another";
            return Err(Problem::new(
                StatusCode::SERVICE_UNAVAILABLE,
                "shutting-down",
                "Shutting down",
                detail,
            ));
        }
        let resumed = self
            .parts
            .headers
            .get("last-event-id")
            .and_then(|value| value.to_str().ok())
            .map(str::to_owned);
        let after =
            resumed.or_else(|| params::query(self.parts, "after")).filter(|text| !text.is_empty());
        let after = after
            .map(|text| text.parse())
            .transpose()
            .map_err(|why| Refused::invalid(format!("after: {why}")))?;
        let visitor = self.caller.visitor(rooms, ticket.grant())?;
        let first_lots = match params::query(self.parts, "lots").as_deref() {
            None | Some("") => Lots::Open,
            Some("current") => Lots::Current,
            Some(_) => return Err(Refused::invalid("`lots` must be `current`, or left out").into()),
        };
        let mut listener = Listener::for_visitor(&rooms.hub, &visitor, after)
            .map_err(|denial| errors::limit_reached(denial.to_string(), 5))?;
        listener.first_lots = first_lots;
        let caller = Arc::new(self.caller.of_session(ticket.session()));
        Ok(Listening {
            rooms: Arc::clone(rooms),
            listener,
            caller,
            visitor: Arc::new(visitor),
            ticket,
        })
    }
}

async fn listen(
    State(rooms): State<Arc<RoomService>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    mut parts: Parts,
) -> Response {
    let upgrade = WebSocketUpgrade::from_request_parts(&mut parts, &()).await;
    let respond = async {
        let path = params::path(path)?;
        if path == "-/keys" {
            return sale::keys(&rooms).await;
        }
        let (room, resource) = params::stream_and_session(&path)?;
        let visit = Visit::new(&rooms, (peer, &parts), room);
        if let Some(resource) = resource.filter(|resource| *resource != "events") {
            return visit.read(resource).await;
        }
        let listening = visit.listen(&rooms).await?;
        match upgrade {
            _ if resource.is_some() => Ok(listening.into_events()),
            Ok(upgrade) => Ok(listening.into_socket(upgrade)),
            Err(_) => {
                let detail = format!(
                    "open a WebSocket here, or GET /rooms/{path}/-/events; a proxy must pass Upgrade on"
                );
                Err(Problem::new(
                    StatusCode::UPGRADE_REQUIRED,
                    "upgrade-required",
                    "WebSocket needed",
                    detail,
                ))
            }
        }
    };
    (ANY_ORIGIN, respond.await).into_response()
}

async fn send(
    State(rooms): State<Arc<RoomService>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
    body: Body,
) -> Response {
    let respond = async {
        let room = params::stream(&params::path(path)?)?;
        let visitor = Visit::new(&rooms, (peer, &parts), room).authorize().await?;
        let text = rooms.context.body_text(body).await?;
        let answer = rooms.hub.intake.handle(&visitor, &text, None).await;
        Ok::<_, Problem>(answers::response(&answer))
    };
    (ANY_ORIGIN, respond.await).into_response()
}
