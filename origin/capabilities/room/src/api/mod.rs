//! `/api/v1/rooms`: rooms' states and logs, their lots and polls, and moderation.

mod bodies;
mod changes;
mod reading;
mod replays;
mod sale;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use headwater_access::{Action, Grant};
use headwater_http::Problem;
use headwater_http::api::{Api, Call, Operation, Parameter};
use headwater_media::StreamName;
use http::Method;

use crate::message::Refused;
use crate::routes::Visit;
use crate::service::RoomService;

const ROOM: &str = "/api/v1/rooms/{stream}";
const LOG: &str = "/api/v1/rooms/{stream}/-/log";
const LOT: &str = "/api/v1/rooms/{stream}/-/lots/{lot}";
const POLL: &str = "/api/v1/rooms/{stream}/-/polls/{poll}";
const POLL_END: &str = "/api/v1/rooms/{stream}/-/polls/{poll}/close";
const PRODUCT: &str = "/api/v1/rooms/{stream}/-/product";
const MESSAGE: &str = "/api/v1/rooms/{stream}/-/messages/{cursor}";
const BAN: &str = "/api/v1/rooms/{stream}/-/bans/{subject}";
const SLOW_MODE: &str = "/api/v1/rooms/{stream}/-/slow-mode";
const REPLAYS: &str = "/api/v1/rooms/{stream}/-/replays";
/// The statuses with which a room refuses a change.
const REFUSALS: &[u16] = &[404, 409, 413];
const KEY_BYTES_MAX: usize = 255;
const LOT_NAME: Parameter<String> = Parameter::new("lot", "A name of your choice, such as `7`");
const POLL_NAME: Parameter<String> = Parameter::new("poll", "A name of your choice");
const CURSOR: Parameter<String> =
    Parameter::new("cursor", "The `cursor` that listeners got with it");
const SUBJECT: Parameter<String> =
    Parameter::new("subject", "The `subject` of the person's messages");

pub(crate) fn add(rooms: Arc<RoomService>, api: &mut Api) {
    use changes::*;
    use reading::*;
    sale::add(Arc::clone(&rooms), api);
    let mut api = api.with(rooms);
    api.add(
        (Method::GET, "/api/v1/rooms"),
        "listRooms",
        "The rooms that have a log, by name",
        list,
    )
    .checks_access_itself()
    .parameter(&LIMIT)
    .parameter(&AFTER);
    let summary = "A room's lots, polls, bans and slow mode, and the head of its log";
    api.add((Method::GET, ROOM), "getRoom", summary, state).checks_access_itself();
    api.add((Method::GET, LOG), "getRoomLog", "A room's log, one entry per line", log)
        .checks_access_itself()
        .any_origin()
        .parameter(&PRIVATE)
        .sends("application/x-ndjson");

    let summary = "Deletes a room that has no open lot, with its log, on every origin";
    api.add((Method::DELETE, ROOM), "deleteRoom", summary, delete_room)
        .parameter(&FORCE)
        .fails(REFUSALS);
    api.add(
        (Method::PUT, LOT),
        "putLot",
        "Creates a lot outside a sale, or changes its terms",
        put_lot,
    )
    .parameter(&LOT_NAME)
    .fails(REFUSALS);
    api.add((Method::PUT, POLL), "putPoll", "Opens a poll", put_poll)
        .parameter(&POLL_NAME)
        .fails(REFUSALS);
    api.add((Method::POST, POLL_END), "closePoll", "Closes a poll", close_poll)
        .parameter(&POLL_NAME)
        .fails(REFUSALS);
    api.add(
        (Method::PUT, PRODUCT),
        "showProduct",
        "Shows a product beside the video",
        show_product,
    )
    .fails(REFUSALS);
    api.add((Method::DELETE, PRODUCT), "hideProduct", "Shows no product", hide_product)
        .fails(REFUSALS);

    let summary = "Deletes a chat message or a question. Needs `moderate` or `admin`";
    for_moderators(api.add((Method::DELETE, MESSAGE), "deleteMessage", summary, delete_message))
        .parameter(&CURSOR);
    let summary = "Bans a subject. Needs `moderate` or `admin`";
    for_moderators(api.add((Method::PUT, BAN), "banSubject", summary, ban)).parameter(&SUBJECT);
    let summary = "Lifts a ban. Needs `moderate` or `admin`";
    for_moderators(api.add((Method::DELETE, BAN), "liftBan", summary, ban)).parameter(&SUBJECT);
    let summary =
        "Sets the least time between a subject's chat messages. Needs `moderate` or `admin`";
    for_moderators(api.add((Method::PUT, SLOW_MODE), "setSlowMode", summary, set_slow_mode));
    let summary = "Starts a replay for all listeners. Needs `moderate` or `admin`";
    for_moderators(api.add((Method::POST, REPLAYS), "startReplay", summary, replays::start));
}

/// Moderators work from the customer's pages, with a token for the room.
fn for_moderators(operation: &mut Operation) -> &mut Operation {
    operation.checks_access_itself().any_origin().preflight().fails(REFUSALS)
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

/// The header with which a repeat of a change acts once.
fn idempotency_key<B>(call: &Call<B>) -> Result<Option<String>, Refused> {
    let Some(key) = call.parts.headers.get("idempotency-key") else { return Ok(None) };
    let key = key.to_str().ok().filter(|key| (1..=KEY_BYTES_MAX).contains(&key.len()));
    key.map(|key| Some(key.to_owned())).ok_or_else(|| {
        Refused::invalid(format!("Idempotency-Key has 1 to {KEY_BYTES_MAX} ASCII characters"))
    })
}

fn unavailable(why: impl std::fmt::Display) -> Problem {
    Problem::from(Refused::unreadable(why)).retry_after(1)
}

fn visit<'a, B>(rooms: &'a RoomService, call: &'a Call<B>, room: &StreamName) -> Visit<'a> {
    Visit::new(rooms, (call.peer, &call.parts), room.clone())
}

async fn sight(call: &Call) -> Result<Sight, Problem> {
    call.allow(Action::Look).await.map(|grant| Sight::of(&grant))
}
