//! Rows of characters and a cursor: a memory of CEA-608, or a window of CEA-708.

use std::collections::BTreeMap;

const ROWS: u8 = 15;
const COLUMNS: usize = 42;

#[derive(Default)]
pub(super) struct Grid {
    rows: BTreeMap<u8, Vec<char>>,
    row: u8,
    column: usize,
}

impl Grid {
    pub(super) fn move_to(&mut self, row: u8, column: u8) {
        (self.row, self.column) = (row.min(ROWS - 1), column.into());
    }

    pub(super) fn row(&self) -> u8 {
        self.row
    }

    pub(super) fn advance(&mut self, columns: u8) {
        self.column = (self.column + usize::from(columns)).min(COLUMNS);
    }

    /// At the end of a row, each character replaces the last.
    pub(super) fn put(&mut self, character: char) {
        let (row, column) = (self.rows.entry(self.row).or_default(), self.column.min(COLUMNS - 1));
        row.resize(row.len().max(column + 1), ' ');
        row[column] = character;
        self.column = column + 1;
    }

    pub(super) fn backspace(&mut self) {
        if let Some(column) = self.column.checked_sub(1) {
            self.column = column;
            self.put(' ');
            self.column = column;
        }
    }

    pub(super) fn erase_rest_of_row(&mut self) {
        self.rows.entry(self.row).or_default().truncate(self.column);
    }

    pub(super) fn erase(&mut self) {
        self.rows.clear();
    }

    /// Moves the text up by a row, so that `visible` rows are left with the cursor's.
    pub(super) fn roll_up(&mut self, visible: u8) {
        let kept = (self.row + 1).saturating_sub(visible)..self.row;
        let rows = std::mem::take(&mut self.rows).into_iter();
        let moved = rows.map(|(row, text)| (row.wrapping_sub(1), text));
        (self.rows, self.column) = (moved.filter(|(row, _)| kept.contains(row)).collect(), 0);
    }

    /// The rows that have text, from the top.
    pub(super) fn lines(&self) -> impl Iterator<Item = String> {
        let lines = self.rows.values().map(|row| String::from_iter(row).trim().to_owned());
        lines.filter(|line| !line.is_empty())
    }
}
