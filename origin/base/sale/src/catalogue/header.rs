//! Finds a file's header, and what each column holds.

use super::column::{self, Column, Heading};
use super::findings::Findings;
use super::form::Form;
use super::mapping::{HEADING_CHARS_MAX, Mapping};
use super::rows::Row;
use super::text::quoted;
use super::{FileHeading, Mistake};

/// Maximum number of rows above the header, empty ones aside.
const TITLE_ROWS_MAX: usize = 50;
/// Cells further right have no meaning.
pub(super) const COLUMNS_MAX: usize = 256;

/// All that decides what a heading means.
pub(super) struct Vocabulary<'a> {
    pub(super) form: &'static Form,
    pub(super) currency: &'a str,
    pub(super) mapping: Mapping,
}

pub(super) struct Header {
    pub(super) row: Row,
    /// `None` in a workbook.
    pub(super) separator: Option<char>,
    /// The meaning of each cell; `None` for one that is ignored.
    pub(super) columns: Vec<Option<Column>>,
    pub(super) rank: Rank,
}

/// Of several rows, the highest is most likely the header.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// It has the required columns.
    pub(super) is_complete: bool,
    pub(super) known: usize,
    /// The filled cells of a row that has neither a known heading nor a number.
    pub(super) unknown: usize,
}

/// The likeliest header among the first rows.
pub(super) fn find(
    rows: impl Iterator<Item = Row>,
    separator: Option<char>,
    vocabulary: &Vocabulary,
) -> Option<Header> {
    let mut best: Option<Header> = None;
    for row in rows.take(TITLE_ROWS_MAX + 1) {
        let header = Header::new(row, separator, vocabulary);
        let rank = header.rank;
        if best.as_ref().is_none_or(|other| rank > other.rank) {
            best = Some(header);
        }
        // With only two columns, it may still be a title row such as "No.", "Name".
        if rank.is_complete && rank.known > 2 {
            break;
        }
    }
    best
}

/// The clerk's choices come first, then the usual headings, then the fallbacks.
fn meanings(cells: &[String], vocabulary: &Vocabulary) -> Vec<Option<Column>> {
    let Vocabulary { form, currency, mapping } = vocabulary;
    let choices: Vec<_> = cells.iter().map(|cell| mapping.choice(cell)).collect();
    let chosen: Vec<Column> = choices.iter().flatten().flatten().copied().collect();
    let mut columns = Vec::new();
    for (cell, choice) in cells.iter().zip(&choices) {
        let usual = column::heading(cell, form, currency).column().filter(|&column| {
            let is_replaced = chosen.iter().any(|&other| column.excludes(other));
            let is_spare = column.is_first_of_several_read() && columns.contains(&Some(column));
            !is_replaced && !is_spare
        });
        columns.push(choice.unwrap_or(usual));
    }
    for (column, index) in column::fallbacks(cells, form) {
        // Only a description gives way, to the title.
        let is_free = matches!(columns[index], None | Some(Column::Description));
        if is_free && choices[index].is_none() && !columns.contains(&Some(column)) {
            columns[index] = Some(column);
        }
    }
    columns
}

/// The required columns that are not among these. A description also gives a title.
fn lacking(columns: &[Option<Column>], form: &Form) -> Vec<Column> {
    let has = |column: Column| columns.contains(&Some(column));
    let is_given = |column| has(column) || (column == Column::Title && has(Column::Description));
    form.required.iter().copied().filter(|&column| !is_given(column)).collect()
}

impl Header {
    fn new(row: Row, separator: Option<char>, vocabulary: &Vocabulary) -> Self {
        let cells = &row.cells[..row.filled_width().min(COLUMNS_MAX)];
        let columns = meanings(cells, vocabulary);
        let known = columns.iter().flatten().count();
        let filled = cells.iter().filter(|cell| !cell.is_empty()).count();
        let has_number = cells.iter().any(|cell| cell.starts_with(char::is_numeric));
        let rank = Rank {
            is_complete: lacking(&columns, vocabulary.form).is_empty(),
            known,
            unknown: if known == 0 && !has_number { filled } else { 0 },
        };
        Self { row, separator, columns, rank }
    }

    pub(super) fn index(&self, column: Column) -> Option<usize> {
        self.columns.iter().position(|&known| known == Some(column))
    }

    pub(super) fn has(&self, column: Column) -> bool {
        self.columns.contains(&Some(column))
    }

