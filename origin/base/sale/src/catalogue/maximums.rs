//! Reads a file of commission bids.

use serde_json::Value;

use super::changes::{amount, name_or_number};
use super::column::Column;
use super::findings::{Findings, FirstRows, too_many_rows};
use super::form::MAXIMUMS;
use super::table::{Problem, Table};
use super::text::{self, quoted};
use super::{Contents, MaximumRow, Mistake, ROWS_MAX, json};

type Maximums = Result<Contents<MaximumRow>, Vec<Mistake>>;

#[derive(Debug, thiserror::Error)]
#[error("is no bid: write the most that the bidder will pay, or remove the row")]
struct NoBid;

pub(super) fn read_table(table: &Table, mut findings: Findings) -> Maximums {
    if table.rows.len() > ROWS_MAX {
        return Err(vec![too_many_rows(&MAXIMUMS)]);
    }
    let mut rows = Vec::new();
    for row in &table.rows {
        let mut maximum = MaximumRow::default();
        let is_read = table.read_row(row, &mut findings, |column, cell| {
            match column {
                Column::Paddle => maximum.paddle = table.paddle(cell)?,
                Column::Lot => maximum.lot = table.lot(row, cell)?,
                Column::LotSuffix => _ = text::lot_suffix(cell.text()?)?,
                Column::Amount => maximum.amount = bid(table.notation.amount_in(cell)?)?,
                _ => {}
            }
            Ok(())
        });
        rows.extend(is_read.then_some((row.number, maximum)));
    }
    table.finish(&mut findings);
    finish(rows, findings)
}

pub(super) fn read_json(bytes: &[u8]) -> Maximums {
    let mut findings = Findings::default();
    let rows = json::records(bytes, &MAXIMUMS, &mut findings, set)?;
    finish(rows, findings)
}

/// Returns whether there is such a member.
fn set(maximum: &mut MaximumRow, member: &str, value: &Value) -> Result<bool, Problem> {
    match member {
        "paddle" => maximum.paddle = text::name(&name_or_number(value)?)?,
        "lot" => maximum.lot = text::lot(&name_or_number(value)?)?,
        "amount" => maximum.amount = bid(amount(value)?)?,
        _ => return Ok(false),
    }
    Ok(true)
}

fn bid(amount: Option<u64>) -> Result<u64, NoBid> {
    amount.filter(|&amount| amount > 0).ok_or(NoBid)
}

fn finish(rows: Vec<(usize, MaximumRow)>, mut findings: Findings) -> Maximums {
    let mut pairs = FirstRows::default();
    for (row, MaximumRow { paddle, lot, .. }) in &rows {
        let earlier = pairs.earlier((text::paddle_key(paddle), lot.as_str()), *row);
        if let Some(first_row) = earlier.filter(|_| !paddle.is_empty() && !lot.is_empty()) {
            let detail = format!(
                "paddle {} also bids on {} in row {first_row}: keep the bid that counts",
                quoted(paddle),
                quoted(lot)
            );
            findings.mistake(Mistake::in_column("lot", detail).at(*row));
        }
    }
    findings.finish(rows, &MAXIMUMS)
}
