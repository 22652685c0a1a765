//! Collects a sheet's cells into rows, within limits.

use std::collections::BTreeMap;

use super::WorkbookError;
use crate::catalogue::cell::Kind;
use crate::catalogue::header::COLUMNS_MAX;
use crate::catalogue::rows::Row;

/// 5,000 rows of 200 columns. Empty cells count up to a row's last filled one.
pub(super) const CELLS_MAX: usize = 1 << 20;
/// Cells may share one text in the file, but each has a copy here.
pub(super) const TEXT_BYTES_MAX: usize = 48 << 20;

/// A row and a column, from 0.
pub(super) type Position = (usize, usize);

/// Cells that are shown as one.
#[derive(Clone, Copy)]
pub(super) struct Merge {
    pub(super) first: Position,
    pub(super) last: Position,
}

pub(super) struct Grid<'a> {
    sheet: &'a str,
    rows: BTreeMap<usize, Row>,
    cells: usize,
    text_bytes: usize,
}

impl<'a> Grid<'a> {
    pub(super) fn new(sheet: &'a str) -> Self {
        Self { sheet, rows: BTreeMap::new(), cells: 0, text_bytes: 0 }
    }

    pub(super) fn set(
        &mut self,
        position: Position,
        kind: Kind,
        text: &str,
    ) -> Result<(), WorkbookError> {
        let (index, column) = position;
        self.text_bytes += text.len();
        let text = text.trim();
        let is_empty = text.is_empty() && kind == Kind::Text;
        let width = self.rows.get(&index).map_or(0, |row| row.cells.len());
        let added = if is_empty { 0 } else { column.saturating_add(1).saturating_sub(width) };
        self.spend(added, position)?;
        if is_empty {
            return Ok(());
        }
        let row = self.rows.entry(index).or_insert_with(|| Row::new(index + 1, Vec::new()));
        row.cells.resize(width + added, String::new());
        row.kinds.resize(width + added, Kind::Text);
        row.cells[column] = text.replace("\r\n", "\n").replace('\r', "\n");
        row.kinds[column] = kind;
        Ok(())
    }

    /// Marks the covered cells that would be misread: those in further rows, which look filled and
    /// are empty, and those that hide a value.
    pub(super) fn merge(&mut self, Merge { first, last }: Merge) -> Result<(), WorkbookError> {
        let (top, left) = first;
        let (bottom, right) = (last.0.max(top), last.1.min(COLUMNS_MAX));
        let has_value = self.rows.get(&top).is_some_and(|row| !row.cell(left).is_empty());
        let indexes: Vec<_> = self.rows.range(top..=bottom).map(|(&index, _)| index).collect();
        self.spend(indexes.len() * (right.saturating_sub(left) + 1), first)?;
        for index in indexes {
            for column in (left..=right).filter(|&column| (index, column) != first) {
                let row = self.rows.get(&index);
                let hides_value = row.is_some_and(|row| !row.cell(column).is_empty());
                if hides_value || (has_value && index > top) {
                    self.set((index, column), Kind::Merged, "")?;
                }
            }
        }
        Ok(())
    }

    fn spend(&mut self, cells: usize, position: Position) -> Result<(), WorkbookError> {
        self.cells = self.cells.saturating_add(cells);
        if self.cells > CELLS_MAX || self.text_bytes > TEXT_BYTES_MAX {
            return Err(WorkbookError::sheet_too_large(self.sheet, position));
        }
        Ok(())
    }

    pub(super) fn into_rows(self) -> Vec<Row> {
        self.rows.into_values().collect()
    }
}
