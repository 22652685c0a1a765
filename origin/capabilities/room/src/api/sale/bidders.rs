//! The bidders of a sale, for its clerks.

use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json, Parameter};
use headwater_sale::catalogue::{BidderRow, Outline, read_bidders};
use headwater_sale::{BidderView, Command, FLOOR, Particulars};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::bodies::{BidderBody, name};
use super::clerk;
use super::files::{self, DRY_RUN, File, mistake, refusal};
use crate::api::changes::{Done, accepted};
use crate::hub::Query;
use crate::message::Reason;
use crate::rules::SaleRefusal;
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

#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[expect(dead_code, reason = "it only describes the API")]
pub(super) struct BiddersBody(#[schemars(with = "Vec<BidderRow>")] serde_json::Value);

#[derive(Serialize, JsonSchema)]
pub(super) struct BidderImport {
    /// Nothing was changed.
    dry_run: bool,
    /// As they were read.
    bidders: Vec<BidderRow>,
    /// What may not have been meant.
    warnings: Vec<String>,
    #[serde(flatten)]
    outline: Outline,
}

pub(super) async fn import(
    rooms: Arc<RoomService>,
    call: Call<BiddersBody>,
) -> Result<Json<BidderImport>, Problem> {
    let clerk = clerk(&rooms, &call).await?;
    let File { contents, outline, .. } = files::read(&clerk, &call, read_bidders).await?;
    if let Some((row, _)) = contents.rows.iter().find(|(_, bidder)| bidder.paddle == FLOOR) {
        let reserved = mistake(*row, "paddle", SaleRefusal::ReservedPaddle.to_string());
        return Err(refusal(Reason::Invalid.code(), vec![reserved], &outline));
    }
    let bidders: Vec<_> = contents.rows.into_iter().map(|(_, bidder)| bidder).collect();
    let entered = bidders.iter().cloned();
    let entered = entered
        .map(|BidderRow { paddle, name, bid_limit }| (paddle, Particulars { name, bid_limit }));
    let command = Command::EnterAll(entered.collect());
    files::check_size(&command)?;
    let dry_run = call.flag(&DRY_RUN);
    if !dry_run {
        accepted(&clerk.room, clerk.command(command).await?)?;
    }
    Ok(Json(BidderImport { dry_run, bidders, warnings: contents.warnings, outline }))
}
