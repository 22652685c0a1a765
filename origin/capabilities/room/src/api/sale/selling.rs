//! What a clerk does while a lot is sold.

use std::sync::Arc;

use headwater_access::Action;
use headwater_http::api::Call;
use headwater_http::{Problem, errors};
use headwater_sale::{Command, LotCommand, Notice};
use serde_json::Value;

use super::bodies::{AskBody, BidBody, CloseBody, CountdownBody, NoticeBody, PassBody};
use super::clerk;
use crate::api::bodies::LotBody;
use crate::api::changes::{Done, accepted, perform, put_lot_named};
use crate::hub::{Clerk, Query};
use crate::message::{NAME_MAX, Reason, Refused, text};
use crate::rules;
use crate::service::RoomService;

const BODY_BYTES_MAX: usize = 64 << 10;

pub(super) fn lot_name<B>(call: &Call<B>) -> Result<String, Problem> {
    Ok(text(&call.name("lot")?.into(), "lot", NAME_MAX)?)
}

pub(super) async fn on_lot<B>(clerk: &Clerk, call: &Call<B>, command: LotCommand) -> Done {
    accepted(&clerk.room, clerk.on_lot(lot_name(call)?, command).await?)
}

pub(super) async fn open(rooms: Arc<RoomService>, call: Call) -> Done {
    on_lot(&clerk(&rooms, &call).await?, &call, LotCommand::Open).await
}

pub(super) async fn warn(rooms: Arc<RoomService>, call: Call) -> Done {
    on_lot(&clerk(&rooms, &call).await?, &call, LotCommand::Warn).await
}

pub(super) async fn reopen(rooms: Arc<RoomService>, call: Call) -> Done {
    on_lot(&clerk(&rooms, &call).await?, &call, LotCommand::Reopen).await
}

pub(super) async fn withdraw(rooms: Arc<RoomService>, call: Call) -> Done {
    on_lot(&clerk(&rooms, &call).await?, &call, LotCommand::Withdraw).await
}

pub(super) async fn take_bid(rooms: Arc<RoomService>, call: Call<BidBody>) -> Done {
    let mut clerk = clerk(&rooms, &call).await?;
    let (bid, replaces) = call.body().await?.bid(lot_name(&call)?, clerk.key.as_deref())?;
    clerk.key = Some(bid.id.clone());
    let command = match replaces {
        Some(seq) => Command::Replace { seq, bid },
        None => Command::Bid(bid),
    };
    accepted(&clerk.room, clerk.command(command).await?)
}

pub(super) async fn wait(rooms: Arc<RoomService>, call: Call) -> Done {
    on_lot(&clerk(&rooms, &call).await?, &call, LotCommand::Wait).await
}

pub(super) async fn count_down(rooms: Arc<RoomService>, call: Call<CountdownBody>) -> Done {
    let clerk = clerk(&rooms, &call).await?;
    on_lot(&clerk, &call, call.body().await?.command()?).await
}

pub(super) async fn put_notice(rooms: Arc<RoomService>, call: Call<NoticeBody>) -> Done {
    let clerk = clerk(&rooms, &call).await?;
    accepted(&clerk.room, clerk.command(call.body().await?.command()?).await?)
}

pub(super) async fn delete_notice(rooms: Arc<RoomService>, call: Call) -> Done {
    let clerk = clerk(&rooms, &call).await?;
    accepted(&clerk.room, clerk.command(Command::Notice(Notice::default())).await?)
}

pub(super) async fn retract(rooms: Arc<RoomService>, call: Call) -> Done {
    let clerk = clerk(&rooms, &call).await?;
    let seq = call.name("seq")?.parse();
    let seq = seq.map_err(|_| Refused::invalid("name the bid by its `seq`, a whole number"))?;
    on_lot(&clerk, &call, LotCommand::Retract(seq)).await
}

pub(super) async fn ask(rooms: Arc<RoomService>, call: Call<AskBody>) -> Done {
    let clerk = match clerk(&rooms, &call).await {
        Err(refusal) if !is_plain_operator(&rooms, &call).await? => return Err(refusal),
        clerk => clerk,
    };
    let body = call.bytes(BODY_BYTES_MAX).await?;
    if let Ok(terms) = serde_json::from_slice::<LotBody>(&body)
        && is_plain_operator(&rooms, &call).await?
    {
        return put_lot_named(&rooms, &call, &format!("{}/ask", call.name("lot")?), terms).await;
    }
    let body: AskBody = serde_json::from_slice(&body)
        .map_err(|error| errors::invalid(format!("invalid JSON body: {error}")))?;
    on_lot(&clerk?, &call, body.command()?).await
}

pub(super) async fn close(rooms: Arc<RoomService>, call: Call<CloseBody>) -> Done {
    let clerk = match clerk(&rooms, &call).await {
        Err(_) if is_plain_operator(&rooms, &call).await? => {
            return perform(&rooms, &call, rules::Action::CloseLot { lot: lot_name(&call)? }).await;
        }
        clerk => clerk?,
    };
    let body = match call.optional_body().await {
        // Outside a sale any body is ignored.
        Err(_) if !has_sale(&rooms, &call).await? => None,
        body => body?,
    };
    on_lot(&clerk, &call, body.unwrap_or_default().command()?).await
}

pub(super) async fn pass(rooms: Arc<RoomService>, call: Call<PassBody>) -> Done {
    let clerk = clerk(&rooms, &call).await?;
    let seen = call.optional_body().await?.unwrap_or_default().seq;
    on_lot(&clerk, &call, LotCommand::Pass { seen }).await
}

/// Whether the caller has `admin` and the room no sale, so that the rules of plain lots apply.
async fn is_plain_operator<B>(rooms: &RoomService, call: &Call<B>) -> Result<bool, Problem> {
    Ok(call.allow(Action::Admin).await.is_ok() && !has_sale(rooms, call).await?)
}

async fn has_sale<B>(rooms: &RoomService, call: &Call<B>) -> Result<bool, Problem> {
    match rooms.hub.queries.ask::<Value>(&call.stream()?, &Query::Terms, &[]).await {
        Err(refused) if refused.is(Reason::NotFound) => Ok(false),
        terms => Ok(terms.map(|_| true)?),
    }
}
