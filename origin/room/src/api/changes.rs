//! The operations that change a room.

use std::sync::Arc;

use headwater_access::Action as Right;
use headwater_http::Problem;
use headwater_http::api::{Call, Json, NoContent, Parameter};
use headwater_media::StreamName;
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;

use super::bodies::{LotBody, PollBody, ProductBody, SlowModeBody};
use super::visit;
use crate::message::{NAME_MAX, Refused, text};
use crate::rules::Action;
use crate::service::RoomService;

pub(super) const FORCE: Parameter<bool> =
    Parameter::new("force", "Also if a webhook has not received all of its closings");
const SUBJECT_MAX: usize = 256;

/// The entry that a change has made in the room's log.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Receipt")]
pub(super) struct ReceiptView {
    #[schemars(extend("const" = "receipt"))]
    kind: &'static str,
    /// A refusal is a problem document.
    accepted: bool,
    seq: u64,
    hash: String,
    /// Milliseconds since 1970.
    time: u64,
}

type Done = Result<Json<ReceiptView>, Problem>;

async fn perform(rooms: &RoomService, room: &StreamName, action: Action) -> Done {
    let receipt = rooms.hub.perform(room, "", action).await?;
    let (seq, hash) =
        receipt.outcome.map_err(|refusal| Refused::new(refusal.reason(), refusal.to_string()))?;
    Ok(Json(ReceiptView {
        kind: "receipt",
        accepted: true,
        seq,
        hash: hash.to_string(),
        time: receipt.time,
    }))
}

/// The path's `{what}`, of at most `max` characters.
fn name<B>(call: &Call<B>, what: &str, max: usize) -> Result<String, Problem> {
    Ok(text(&call.name(what)?.into(), what, max)?)
}

/// The room, if the caller is an operator or may moderate it.
async fn moderated<B>(rooms: &RoomService, call: &Call<B>) -> Result<StreamName, Problem> {
    let room = call.stream()?;
    let Err(refusal) = call.allow(Right::Admin).await else { return Ok(room) };
    let may_moderate = refusal.status() == StatusCode::FORBIDDEN
        && visit(rooms, call, &room).authorize().await.is_ok_and(|client| client.rights.moderate);
    if may_moderate { Ok(room) } else { Err(refusal) }
}

pub(super) async fn delete_room(rooms: Arc<RoomService>, call: Call) -> Result<NoContent, Problem> {
    let room = call.stream()?;
    rooms.hub.delete_room(&room, call.flag(&FORCE)).await?;
    tracing::info!(%room, "deleted a room by API request");
    Ok(NoContent)
}

pub(super) async fn put_lot(rooms: Arc<RoomService>, call: Call<LotBody>) -> Done {
    let (room, body) = (call.stream()?, call.body().await?);
    let lot = name(&call, "lot", NAME_MAX)?;
    perform(&rooms, &room, Action::PutLot { lot, terms: body.terms()? }).await
}

pub(super) async fn close_lot(rooms: Arc<RoomService>, call: Call) -> Done {
    perform(&rooms, &call.stream()?, Action::CloseLot { lot: name(&call, "lot", NAME_MAX)? }).await
}

pub(super) async fn put_poll(rooms: Arc<RoomService>, call: Call<PollBody>) -> Done {
    let (room, body) = (call.stream()?, call.body().await?);
    perform(&rooms, &room, body.action(name(&call, "poll", NAME_MAX)?)?).await
}

pub(super) async fn close_poll(rooms: Arc<RoomService>, call: Call) -> Done {
    let room = call.stream()?;
    perform(&rooms, &room, Action::ClosePoll { poll: name(&call, "poll", NAME_MAX)? }).await
}

pub(super) async fn show_product(rooms: Arc<RoomService>, call: Call<ProductBody>) -> Done {
    perform(&rooms, &call.stream()?, call.body().await?.action()?).await
}

pub(super) async fn hide_product(rooms: Arc<RoomService>, call: Call) -> Done {
    perform(&rooms, &call.stream()?, Action::ShowProduct { product: None }).await
}

pub(super) async fn delete_message(
    rooms: Arc<RoomService>,
    call: Call,
) -> Result<NoContent, Problem> {
    let room = moderated(&rooms, &call).await?;
    let cursor = call.name("cursor")?.parse().map_err(|_| {
        Refused::invalid(
            "name a chat message or question by its `cursor`; entries of the log cannot be deleted",
        )
    })?;
    rooms.hub.delete(&room, cursor).await?;
    Ok(NoContent)
}

pub(super) async fn ban(rooms: Arc<RoomService>, call: Call) -> Done {
    let room = moderated(&rooms, &call).await?;
    let (subject, banned) =
        (name(&call, "subject", SUBJECT_MAX)?, call.parts.method == Method::PUT);
    perform(&rooms, &room, Action::Ban { subject, banned }).await
}

pub(super) async fn set_slow_mode(rooms: Arc<RoomService>, call: Call<SlowModeBody>) -> Done {
    let room = moderated(&rooms, &call).await?;
    let interval_ms = call.body().await?.interval.milliseconds("interval")?;
    perform(&rooms, &room, Action::SlowMode { interval_ms }).await
}
