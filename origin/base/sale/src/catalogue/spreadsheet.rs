//! Reads a catalogue's lots from a spreadsheet's rows.

use super::amount::Range;
use super::cell::{Cell, Kind, plain};
use super::column::{self, Column, Heading};
use super::findings::{Findings, too_many_rows};
use super::form::LOTS;
use super::lots::Lots;
use super::rows::Row;
use super::table::{Problem, Table};
use super::text::{self, TextError, quoted};
use super::times::Calendar;
use super::{Catalogue, Listing, Mistake, ROWS_MAX, Reading, photos};

/// A catalogue has many sections, and each row that is left out may be a lot without its number.
const SECTIONS_NAMED_MAX: usize = 100;

/// The table's lots, or its first 100 mistakes.
pub(super) fn read(
    mut table: Table,
    reading: &Reading,
    mut findings: Findings,
) -> Result<Catalogue, Vec<Mistake>> {
    let sections = take_section_headings(&mut table);
    if table.rows.len() > ROWS_MAX {
        return Err(vec![too_many_rows(&LOTS)]);
    }
    let mut sheet = Sheet::new(&table, reading);
    let mut lots = Lots::default();
    for row in &table.rows {
        if let Some(listing) = sheet.read(row, &mut findings) {
            lots.add(row.number, listing, &mut findings);
        }
    }
    table.finish(&mut findings);
    let what = "rows that are taken for section headings, and left out; a lot needs a number and a \
                title";
    findings.warn_about_many(what, &sections, SECTIONS_NAMED_MAX);
    sheet.warn(&mut findings);
    lots.finish(findings)
}

/// Removes the rows that have only a text such as "Furniture", and names them.
fn take_section_headings(table: &mut Table) -> Vec<String> {
    let header = &table.header;
    let mut sections = Vec::new();
    table.rows.retain(|row| {
        let Some(index) = row.only_filled() else { return true };
        let cell = row.typed(index);
        let is_heading = match header.column(index) {
            None => index < header.row.filled_width() || header.separator.is_none(),
            Some(Column::Lot) => cell.kind == Kind::Text && text::is_phrase(cell.shown),
            Some(Column::Title) => cell.kind == Kind::Text,
            Some(_) => false,
        };
        if is_heading {
            sections.push(format!("row {} {}", row.number, quoted(cell.shown)));
        }
        !is_heading
    });
    sections
}

/// What the file as a whole says about each of its rows, and what they give to warn about.
struct Sheet<'a> {
    table: &'a Table<'a>,
    calendar: Calendar,
    /// The title's column has another heading, such as "Description", and may hold paragraphs.
    has_paragraph_titles: bool,
    doubts: Doubts,
}

/// Each list names rows.
#[derive(Default)]
struct Doubts {
    derived_titles: Vec<String>,
    shortened_estimates: Vec<String>,
    wide_estimates: Vec<String>,
    quantities: Vec<String>,
    left_out: Vec<String>,
}

/// A lot while its row is read.
#[derive(Default)]
struct Draft {
    listing: Listing,
    photos: Vec<String>,
    has_photo_column: bool,
    /// What stood in the title's column, if that is too long for a title.
    paragraph: Option<String>,
}

impl<'a> Sheet<'a> {
    fn new(table: &'a Table<'a>, reading: &Reading) -> Self {
        let header = &table.header;
        let mut calendar = Calendar::new(reading.utc_offset, reading.time_zone);
        for (index, _) in header.known().filter(|(_, column)| column.is_time()) {
            for row in &table.rows {
                calendar.learn(row.cell(index));
            }
        }
        let has_paragraph_titles = header.index(Column::Title).is_some_and(|index| {
            let heading = column::heading(header.row.cell(index), &LOTS, reading.currency);
            heading != Heading::Known(Column::Title)
        });
        Self { table, calendar, has_paragraph_titles, doubts: Doubts::default() }
    }

    /// Members that had a mistake are empty.
    fn read(&mut self, row: &Row, findings: &mut Findings) -> Option<Listing> {
        let table = self.table;
        let mut draft = Draft::default();
        if !table.read_row(row, findings, |column, cell| self.fill(&mut draft, row, column, cell)) {
            return None;
        }
        let Draft { mut listing, photos, paragraph, .. } = draft;
        listing.set_photos(photos);
        if let Err(mistake) = self.describe(&mut listing, paragraph, row) {
            findings.mistake(mistake.at(row.number));
        }
        Some(listing)
    }

