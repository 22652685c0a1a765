//! Reads a file of bidders.

use serde_json::Value;

use super::changes::{amount, name_or_number, string};
use super::column::Column;
use super::findings::{Findings, FirstRows, too_many_rows};
use super::form::BIDDERS;
use super::rows::Row;
use super::table::{Problem, Table};
use super::text::{self, quoted};
use super::{BidderRow, Contents, Mistake, ROWS_MAX, json};

type Bidders = Result<Contents<BidderRow>, Vec<Mistake>>;

pub(super) fn read_table(table: &Table, mut findings: Findings) -> Bidders {
    if table.rows.len() > ROWS_MAX {
        return Err(vec![too_many_rows(&BIDDERS)]);
    }
    let mut rows = Vec::new();
    for row in &table.rows {
        rows.extend(read_row(table, row, &mut findings).map(|bidder| (row.number, bidder)));
    }
    table.finish(&mut findings);
    finish(rows, findings)
}

fn read_row(table: &Table, row: &Row, findings: &mut Findings) -> Option<BidderRow> {
    let mut bidder = BidderRow::default();
    let (mut first, mut name, mut last) = (None, None, None);
    let is_read = table.read_row(row, findings, |column, cell| {
        match column {
            Column::Paddle => bidder.paddle = table.paddle(cell)?,
            Column::Name => name = text::person(cell.text()?)?,
            Column::FirstName => first = text::person(cell.text()?)?,
            Column::LastName => last = text::person(cell.text()?)?,
            Column::BidLimit => bidder.bid_limit = table.notation.amount_in(cell)?,
            _ => {}
        }
        Ok(())
    });
    // Beside only one of the two parts, "Name" is the other.
    let has_both_parts = table.header.has(Column::FirstName) && table.header.has(Column::LastName);
    if let Some(name) = &name {
        let is_apart = |part: &String| !has_both_parts && !has_words(name, part);
        (first, last) = (first.filter(is_apart), last.filter(is_apart));
    }
    let parts: Vec<_> = [first, name, last].into_iter().flatten().collect();
    let whole = parts.join(" ");
    match text::person(&whole) {
        Ok(name) => bidder.name = name,
        Err(problem) => findings.mistake(Mistake::in_cell("name", &whole, &problem).at(row.number)),
    }
    is_read.then_some(bidder)
}

fn has_words(name: &str, part: &str) -> bool {
    part.split(' ').all(|word| name.split([' ', ',']).any(|other| other == word))
}

pub(super) fn read_json(bytes: &[u8]) -> Bidders {
    let mut findings = Findings::default();
    let rows = json::records(bytes, &BIDDERS, &mut findings, set)?;
    finish(rows, findings)
}

/// Returns whether there is such a member.
fn set(bidder: &mut BidderRow, member: &str, value: &Value) -> Result<bool, Problem> {
    match member {
        "paddle" => bidder.paddle = text::name(&name_or_number(value)?)?,
        "name" => bidder.name = text::person(string(value)?)?,
        "bid_limit" => bidder.bid_limit = amount(value)?,
        _ => return Ok(false),
    }
    Ok(true)
}

fn finish(rows: Vec<(usize, BidderRow)>, mut findings: Findings) -> Bidders {
    let mut paddles = FirstRows::default();
    for (row, BidderRow { paddle, .. }) in &rows {
        let earlier = paddles.earlier(text::paddle_key(paddle), *row);
        if let Some(first_row) = earlier.filter(|_| !paddle.is_empty()) {
            let paddle = quoted(paddle);
            let detail = format!("{paddle} is also in row {first_row}: keep one row for each");
            findings.mistake(Mistake::in_column("paddle", detail).at(*row));
        }
    }
    let barred = rows.iter().filter(|(_, bidder)| bidder.bid_limit == Some(0));
    let barred: Vec<_> = barred.map(|(row, _)| row.to_string()).collect();
    let what = "a `bid_limit` of 0 allows no bid; if it means no limit, leave it empty, in rows";
    findings.warn_about(what, &barred);
    findings.finish(rows, &BIDDERS)
}
