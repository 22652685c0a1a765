//! The files that a clerk imports: lots, bidders and commission bids, in any format.

use schemars::JsonSchema;
use serde::Serialize;

use super::findings::Findings;
use super::form::{BIDDERS, Form, LOTS, MAXIMUMS};
use super::table::Table;
use super::{Listing, Mistake, UtcOffset, bidders, json, maximums, spreadsheet, workbook};

/// What a file does not say about itself.
#[derive(Clone, Copy, Default)]
pub struct Reading<'a> {
    /// The sale's currency, as an ISO 4217 code.
    pub currency: &'a str,
    /// It was sent as JSON. A workbook is known by its bytes, and any other file is CSV.
    pub is_json: bool,
    /// The zone of times that name none.
    pub utc_offset: Option<UtcOffset>,
    /// The sale's zone, which counts without `utc_offset`. Without both, such times are mistakes.
    pub time_zone: Option<&'a str>,
    /// What headings mean, as in `title=Lead,ignore=Notes`.
    pub columns: Option<&'a str>,
    /// The name of a workbook's sheet.
    pub sheet: Option<&'a str>,
}

/// A file as it was read.
pub struct Import<T> {
    pub outline: Outline,
    /// Its rows, or its first 100 mistakes.
    pub contents: Result<Contents<T>, Vec<Mistake>>,
}

/// The rows of a file without mistakes.
#[derive(Debug)]
pub struct Contents<T> {
    /// Each with its number as the spreadsheet shows it; for JSON, its position from 1.
    pub rows: Vec<(usize, T)>,
    /// What the clerk may not have meant. None shows a reserve.
    pub warnings: Vec<String>,
}

/// How a file's columns were understood.
#[derive(Clone, Debug, Default, Serialize, JsonSchema)]
pub struct Outline {
    /// The file's headings, in order. Empty for JSON.
    pub headings: Vec<FileHeading>,
    /// The columns to which `?columns=` can map a heading.
    pub columns: Vec<&'static str>,
    /// The sheet that was read, if the file is a workbook.
    pub sheet: Option<String>,
    /// All sheets of a workbook.
    pub sheets: Vec<String>,
}

/// A heading in a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, JsonSchema)]
pub struct FileHeading {
    pub heading: String,
    /// What it is read as. Null if it is left out.
    pub column: Option<&'static str>,
}

/// A bidder in a file. Without a name or a limit, what a clerk has entered before stays.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct BidderRow {
    pub paddle: String,
    pub name: Option<String>,
    /// In minor units.
    pub bid_limit: Option<u64>,
}

/// A commission bid in a file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, JsonSchema)]
pub struct MaximumRow {
    pub paddle: String,
    pub lot: String,
    /// In minor units.
    pub amount: u64,
}

type Outcome<T> = Result<Contents<T>, Vec<Mistake>>;

/// Reads a catalogue.
#[must_use]
pub fn read_lots(bytes: &[u8], reading: &Reading) -> Import<Listing> {
    read(bytes, (&LOTS, reading), json::read_json, |table, findings| {
        spreadsheet::read(table, reading, findings)
    })
}

/// Reads a list of bidders.
#[must_use]
pub fn read_bidders(bytes: &[u8], reading: &Reading) -> Import<BidderRow> {
    read(bytes, (&BIDDERS, reading), bidders::read_json, |table, findings| {
        bidders::read_table(&table, findings)
    })
}

/// Reads a list of commission bids.
#[must_use]
pub fn read_maximums(bytes: &[u8], reading: &Reading) -> Import<MaximumRow> {
    read(bytes, (&MAXIMUMS, reading), maximums::read_json, |table, findings| {
        maximums::read_table(&table, findings)
    })
}

fn read<T>(
    bytes: &[u8],
    (form, reading): (&'static Form, &Reading),
    read_json: fn(&[u8]) -> Outcome<T>,
    read_table: impl FnOnce(Table, Findings) -> Outcome<T>,
) -> Import<T> {
    let columns = form.columns.iter().map(|column| column.name()).collect();
    let mut outline = Outline { columns, ..Outline::default() };
    if reading.is_json && !workbook::is_workbook(bytes) {
        return Import { outline, contents: read_json(bytes) };
    }
    let mut findings = Findings::default();
    let contents = match Table::open(bytes, (form, reading), &mut outline, &mut findings) {
        Ok(table) => read_table(table, findings),
        Err(mistake) => Err(vec![mistake]),
    };
    Import { outline, contents }
}
