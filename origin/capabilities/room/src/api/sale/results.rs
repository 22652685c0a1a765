//! A sale's results, with the links to their clips.

use std::sync::Arc;

use axum::response::{IntoResponse as _, Response};
use headwater_http::Problem;
use headwater_http::api::{Call, Parameter};
use headwater_media::WallTime;
use headwater_sale::catalogue::{Dialect, ResultRow, write_results, write_results_xlsx};
use headwater_sale::{Channel, FLOOR, LotOutcome, SaleLotView, SaleView, Source};
use http::header::{CACHE_CONTROL, CONTENT_DISPOSITION, CONTENT_TYPE, HOST};
use http::uri::Authority;

use super::clerk;
use super::files::XLSX;
use crate::hub::{Clerk, Query};
use crate::message::Refused;
use crate::service::RoomService;

pub(super) const SALE: Parameter<u32> =
    Parameter::new("sale", "The number of one of the room's sales. By default the present one");
pub(super) const SEPARATOR: Parameter<String> = Parameter::new(
    "separator",
    "`semicolon` for spreadsheets that write decimal commas. By default `comma`",
);
pub(super) const MEDIA_TYPE: &str = "text/csv; charset=utf-8";

pub(super) async fn get(rooms: Arc<RoomService>, call: Call) -> Result<Response, Problem> {
    let clerk = clerk(&rooms, &call).await?;
    let dialect = match call.query(&SEPARATOR)?.as_deref() {
        None | Some("comma" | ",") => Dialect::Comma,
        Some("semicolon" | ";") => Dialect::Semicolon,
        Some(_) => return Err(Refused::invalid("separator must be comma or semicolon").into()),
    };
    let (currency, rows) = rows_of(&rooms, &call, &clerk).await?;
    let file = write_results(&rows, &currency, dialect).map_err(Refused::unavailable)?;
    Ok(download("results.csv", MEDIA_TYPE, file))
}

pub(super) async fn get_xlsx(rooms: Arc<RoomService>, call: Call) -> Result<Response, Problem> {
    let clerk = clerk(&rooms, &call).await?;
    let (currency, rows) = rows_of(&rooms, &call, &clerk).await?;
    let writing = tokio::task::spawn_blocking(move || write_results_xlsx(&rows, &currency));
    let file = writing.await.map_err(Refused::unavailable)?.map_err(Refused::unavailable)?;
    Ok(download("results.xlsx", XLSX, file))
}

fn download(name: &str, media_type: &str, file: Vec<u8>) -> Response {
    let disposition = format!("attachment; filename=\"{name}\"");
    let headers = [
        (CONTENT_TYPE, media_type),
        (CONTENT_DISPOSITION, disposition.as_str()),
        (CACHE_CONTROL, "no-store"),
    ];
    (headers, file).into_response()
}

/// The currency and the results of the sale that the request names.
async fn rows_of(
    rooms: &RoomService,
    call: &Call,
    clerk: &Clerk,
) -> Result<(String, Vec<ResultRow>), Problem> {
    let (currency, mut lots) = lots_of(clerk, call.query(&SALE)?).await?;
    link_clips(rooms, call, &mut lots).await?;
    Ok((currency, lots.into_iter().map(row_of).collect()))
}

/// The currency and the lots of the sale with this number.
async fn lots_of(
    clerk: &Clerk,
    number: Option<u32>,
) -> Result<(String, Vec<SaleLotView>), Refused> {
    let SaleView { currency, sale: present, .. } = clerk.query(&Query::Terms).await?;
    let Some(number) = number.filter(|number| *number != present) else {
        return Ok((currency, clerk.lots().await?));
    };
    let sale = clerk.earlier_sale(number).await?;
    let lots = sale.lots_after(None).into_iter().flatten().map(|lot| sale.view_for_clerk(lot));
    Ok((sale.terms().currency.clone(), lots.collect()))
}

fn row_of(lot: SaleLotView) -> ResultRow {
    let is_sold = lot.outcome == Some(LotOutcome::Sold);
    let book = lot.book.unwrap_or_default();
    let of_buyer = |text: Option<String>| text.filter(|_| is_sold).unwrap_or_default();
    // An older origin names only the price and the premium.
    let hammer = lot.hammer.or(is_sold.then_some(lot.price));
    let total = lot.total.or(hammer.map(|hammer| hammer + lot.premium.unwrap_or(0)));
    ResultRow {
        lot: lot.lot,
        title: lot.title,
        outcome: lot.outcome.map_or("", LotOutcome::name),
        subject: of_buyer(lot.leader.filter(|leader| leader != FLOOR)),
        name: of_buyer(book.name),
        source: lot.source.filter(|_| is_sold).map_or("", Source::name),
        hammer,
        premium: lot.premium,
        closed_at: lot.outcome.and(lot.closes_at),
        clip: book.clip.unwrap_or_default(),
        channel: book.channel.filter(|_| is_sold).map_or("", Channel::name),
        customer: of_buyer(book.customer),
        quantity: lot.quantity,
        tax: lot.tax,
        fee: lot.fee,
        total,
        underbidder: book.underbidder.unwrap_or_default(),
        underbid: book.underbid,
    }
}

/// Gives a clerk's closed lots their clips.
pub(super) async fn link_clips(
    rooms: &RoomService,
    call: &Call,
    lots: &mut [SaleLotView],
) -> Result<(), Problem> {
    let time = |milliseconds: u64| WallTime((milliseconds as i64).saturating_mul(1_000));
    let (spans, clips): (Vec<_>, Vec<_>) = lots
        .iter_mut()
        .filter_map(|lot| {
            let book =
                lot.book.as_mut().filter(|book| book.was_offered && lot.outcome.is_some())?;
            Some(((time(lot.opens_at?), time(lot.closes_at?)), &mut book.clip))
        })
        .unzip();
    let (paths, base) = (rooms.clips.paths(&call.stream()?, &spans).await, base_url(rooms, call));
    for (clip, path) in clips.into_iter().zip(paths) {
        *clip = path.map(|path| format!("{base}{path}"));
    }
    Ok(())
}

/// The node's address as the caller has used it, since a spreadsheet needs whole links.
fn base_url(rooms: &RoomService, call: &Call) -> String {
    let header = |name: &str| call.parts.headers.get(name)?.to_str().ok();
    let host = call.parts.uri.authority().cloned();
    let Some(host) = host.or_else(|| header(HOST.as_str())?.parse::<Authority>().ok()) else {
        return String::new();
    };
    let config = rooms.context.config();
    let is_tls_port = config.has_https()
        && host.port_u16().is_none_or(|port| port == config.http_tls.listen.port());
    let stated = header("x-forwarded-proto").or(call.parts.uri.scheme_str());
    let is_secure = stated.map_or(is_tls_port, |scheme| scheme.starts_with("https"));
    format!("{}://{host}", if is_secure { "https" } else { "http" })
}
