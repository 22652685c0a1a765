//! A director's replay. The room only passes it on: each player loads the video itself.

use std::sync::Arc;

use headwater_context::values::Time;
use headwater_http::Problem;
use headwater_http::api::{Accepted, Call};
use headwater_http::errors::invalid;
use schemars::JsonSchema;
use serde::Deserialize;

use super::changes::moderated;
use crate::message::InstantReplay;
use crate::service::RoomService;

const LENGTH_MAX_MS: u64 = 300_000;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct ReplayBody {
    /// A capture time in the past.
    from: Time,
    /// Up to five minutes later.
    to: Time,
    /// One of the stream's `[[angles]]`. By default the one that each viewer watches.
    angle: Option<String>,
    /// The speed, from 0.1 to 2. By default 1.
    rate: Option<f64>,
}

pub(super) async fn start(
    rooms: Arc<RoomService>,
    call: Call<ReplayBody>,
) -> Result<Accepted<InstantReplay>, Problem> {
    let room = moderated(&rooms, &call).await?;
    let ReplayBody { from, to, angle, rate } = call.body().await?;
    let (from, to, rate) =
        (from.rounded_milliseconds("from")?, to.rounded_milliseconds("to")?, rate.unwrap_or(1.0));
    if from as i64 > rooms.context.clock.now().0 / 1_000 {
        return Err(invalid("`from` must be in the past"));
    }
    if !(1..=LENGTH_MAX_MS).contains(&to.saturating_sub(from)) {
        return Err(invalid("`to` must be after `from`, by five minutes at most"));
    }
    if !(0.1..=2.0).contains(&rate) {
        return Err(invalid("`rate` must be from 0.1 to 2"));
    }
    let angles: Vec<_> = rooms.scenes.angles_of(&room).iter().map(ToString::to_string).collect();
    if angle.as_ref().is_some_and(|angle| angle != room.as_str() && !angles.contains(angle)) {
        return Err(invalid(format!(
            "`angle` must be one of the stream's [[angles]], and those are {angles:?}"
        )));
    }
    let replay = InstantReplay { from, to, angle, rate };
    rooms.hub.feeds.posts.replay(&room, replay.clone()).await?;
    Ok(Accepted(replay))
}
