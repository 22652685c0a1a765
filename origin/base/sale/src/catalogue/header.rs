//! Finds a file's separator and header, and what each column holds.

use super::Mistake;
use super::column::{self, Column, Heading};
use super::findings::Findings;
use super::rows::{Row, Rows};
use super::text::quoted;

const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
/// Maximum number of rows above the header, empty ones aside.
const TITLE_ROWS_MAX: usize = 50;
/// Cells further right have no meaning.
const COLUMNS_MAX: usize = 256;

pub(super) struct Header {
    pub(super) row: Row,
    pub(super) separator: char,
    /// The meaning of each cell; `None` for one that is ignored.
    pub(super) columns: Vec<Option<Column>>,
}

/// The header, and the rows below it.
pub(super) fn find<'a>(text: &'a str, currency: &str) -> Result<(Header, Rows<'a>), Mistake> {
    let (text, separators) = match declared_separator(text) {
        Some((separator, rest)) => (rest, vec![separator]),
        None => (text, SEPARATORS.to_vec()),
    };
    let mut best: Option<(Header, Rows)> = None;
    let mut broken_row = None;
    for separator in separators {
        let mut rows = Rows::new(text, separator);
        for _ in 0..=TITLE_ROWS_MAX {
            let header = match rows.next() {
                Some(Ok(row)) => Header::new(row, separator, currency),
                Some(Err(mistake)) => {
                    broken_row.get_or_insert(mistake);
                    break;
                }
                None => break,
            };
            let rank @ (is_complete, count) = header.rank();
            if best.as_ref().is_none_or(|(other, _)| rank > other.rank()) {
                best = Some((header, rows.clone()));
            }
            // With only two columns, it may still be a title row such as "No.", "Name".
            if is_complete && count > 2 {
                break;
            }
        }
    }
    // One known word is a header only if no broken row may have hidden a better one.
    let columns_min = if broken_row.is_some() { 2 } else { 1 };
    match (best, broken_row) {
        (Some((header, rows)), _) if header.known().count() >= columns_min => Ok((header, rows)),
        _ if text.trim_start().starts_with(['[', '{']) => {
            Err(Mistake::in_file("this looks like JSON: send it as Content-Type: application/json"))
        }
        (_, Some(mistake)) => Err(mistake),
        (None, None) => Err(Mistake::in_file("the file is empty: send a header and the lots")),
        (Some(_), None) => Err(Mistake::in_file(
            "no header: name the columns `lot` and `title` in a row above the lots, and separate \
             cells with commas, semicolons or tabs",
        )),
    }
}

/// Excel's first line `sep=;`, which it does not show as a row.
fn declared_separator(text: &str) -> Option<(char, &str)> {
    let (line, rest) = text.split_once('\n')?;
    let (key, value) = line.trim_start_matches('"').split_once('=')?;
    let separator = value.chars().next().filter(|_| key.eq_ignore_ascii_case("sep"))?;
    Some((separator, rest))
}

impl Header {
    fn new(row: Row, separator: char, currency: &str) -> Self {
        let cells = &row.cells[..row.filled_width().min(COLUMNS_MAX)];
        let meaning = |cell: &String| match column::heading(cell, currency) {
            Heading::Known(column)
            | Heading::OtherCurrency(column)
            | Heading::UnknownNote(column) => Some(column),
            Heading::Unknown => None,
        };
        let mut columns: Vec<_> = cells.iter().map(meaning).collect();
        for (column, index) in column::fallbacks(cells) {
            if !columns.contains(&Some(column)) {
                columns[index] = Some(column);
            }
        }
        Self { row, separator, columns }
    }

    pub(super) fn index(&self, column: Column) -> Option<usize> {
        self.columns.iter().position(|&known| known == Some(column))
    }

    fn has(&self, column: Column) -> bool {
        self.columns.contains(&Some(column))
    }

    /// Whether it has the required columns, and how many it has in all.
    fn rank(&self) -> (bool, usize) {
        (self.has(Column::Lot) && self.has(Column::Title), self.known().count())
    }

    /// The known columns, each with its index.
    pub(super) fn known(&self) -> impl Iterator<Item = (usize, Column)> {
        self.columns.iter().enumerate().filter_map(|(index, column)| Some((index, (*column)?)))
    }

    /// Reports missing, repeated and doubtful columns.
    pub(super) fn check(&self, currency: &str, findings: &mut Findings) {
        let number = self.row.number;
        for required in [Column::Lot, Column::Title] {
            if !self.has(required) {
                let name = required.name();
                let detail = format!("no column `{name}`: add it, or give a column this heading");
                findings.mistake(Mistake::in_row(number, detail));
            }
        }
        for (index, cell) in self.row.cells.iter().enumerate() {
            let column = self.columns.get(index).copied().flatten();
            let problem = match column {
                Some(column) => self.problem_of_known(index, column, currency),
                None => self.problem_of_unknown(cell),
            };
            if let Some(problem) = problem {
                let detail = format!("the heading {} {problem}", quoted(cell));
                findings.mistake(Mistake::in_row(number, detail));
            } else if let Some(column) = column
                && column::heading(cell, currency) != Heading::Known(column)
            {
                findings.warn(format!("the column {} is read as {}", quoted(cell), column.name()));
            }
        }
    }

    fn problem_of_known(&self, index: usize, column: Column, currency: &str) -> Option<String> {
        let overlaps = |other: Column| match (column, other) {
            (Column::Estimate, Column::EstimateLow | Column::EstimateHigh)
            | (Column::EstimateLow | Column::EstimateHigh, Column::Estimate) => true,
            _ => column == other,
        };
        let name = column.name();
        if let Some((first, _)) = self.known().find(|&(at, other)| at < index && overlaps(other)) {
            let first = quoted(self.row.cell(first));
            return Some(format!("gives `{name}` again, after {first}: remove or rename one"));
        }
        match column::heading(self.row.cell(index), currency) {
            Heading::OtherCurrency(_) => Some(format!(
                "is not in the sale's currency: give amounts in {currency}, or change the sale's"
            )),
            Heading::UnknownNote(_) if column.is_time() => Some(format!(
                "has a note that is not understood: write `{name}`, and name a time zone with \
                 ?utc_offset=+01:00"
            )),
            Heading::UnknownNote(_) => Some(format!(
                "has a note that is not understood: write `{name}`, and give amounts in {currency}"
            )),
            Heading::Known(_) | Heading::Unknown => None,
        }
    }

    fn problem_of_unknown(&self, cell: &str) -> Option<String> {
        let is_coin_side = cell.eq_ignore_ascii_case("reverse")
            && self.row.cells.iter().any(|other| other.eq_ignore_ascii_case("obverse"));
        let is_suspect = column::resembles_reserve(cell) && !is_coin_side;
        is_suspect.then(|| "resembles `reserve`: call it that, or remove the column".to_owned())
    }
}
