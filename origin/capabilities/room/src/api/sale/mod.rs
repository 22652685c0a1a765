//! The operations of a sale, for its clerks.

mod bidders;
mod bodies;
mod catalogue;
mod files;
mod maximums;
mod results;
mod selling;
mod series;
mod terms;

use std::sync::Arc;

use headwater_access::{Action, Protocol};
use headwater_http::api::{Api, Call, Operation, Parameter};
use headwater_http::{Problem, params};
use http::{Method, StatusCode};

use super::{LOT, LOT_NAME, REFUSALS, Sight, idempotency_key, sight, unavailable, visit};
use crate::hub::Clerk;
use crate::message::{Reason, Refused};
use crate::service::RoomService;

const SALE: &str = "/api/v1/rooms/{stream}/-/sale";
const NEXT: &str = "/api/v1/rooms/{stream}/-/sale/next";
const EARLIER: &str = "/api/v1/rooms/{stream}/-/sale/earlier";
const BIDDERS: &str = "/api/v1/rooms/{stream}/-/bidders";
const BIDDER: &str = "/api/v1/rooms/{stream}/-/bidders/{paddle}";
const MAXIMUMS: &str = "/api/v1/rooms/{stream}/-/maximums";
const NOTICE: &str = "/api/v1/rooms/{stream}/-/notice";
const LOTS: &str = "/api/v1/rooms/{stream}/-/lots";
const OPEN: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/open";
const BIDS: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/bids";
const BID: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/bids/{seq}";
const ASK: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/ask";
const WARN: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/warn";
const COUNTDOWN: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/countdown";
const WAIT: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/wait";
const CLOSE: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/close";
const PASS: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/pass";
const REOPEN: &str = "/api/v1/rooms/{stream}/-/lots/{lot}/reopen";
const RESULTS: &str = "/api/v1/rooms/{stream}/-/results.csv";
const RESULTS_XLSX: &str = "/api/v1/rooms/{stream}/-/results.xlsx";
const SEQ: Parameter<String> =
    Parameter::new("seq", "The lot's `bid`, or the `seq` of a maximum that has not bid");
/// Names the clerk whose credentials name nobody.
const OPERATOR: &str = "operator";

pub(super) fn add(rooms: Arc<RoomService>, api: &mut Api) {
    add_sale(Arc::clone(&rooms), api);
    add_lots(Arc::clone(&rooms), api);
    add_selling(rooms, api);
}

fn add_sale(rooms: Arc<RoomService>, api: &mut Api) {
    use catalogue::{put_terms, terms};
    let mut api = api.with(rooms);
    let summary = "Sets the terms of a sale, which makes the room one. Needs `clerk`";
    for_clerks(api.add((Method::PUT, SALE), "putSale", summary, put_terms));
    for_clerks(api.add((Method::GET, SALE), "getSale", "A sale's terms and current lot", terms));
    let summary = "Ends a sale, and begins the room's next with the same terms. Needs `clerk`";
    for_clerks(api.add((Method::POST, NEXT), "beginNextSale", summary, series::begin_next))
        .optional_body();
    let summary = "The room's sales that have ended";
    for_clerks(api.add((Method::GET, EARLIER), "listEarlierSales", summary, series::earlier));
    let summary = "A sale's bidders, with their names, limits and commitments. Needs `clerk`";
    for_clerks(api.add((Method::GET, BIDDERS), "listBidders", summary, bidders::list));
    let summary = "Enters a bidder's name and limit, which overrule its token's. Needs `clerk`";
    for_clerks(api.add((Method::PUT, BIDDER), "putBidder", summary, bidders::put))
        .parameter(&bidders::PADDLE);
    let summary = "Enters the names and limits in a file, all or nothing. Needs `clerk`";
    of_file(api.add((Method::POST, BIDDERS), "importBidders", summary, bidders::import));
    let summary = "Leaves the commission bids in a file, all or nothing. Needs `clerk`";
    of_file(api.add((Method::POST, MAXIMUMS), "importMaximums", summary, maximums::import));
    let summary = "Shows a text to all bidders, pauses the sale, or both. Needs `clerk`";
    for_clerks(api.add((Method::PUT, NOTICE), "putNotice", summary, selling::put_notice));
    let summary = "Removes the notice, and ends a pause. Needs `clerk`";
    for_clerks(api.add((Method::DELETE, NOTICE), "deleteNotice", summary, selling::delete_notice));
    let summary = "A sale's results, for a spreadsheet. Needs `clerk`";
    for_clerks(api.add((Method::GET, RESULTS), "getResults", summary, results::get))
        .parameter(&results::SALE)
        .parameter(&results::SEPARATOR)
        .sends(results::MEDIA_TYPE);
    let summary = "A sale's results, as a workbook. Needs `clerk`";
    for_clerks(api.add((Method::GET, RESULTS_XLSX), "getResultsXlsx", summary, results::get_xlsx))
        .parameter(&results::SALE)
        .sends(files::XLSX);
}

fn add_lots(rooms: Arc<RoomService>, api: &mut Api) {
    use catalogue::{UPDATE, edit, import, lot, lots};
    let mut api = api.with(rooms);
    let summary = "Adds a catalogue to a sale, all or nothing. Needs `clerk`";
    of_file(api.add((Method::POST, LOTS), "importLots", summary, import))
        .parameter(&UPDATE)
        .parameter(&files::UTC_OFFSET);
    let summary = "A sale's lots in the catalogue's order; for a clerk with reserves and maximums";
    for_clerks(api.add((Method::GET, LOTS), "listLots", summary, lots));
    let summary = "A lot of a sale; for a clerk with its reserve and maximums";
    of_lot(api.add((Method::GET, LOT), "getLot", summary, lot));
    let summary = "Changes what it names of a sale's lot. Needs `clerk`";
    of_lot(api.add((Method::PATCH, LOT), "editLot", summary, edit));
    let summary = "Withdraws a lot from a sale. Needs `clerk`";
    of_lot(api.add((Method::DELETE, LOT), "withdrawLot", summary, selling::withdraw));
}