    pub(super) fn column(&self, index: usize) -> Option<Column> {
        self.columns.get(index).copied().flatten()
    }

    /// The known columns, each with its index.
    pub(super) fn known(&self) -> impl Iterator<Item = (usize, Column)> {
        self.columns.iter().enumerate().filter_map(|(index, column)| Some((index, (*column)?)))
    }

    pub(super) fn headings(&self) -> Vec<FileHeading> {
        let cells = self.row.cells.iter().zip(&self.columns);
        let filled = cells.filter(|(cell, _)| !cell.is_empty());
        let heading = |(cell, column): (&String, &Option<Column>)| FileHeading {
            heading: cell.chars().take(HEADING_CHARS_MAX).collect(),
            column: column.map(Column::name),
        };
        filled.map(heading).collect()
    }

    /// Reports missing, repeated and doubtful columns.
    pub(super) fn check(&self, vocabulary: &Vocabulary, findings: &mut Findings) {
        let Vocabulary { form, currency, mapping } = vocabulary;
        let number = self.row.number;
        for heading in mapping.missing(&self.row.cells[..self.columns.len()]) {
            let heading = quoted(heading);
            let detail = format!("no heading {heading}: spell it in ?columns= as the file does");
            findings.mistake(Mistake::in_row(number, detail));
        }
        for required in lacking(&self.columns, form) {
            let name = required.name();
            let detail = format!(
                "no column `{name}`: add it, give a column this heading, or choose one for it \
                 (?columns={name}=HEADING)"
            );
            findings.mistake(Mistake::in_row(number, detail));
        }
        for (index, cell) in self.row.cells.iter().enumerate() {
            let column = self.column(index);
            let is_chosen = mapping.choice(cell).is_some();
            let heading = column::heading(cell, form, currency);
            let problem = match column {
                Some(column) => self
                    .repetition(index, column)
                    .or_else(|| doubt(cell, column, (&heading, is_chosen), currency)),
                None if is_chosen || heading != Heading::Unknown => None,
                None => self.problem_of_unknown(cell, form),
            };
            let is_plain = |column| match heading {
                Heading::UnknownNote(_) => false,
                _ => is_chosen || heading == Heading::Known(column),
            };
            if let Some(problem) = problem {
                let detail = format!("the heading {} {problem}", quoted(cell));
                findings.mistake(Mistake::in_row(number, detail));
            } else if let Some(column) = column.filter(|&column| !is_plain(column)) {
                findings.warn(format!("the column {} is read as {}", quoted(cell), column.name()));
            }
        }
    }

    fn repetition(&self, index: usize, column: Column) -> Option<String> {
        let (first, _) = self.known().find(|&(at, other)| at < index && column.excludes(other))?;
        let (name, first) = (column.name(), quoted(self.row.cell(first)));
        Some(format!("gives `{name}` again, after {first}: remove or rename one"))
    }

    fn problem_of_unknown(&self, cell: &str, form: &Form) -> Option<String> {
        let is_coin_side = cell.eq_ignore_ascii_case("reverse")
            && self.row.cells.iter().any(|other| other.eq_ignore_ascii_case("obverse"));
        let is_suspect = form.columns.contains(&Column::Reserve)
            && column::resembles_reserve(cell)
            && !is_coin_side;
        let problem = "resembles `reserve`: call it that, remove the column, or choose what it is \
                       (?columns=reserve=HEADING or ?columns=ignore=HEADING)";
        is_suspect.then(|| problem.to_owned())
    }
}

/// Why a column's cells may not mean what they seem to. A clerk who has chosen it has seen its note.
fn doubt(
    cell: &str,
    column: Column,
    (heading, is_chosen): (&Heading, bool),
    currency: &str,
) -> Option<String> {
    let name = column.name();
    if column.is_amount() && column::names_other_currency(cell, currency) {
        return Some(format!(
            "is not in the sale's currency: give amounts in {currency}, or change the sale's"
        ));
    }
    match heading {
        Heading::UnknownNote(_) if is_chosen => None,
        Heading::UnknownNote(_) if column.is_time() => Some(format!(
            "has a note that is not understood: write `{name}`, and set the sale's `time_zone` or \
             name a zone with ?utc_offset=+01:00"
        )),
        Heading::UnknownNote(_) => Some(format!(
            "has a note that is not understood: write `{name}`, and give amounts in {currency}"
        )),
        Heading::Known(_) | Heading::OtherCurrency(_) | Heading::Unknown => None,
    }
}
