//! Reads a catalogue that a spreadsheet saved as CSV.

use std::error::Error;

use super::amount::{self, AmountError, Notation};
use super::column::Column;
use super::currency::{self, Label};
use super::findings::{Findings, too_many_lots};
use super::header::{self, Header};
use super::rows::Row;
use super::times::Calendar;
use super::{Catalogue, LOTS_MAX, Listing, Mistake, Reading, encoding, text};

/// The lots of a CSV file, or its first 100 mistakes.
pub fn read_csv(bytes: &[u8], reading: &Reading) -> Result<Catalogue, Vec<Mistake>> {
    let decoded = encoding::decode(bytes).map_err(|mistake| vec![mistake])?;
    let (header, below) =
        header::find(&decoded.text, reading.currency).map_err(|mistake| vec![mistake])?;
    let mut findings = Findings::default();
    if let Some(warning) = decoded.warning {
        findings.warn(warning);
    }
    header.check(reading.currency, &mut findings);

    let mut rows = Vec::new();
    let mut broken_row = None;
    for row in below {
        match row {
            // A printed report repeats its header on each page.
            Ok(row) if row.cells == header.row.cells => {}
            Ok(_) if rows.len() == LOTS_MAX => return Err(vec![too_many_lots()]),
            Ok(row) => rows.push(row),
            Err(mistake) => broken_row = Some(mistake),
        }
    }

    let sheet = Sheet::new(&header, &rows, reading);
    for row in &rows {
        sheet.read(row, &mut findings);
    }
    if let Some(mistake) = broken_row {
        findings.mistake(mistake);
    }
    findings.warn_about("columns that are ignored", &ignored_columns(&header, &rows));
    // Two stray quotes in one column make valid CSV, with the lots between them in one cell.
    let what = "titles whose line breaks became spaces, in rows";
    findings.warn_about(what, &rows_with_broken_titles(&header, &rows));
    findings.finish()
}

/// What the file as a whole says about each of its rows.
struct Sheet<'a> {
    header: &'a Header,
    currency: &'a str,
    notation: Notation<'a>,
    calendar: Calendar,
    /// Every lot's row is longer than the header, and split amounts are not the reason.
    is_padded: bool,
    /// Every lot's name is like `12.0`, as programs write a column of floating-point numbers.
    has_float_lots: bool,
}

impl<'a> Sheet<'a> {
    fn new(header: &'a Header, rows: &[Row], reading: &Reading<'a>) -> Self {
        let mut notation = Notation::new(reading.currency, header.separator);
        let mut calendar = Calendar::new(reading.utc_offset);
        for row in rows {
            for (index, column) in header.known() {
                if column.is_amount() {
                    notation.learn(row.cell(index));
                } else if column.is_time() {
                    calendar.learn(row.cell(index));
                }
            }
        }
        let is_padded = rows.iter().all(|row| row.cells.len() > header.row.cells.len())
            && !rows.iter().all(|row| may_have_split_amount(header, row));
        let is_float =
            |cell: &str| cell.strip_suffix(".0").is_some_and(|whole| whole.parse::<u64>().is_ok());
        let has_float_lots = header
            .index(Column::Lot)
            .is_some_and(|index| rows.iter().all(|row| is_float(row.cell(index))));
        Self { header, currency: reading.currency, notation, calendar, is_padded, has_float_lots }
    }

    fn read(&self, row: &Row, findings: &mut Findings) {
        if self.is_too_wide(row) {
            let last = text::quoted(row.cell(row.filled_width() - 1));
            let separator = self.header.separator;
            let detail = format!(
                "more cells than the header has, up to {last}: put quotes around a value that \
                 contains {separator:?}, such as \"1{separator}200\", or give the column a heading"
            );
            findings.mistake(Mistake::in_row(row.number, detail));
            return;
        }
        let mut listing = Listing::default();
        for (index, column) in self.header.known() {
            let cell = row.cell(index);
            if let Err(problem) = self.fill(&mut listing, column, cell) {
                findings.mistake(Mistake::in_cell(column.name(), cell, &problem).at(row.number));
            }
        }
        findings.add(row.number, listing);
    }

    fn lot(&self, cell: &str) -> Result<String, Box<dyn Error>> {
        if amount::has_exponent(cell) {
            return Err(AmountError::Exponent.into());
        }
        let whole = cell.strip_suffix(".0").filter(|_| self.has_float_lots);
        Ok(text::lot(whole.unwrap_or(without_text_formula(cell)))?)
    }

    fn is_too_wide(&self, row: &Row) -> bool {
        // An unquoted `1,200` may push nothing but an empty cell past the header.
        let has_surplus = row.cells.len() > self.header.row.cells.len() && !self.is_padded;
        row.filled_width() > self.header.row.filled_width()
            || (has_surplus && may_have_split_amount(self.header, row))
    }

    fn fill(
        &self,
        listing: &mut Listing,
        column: Column,
        cell: &str,
    ) -> Result<(), Box<dyn Error>> {
        match column {
            Column::Lot => listing.lot = self.lot(cell)?,
            Column::Title => listing.title = text::title(cell)?,
            Column::Description => listing.description = text::description(cell)?,
            Column::Image => listing.image = text::image(cell)?,
            Column::Estimate => {
                (listing.estimate_low, listing.estimate_high) = self.notation.range(cell)?;
            }
            Column::EstimateLow => listing.estimate_low = self.notation.amount(cell)?,
            Column::EstimateHigh => listing.estimate_high = self.notation.amount(cell)?,
            Column::Start => listing.start = self.notation.amount(cell)?,
            Column::Reserve => listing.reserve = self.notation.amount(cell)?,
            Column::OpensAt => listing.opens_at = self.calendar.time(cell)?,
            Column::ClosesAt => listing.closes_at = self.calendar.time(cell)?,
            Column::Currency => {
                if !cell.is_empty() && currency::label(cell, self.currency) != Label::Same {
                    return Err(AmountError::OtherCurrency(self.currency.to_owned()).into());
                }
            }
        }
        Ok(())
    }
}

/// Whether an amount and the next cell could be one number with a comma in it.
fn may_have_split_amount(header: &Header, row: &Row) -> bool {
    let is_split = |index: usize| {
        let next_digits = row.cell(index + 1).bytes().take_while(u8::is_ascii_digit).count();
        let ends_in_digit = row.cell(index).ends_with(|letter: char| letter.is_ascii_digit());
        ends_in_digit && (1..=3).contains(&next_digits)
    };
    header.separator == ',' && header.known().any(|(at, column)| column.is_amount() && is_split(at))
}

/// Exports write `="007"` so that Excel keeps the zeros.
fn without_text_formula(cell: &str) -> &str {
    cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"')).unwrap_or(cell)
}

fn ignored_columns(header: &Header, rows: &[Row]) -> Vec<String> {
    let mut names = Vec::new();
    for index in 0..header.row.filled_width() {
        if header.columns.get(index).is_some_and(Option::is_some) {
            continue;
        }
        let heading = header.row.cell(index);
        if !heading.is_empty() {
            names.push(text::quoted(heading));
        } else if rows.iter().any(|row| !row.cell(index).is_empty()) {
            names.push(format!("column {} (no heading)", index + 1));
        }
    }
    names
}

fn rows_with_broken_titles(header: &Header, rows: &[Row]) -> Vec<String> {
    let Some(index) = header.index(Column::Title) else {
        return Vec::new();
    };
    let broken = rows.iter().filter(|row| row.cell(index).contains('\n'));
    broken.map(|row| row.number.to_string()).collect()
}
