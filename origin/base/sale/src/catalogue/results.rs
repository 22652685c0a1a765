//! Writes a sale's results as a CSV file or a workbook that spreadsheets open right.

use std::io;

use rust_xlsxwriter::{ExcelDateTime, Format, Workbook, XlsxError};
use time::OffsetDateTime;

use super::decimals;

/// Each column's name, and its width in a workbook, in characters.
const COLUMNS: [(&str, u8); 19] = [
    ("lot", 8),
    ("title", 40),
    ("outcome", 11),
    ("subject", 10),
    ("name", 24),
    ("source", 9),
    ("hammer", 14),
    ("premium", 14),
    ("currency", 10),
    ("closed_at", 24),
    ("clip", 20),
    ("channel", 12),
    ("customer", 16),
    ("quantity", 10),
    ("tax", 14),
    ("fee", 14),
    ("total", 14),
    ("underbidder", 13),
    ("underbid", 14),
];

/// One lot's result. Amounts are in minor units.
#[derive(Clone, Debug, Default)]
pub struct ResultRow {
    pub lot: String,
    pub title: String,
    /// Empty while the lot is not closed.
    pub outcome: &'static str,
    pub subject: String,
    pub name: String,
    pub source: &'static str,
    pub hammer: Option<u64>,
    pub premium: Option<u64>,
    /// Milliseconds since 1970.
    pub closed_at: Option<u64>,
    pub clip: String,
    pub channel: &'static str,
    pub customer: String,
    pub quantity: Option<u32>,
    pub tax: Option<u64>,
    pub fee: Option<u64>,
    pub total: Option<u64>,
    pub underbidder: String,
    pub underbid: Option<u64>,
}

enum Field<'a> {
    Empty,
    Text(&'a str),
    /// In minor units.
    Amount(u64),
    Count(u32),
    /// Milliseconds since 1970.
    Time(u64),
}

impl ResultRow {
    fn fields<'a>(&'a self, currency: &'a str) -> [Field<'a>; COLUMNS.len()] {
        let amount = |amount: Option<u64>| amount.map_or(Field::Empty, Field::Amount);
        [
            Field::Text(&self.lot),
            Field::Text(&self.title),
            Field::Text(self.outcome),
            Field::Text(&self.subject),
            Field::Text(&self.name),
            Field::Text(self.source),
            amount(self.hammer),
            amount(self.premium),
            Field::Text(currency),
            self.closed_at.map_or(Field::Empty, Field::Time),
            Field::Text(&self.clip),
            Field::Text(self.channel),
            Field::Text(&self.customer),
            self.quantity.map_or(Field::Empty, Field::Count),
            amount(self.tax),
            amount(self.fee),
            amount(self.total),
            Field::Text(&self.underbidder),
            amount(self.underbid),
        ]
    }
}

/// The CSV that a spreadsheet expects, which depends on its locale.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    Comma,
    /// With decimal commas.
    Semicolon,
}

pub fn write_results(rows: &[ResultRow], currency: &str, dialect: Dialect) -> io::Result<Vec<u8>> {
    let (separator, decimal_mark) = match dialect {
        Dialect::Comma => (b',', '.'),
        Dialect::Semicolon => (b';', ','),
    };
    let written = |field| match field {
        Field::Empty => String::new(),
        Field::Text(text) => as_text(text),
        Field::Amount(minor_units) => major_units(minor_units, currency, decimal_mark),
        Field::Count(count) => count.to_string(),
        Field::Time(time_ms) => rfc_3339(time_ms).unwrap_or_default(),
    };
    // Without a byte order mark, Excel does not take the file for UTF-8.
    let file = Vec::from("\u{FEFF}");
    let mut writer = csv::WriterBuilder::new()
        .delimiter(separator)
        .terminator(csv::Terminator::CRLF)
        .from_writer(file);
    writer.write_record(COLUMNS.map(|(name, _)| name))?;
    for row in rows {
        writer.write_record(row.fields(currency).map(written))?;
    }
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

/// The results as an XLSX workbook. Lots and paddles are texts, so that 007 and 15.10 stay.
pub fn write_results_xlsx(rows: &[ResultRow], currency: &str) -> io::Result<Vec<u8>> {
    workbook(rows, currency).map_err(io::Error::other)
}

fn workbook(rows: &[ResultRow], currency: &str) -> Result<Vec<u8>, XlsxError> {
    let scale = 10_f64.powi(decimals(currency) as i32);
    let bold = Format::new().set_bold();
    // A cell in this format stays a text also when it is edited.
    let text_format = Format::new().set_num_format("@");
    let amount_code = format!("#,##{}", major_units(0, currency, '.'));
    let amount_format = Format::new().set_num_format(amount_code);
    let time_format = Format::new().set_num_format("yyyy-mm-dd hh:mm:ss \"UTC\"");

    let mut workbook = Workbook::new();
    let sheet = workbook.add_worksheet().set_name("Results")?.set_freeze_panes(1, 0)?;
    for ((name, width), column) in COLUMNS.into_iter().zip(0..) {
        sheet.write_string_with_format(0, column, name, &bold)?.set_column_width(column, width)?;
    }
    for (result, row) in rows.iter().zip(1..) {
        for (field, column) in result.fields(currency).into_iter().zip(0..) {
            match field {
                Field::Empty | Field::Text("") => continue,
                Field::Text(text) => {
                    sheet.write_string_with_format(row, column, text, &text_format)?
                }
                Field::Amount(minor_units) => {
                    let amount = minor_units as f64 / scale;
                    sheet.write_number_with_format(row, column, amount, &amount_format)?
                }
                Field::Count(count) => sheet.write_number(row, column, count)?,
                Field::Time(time_ms) => {
                    let time = ExcelDateTime::from_timestamp((time_ms / 1_000) as i64)?;
                    sheet.write_datetime_with_format(row, column, time, &time_format)?
                }
            };
        }
    }
    workbook.save_to_buffer()
}

/// Keeps a spreadsheet from running the text as a formula, also if it trims cells.
fn as_text(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula || text.starts_with(['\t', '\r']) { format!("'{text}") } else { text.to_owned() }
}

pub(super) fn major_units(minor_units: u64, currency: &str, decimal_mark: char) -> String {
    let digits = decimals(currency);
    let scale = 10_u64.pow(digits);
    let (whole, fraction) = (minor_units / scale, minor_units % scale);
    match digits as usize {
        0 => whole.to_string(),
        width => format!("{whole}{decimal_mark}{fraction:0width$}"),
    }
}

/// In UTC, to the second.
fn rfc_3339(time_ms: u64) -> Option<String> {
    let moment = OffsetDateTime::from_unix_timestamp(i64::try_from(time_ms / 1_000).ok()?).ok()?;
    let (hour, minute, second) = moment.to_hms();
    Some(format!("{}T{hour:02}:{minute:02}:{second:02}Z", moment.date()))
}
