//! Imports a file of commission bids.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_http::Problem;
use headwater_http::api::{Call, Json};
use headwater_sale::catalogue::{
    MaximumRow, Mistake, Outline, money, read_maximums, warning_about,
};
use headwater_sale::{Command, Commission, Trial, respell};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::clerk;
use super::files::{self, DRY_RUN, File, mistake, refusal};
use crate::api::changes::accepted;
use crate::hub::Query;
use crate::message::Reason;
use crate::rules::{Refusal, SaleRefusal};
use crate::service::RoomService;

#[derive(Deserialize, JsonSchema)]
#[serde(transparent)]
#[expect(dead_code, reason = "it only describes the API")]
pub(super) struct MaximumsBody(#[schemars(with = "Vec<MaximumRow>")] serde_json::Value);

#[derive(Serialize, JsonSchema)]
pub(super) struct MaximumImport {
    /// Nothing was changed.
    dry_run: bool,
    /// As they were read.
    maximums: Vec<MaximumRow>,
    /// What may not have been meant.
    warnings: Vec<String>,
    #[serde(flatten)]
    outline: Outline,
}

pub(super) async fn import(
    rooms: Arc<RoomService>,
    call: Call<MaximumsBody>,
) -> Result<Json<MaximumImport>, Problem> {
    let clerk = clerk(&rooms, &call).await?;
    let File { contents, outline, terms } = files::read(&clerk, &call, read_maximums).await?;
    let (rows, mut maximums): (Vec<_>, Vec<_>) = contents.rows.into_iter().unzip();
    respell(maximums.iter_mut().map(|maximum| &mut maximum.lot), &clerk.lots().await?);
    let commission = |MaximumRow { paddle, lot, amount }| Commission { paddle, lot, amount };
    let commissions: Vec<_> = maximums.iter().cloned().map(commission).collect();
    files::check_size(&commissions)?;

    let trials: Vec<Trial> = clerk.query(&Query::TryOut(commissions.clone())).await?;
    let mut mistakes = Vec::new();
    for ((row, maximum), trial) in rows.iter().zip(&maximums).zip(&trials) {
        mistakes.extend(trial.refusal.map(|why| mistake_for(why, *row, maximum, &terms.currency)));
    }
    let dry_run = call.flag(&DRY_RUN);
    // A repeat must get its first answer, so the sale decides also after a trial that has failed.
    let outcome = match dry_run {
        true => None,
        false => Some(accepted(&clerk.room, clerk.command(Command::LeaveAll(commissions)).await?)),
    };
    if !mistakes.is_empty() && !matches!(outcome, Some(Ok(_))) {
        return Err(refusal(Reason::Invalid.code(), mistakes, &outline));
    }
    outcome.transpose()?;
    let mut warnings = contents.warnings;
    warnings.extend(warnings_for(&maximums, &trials, &terms.currency));
    Ok(Json(MaximumImport { dry_run, maximums, warnings, outline }))
}

fn mistake_for(refusal: Refusal, row: usize, maximum: &MaximumRow, currency: &str) -> Mistake {
    let MaximumRow { paddle, lot, .. } = maximum;
    let (column, detail) = match refusal {
        Refusal::NotFound => ("lot", format!("the sale has no lot {lot}: import the lots first")),
        Refusal::TooLow { minimum } => {
            ("amount", format!("lot {lot} takes no bid below {}", money(minimum, currency)))
        }
        Refusal::Sale(SaleRefusal::OverLimit) => {
            let detail = format!("the bids of paddle {paddle} add up to more than its limit");
            ("amount", format!("{detail}: raise the limit, or leave a bid out"))
        }
        Refusal::Sale(SaleRefusal::TooHigh) => ("amount", refusal.to_string()),
        Refusal::Banned | Refusal::Sale(SaleRefusal::ReservedPaddle) => {
            ("paddle", refusal.to_string())
        }
        _ => ("lot", refusal.to_string()),
    };
    mistake(row, column, detail)
}

fn warnings_for(maximums: &[MaximumRow], trials: &[Trial], currency: &str) -> Vec<String> {
    let mut unknown = BTreeSet::new();
    let mut replaced = Vec::new();
    for (MaximumRow { paddle, lot, amount }, trial) in maximums.iter().zip(trials) {
        if !trial.is_known {
            unknown.insert(paddle.clone());
        }
        if let Some(earlier) = trial.replaces.filter(|earlier| earlier != amount) {
            replaced.push(format!("paddle {paddle} on lot {lot} ({})", money(earlier, currency)));
        }
    }
    let warnings = [
        warning_about("these paddles are not among the sale's bidders", &Vec::from_iter(unknown)),
        warning_about("these earlier maximums are replaced", &replaced),
    ];
    warnings.into_iter().flatten().collect()
}
