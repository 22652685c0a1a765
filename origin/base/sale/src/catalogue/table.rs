//! A CSV file or a workbook's sheet as a header and the rows below it, whatever the rows are.

use std::error::Error;

use super::amount::{self, AmountError, Notation};
use super::cell::{Cell, Kind};
use super::column::Column;
use super::currency::{self, Label};
use super::findings::{Findings, too_many_rows};
use super::form::Form;
use super::header::{self, Header, Vocabulary};
use super::mapping::Mapping;
use super::rows::{Row, Rows};
use super::text::{self, quoted};
use super::workbook::{self, Workbook};
use super::{Mistake, Outline, ROWS_MAX, Reading, encoding};

const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
/// Leaves room for a section heading above each row.
const ROWS_WITH_HEADINGS_MAX: usize = 2 * ROWS_MAX;
/// Maximum number of sheets that are searched for a header.
const SHEETS_SEARCHED_MAX: usize = 20;

/// Why a cell cannot be read. It goes on from the value, as in "is too long: …".
pub(super) type Problem = Box<dyn Error>;

pub(super) struct Table<'a> {
    pub(super) header: Header,
    pub(super) rows: Vec<Row>,
    pub(super) notation: Notation<'a>,
    pub(super) vocabulary: Vocabulary<'a>,
    /// A CSV file's row from which on nothing can be read.
    broken_row: Option<Mistake>,
    /// Every row is longer than the header, and split amounts are not the reason.
    is_padded: bool,
    /// Columns whose every name is like `12.0`, as programs write floating-point numbers.
    float_names: Vec<Column>,
}

/// A header, and the rows of its file or sheet.
struct Found {
    header: Header,
    rows: Vec<Row>,
    broken_row: Option<Mistake>,
}

impl<'a> Table<'a> {
    /// Fills in the outline as far as it gets.
    pub(super) fn open(
        bytes: &[u8],
        (form, reading): (&'static Form, &Reading<'a>),
        outline: &mut Outline,
        findings: &mut Findings,
    ) -> Result<Self, Mistake> {
        let mapping = Mapping::parse(reading.columns.unwrap_or_default(), form)?;
        let vocabulary = Vocabulary { form, currency: reading.currency, mapping };
        let Found { mut header, rows, broken_row } = if workbook::is_workbook(bytes) {
            find_in_workbook(bytes, reading.sheet, &vocabulary, outline, findings)?
        } else {
            find_in_text(bytes, &vocabulary, findings)?
        };
        if header.rank.known > 0 || header.rank.unknown > 1 {
            outline.headings = header.headings();
        }
        if header.rank.known == 0 {
            return Err(no_header(&header, form));
        }
        if rows.len() > ROWS_WITH_HEADINGS_MAX {
            return Err(too_many_rows(form));
        }
        header.check(&vocabulary, findings);
        drop_misleading_columns(&mut header, &rows, &vocabulary.mapping, findings);
        outline.headings = header.headings();
        Ok(Self::new(Found { header, rows, broken_row }, vocabulary))
    }

    fn new(Found { header, rows, broken_row }: Found, vocabulary: Vocabulary<'a>) -> Self {
        let mut notation = Notation::new(vocabulary.currency, header.separator);
        for (index, _) in header.known().filter(|(_, column)| column.is_amount()) {
            let cells = rows.iter().map(|row| row.typed(index));
            for cell in cells.filter(|cell| cell.kind == Kind::Text) {
                notation.learn(cell.shown);
            }
        }
        let is_padded = rows.iter().all(|row| row.cells.len() > header.row.cells.len())
            && !rows.iter().all(|row| may_have_split_amount(&header, row));
        let is_float =
            |cell: &str| cell.strip_suffix(".0").is_some_and(|whole| whole.parse::<u64>().is_ok());
        let float_names = header
            .known()
            .filter(|&(index, _)| rows.iter().all(|row| is_float(row.cell(index))))
            .map(|(_, column)| column)
            .collect();
        Self { header, rows, notation, vocabulary, broken_row, is_padded, float_names }
    }

