//! Writes a sale's results as a CSV file that spreadsheets open right.

use std::io;

use time::OffsetDateTime;

use super::decimals;

const HEADER: [&str; 11] = [
    "lot",
    "title",
    "outcome",
    "subject",
    "name",
    "source",
    "hammer",
    "premium",
    "currency",
    "closed_at",
    "clip",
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
    let amount = |minor_units: Option<u64>| {
        minor_units.map_or_else(String::new, |units| major_units(units, currency, decimal_mark))
    };
    // Without a byte order mark, Excel does not take the file for UTF-8.
    let file = Vec::from("\u{FEFF}");
    let mut writer = csv::WriterBuilder::new()
        .delimiter(separator)
        .terminator(csv::Terminator::CRLF)
        .from_writer(file);
    writer.write_record(HEADER)?;
    for row in rows {
        writer.write_record([
            as_text(&row.lot),
            as_text(&row.title),
            as_text(row.outcome),
            as_text(&row.subject),
            as_text(&row.name),
            as_text(row.source),
            amount(row.hammer),
            amount(row.premium),
            as_text(currency),
            row.closed_at.and_then(rfc_3339).unwrap_or_default(),
            as_text(&row.clip),
        ])?;
    }
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

/// Keeps a spreadsheet from running the text as a formula, also if it trims cells.
fn as_text(text: &str) -> String {
    let is_formula = text.trim_start().starts_with(['=', '+', '-', '@']);
    if is_formula || text.starts_with(['\t', '\r']) { format!("'{text}") } else { text.to_owned() }
}

fn major_units(minor_units: u64, currency: &str, decimal_mark: char) -> String {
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
