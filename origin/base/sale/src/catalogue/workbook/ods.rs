//! Reads an ODS sheet. Calamine gives the values, but expands every repeated cell of every sheet,
//! and knows neither merged cells nor how a number is shown. So a survey of the XML comes first.

use std::collections::HashMap;
use std::io::Cursor;

use calamine::{Data, Ods, Reader as _, Sheet};
use quick_xml::XmlVersion;
use quick_xml::events::{BytesStart, Event};

use super::WorkbookError;
use super::grid::{CELLS_MAX, Grid, Merge, Position, TEXT_BYTES_MAX};
use crate::catalogue::cell::{Kind, plain};

/// A number is not shown by a longer text.
const SHOWN_BYTES_MAX: usize = 64;

pub(super) struct OdsFile<'a> {
    values: Ods<Cursor<&'a [u8]>>,
    layouts: HashMap<String, Layout>,
}

/// What calamine does not tell about a sheet.
#[derive(Default)]
struct Layout {
    /// The text of each number and date.
    shown: HashMap<Position, String>,
    merges: Vec<Merge>,
    uncalculated: Vec<Position>,
}

impl<'a> OdsFile<'a> {
    pub(super) fn open(bytes: &'a [u8], content: &[u8]) -> Result<Self, WorkbookError> {
        let layouts = Survey::default().run(content)?;
        let values = Ods::new(Cursor::new(bytes)).map_err(WorkbookError::damaged)?;
        Ok(Self { values, layouts })
    }

    pub(super) fn sheets(&self) -> &[Sheet] {
        self.values.sheets_metadata()
    }

    pub(super) fn grid<'n>(&mut self, name: &'n str) -> Result<Grid<'n>, WorkbookError> {
        let range = self.values.worksheet_range(name).map_err(WorkbookError::damaged)?;
        let layout = self.layouts.get(name).ok_or_else(|| WorkbookError::damaged(name))?;
        let (top, left) = range.start().unwrap_or_default();
        let mut grid = Grid::new(name);
        for (row, column, value) in range.used_cells() {
            let position = (top as usize + row, left as usize + column);
            let shown = layout.shown.get(&position).filter(|shown| !shown.is_empty());
            let number =
                |value: f64| (Kind::Number(value), shown.cloned().unwrap_or_else(|| plain(value)));
            let shows_clock = shown.is_some_and(|shown| shown.contains(':'));
            let (kind, text) = match value {
                Data::Int(value) => number(*value as f64),
                Data::Float(value) => number(*value),
                // Midnight is saved as a date alone.
                Data::DateTimeIso(date) if shows_clock && !date.contains('T') => {
                    (Kind::Date, format!("{date} 00:00"))
                }
                Data::DateTimeIso(date) => (Kind::Date, date.clone()),
                Data::DurationIso(clock) => (Kind::Date, shown.unwrap_or(clock).clone()),
                Data::Error(error) => (Kind::Error, error.to_string()),
                Data::Bool(value) => (Kind::Text, value.to_string().to_uppercase()),
                other => (Kind::Text, other.to_string()),
            };
            grid.set(position, kind, &text)?;
        }
        for &position in &layout.uncalculated {
            grid.set(position, Kind::Uncalculated, "")?;
        }
        for &merge in &layout.merges {
            grid.merge(merge)?;
        }
        Ok(grid)
    }
}

#[derive(Default)]
struct Survey {
    layouts: HashMap<String, Layout>,
    /// Of the sheets before this one, each up to its last filled row and column.
    earlier_cells: usize,
    text_bytes: usize,
    sheet: Option<SheetSurvey>,
}

#[derive(Default)]
struct SheetSurvey {
    name: String,
    layout: Layout,
    /// Where the next cell is.
    next: Position,
    /// How often the open row is repeated; `None` between rows.
    row_repeats: Option<usize>,
    cell: Option<CellSurvey>,
    /// Rows and columns up to the last filled ones.
    extent: (usize, usize),
}

