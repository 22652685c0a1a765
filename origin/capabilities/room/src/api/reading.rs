//! The operations that read rooms.

use std::num::NonZeroUsize;
use std::sync::Arc;

use axum::response::Response;
use headwater_http::Problem;
use headwater_http::api::{Call, Json, Parameter};
use headwater_media::StreamName;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::sale::clerk;
use super::{Sight, sight, unavailable, visit};
use crate::export::{Edition, send_log};
use crate::hub::Summary;
use crate::message::{Reason, Refused};
use crate::rules::RoomView;
use crate::service::RoomService;

pub(super) const LIMIT: Parameter<NonZeroUsize> =
    Parameter::new("limit", "The most to return, up to 1,000").expecting("a whole number from 1");
pub(super) const AFTER: Parameter<String> =
    Parameter::new("after", "The `next` of the page before");
pub(super) const PRIVATE: Parameter<bool> =
    Parameter::new("private", "With the reserves, maximums and names of a sale. Needs `clerk`");
const LIST_MAX: usize = 1_000;

#[derive(Serialize, JsonSchema)]
pub(super) struct RoomList {
    /// By name.
    rooms: Vec<Summary>,
    /// `?after=` for the next page; null on the last.
    next: Option<String>,
}

/// Passed on as an origin has written it, which may be a newer release.
#[derive(Serialize, JsonSchema)]
#[serde(transparent)]
pub(super) struct RoomState(#[schemars(with = "RoomView<'static>")] Value);

pub(super) async fn list(service: Arc<RoomService>, call: Call) -> Result<Json<RoomList>, Problem> {
    let sight = sight(&call).await?;
    let limit = call.query(&LIMIT)?.map_or(LIST_MAX, |limit| limit.get().min(LIST_MAX));
    let is_open = |room| visit(&service, &call, &room).is_open_to_strangers();
    let is_visible = |summary: &Summary| {
        sight == Sight::All || StreamName::parse(&summary.room).is_ok_and(is_open)
    };
    let mut rooms = Vec::new();
    let mut after = call.query(&AFTER)?.unwrap_or_default();
    // One more than the page shows whether another follows.
    while rooms.len() <= limit {
        let page = service.hub.directory.list(&after, LIST_MAX).await.map_err(unavailable)?;
        let Some(last) = page.last() else { break };
        after.clone_from(&last.room);
        rooms.extend(page.into_iter().filter(is_visible));
    }
    let next = rooms.get(limit).and(rooms.get(limit - 1)).map(|last| last.room.clone());
    rooms.truncate(limit);
    Ok(Json(RoomList { rooms, next }))
}

pub(super) async fn state(rooms: Arc<RoomService>, call: Call) -> Result<Json<RoomState>, Problem> {
    let room = call.stream()?;
    let is_stranger = sight(&call).await? == Sight::Stranger;
    if is_stranger {
        visit(&rooms, &call, &room).authorize().await?;
    }
    let (mut state, _) = rooms.hub.describe(&room).await.map_err(unavailable)?;
    if let Some(members) = state.as_object_mut().filter(|_| is_stranger) {
        members.remove("bans");
    }
    Ok(Json(RoomState(state)))
}

pub(super) async fn log(rooms: Arc<RoomService>, call: Call) -> Result<Response, Problem> {
    let room = call.stream()?;
    if call.flag(&PRIVATE) {
        return send_log(&rooms.hub, room, Edition::Private(clerk(&rooms, &call).await?.proof))
            .await;
    }
    let sight = sight(&call).await;
    if sight.as_ref().is_ok_and(|sight| *sight == Sight::All) || clerk(&rooms, &call).await.is_ok()
    {
        return send_log(&rooms.hub, room, Edition::Stored).await;
    }
    sight?;
    let detail = "a room's log names its bidders, voters and bans: read it on the node's machine, \
                  or with the right `api`";
    Err(Refused::because(Reason::NotAllowed, detail).into())
}