    /// Gives each known cell of a row to `read`, and reports its problems. Returns false, with a
    /// mistake, if the row's cells do not line up with the header.
    pub(super) fn read_row(
        &self,
        row: &Row,
        findings: &mut Findings,
        mut read: impl FnMut(Column, Cell) -> Result<(), Problem>,
    ) -> bool {
        if let Some(separator) = self.header.separator.filter(|_| self.is_too_wide(row)) {
            let last = quoted(row.cell(row.filled_width() - 1));
            let detail = format!(
                "more cells than the header has, up to {last}: put quotes around a value that \
                 contains {separator:?}, such as \"1{separator}200\", or give the column a heading"
            );
            findings.mistake(Mistake::in_row(row.number, detail));
            return false;
        }
        for (index, column) in self.header.known() {
            let cell = row.typed(index);
            let outcome = match column {
                Column::Currency => self.check_currency(cell),
                _ => read(column, cell),
            };
            if let Err(problem) = outcome {
                let mistake = Mistake::in_cell(column.name(), cell.shown, &problem);
                findings.mistake(mistake.at(row.number));
            }
        }
        true
    }

    /// A lot's number or a paddle.
    fn name(&self, column: Column, cell: Cell) -> Result<String, Problem> {
        let name = cell.name()?;
        if amount::has_exponent(&name) {
            return Err(AmountError::Exponent.into());
        }
        let whole = name.strip_suffix(".0").filter(|_| self.float_names.contains(&column));
        Ok(whole.unwrap_or(&name).to_owned())
    }

    pub(super) fn paddle(&self, cell: Cell) -> Result<String, Problem> {
        Ok(text::name(&self.name(Column::Paddle, cell)?)?)
    }

    /// The lot that a row names in `cell`, with the letter from its own column.
    pub(super) fn lot(&self, row: &Row, cell: Cell) -> Result<String, Problem> {
        let name = self.name(Column::Lot, cell)?;
        let number = text::lot(text::without_lot_word(&name))?;
        let suffix = self.header.index(Column::LotSuffix).map_or("", |index| row.cell(index));
        let suffix = text::lot_suffix(suffix).unwrap_or_default();
        if number.to_lowercase().ends_with(&suffix.to_lowercase()) {
            return Ok(number);
        }
        Ok(text::lot(&format!("{number}{suffix}"))?)
    }

    fn check_currency(&self, cell: Cell) -> Result<(), Problem> {
        let (code, currency) = (cell.text()?, self.vocabulary.currency);
        if code.is_empty() || currency::label(code, currency) == Label::Same {
            return Ok(());
        }
        Err(AmountError::OtherCurrency(currency.to_owned()).into())
    }

    fn is_too_wide(&self, row: &Row) -> bool {
        // An unquoted `1,200` may push nothing but an empty cell past the header.
        let has_surplus = row.cells.len() > self.header.row.cells.len() && !self.is_padded;
        row.filled_width() > self.header.row.filled_width()
            || (has_surplus && may_have_split_amount(&self.header, row))
    }

    /// Reports what concerns the file as a whole, after its rows.
    pub(super) fn finish(&self, findings: &mut Findings) {
        if let Some(mistake) = &self.broken_row {
            findings.mistake(mistake.clone());
        }
        findings.warn_about("columns that are ignored", &self.ignored_columns());
        let is_name = |column: Column| matches!(column, Column::Lot | Column::Paddle);
        for (index, column) in self.header.known().filter(|&(_, column)| is_name(column)) {
            let what = format!(
                "`{}` has numbers with decimals, which lose a last 0 (15.10 becomes 15.1); if \
                 that has happened, format the column as text and type them again, in rows",
                column.name()
            );
            let rows = self.rows_where(|row| row.typed(index).may_have_lost_a_zero());
            findings.warn_about(&what, &rows);
        }
    }