#[derive(Default)]
struct CellSurvey {
    repeats: usize,
    /// The rows and columns that it covers.
    span: (usize, usize),
    has_value: bool,
    has_formula: bool,
    is_number_or_date: bool,
    /// At most what calamine keeps for it.
    bytes: usize,
    shown: String,
    has_paragraph: bool,
    /// Within the paragraph that shows its value, and not within a comment.
    is_in_paragraph: bool,
    /// Of the open elements within it.
    depth: usize,
}

impl Survey {
    fn run(mut self, content: &[u8]) -> Result<HashMap<String, Layout>, WorkbookError> {
        let mut reader = quick_xml::Reader::from_reader(content);
        reader.config_mut().expand_empty_elements = true;
        loop {
            let event = reader.read_event().map_err(WorkbookError::damaged)?;
            let cell = self.sheet.as_mut().and_then(|sheet| sheet.cell.as_mut());
            match (event, cell) {
                (Event::Eof, _) => break,
                (Event::Start(tag), Some(cell)) => cell.open_element(&tag)?,
                (Event::End(_), Some(cell)) if cell.depth > 0 => cell.close_element(),
                (Event::End(_), Some(_)) => self.close_cell()?,
                (Event::Text(text), Some(cell)) => cell.add_text(&text.xml10_content()),
                (Event::GeneralRef(entity), Some(cell)) => cell.bytes += entity.len() + 2,
                (Event::Start(tag), None) => self.open(&tag)?,
                (Event::End(tag), None) => self.close(tag.name().as_ref()),
                _ => {}
            }
        }
        match self.sheet {
            None => Ok(self.layouts),
            Some(_) => Err(WorkbookError::damaged("a sheet has no end")),
        }
    }

    fn open(&mut self, tag: &BytesStart) -> Result<(), WorkbookError> {
        let name = tag.name();
        match (name.as_ref(), &mut self.sheet) {
            ("table:table", None) => {
                let name = attribute(tag, "table:name")?.unwrap_or_default();
                self.sheet = Some(SheetSurvey { name, ..SheetSurvey::default() });
            }
            ("table:table-row", Some(sheet)) if sheet.row_repeats.is_none() => {
                sheet.row_repeats = Some(count(tag, "table:number-rows-repeated")?);
            }
            (name, Some(sheet)) if is_cell(name) && sheet.row_repeats.is_some() => {
                sheet.cell = Some(CellSurvey::new(tag)?);
            }
            (name, _) if is_structure(name) => return Err(misplaced()),
            _ => {}
        }
        Ok(())
    }

    fn close(&mut self, name: &str) {
        if name == "table:table-row"
            && let Some(sheet) = &mut self.sheet
        {
            let repeats = sheet.row_repeats.take().unwrap_or_default();
            sheet.next = (sheet.next.0.saturating_add(repeats), 0);
        } else if name == "table:table"
            && let Some(sheet) = self.sheet.take()
        {
            self.earlier_cells += sheet.extent.0 * sheet.extent.1;
            self.layouts.insert(sheet.name, sheet.layout);
        }
    }

    fn close_cell(&mut self) -> Result<(), WorkbookError> {
        let Some(sheet) = &mut self.sheet else { return Ok(()) };
        let Some(cell) = sheet.cell.take() else { return Ok(()) };
        let (top, left) = sheet.next;
        let bottom = top.saturating_add(sheet.row_repeats.unwrap_or(1));
        let right = left.saturating_add(cell.repeats);
        sheet.next.1 = right;
        if !cell.has_value && !cell.has_formula {
            return Ok(());
        }
        sheet.extent = (bottom, sheet.extent.1.max(right));
        let area = sheet.extent.0.saturating_mul(sheet.extent.1);
        let copies = (bottom - top).saturating_mul(cell.repeats);
        self.text_bytes = self.text_bytes.saturating_add(copies.saturating_mul(cell.bytes));
        if area > CELLS_MAX - self.earlier_cells || self.text_bytes > TEXT_BYTES_MAX {
            return Err(WorkbookError::sheet_too_large(&sheet.name, (bottom - 1, right - 1)));
        }
        for row in top..bottom {
            for column in left..right {
                cell.note_in(&mut sheet.layout, (row, column));
            }
        }
        Ok(())
    }
}

