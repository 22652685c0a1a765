//! A sale's terms and catalogue.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json, Parameter};
use headwater_sale::catalogue::{
    Catalogue, Changes, Listing, Mistake, Opening, Outline, read_lots,
};
use headwater_sale::{Command, Increments, LotCommand, SaleLotView, SaleView, reconcile};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::bodies::EditBody;
use super::files::{self, DRY_RUN, File, mistake, refusal};
use super::results::link_clips;
use super::selling::{lot_name, on_lot};
use super::terms::TermsBody;
use super::{clerk, reader};
use crate::api::changes::{Done, accepted};
use crate::hub::{Clerk, Query};
use crate::message::{Reason, Refused};
use crate::rules::{Refusal, SaleRefusal};
use crate::service::RoomService;

pub(super) const UPDATE: Parameter<bool> =
    Parameter::new("update", "Also corrects waiting lots of the same names");

/// The lots, in the order in which they are sold.
#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[expect(dead_code, reason = "it only describes the API")]
pub(super) struct CatalogueBody(Vec<Listing>);

#[derive(Serialize, JsonSchema)]
pub(super) struct Import {
    /// Nothing was changed.
    dry_run: bool,
    /// As they were read.
    lots: Vec<Listing>,
    /// What may not have been meant.
    warnings: Vec<String>,
    #[serde(flatten)]
    outline: Outline,
}

#[derive(Serialize, JsonSchema)]
pub(super) struct LotList {
    lots: Vec<SaleLotView>,
}

pub(super) async fn put_terms(
    rooms: Arc<RoomService>,
    call: Call<TermsBody>,
) -> Result<Json<SaleView>, Problem> {
    let clerk = clerk(&rooms, &call).await?;
    accepted(&clerk.room, clerk.command(Command::Terms(call.body().await?.terms()?)).await?)?;
    Ok(Json(clerk.query(&Query::Terms).await?))
}

pub(super) async fn terms(rooms: Arc<RoomService>, call: Call) -> Result<Json<SaleView>, Problem> {
    reader(&rooms, &call).await?;
    Ok(Json(rooms.hub.queries.ask(&call.stream()?, &Query::Terms, &[]).await?))
}

pub(super) async fn lots(rooms: Arc<RoomService>, call: Call) -> Result<Json<LotList>, Problem> {
    let (room, proof) = (call.stream()?, reader(&rooms, &call).await?.map(|clerk| clerk.proof));
    let mut lots = rooms.hub.queries.all_lots(&room, proof.as_deref()).await?;
    link_clips(&rooms, &call, &mut lots).await?;
    Ok(Json(LotList { lots }))
}

pub(super) async fn lot(rooms: Arc<RoomService>, call: Call) -> Result<Json<SaleLotView>, Problem> {
    let (room, proof) = (call.stream()?, reader(&rooms, &call).await?.map(|clerk| clerk.proof));
    let query = Query::Lot { name: lot_name(&call)?, as_clerk: proof.is_some() };
    let mut lot = rooms.hub.queries.ask(&room, &query, &proof.unwrap_or_default()).await?;
    link_clips(&rooms, &call, std::slice::from_mut(&mut lot)).await?;
    Ok(Json(lot))
}

pub(super) async fn edit(rooms: Arc<RoomService>, call: Call<EditBody>) -> Done {
    let clerk = clerk(&rooms, &call).await?;
    let body: Value = call.body().await?.0;
    let changes = Changes::read(&body).map_err(|mistake| Refused::invalid(mistake.to_string()))?;
    on_lot(&clerk, &call, LotCommand::Edit(Box::new(changes))).await
}

pub(super) async fn import(
    rooms: Arc<RoomService>,
    call: Call<CatalogueBody>,
) -> Result<Json<Import>, Problem> {
    let clerk = clerk(&rooms, &call).await?;
    let (dry_run, updates) = (call.flag(&DRY_RUN), call.flag(&UPDATE));
    let File { contents: mut catalogue, outline, terms } =
        files::read(&clerk, &call, read_lots).await?;
    if updates {
        let known = clerk.lots().await?;
        reconcile(&mut catalogue, &known);
        let mistakes = mistakes_in_update(&catalogue, &known);
        if !mistakes.is_empty() {
            return Err(refusal(Reason::Invalid.code(), mistakes, &outline));
        }
    }
    catalogue.warn_about_prices(&Opening {
        currency: &terms.currency,
        first_step: Increments(terms.increments).next_above(0),
        has_start_percent: terms.start_percent.is_some(),
    });
    let Catalogue { rows, warnings } = catalogue;
    let (rows, lots): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
    // A repeat must get its first answer, so the catalogue is looked at only after a refusal.
    let refusal = if dry_run || lots.is_empty() {
        None
    } else {
        clerk.list(&lots, updates).await?.receipt.outcome.err()
    };
    if dry_run || refusal.is_some() {
        check_against_sale(&clerk, (&rows, &lots), updates, &outline).await?;
    }
    match refusal {
        Some(refusal) => Err(Refused::from(refusal).into()),
        None => Ok(Json(Import { dry_run, lots, warnings, outline })),
    }
}

/// What does not fit together once a file's rows are joined with the sale's lots.
fn mistakes_in_update(catalogue: &Catalogue, known: &[SaleLotView]) -> Vec<Mistake> {
    let with_maximums = known.iter().filter(|lot| lot.has_maximums());
    let fixed_units: HashMap<_, _> =
        with_maximums.map(|lot| (&lot.lot, lot.listing().units())).collect();
    let mut mistakes = Vec::new();
    for (row, listing) in &catalogue.rows {
        if let Err(mistake) = listing.check() {
            mistakes.push(Mistake { row: Some(*row), ..mistake });
        } else if fixed_units.get(&listing.lot).is_some_and(|units| *units != listing.units()) {
            mistakes.push(mistake(*row, "quantity", SaleRefusal::UnitsFixed.to_string()));
        }
    }
    mistakes
}

async fn check_against_sale(
    clerk: &Clerk,
    (rows, lots): (&[usize], &[Listing]),
    updates: bool,
    outline: &Outline,
) -> Result<(), Problem> {
    let objections = clerk.objections(lots, updates).await?;
    let mut mistakes = Vec::new();
    let mut reason = Reason::Invalid.code();
    for ((row, Listing { lot, .. }), objection) in rows.iter().zip(lots).zip(objections) {
        let (column, detail) = match objection {
            None => continue,
            Some(SaleRefusal::LotEnded { .. }) => ("closes_at", "that time has passed".to_owned()),
            Some(exists) => {
                reason = Refusal::from(exists).reason();
                let remedy = match updates {
                    true => "it cannot be replaced, so give it another name",
                    false => "give it another name, or choose to replace waiting lots (?update=1)",
                };
                ("lot", format!("the room already has lot {lot}: {remedy}"))
            }
        };
        mistakes.push(mistake(*row, column, detail));
    }
    if mistakes.is_empty() { Ok(()) } else { Err(refusal(reason, mistakes, outline)) }
}
