//! One sale after another in a room.

use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json};
use headwater_sale::{SaleSummary, SaleView};
use schemars::JsonSchema;
use serde::Serialize;

use super::bodies::NextBody;
use super::{clerk, reader};
use crate::api::changes::accepted;
use crate::hub::Query;
use crate::service::RoomService;

#[derive(Serialize, JsonSchema)]
pub(super) struct SaleList {
    /// The last 500, newest first.
    sales: Vec<SaleSummary>,
}

pub(super) async fn begin_next(
    rooms: Arc<RoomService>,
    call: Call<NextBody>,
) -> Result<Json<SaleView>, Problem> {
    let clerk = clerk(&rooms, &call).await?;
    let command = call.optional_body().await?.unwrap_or_default().command()?;
    accepted(&clerk.room, clerk.command(command).await?)?;
    Ok(Json(clerk.query(&Query::Terms).await?))
}

pub(super) async fn earlier(
    rooms: Arc<RoomService>,
    call: Call,
) -> Result<Json<SaleList>, Problem> {
    reader(&rooms, &call).await?;
    let ended = rooms.hub.queries.ended_sales(&call.stream()?).await?;
    Ok(Json(SaleList { sales: ended.into_iter().map(|sale| sale.summary).collect() }))
}