fn add_selling(rooms: Arc<RoomService>, api: &mut Api) {
    use selling::*;
    let mut api = api.with(rooms);
    let summary = "Opens a sale's lot, and makes it the current one. Needs `clerk`";
    below_lot(api.add((Method::POST, OPEN), "openLot", summary, open));
    let summary = "Takes a floor, telephone or commission bid. Needs `clerk`";
    below_lot(api.add((Method::POST, BIDS), "takeBid", summary, take_bid));
    let summary = "Retracts the newest standing bid, or a maximum that has not bid. Needs `clerk`";
    below_lot(api.add((Method::DELETE, BID), "retractBid", summary, retract)).parameter(&SEQ);
    let summary = "Sets the next minimum, or a step for the rest of the lot. Needs `clerk`";
    below_lot(api.add((Method::PUT, ASK), "putAsk", summary, ask));
    let summary = "Gives fair warning, until the next bid. Needs `clerk`";
    below_lot(api.add((Method::POST, WARN), "warnLot", summary, warn));
    let summary = "Lets an open lot close by itself. Each bid starts it again. Needs `clerk`";
    below_lot(api.add((Method::POST, COUNTDOWN), "countDownLot", summary, count_down));
    let summary = "Puts a lot that was opened by mistake back among the waiting. Needs `clerk`";
    below_lot(api.add((Method::POST, WAIT), "putLotBack", summary, wait));
    let summary = "Closes a lot now; in a sale, the hammer. Needs `clerk`";
    of_lot(api.add((Method::POST, CLOSE), "closeLot", summary, close)).optional_body();
    let summary = "Closes a sale's lot unsold. Needs `clerk`";
    below_lot(api.add((Method::POST, PASS), "passLot", summary, pass)).optional_body();
    let summary = "Opens a closed lot of a sale again, at its last price. Needs `clerk`";
    below_lot(api.add((Method::POST, REOPEN), "reopenLot", summary, reopen));
}

/// A console moves to another node when its own fails.
fn for_clerks(operation: &mut Operation) -> &mut Operation {
    operation.checks_access_itself().any_origin().fails(REFUSALS)
}

fn of_file(operation: &mut Operation) -> &mut Operation {
    files::takes_file(for_clerks(operation))
}

fn of_lot(operation: &mut Operation) -> &mut Operation {
    for_clerks(operation).parameter(&LOT_NAME)
}

/// Outside a sale, such a path may be a lot's name.
fn below_lot(operation: &mut Operation) -> &mut Operation {
    of_lot(operation).yields_to_names()
}

/// The caller, if it has the right `clerk` in the room or is an operator.
pub(super) async fn clerk<B>(rooms: &RoomService, call: &Call<B>) -> Result<Clerk, Problem> {
    let (room, key) = (call.stream()?, idempotency_key(call)?);
    let clerk = |name: Option<&str>, proof| {
        call.name_caller(name);
        let (hub, name) = (Arc::clone(&rooms.hub), name.unwrap_or(OPERATOR).to_owned());
        Clerk { hub, room: room.clone(), name, key, proof }
    };
    let visit = visit(rooms, call, &room);
    // First, so that the log names a clerk also on the node's own machine.
    if visit.may_name_a_clerk()
        && let Ok(visitor) = visit.authorize().await
        && visitor.is_clerk
    {
        return Ok(clerk(visitor.client.subject.as_deref(), visitor.proof));
    }
    let mut grant = call.allow(Action::Admin).await.map_err(|refusal| match refusal.status() {
        StatusCode::FORBIDDEN if visit.may_name_a_clerk() => lacks_right("`admin`"),
        _ => refusal,
    })?;
    let (access, http) = (&rooms.context.access, params::for_access(call.peer, &call.parts));
    let question = http.question(access, Action::Admin, None, Protocol::Api);
    // A bidder's token makes nobody a clerk, on the node's own machine either.
    if grant.is_anonymous() && access.is_protected() && visit.has_credentials() {
        let confirmed = access.confirm(&question).await.map_err(unavailable)?;
        grant = confirmed.ok_or_else(|| lacks_right("`admin`"))?;
    }
    Ok(clerk(grant.subject(), rooms.proof(&question)))
}

fn lacks_right(other_rights: &str) -> Problem {
    let detail = format!(
        "this needs a token with \"clerk\" in its room claim and this stream in its play claim, or \
         with {other_rights}"
    );
    Refused::because(Reason::NotAllowed, detail).into()
}

/// The caller as a clerk, or `None` if it may read the sale without its secrets.
async fn reader(rooms: &RoomService, call: &Call) -> Result<Option<Clerk>, Problem> {
    let visit = visit(rooms, call, &call.stream()?);
    // A relay gets no secrets for a client that only its own machine vouches for.
    let is_vouched_for = rooms.is_origin() || visit.has_credentials();
    if is_vouched_for && let Ok(clerk) = clerk(rooms, call).await {
        return Ok(Some(clerk));
    }
    let sight = sight(call).await.map_err(|refusal| match refusal.status() {
        StatusCode::FORBIDDEN if visit.has_credentials() => lacks_right("`api` or `admin`"),
        _ => refusal,
    });
    if sight? == Sight::Stranger {
        visit.authorize().await?;
    }
    Ok(None)
}
