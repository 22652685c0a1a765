//! The operations that change a room.

use std::sync::Arc;

use headwater_access::Action as Right;
use headwater_http::Problem;
use headwater_http::api::{Call, Json, NoContent, Parameter};
use headwater_media::StreamName;
use http::{Method, StatusCode};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Map, Value};

use super::bodies::{LotBody, PollBody, ProductBody, SlowModeBody};
use super::{idempotency_key, visit};
use crate::message::{NAME_MAX, Refused, printable, text};
use crate::rules::Action;
use crate::service::RoomService;
use crate::signature::Signed;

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
    room: String,
    /// A compact JWS over `room`, `seq` and `hash`, by a key of `/rooms/-/keys`.
    #[serde(skip_serializing_if = "Option::is_none")]
    signature: Option<String>,
    /// With which a bid or a maximum counts, in minor units.
    #[serde(skip_serializing_if = "Option::is_none")]
    amount: Option<u64>,
    /// Of a maximum: the members that its entry has sealed.
    #[serde(skip_serializing_if = "Option::is_none")]
    private: Option<Map<String, Value>>,
}

pub(super) type Done = Result<Json<ReceiptView>, Problem>;

/// A refusal becomes a problem.
pub(super) fn accepted(room: &StreamName, signed: Signed) -> Done {
    let private = signed.private_members();
    let (seq, hash) = signed.outcome()?;
    let Signed { receipt, signature, .. } = signed;
    Ok(Json(ReceiptView {
        kind: "receipt",
        accepted: true,
        seq,
        hash: hash.to_string(),
        time: receipt.time,
        room: room.to_string(),
        signature,
        amount: receipt.bid.map(|(_, amount)| amount),
        private,
    }))
}

pub(super) async fn perform<B>(rooms: &RoomService, call: &Call<B>, action: Action) -> Done {
    let (room, key) = (call.stream()?, idempotency_key(call)?);
    accepted(&room, rooms.hub.decisions.perform_once(&room, key.as_deref(), action).await?)
}

/// The path's `{what}`, of at most `max` characters.
fn name<B>(call: &Call<B>, what: &str, max: usize) -> Result<String, Problem> {
    Ok(text(&call.name(what)?.into(), what, max)?)
}

/// The room, if the caller is an operator or may moderate it.
pub(super) async fn moderated<B>(
    rooms: &RoomService,
    call: &Call<B>,
) -> Result<StreamName, Problem> {
    let room = call.stream()?;
    let Err(refusal) = call.allow(Right::Admin).await else { return Ok(room) };
    if refusal.status() == StatusCode::FORBIDDEN
        && let Ok(visitor) = visit(rooms, call, &room).authorize().await
        && visitor.client.rights.moderate
    {
        call.name_caller(visitor.client.subject.as_deref());
        return Ok(room);
    }
    Err(refusal)
}

pub(super) async fn delete_room(rooms: Arc<RoomService>, call: Call) -> Result<NoContent, Problem> {
    let room = call.stream()?;
    rooms.hub.delete_room(&room, call.flag(&FORCE)).await?;
    tracing::info!(%room, "deleted a room by API request");
    Ok(NoContent)
}

pub(super) async fn put_lot(rooms: Arc<RoomService>, call: Call<LotBody>) -> Done {
    put_lot_named(&rooms, &call, &call.name("lot")?, call.body().await?).await
}

pub(super) async fn put_lot_named<B>(
    rooms: &RoomService,
    call: &Call<B>,
    lot: &str,
    body: LotBody,
) -> Done {
    let lot = printable(text(&lot.into(), "lot", NAME_MAX)?, "lot")?;
    perform(rooms, call, Action::PutLot { lot, terms: body.terms()? }).await
}

pub(super) async fn put_poll(rooms: Arc<RoomService>, call: Call<PollBody>) -> Done {
    let poll = printable(name(&call, "poll", NAME_MAX)?, "poll")?;
    perform(&rooms, &call, call.body().await?.action(poll)?).await
}

pub(super) async fn close_poll(rooms: Arc<RoomService>, call: Call) -> Done {
    perform(&rooms, &call, Action::ClosePoll { poll: name(&call, "poll", NAME_MAX)? }).await
}

pub(super) async fn show_product(rooms: Arc<RoomService>, call: Call<ProductBody>) -> Done {
    perform(&rooms, &call, call.body().await?.action()?).await
}

pub(super) async fn hide_product(rooms: Arc<RoomService>, call: Call) -> Done {
    perform(&rooms, &call, Action::ShowProduct { product: None }).await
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
    moderated(&rooms, &call).await?;
    let (subject, banned) =
        (name(&call, "subject", SUBJECT_MAX)?, call.parts.method == Method::PUT);
    perform(&rooms, &call, Action::Ban { subject, banned }).await
}

pub(super) async fn set_slow_mode(rooms: Arc<RoomService>, call: Call<SlowModeBody>) -> Done {
    moderated(&rooms, &call).await?;
    let interval_ms = call.body().await?.interval.milliseconds("interval")?;
    perform(&rooms, &call, Action::SlowMode { interval_ms }).await
}