    /// The numbers of some rows, for a warning.
    pub(super) fn rows_where(&self, is_meant: impl Fn(&Row) -> bool) -> Vec<String> {
        let rows = self.rows.iter().filter(|row| is_meant(row));
        rows.map(|row| row.number.to_string()).collect()
    }

    /// Those that the clerk has not chosen to leave out.
    fn ignored_columns(&self) -> Vec<String> {
        let header_width = self.header.row.filled_width();
        let width = match self.header.separator {
            Some(_) => header_width,
            None => self.rows.iter().map(Row::filled_width).fold(header_width, usize::max),
        };
        let mut is_filled = vec![false; width];
        for row in &self.rows {
            for (is_filled, cell) in is_filled.iter_mut().zip(&row.cells) {
                *is_filled |= !cell.is_empty();
            }
        }
        let mut names = Vec::new();
        for index in (0..width).filter(|&index| self.header.column(index).is_none()) {
            let heading = self.header.row.cell(index);
            if heading.is_empty() && is_filled[index] {
                names.push(format!("column {} (no heading)", index + 1));
            } else if !heading.is_empty() && self.vocabulary.mapping.choice(heading).is_none() {
                names.push(quoted(heading));
            }
        }
        names
    }
}

fn find_in_text(
    bytes: &[u8],
    vocabulary: &Vocabulary,
    findings: &mut Findings,
) -> Result<Found, Mistake> {
    let decoded = encoding::decode(bytes)?;
    if let Some(warning) = decoded.warning {
        findings.warn(warning);
    }
    let (text, separators) = match declared_separator(&decoded.text) {
        Some((separator, rest)) => (rest, vec![separator]),
        None => (decoded.text.as_str(), SEPARATORS.to_vec()),
    };
    let mut best: Option<(Header, char)> = None;
    let mut broken_row = None;
    for separator in separators {
        let rows = intact(Rows::new(text, separator), &mut broken_row);
        let Some(header) = header::find(rows, Some(separator), vocabulary) else { continue };
        if best.as_ref().is_none_or(|(other, _)| header.rank > other.rank) {
            best = Some((header, separator));
        }
    }
    // One known word is a header only if no broken row may have hidden a better one.
    let known_min = if broken_row.is_some() { 2 } else { 1 };
    let is_header = best.as_ref().is_some_and(|(header, _)| header.rank.known >= known_min);
    if !is_header && text.trim_start().starts_with(['[', '{']) {
        let detail = "this looks like JSON: send it as Content-Type: application/json";
        return Err(Mistake::in_file(detail));
    }
    if let Some(mistake) = broken_row.filter(|_| !is_header) {
        return Err(mistake);
    }
    let (header, separator) = best.ok_or_else(|| empty("the file", vocabulary.form))?;
    let mut broken_row = None;
    let rows = below(&header, intact(Rows::new(text, separator), &mut broken_row));
    Ok(Found { header, rows, broken_row })
}

/// The rows up to a broken one. The first such mistake is kept.
fn intact(rows: Rows, broken_row: &mut Option<Mistake>) -> impl Iterator<Item = Row> {
    rows.map_while(move |row| match row {
        Ok(row) => Some(row),
        Err(mistake) => {
            broken_row.get_or_insert(mistake);
            None
        }
    })
}

/// Excel's first line `sep=;`, which it does not show as a row.
fn declared_separator(text: &str) -> Option<(char, &str)> {
    let (line, rest) = text.split_once('\n')?;
    let (key, value) = line.trim_start_matches('"').split_once('=')?;
    let separator = value.chars().next().filter(|_| key.eq_ignore_ascii_case("sep"))?;
    Some((separator, rest))
}