    fn fill(
        &mut self,
        draft: &mut Draft,
        row: &Row,
        column: Column,
        cell: Cell,
    ) -> Result<(), Problem> {
        let (listing, notation) = (&mut draft.listing, &self.table.notation);
        match column {
            Column::Lot => listing.lot = self.table.lot(row, cell)?,
            Column::LotSuffix => _ = text::lot_suffix(cell.text()?)?,
            Column::Title => match text::title(cell.text()?) {
                Err(TextError::Empty) if self.has_description(row) => {}
                Err(TextError::TooLong(_)) if self.has_paragraph_titles => {
                    draft.paragraph = text::description(cell.shown)?;
                }
                title => listing.title = title?,
            },
            Column::Description => listing.description = text::description(cell.text()?)?,
            Column::Condition => {
                let outcome = add_condition(listing, cell);
                self.leave_out(outcome, row, column, cell);
            }
            Column::Image | Column::Images => {
                let outcome = add_photos(&mut draft.photos, cell);
                if !std::mem::replace(&mut draft.has_photo_column, true) {
                    return outcome;
                }
                self.leave_out(outcome, row, column, cell);
            }
            Column::Estimate => {
                let range = notation.range_in(cell)?;
                (listing.estimate_low, listing.estimate_high) = (range.low, range.high);
                self.note_estimate(&range, row, cell);
            }
            Column::EstimateLow => listing.estimate_low = notation.amount_in(cell)?,
            Column::EstimateHigh => listing.estimate_high = notation.amount_in(cell)?,
            Column::Start => listing.start = notation.amount_in(cell)?,
            Column::Reserve => listing.reserve = notation.amount_in(cell)?,
            Column::Quantity => match quantity(cell) {
                Ok(quantity) => listing.quantity = quantity,
                Err(_) => self.doubts.quantities.push(located(row, cell)),
            },
            Column::Unit => listing.unit = text::unit(cell.text()?)?,
            Column::OpensAt => listing.opens_at = self.calendar.time(cell.time()?)?,
            Column::ClosesAt => listing.closes_at = self.calendar.time(cell.time()?)?,
            Column::ExtendGroup => listing.extend_group = text::group(&cell.name()?)?,
            _ => {}
        }
        Ok(())
    }

    fn has_description(&self, row: &Row) -> bool {
        let index = self.table.header.index(Column::Description);
        index.is_some_and(|index| !row.cell(index).is_empty())
    }

    /// Keeps a long paragraph as the description, and gives a lot without a title one from there.
    fn describe(
        &mut self,
        listing: &mut Listing,
        paragraph: Option<String>,
        row: &Row,
    ) -> Result<(), Mistake> {
        let header = &self.table.header;
        let in_description = |problem: TextError| Mistake::in_cell("description", "", &problem);
        let title = header.index(Column::Title).map(|index| row.cell(index));
        let needs_title = match title {
            Some(title) => paragraph.is_some() || title.is_empty(),
            None => header.has(Column::Description),
        };
        if let Some(paragraph) = paragraph {
            let details = listing.description.take().unwrap_or_default();
            let whole = text::description(&format!("{paragraph}\n\n{details}"));
            listing.description = whole.map_err(in_description)?;
        }
        if !needs_title {
            return Ok(());
        }
        match &listing.description {
            Some(description) => {
                listing.title = text::title_from(description).map_err(in_description)?;
                self.doubts.derived_titles.push(row.number.to_string());
            }
            None if title.is_none() && !self.has_description(row) => {
                return Err(in_description(TextError::Empty));
            }
            None => {}
        }
        Ok(())
    }

    /// A lot can be sold without its condition report or a further photo.
    fn leave_out(&mut self, outcome: Result<(), Problem>, row: &Row, column: Column, cell: Cell) {
        if let Err(problem) = outcome {
            let mistake = Mistake::in_cell(column.name(), cell.shown, &problem).at(row.number);
            self.doubts.left_out.push(format!("({mistake})"));
        }
    }

    fn note_estimate(&mut self, range: &Range, row: &Row, cell: Cell) {
        if let Some(meant) = &range.written_out {
            self.doubts.shortened_estimates.push(format!("{} as {meant}", located(row, cell)));
        } else if range.is_wide() {
            self.doubts.wide_estimates.push(located(row, cell));
        }
    }

    fn warn(&self, findings: &mut Findings) {
        let doubts = &self.doubts;
        if let Some(index) = self.table.header.index(Column::Title) {
            // Two stray quotes in one column make valid CSV, with the lots between them in one cell.
            let rows = self.table.rows_where(|row| row.cell(index).contains('\n'));
            findings.warn_about("titles whose line breaks became spaces, in rows", &rows);
        }
        let warnings = [
            ("titles that are the beginning of the description, in rows", &doubts.derived_titles),
            (
                "`estimate` is read as shortened; write both amounts in full if that is wrong",
                &doubts.shortened_estimates,
            ),
            (
                "`estimate` is very wide; write both amounts in full if the first is shortened",
                &doubts.wide_estimates,
            ),
            ("`quantity` is left out where it is no whole number from 1", &doubts.quantities),
            ("cells that are left out", &doubts.left_out),
        ];
        for (what, rows) in warnings {
            findings.warn_about(what, rows);
        }
    }
}

fn located(row: &Row, cell: Cell) -> String {
    format!("row {} {}", row.number, quoted(cell.shown))
}

/// A grade and a report may have a column each.
fn add_condition(listing: &mut Listing, cell: Cell) -> Result<(), Problem> {
    let earlier = listing.condition.as_deref().unwrap_or_default();
    listing.condition = text::description(&format!("{earlier}\n{}", cell.text()?))?;
    Ok(())
}

fn add_photos(photos: &mut Vec<String>, cell: Cell) -> Result<(), Problem> {
    let earlier = photos.iter().map(String::as_str);
    *photos = photos::checked(earlier.chain(photos::split(cell.text()?)))?;
    Ok(())
}

fn quantity(cell: Cell) -> Result<Option<u32>, Problem> {
    match cell.kind {
        Kind::Number(value) => Ok(text::quantity(&plain(value))?),
        _ => Ok(text::quantity(cell.text()?)?),
    }
}
