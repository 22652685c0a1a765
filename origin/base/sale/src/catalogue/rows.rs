//! Splits text into rows of cells. The `csv` crate does not count empty rows, and lets an
//! unclosed quote swallow the lots after it without an error.

use super::Mistake;
use super::cell::{Cell, Kind};
use super::text::quoted;

/// The width of an Excel sheet.
const CELLS_MAX: usize = 16_384;

#[derive(Clone)]
pub(super) struct Row {
    /// As the spreadsheet shows it: a cell with line breaks is in one row.
    pub(super) number: usize,
    /// Trimmed.
    pub(super) cells: Vec<String>,
    /// The type of each cell. Empty in a CSV file.
    pub(super) kinds: Vec<Kind>,
}

impl Row {
    pub(super) fn new(number: usize, cells: Vec<String>) -> Self {
        Self { number, cells, kinds: Vec::new() }
    }

    pub(super) fn typed(&self, index: usize) -> Cell<'_> {
        Cell { shown: self.cell(index), kind: self.kinds.get(index).copied().unwrap_or_default() }
    }

    /// The index of its cell that is not empty, if it has just one.
    pub(super) fn only_filled(&self) -> Option<usize> {
        let first = self.cells.iter().position(|cell| !cell.is_empty())?;
        let are_others_blank = self.filled_width() == first + 1
            && !self.kinds.iter().any(|kind| matches!(kind, Kind::Merged | Kind::Uncalculated));
        are_others_blank.then_some(first)
    }

    pub(super) fn cell(&self, index: usize) -> &str {
        self.cells.get(index).map_or("", String::as_str)
    }

    /// Number of cells up to the last that is not empty.
    pub(super) fn filled_width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.is_empty()).map_or(0, |last| last + 1)
    }
}

/// The rows that are not empty. Ends at the first mistake, since later rows cannot be told apart.
pub(super) struct Rows<'a> {
    rest: &'a str,
    separator: char,
    number: usize,
}

impl<'a> Rows<'a> {
    pub(super) fn new(text: &'a str, separator: char) -> Self {
        Self { rest: text, separator, number: 0 }
    }

    fn row(&mut self) -> Result<Row, Mistake> {
        self.number += 1;
        let mut cells = Vec::new();
        while cells.len() < CELLS_MAX {
            cells.push(self.cell()?);
            let mut after = self.rest.chars();
            let end = after.next();
            self.rest = after.as_str();
            if end != Some(self.separator) {
                return Ok(Row::new(self.number, cells));
            }
        }
        let detail = format!("more than {CELLS_MAX} cells: put each lot on a line of its own");
        Err(Mistake::in_row(self.number, detail))
    }

    /// Takes a cell, and leaves the separator or line break after it.
    fn cell(&mut self) -> Result<String, Mistake> {
        let ends = [self.separator, '\n'];
        let (plain, after_plain) =
            self.rest.split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
        let Some(inside) = self.rest.trim_start_matches(' ').strip_prefix('"') else {
            self.rest = after_plain;
            return Ok(plain.trim().to_owned());
        };
        if let Some((content, after)) = split_at_closing_quote(inside) {
            let after = after.trim_start_matches(' ');
            if after.is_empty() || after.starts_with(ends) {
                self.rest = after;
                return Ok(content.trim().replace("\"\"", "\""));
            }
            // Typed by hand, as in `"Venus" in marble`: the quotes are part of the text.
            if !content.contains(ends) {
                self.rest = after_plain;
                return Ok(plain.trim().to_owned());
            }
        }
        let detail = format!(
            "the quote before {} is not closed: end the cell with \", and double each \" inside it",
            quoted(inside.lines().next().unwrap_or_default())
        );
        Err(Mistake::in_row(self.number, detail))
    }
}

impl Iterator for Rows<'_> {
    type Item = Result<Row, Mistake>;

    fn next(&mut self) -> Option<Self::Item> {
        while !self.rest.is_empty() {
            match self.row() {
                Ok(row) if row.filled_width() == 0 => {}
                Ok(row) => return Some(Ok(row)),
                Err(mistake) => {
                    self.rest = "";
                    return Some(Err(mistake));
                }
            }
        }
        None
    }
}

fn split_at_closing_quote(inside: &str) -> Option<(&str, &str)> {
    let mut from = 0;
    loop {
        let quote = from + inside[from..].find('"')?;
        let after = &inside[quote + 1..];
        if !after.starts_with('"') {
            return Some((&inside[..quote], after));
        }
        from = quote + 2;
    }
}