/// Reads the sheet that is `wanted`, or else the first visible one that has the required columns.
fn find_in_workbook(
    bytes: &[u8],
    wanted: Option<&str>,
    vocabulary: &Vocabulary,
    outline: &mut Outline,
    findings: &mut Findings,
) -> Result<Found, Mistake> {
    let mut workbook = Workbook::open(bytes)?;
    outline.sheets = workbook.names();
    let mut best: Option<Found> = None;
    for name in workbook.candidates(wanted)?.into_iter().take(SHEETS_SEARCHED_MAX) {
        let rows = workbook.rows(&name)?;
        let Some(header) = header::find(rows.iter().cloned(), None, vocabulary) else { continue };
        let rank = header.rank;
        if best.as_ref().is_none_or(|other| rank > other.header.rank) {
            let rows = below(&header, rows.into_iter());
            best = Some(Found { header, rows, broken_row: None });
            outline.sheet = Some(name);
        }
        if rank.is_complete && rank.known > 1 {
            break;
        }
    }
    if let Some(read) = &outline.sheet {
        let what = format!("only the sheet {} was read; ?sheet= chooses another", quoted(read));
        findings.warn_about(&what, &workbook.labels_except(read));
    }
    best.ok_or_else(|| empty("the sheet", vocabulary.form))
}

/// The rows below the header, with one too many at most.
fn below(header: &Header, rows: impl Iterator<Item = Row>) -> Vec<Row> {
    let rows = rows.filter(|row| row.number > header.row.number);
    // A printed report repeats its header on each page.
    let rows = rows.filter(|row| row.cells != header.row.cells);
    rows.take(ROWS_WITH_HEADINGS_MAX + 1).collect()
}

fn empty(what: &str, form: &Form) -> Mistake {
    Mistake::in_file(format!("{what} is empty: send a header and the {}", form.rows))
}

fn no_header(guess: &Header, form: &Form) -> Mistake {
    let names: Vec<_> = form.required.iter().map(|column| format!("`{}`", column.name())).collect();
    let separators = match guess.separator {
        Some(_) => ", and separate cells with commas, semicolons or tabs",
        None => "",
    };
    Mistake::in_file(format!(
        "no header: name the columns {} in a row above the {}, or choose them (?columns=){separators}",
        names.join(" and "),
        form.rows
    ))
}

/// Leaves out a column whose cells show that its heading means something else here.
fn drop_misleading_columns(
    header: &mut Header,
    rows: &[Row],
    mapping: &Mapping,
    findings: &mut Findings,
) {
    let known: Vec<_> = header.known().collect();
    for (index, column) in known {
        let heading = header.row.cell(index);
        let cells = rows.iter().map(|row| row.cell(index)).filter(|cell| !cell.is_empty());
        let cells: Vec<_> = cells.collect();
        if cells.is_empty() || mapping.choice(heading).is_some() {
            continue;
        }
        let cause = match column {
            Column::Unit if cells.iter().all(|cell| text::unit(cell).is_err()) => {
                "it has no words such as head, so bids are for whole lots"
            }
            Column::Unit if !header.has(Column::Quantity) => {
                "the file has no `quantity`, so bids are for whole lots"
            }
            Column::LotSuffix if cells.iter().all(|cell| text::lot_suffix(cell).is_err()) => {
                "it has no letters such as A"
            }
            Column::Images if !cells.iter().any(|cell| cell.contains('/')) => {
                "it has no addresses such as https://…"
            }
            _ => continue,
        };
        let (heading, name) = (quoted(heading), column.name());
        findings.warn(format!("the column {heading} is not read as {name}: {cause}"));
        header.columns[index] = None;
    }
}

/// Whether an amount and the next cell could be one number with a comma in it.
fn may_have_split_amount(header: &Header, row: &Row) -> bool {
    let is_split = |index: usize| {
        let next_digits = row.cell(index + 1).bytes().take_while(u8::is_ascii_digit).count();
        let ends_in_digit = row.cell(index).ends_with(|letter: char| letter.is_ascii_digit());
        ends_in_digit && (1..=3).contains(&next_digits)
    };
    header.separator == Some(',')
        && header.known().any(|(at, column)| column.is_amount() && is_split(at))
}
