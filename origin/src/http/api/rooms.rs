//! `/api/v1/rooms/{stream}`: a room's state and log, its lots and polls, moderation, and its deletion.

use headwater_http::cors::{ANY_ORIGIN, preflight};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::State;
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get};
use axum::{Extension, Router};
use futures_util::{StreamExt as _, stream};
use headwater_access::{Action as Right, Grant};
use headwater_media::StreamName;
use headwater_room::hub::{Hub, LogReader, Summary};
use headwater_room::message::{NAME_MAX, Refused, TEXT_MAX, integer, text};
use headwater_room::rules::{Action, LotTerms, Product};
use http::header::{ALLOW, CACHE_CONTROL, CONTENT_LENGTH, CONTENT_TYPE, HeaderValue};
use http::request::Parts;
use http::{Method, StatusCode};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::{json, request};
use crate::ads::is_web_url;
use crate::config::{Input, Value as _};
use crate::http::params::{self, PathParam};
use crate::http::rooms::{Visit, problem};
use crate::http::server::Peer;
use crate::http::{App, NodeServices, Problem};

const CHOICES: std::ops::RangeInclusive<usize> = 2..=20;
/// So much of a log is read before the answer begins, so that damage in it gets a status and a reason.
const READ_FIRST_BYTES: usize = 2 << 20;
const LIST_MAX: usize = 1_000;
const SUBJECT_MAX: usize = 256;
/// A smaller time or duration was meant as seconds.
const TIME_MIN: u64 = 100_000_000_000;
const DURATION_MIN_MS: u64 = 100;
const DURATION_MAX: Duration = Duration::from_secs(86_400);

pub(super) fn router() -> Router<Arc<App>> {
    Router::new().route("/api/v1/rooms", get(list)).route("/api/v1/rooms/{*stream}", any(respond))
}

/// How much of a room a caller may read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Sight {
    /// An operator, or a holder of the right `api`.
    All,
    /// Anybody on an open node: what a listener gets, of the rooms that need no credentials.
    Stranger,
}

impl Sight {
    fn of(grant: &Grant) -> Self {
        if grant.is_anonymous() && !grant.is_admin() { Self::Stranger } else { Self::All }
    }
}

/// `GET /api/v1/rooms`.
#[derive(Serialize)]
struct RoomList {
    /// By name.
    rooms: Vec<Summary>,
    /// `?after=` for the next page; null on the last.
    next: Option<String>,
}

fn unavailable(why: impl ToString) -> Problem {
    problem(&Refused::new(Refused::UNAVAILABLE, why.to_string())).retry_after(1)
}

async fn list(
    State(app): State<Arc<App>>,
    Extension(services): Extension<Arc<NodeServices>>,
    Extension(Peer(peer)): Extension<Peer>,
    parts: Parts,
) -> Result<Response, Problem> {
    let sight = Sight::of(&app.allow(peer, &parts, Right::Look).await?);
    let limit = params::number::<NonZeroUsize>(&parts, "limit", "a whole number from 1")?;
    let limit = limit.map_or(LIST_MAX, |limit| limit.get().min(LIST_MAX));
    let is_visible = |summary: &Summary| {
        let visit = |room| Visit::new(&app, &services, (peer, &parts), room);
        sight == Sight::All
            || StreamName::parse(&summary.room).is_ok_and(|room| visit(room).is_open_to_strangers())
    };
    let (mut rooms, mut after) = (Vec::new(), params::query(&parts, "after").unwrap_or_default());
    // One more than the page shows whether another follows.
    while rooms.len() <= limit {
        let page = services.rooms.hub.list(&after, LIST_MAX).await.map_err(unavailable)?;
        let Some(last) = page.last() else { break };
        after.clone_from(&last.room);
        rooms.extend(page.into_iter().filter(is_visible));
    }
    let next = rooms.get(limit).and(rooms.get(limit - 1)).map(|last| last.room.clone());
    rooms.truncate(limit);
    Ok(json(RoomList { rooms, next }))
}

