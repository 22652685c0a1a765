//! XLSX and ODS files as rows of typed cells.

mod archive;
mod grid;
mod number_format;
mod ods;
mod xlsx;

use std::fmt;

use calamine::{Sheet, SheetType, SheetVisible};

use self::archive::Format;
use self::ods::OdsFile;
use self::xlsx::XlsxFile;
use super::Mistake;
use super::findings::warning_about;
use super::rows::Row;
use super::text::quoted;

const ZIP: &[u8] = b"PK\x03\x04";
/// The container of `.xls` files, and of XLSX files with a password.
const COMPOUND_FILE: &[u8] = b"\xD0\xCF\x11\xE0";
const SHEETS_MAX: usize = 1_000;

#[derive(Debug, thiserror::Error)]
enum WorkbookError {
    #[error("the file is an old Excel workbook (.xls): save it as .xlsx")]
    OldExcel,
    #[error("the workbook is protected by a password: save a copy without one")]
    Password,
    #[error(
        "the file is a ZIP archive, but no .xlsx or .ods workbook: save it as one of these, also \
         from .numbers or .xlsb"
    )]
    OtherArchive,
    #[error("the workbook is damaged ({0}): open it in a spreadsheet, and save it again")]
    Damaged(String),
    #[error(
        "the workbook is too large when unpacked: copy the rows into a new one, or save as CSV"
    )]
    TooLarge,
    #[error(
        "the sheet {sheet} is too large by row {row}, column {column}: delete stray cells there, \
         or copy the rows into a new workbook"
    )]
    SheetTooLarge { sheet: String, row: usize, column: usize },
}

impl WorkbookError {
    fn damaged(cause: impl fmt::Display) -> Self {
        Self::Damaged(quoted(&cause.to_string()))
    }

    fn sheet_too_large(name: &str, (row, column): grid::Position) -> Self {
        let (row, column) = (row.saturating_add(1), column.saturating_add(1));
        Self::SheetTooLarge { sheet: quoted(name), row, column }
    }
}

impl From<WorkbookError> for Mistake {
    fn from(error: WorkbookError) -> Self {
        Self::in_file(error.to_string())
    }
}

/// Whether a file begins as workbooks do, also those that cannot be read.
#[must_use]
pub fn is_workbook(bytes: &[u8]) -> bool {
    bytes.starts_with(ZIP) || bytes.starts_with(COMPOUND_FILE)
}

pub(super) struct Workbook<'a> {
    file: File<'a>,
    /// Those with cells, in their order.
    sheets: Vec<Sheet>,
}

enum File<'a> {
    Xlsx(Box<XlsxFile<'a>>),
    Ods(Box<OdsFile<'a>>),
}

impl<'a> Workbook<'a> {
    pub(super) fn open(bytes: &'a [u8]) -> Result<Self, Mistake> {
        if bytes.starts_with(COMPOUND_FILE) {
            return Err(why_unreadable(bytes).into());
        }
        let file = match archive::inspect(bytes)? {
            Format::Xlsx => File::Xlsx(Box::new(XlsxFile::open(bytes)?)),
            Format::Ods { content } => File::Ods(Box::new(OdsFile::open(bytes, &content)?)),
        };
        let sheets = match &file {
            File::Xlsx(file) => file.sheets(),
            File::Ods(file) => file.sheets(),
        };
        if sheets.len() > SHEETS_MAX {
            return Err(WorkbookError::TooLarge.into());
        }
        let sheets = sheets.iter().filter(|sheet| sheet.typ == SheetType::WorkSheet);
        Ok(Self { sheets: sheets.cloned().collect(), file })
    }

    pub(super) fn names(&self) -> Vec<String> {
        self.sheets.iter().map(|sheet| sheet.name.clone()).collect()
    }

    /// The other sheets, as a message names them.
    pub(super) fn labels_except(&self, name: &str) -> Vec<String> {
        let label = |sheet: &Sheet| match sheet.visible {
            SheetVisible::Visible => quoted(&sheet.name),
            _ => format!("{} (hidden)", quoted(&sheet.name)),
        };
        self.sheets.iter().filter(|sheet| sheet.name != name).map(label).collect()
    }

    /// The sheet that is `wanted`, or else the visible ones.
    pub(super) fn candidates(&self, wanted: Option<&str>) -> Result<Vec<String>, Mistake> {
        let wanted = wanted.map(str::trim).filter(|name| !name.is_empty());
        let is_candidate = |sheet: &&Sheet| match wanted {
            Some(name) => sheet.name.trim().to_lowercase() == name.to_lowercase(),
            None => sheet.visible == SheetVisible::Visible,
        };
        let sheets = self.sheets.iter().filter(is_candidate);
        let names: Vec<_> = sheets.map(|sheet| sheet.name.clone()).collect();
        if !names.is_empty() {
            return Ok(names);
        }
        let missing = wanted.map_or_else(|| "that is visible".to_owned(), quoted);
        let what = format!("the workbook has no sheet {missing}; choose one with ?sheet=");
        Err(Mistake::in_file(warning_about(&what, &self.labels_except("")).unwrap_or(what)))
    }

    /// A sheet's rows that are not empty.
    pub(super) fn rows(&mut self, name: &str) -> Result<Vec<Row>, Mistake> {
        let grid = match &mut self.file {
            File::Xlsx(file) => file.grid(name)?,
            File::Ods(file) => file.grid(name)?,
        };
        Ok(grid.into_rows())
    }
}

/// A compound file with a password has a stream of this name, in UTF-16.
fn why_unreadable(compound_file: &[u8]) -> WorkbookError {
    let name: Vec<_> = "EncryptedPackage".encode_utf16().flat_map(u16::to_le_bytes).collect();
    let is_encrypted = compound_file.windows(name.len()).any(|window| window == name);
    if is_encrypted { WorkbookError::Password } else { WorkbookError::OldExcel }
}
