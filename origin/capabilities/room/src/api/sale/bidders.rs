//! The bidders of a sale, for its clerks.

use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json, Parameter};
use headwater_sale::{BidderView, Command};
use schemars::JsonSchema;
use serde::Serialize;

use super::bodies::{BidderBody, name};
use super::clerk;
use crate::api::changes::{Done, accepted};
use crate::hub::Query;
use crate::service::RoomService;

pub(super) const PADDLE: Parameter<String> =
    Parameter::new("paddle", "The `paddle` of the bidder's token, or else its `sub`");

#[derive(Serialize, JsonSchema)]
pub(super) struct BidderList {
    bidders: Vec<BidderView>,
}

pub(super) async fn list(rooms: Arc<RoomService>, call: Call) -> Result<Json<BidderList>, Problem> {
    let (clerk, mut bidders) = (clerk(&rooms, &call).await?, Vec::<BidderView>::new());
    loop {
        let after = bidders.last().map(|last| last.paddle.clone()).unwrap_or_default();
        let page: Vec<_> = clerk.query(&Query::Bidders { after }).await?;
        if page.is_empty() {
            return Ok(Json(BidderList { bidders }));
        }
        bidders.extend(page);
    }
}

pub(super) async fn put(rooms: Arc<RoomService>, call: Call<BidderBody>) -> Done {
    let clerk = clerk(&rooms, &call).await?;
    let paddle = name(&call.name("paddle")?.into(), "paddle")?;
    let particulars = call.body().await?.particulars()?;
    accepted(&clerk.room, clerk.command(Command::Enter { paddle, particulars }).await?)
}