/// What follows `/-/`.
enum Resource<'a> {
    State,
    Log,
    Lot(&'a str),
    LotClosing(&'a str),
    Poll(&'a str),
    PollClosing(&'a str),
    Message(&'a str),
    Ban(&'a str),
    SlowMode,
    Product,
}

impl<'a> Resource<'a> {
    fn parse(path: &'a str) -> Option<Self> {
        Some(match path.split_once('/').unwrap_or((path, "")) {
            ("", _) => Self::State,
            ("log", "") => Self::Log,
            ("slow-mode", "") => Self::SlowMode,
            ("product", "") => Self::Product,
            ("lots", lot) => lot.strip_suffix("/close").map_or(Self::Lot(lot), Self::LotClosing),
            ("polls", poll) => {
                poll.strip_suffix("/close").map_or(Self::Poll(poll), Self::PollClosing)
            }
            ("messages", cursor) => Self::Message(cursor),
            ("bans", subject) => Self::Ban(subject),
            _ => return None,
        })
    }

    fn methods(&self) -> &'static str {
        match self {
            Self::State => "GET, HEAD, DELETE",
            Self::Log => "GET, HEAD",
            Self::Lot(_) | Self::Poll(_) | Self::SlowMode => "PUT",
            Self::LotClosing(_) | Self::PollClosing(_) => "POST",
            Self::Message(_) => "DELETE",
            Self::Ban(_) | Self::Product => "PUT, DELETE",
        }
    }

    fn is_moderation(&self) -> bool {
        matches!(self, Self::Message(_) | Self::Ban(_) | Self::SlowMode)
    }
}

async fn respond(
    State(app): State<Arc<App>>,
    Extension(services): Extension<Arc<NodeServices>>,
    Extension(Peer(peer)): Extension<Peer>,
    path: PathParam,
    parts: Parts,
    body: Body,
) -> Result<Response, Problem> {
    if parts.method == Method::OPTIONS {
        return Ok(preflight().await);
    }
    let path = params::path(path)?;
    let (room, rest) = path.split_once("/-/").unwrap_or((&path, ""));
    let room = params::stream(room)?;
    let unknown = "a room has log, lots/{lot}, polls/{poll}, messages/{cursor}, bans/{subject}, slow-mode and product";
    let resource =
        Resource::parse(rest).ok_or_else(|| problem(&Refused::new("not-found", unknown)))?;
    let methods = resource.methods();
    if !methods.split(", ").any(|method| method == parts.method) {
        let wrong = Problem::new(
            StatusCode::METHOD_NOT_ALLOWED,
            "method-not-allowed",
            "Wrong method",
            format!("use {methods}"),
        );
        return Err(wrong.with_header(ALLOW, HeaderValue::from_static(methods)));
    }
    let act = async {
        let sight = authorize(&app, &services, (peer, &parts), &room, &resource).await?;
        act(&app, &services.rooms.hub, (&parts, body), (&room, sight), &resource).await
    };
    // Moderators work from the customer's pages.
    Ok((resource.is_moderation().then_some(ANY_ORIGIN), act.await).into_response())
}

async fn authorize(
    app: &App,
    services: &NodeServices,
    (peer, parts): (SocketAddr, &Parts),
    room: &StreamName,
    resource: &Resource<'_>,
) -> Result<Sight, Problem> {
    let right = if parts.method.is_safe() { Right::Look } else { Right::Admin };
    let visit = Visit::new(app, services, (peer, parts), room.clone());
    let refused = match app.allow(peer, parts, right).await.map(|grant| Sight::of(&grant)) {
        Ok(Sight::Stranger) if matches!(resource, Resource::Log) => {
            let detail = "a room's log names its bidders, voters and bans: read it on the node's \
                          machine, or with the right `api`";
            return Err(problem(&Refused::new("not-allowed", detail)));
        }
        Ok(Sight::Stranger) => return visit.authorize().await.map(|_| Sight::Stranger),
        Ok(Sight::All) => return Ok(Sight::All),
        Err(refused) => refused,
    };
    let may_moderate = async || visit.authorize().await.is_ok_and(|client| client.rights.moderate);
    if resource.is_moderation() && refused.status() == StatusCode::FORBIDDEN && may_moderate().await
    {
        return Ok(Sight::All);
    }
    Err(refused)
}

async fn act(
    app: &App,
    hub: &Arc<Hub>,
    (parts, body): (&Parts, Body),
    (room, sight): (&StreamName, Sight),
    resource: &Resource<'_>,
) -> Result<Response, Problem> {
    let name = |name: &str, what| text(&name.into(), what, NAME_MAX);
    let action = match *resource {
        Resource::State if parts.method == Method::DELETE => {
            hub.delete_room(room, params::flag(parts, "force")).await.map_err(|it| problem(&it))?;
            tracing::info!(%room, "deleted a room by API request");
            return Ok(StatusCode::NO_CONTENT.into_response());
        }
        Resource::State => {
            let (mut state, _) = hub.describe(room).await.map_err(unavailable)?;
            if let Some(members) = state.as_object_mut().filter(|_| sight == Sight::Stranger) {
                members.remove("bans");
            }
            return Ok(json(state));
        }
        Resource::Log => return log(hub.export_log(room).await.map_err(unavailable)?).await,
        Resource::Message(cursor) => {
            let only_chat = |_| {
                Refused::invalid(
                    "name a chat message or question by its `cursor`; entries of the log cannot be deleted",
                )
            };
            let deleted = async { hub.delete(room, cursor.parse().map_err(only_chat)?).await };
            return deleted
                .await
                .map(|()| StatusCode::NO_CONTENT.into_response())
                .map_err(|it| problem(&it));
        }
        Resource::Lot(lot) => {
            let terms = request::<LotBody>(app, parts, body).await?.terms();
            name(lot, "lot").and_then(|lot| Ok(Action::PutLot { lot, terms: terms? }))
        }
        Resource::Poll(poll) => {
            let body = request::<PollBody>(app, parts, body).await?;
            name(poll, "poll").and_then(|poll| body.action(poll))
        }
        Resource::LotClosing(lot) => name(lot, "lot").map(|lot| Action::CloseLot { lot }),
        Resource::PollClosing(poll) => name(poll, "poll").map(|poll| Action::ClosePoll { poll }),
        Resource::Ban(subject) => text(&subject.into(), "subject", SUBJECT_MAX)
            .map(|subject| Action::Ban { subject, banned: parts.method == Method::PUT }),
        Resource::Product if parts.method == Method::DELETE => {
            Ok(Action::ShowProduct { product: None })
        }
        Resource::Product => request::<ProductBody>(app, parts, body).await?.action(),
        Resource::SlowMode => {
            let SlowModeBody { interval } = request(app, parts, body).await?;
            duration(&interval, "interval").map(|interval_ms| Action::SlowMode { interval_ms })
        }
    };
    let receipt =
        async { hub.perform(room, "", action?).await }.await.map_err(|it| problem(&it))?;
    receipt
        .outcome
        .map_err(|refusal| problem(&Refused::new(refusal.reason(), refusal.to_string())))?;
    Ok(json(receipt.describe()))
}

/// If entries are missing beyond the part that is read first, the response breaks off short of its length.
async fn log(mut reader: LogReader) -> Result<Response, Problem> {
    let size = reader.remaining();
    let mut first = Vec::new();
    while first.len() < READ_FIRST_BYTES
        && let Some(entries) = reader.next().await.map_err(unavailable)?
    {
        first.extend(entries);
    }
    let rest = stream::try_unfold(reader, |mut reader| async move {
        let next = reader.next().await;
        let next = next.inspect_err(|error| tracing::warn!(%error, "cannot export a room's log"));
        next.map(|chunk| chunk.map(|chunk| (chunk, reader)))
    });
    let body = Body::from_stream(stream::iter([Ok(first)]).chain(rest));
    let headers = [(CONTENT_TYPE, "application/x-ndjson"), (CACHE_CONTROL, "no-store")];
    Ok((headers, [(CONTENT_LENGTH, size)], body).into_response())
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct LotBody {
    opens_at: Option<Value>,
    closes_at: Option<Value>,
    start: Option<Value>,
    increment: Option<Value>,
    extend_by: Option<Value>,
    title: Option<Value>,
    currency: Option<String>,
}

impl LotBody {
    fn terms(self) -> Result<LotTerms, Refused> {
        Ok(LotTerms {
            opens_at: self.opens_at.map(|it| time(&it, "opens_at")).transpose()?,
            closes_at: self.closes_at.map(|it| time(&it, "closes_at")).transpose()?,
            start: self.start.map_or(Ok(0), |it| integer(&it, "start"))?,
            increment: self.increment.map_or(Ok(1), |it| integer(&it, "increment"))?,
            extend_by_ms: self.extend_by.map_or(Ok(0), |it| duration(&it, "extend_by"))?,
            title: self.title.map(|it| text(&it, "title", TEXT_MAX)).transpose()?,
            currency: self.currency.map(currency).transpose()?,
        })
    }
}

fn currency(code: String) -> Result<String, Refused> {
    let is_code = code.len() == 3 && code.bytes().all(|byte| byte.is_ascii_uppercase());
    is_code
        .then_some(code)
        .ok_or_else(|| Refused::invalid("`currency` must be a code such as \"EUR\""))
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ProductBody {
    title: Value,
    price: Option<Value>,
    currency: Option<String>,
    url: Option<String>,
    image: Option<String>,
}

impl ProductBody {
    fn action(self) -> Result<Action, Refused> {
        let link = |url: Option<String>, what: &str| match url {
            Some(url) if !is_web_url(&url) => {
                Err(Refused::invalid(format!("`{what}` must be an http:// or https:// URL")))
            }
            url => Ok(url),
        };
        let product = Product {
            title: text(&self.title, "title", TEXT_MAX)?,
            price: self.price.map(|it| integer(&it, "price")).transpose()?,
            currency: self.currency.map(currency).transpose()?,
            url: link(self.url, "url")?,
            image: link(self.image, "image")?,
        };
        Ok(Action::ShowProduct { product: Some(product) })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PollBody {
    question: Value,
    choices: Vec<Value>,
}

impl PollBody {
    fn action(self, poll: String) -> Result<Action, Refused> {
        if !CHOICES.contains(&self.choices.len()) {
            return Err(Refused::invalid(format!(
                "a poll has {} to {} `choices`",
                CHOICES.start(),
                CHOICES.end()
            )));
        }
        let choices = self
            .choices
            .iter()
            .map(|it| text(it, "choices", NAME_MAX * 2))
            .collect::<Result<_, _>>()?;
        Ok(Action::PutPoll { poll, question: text(&self.question, "question", TEXT_MAX)?, choices })
    }
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct SlowModeBody {
    interval: Value,
}

/// Milliseconds since 1970, given as such or in RFC 3339.
pub(super) fn time(value: &Value, what: &str) -> Result<u64, Refused> {
    let parsed = value.as_str().and_then(|text| OffsetDateTime::parse(text, &Rfc3339).ok());
    let parsed =
        parsed.and_then(|time| u64::try_from(time.unix_timestamp_nanos() / 1_000_000).ok());
    parsed.or_else(|| integer(value, what).ok().filter(|ms| *ms == 0 || *ms >= TIME_MIN)).ok_or_else(|| {
        Refused::invalid(format!(
            "`{what}` must be milliseconds (not seconds) since 1970, or a time such as \"2027-01-31T20:00:00Z\""
        ))
    })
}

/// Milliseconds, given as such or with a unit.
pub(super) fn duration(value: &Value, what: &str) -> Result<u64, Refused> {
    let parsed = value.as_str().and_then(|text| Duration::read(Input::Text(text)));
    let parsed = parsed
        .or_else(|| {
            integer(value, what)
                .ok()
                .filter(|ms| *ms == 0 || *ms >= DURATION_MIN_MS)
                .map(Duration::from_millis)
        })
        .filter(|it| *it <= DURATION_MAX);
    parsed.map(|it| it.as_millis() as u64).ok_or_else(|| {
        Refused::invalid(format!(
            "`{what}` must be a time such as \"10s\", or milliseconds from {DURATION_MIN_MS}, of a day at most"
        ))
    })
}