impl CellSurvey {
    fn new(tag: &BytesStart) -> Result<Self, WorkbookError> {
        let repeats = count(tag, "table:number-columns-repeated")?;
        let rows = count(tag, "table:number-rows-spanned")?;
        let columns = count(tag, "table:number-columns-spanned")?;
        let mut cell = Self { repeats, span: (rows, columns), ..Self::default() };
        for attribute in tag.attributes() {
            let attribute = attribute.map_err(WorkbookError::damaged)?;
            match attribute.key.as_ref() {
                "table:formula" => cell.has_formula = true,
                "office:value" | "office:date-value" | "office:time-value" => {
                    (cell.has_value, cell.is_number_or_date) = (true, true);
                }
                key if key.starts_with("office:") => cell.has_value = true,
                _ => continue,
            }
            cell.bytes += attribute.value.len();
        }
        Ok(cell)
    }

    fn open_element(&mut self, tag: &BytesStart) -> Result<(), WorkbookError> {
        match tag.name().as_ref() {
            "text:p" if self.depth == 0 => {
                (self.has_paragraph, self.is_in_paragraph) = (true, true)
            }
            "text:s" => self.bytes = self.bytes.saturating_add(count(tag, "text:c")?),
            name if is_structure(name) => return Err(misplaced()),
            _ => {}
        }
        self.bytes = self.bytes.saturating_add(1);
        self.depth += 1;
        Ok(())
    }

    fn close_element(&mut self) {
        self.depth -= 1;
        self.is_in_paragraph &= self.depth > 0;
    }

    fn add_text(&mut self, text: &str) {
        self.bytes = self.bytes.saturating_add(text.len());
        let fits = self.shown.len() + text.len() <= SHOWN_BYTES_MAX;
        if self.is_number_or_date && self.is_in_paragraph && fits {
            self.shown.push_str(text);
        }
    }

    fn note_in(&self, layout: &mut Layout, position: Position) {
        if self.is_number_or_date {
            layout.shown.insert(position, self.shown.trim().to_owned());
        }
        // A formula whose result is the empty text has only an empty paragraph.
        if !self.has_value && !self.has_paragraph {
            layout.uncalculated.push(position);
        }
        let (rows, columns) = self.span;
        if rows > 1 || columns > 1 {
            let last =
                (position.0.saturating_add(rows - 1), position.1.saturating_add(columns - 1));
            layout.merges.push(Merge { first: position, last });
        }
    }
}

fn is_cell(name: &str) -> bool {
    matches!(name, "table:table-cell" | "table:covered-table-cell")
}

fn is_structure(name: &str) -> bool {
    is_cell(name) || matches!(name, "table:table" | "table:table-row")
}

/// Calamine would count the cells of such a file in another way than the survey.
fn misplaced() -> WorkbookError {
    WorkbookError::damaged("a table within a table")
}

fn attribute(tag: &BytesStart, name: &str) -> Result<Option<String>, WorkbookError> {
    let Some(attribute) = tag.try_get_attribute(name).map_err(WorkbookError::damaged)? else {
        return Ok(None);
    };
    let value = attribute.normalized_value(XmlVersion::Implicit1_0);
    Ok(Some(value.map_err(WorkbookError::damaged)?.into_owned()))
}

/// A number of repeats, which is 1 by default.
fn count(tag: &BytesStart, name: &str) -> Result<usize, WorkbookError> {
    let Some(text) = attribute(tag, name)? else { return Ok(1) };
    let count = text.parse::<u32>().ok().filter(|&count| count > 0);
    count.map(|count| count as usize).ok_or_else(|| WorkbookError::damaged(name))
}
