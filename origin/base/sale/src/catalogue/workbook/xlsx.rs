//! Reads an XLSX sheet cell by cell, so that the space between its cells costs nothing.

use std::io::Cursor;

use calamine::{
    DataRef, Dimensions, ExcelDateTime, ExcelDateTimeType, Reader as _, Sheet, Xlsx, XlsxError,
};

use super::grid::{Grid, Merge, Position};
use super::{WorkbookError, number_format};
use crate::catalogue::cell::Kind;

/// In days, as spreadsheets count time.
const HALF_A_SECOND: f64 = 0.5 / 86_400.0;

pub(super) struct XlsxFile<'a>(Xlsx<Cursor<&'a [u8]>>);

impl From<XlsxError> for WorkbookError {
    fn from(error: XlsxError) -> Self {
        Self::damaged(error)
    }
}

impl<'a> XlsxFile<'a> {
    pub(super) fn open(bytes: &'a [u8]) -> Result<Self, WorkbookError> {
        Ok(Self(Xlsx::new(Cursor::new(bytes))?))
    }

    pub(super) fn sheets(&self) -> &[Sheet] {
        self.0.sheets_metadata()
    }

    pub(super) fn grid<'n>(&mut self, name: &'n str) -> Result<Grid<'n>, WorkbookError> {
        let mut grid = Grid::new(name);
        // This pass comes first, since the other skips over broken XML.
        self.mark_uncalculated(name, &mut grid)?;
        self.read_values(name, &mut grid)?;
        for Dimensions { start, end } in self.0.merge_cells_by_sheet_name(name)? {
            grid.merge(Merge { first: position(start), last: position(end) })?;
        }
        Ok(grid)
    }

    /// Programs that write workbooks may leave the formulas to the spreadsheet that opens them.
    fn mark_uncalculated(&mut self, name: &str, grid: &mut Grid) -> Result<(), WorkbookError> {
        let mut cells = self.0.worksheet_cells_reader(name)?;
        while let Some(cell) = cells.next_cell_with_formula_metadata()? {
            if cell.formula.is_some() && cell.value == DataRef::Empty {
                grid.set(position(cell.pos), Kind::Uncalculated, "")?;
            }
        }
        Ok(())
    }

    fn read_values(&mut self, name: &str, grid: &mut Grid) -> Result<(), WorkbookError> {
        let is_1904 = self.0.has_1904_epoch();
        let mut cells = self.0.worksheet_cells_reader(name)?;
        while let Some((cell, style)) = cells.next_cell_with_style_id()? {
            let format = cells.styles().get(style).and_then(|style| style.number_format.as_ref());
            let code = format.map_or("General", |format| &format.format_code);
            let number = |value: f64| (Kind::Number(value), number_format::show(value, code));
            let (kind, text) = match cell.get_value() {
                DataRef::Empty => continue,
                DataRef::String(text) => (Kind::Text, text.clone()),
                DataRef::SharedString(text) => (Kind::Text, (*text).to_owned()),
                DataRef::Bool(value) => (Kind::Text, value.to_string().to_uppercase()),
                DataRef::Int(value) => number(*value as f64),
                DataRef::Float(value) => number(*value),
                DataRef::DateTime(moment) => (Kind::Date, date(moment.as_f64(), is_1904, code)),
                DataRef::DateTimeIso(text) | DataRef::DurationIso(text) => {
                    (Kind::Date, text.clone())
                }
                DataRef::Error(error) => (Kind::Error, error.to_string()),
            };
            grid.set(position(cell.get_position()), kind, &text)?;
        }
        Ok(())
    }
}

fn position((row, column): (u32, u32)) -> Position {
    (row as usize, column as usize)
}

/// To the nearest second: times that a formula has staggered are a little off.
fn date(days: f64, is_1904: bool, code: &str) -> String {
    let moment = ExcelDateTime::new(days + HALF_A_SECOND, ExcelDateTimeType::DateTime, is_1904);
    let (year, month, day, hour, minute, second, _) = moment.to_ymd_hms_milli();
    let date = format!("{year}-{month:02}-{day:02}");
    let clock = format!("{hour:02}:{minute:02}:{second:02}");
    if days < 1.0 {
        return clock;
    }
    let has_clock = days.fract() != 0.0 || code.contains(':');
    if has_clock { format!("{date} {clock}") } else { date }
}
