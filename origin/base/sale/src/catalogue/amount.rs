//! Amounts as spreadsheets show them: `1200`, `£1,200`, `1.200,00 €`, `1'200.-`.

use super::cell::{Cell, Kind, is_separator, plain};
use super::currency::{self, Label};
use super::table::Problem;

/// The largest whole number that JavaScript holds exactly.
pub(super) const AMOUNT_MAX: u64 = (1 << 53) - 1;

/// Cells that say that there is no amount.
const BLANKS: &[&str] = &["", "-", "–", "—", "n/a", "none", "no reserve"];
/// Endings that stand for "and no cents".
const WHOLE_ENDINGS: &[&str] = &[".--", ",--", ".-", ",-", ".–", ",–", ".—", ",—", "/-", ":-"];
const RANGE_MARKS: &[&str] = &["-", "–", "—", "/", "~", " to ", " bis ", " à "];
const RANGE_BYTES_MAX: usize = 128;
/// No house gives a high estimate of more than this many times the low one.
const RANGE_RATIO_MAX: u64 = 10;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum AmountError {
    #[error("is no amount: write a number such as 1200 or 1200.50, or leave the cell empty")]
    Unreadable,
    #[error("is no estimate: write an amount or a range such as 100-150, or leave the cell empty")]
    NoRange,
    #[error("is not in the sale's currency: give it in {0}, or change the sale's currency")]
    OtherCurrency(String),
    #[error(
        "may have a thousands separator or three decimals: write thousands without a separator \
         (1200), and decimals with fewer or more digits (1.2 or 1.2000)"
    )]
    Ambiguous,
    #[error("has more decimals than {0} has: round it to {1}")]
    TooPrecise(String, u32),
    #[error("has an exponent, and may have lost digits: format the column as numbers")]
    Exponent,
    #[error("is too large: check its digits")]
    TooLarge,
}

/// How one file writes amounts. Its clear amounts decide what `1.200` means.
pub(super) struct Notation<'a> {
    currency: &'a str,
    /// The thousands separator that usually goes with the file's cell separator.
    usual_grouping: Option<char>,
    has_decimal_point: bool,
    has_decimal_comma: bool,
}

/// The low and the high estimate. A single amount is the low one.
#[derive(Default)]
pub(super) struct Range {
    pub(super) low: Option<u64>,
    pub(super) high: Option<u64>,
    /// `200-300`, if the cell has `2-300`.
    pub(super) written_out: Option<String>,
}

impl Range {
    pub(super) fn is_wide(&self) -> bool {
        let ends = self.low.zip(self.high);
        ends.is_some_and(|(low, high)| low > 0 && high > low.saturating_mul(RANGE_RATIO_MAX))
    }

    /// Salerooms say "two to three hundred", and write `2-300`. `unit` is one major unit.
    fn write_out(&self, unit: u64) -> Option<Self> {
        let (short, high) = self.low.zip(self.high).filter(|_| self.is_wide())?;
        let is_shortened = short.is_multiple_of(unit)
            && short < 100 * unit
            && !short.is_multiple_of(10 * unit)
            && high >= 100 * unit
            && high.is_multiple_of(10 * unit);
        let longer = std::iter::successors(Some(short), |low| low.checked_mul(10));
        let low = longer.take_while(|&low| low < high).last()?;
        (is_shortened && high <= 2 * low).then(|| Self {
            low: Some(low),
            high: Some(high),
            written_out: Some(format!("{}-{}", low / unit, high / unit)),
        })
    }
}

/// An amount without its currency.
struct Figure<'a> {
    digits: &'a str,
    /// A symbol or an ending shows that it is formatted as money, with the currency's decimals.
    is_money: bool,
}

/// What the last `.` or `,` of a figure is.
#[derive(Clone, Copy)]
enum LastMark {
    Absent,
    Decimal(char),
    Grouping(char),
    Doubtful(char),
}

impl<'a> Notation<'a> {
    pub(super) fn new(currency: &'a str, cell_separator: Option<char>) -> Self {
        let usual_grouping = match cell_separator {
            Some(',') => Some(','),
            Some(';') => Some('.'),
            _ => None,
        };
        Self { currency, usual_grouping, has_decimal_point: false, has_decimal_comma: false }
    }

    /// Notes the decimal mark of a cell with an amount or a range, if it shows one.
    pub(super) fn learn(&mut self, cell: &str) {
        let (low, high) = self.split_range(cell).unwrap_or((cell, ""));
        for text in [low, high] {
            let Ok(figure) = self.figure(text) else { continue };
            match last_mark(figure.digits) {
                LastMark::Decimal('.') | LastMark::Grouping(',') => self.has_decimal_point = true,
                LastMark::Decimal(_) | LastMark::Grouping(_) => self.has_decimal_comma = true,
                LastMark::Absent | LastMark::Doubtful(_) => {}
            }
        }
    }

    /// A cell's amount in minor units.
    pub(super) fn amount_in(&self, cell: Cell) -> Result<Option<u64>, Problem> {
        match cell.kind {
            Kind::Number(value) => Ok(Some(self.number(value, cell.shown)?)),
            _ => Ok(self.amount(cell.text()?)?),
        }
    }

    pub(super) fn range_in(&self, cell: Cell) -> Result<Range, Problem> {
        if let Kind::Number(_) = cell.kind {
            return Ok(Range { low: self.amount_in(cell)?, ..Range::default() });
        }
        let (low, high) = self.range(cell.text()?)?;
        let range = Range { low, high, written_out: None };
        Ok(range.write_out(10_u64.pow(currency::decimals(self.currency))).unwrap_or(range))
    }

    /// A workbook's number. Its format may name a currency, but rounds nothing.
    fn number(&self, value: f64, shown: &str) -> Result<u64, AmountError> {
        let mut words = shown.split(|letter: char| letter.is_ascii_digit() || is_separator(letter));
        if words.any(|word| currency::label(word, self.currency) == Label::Other) {
            return Err(AmountError::OtherCurrency(self.currency.to_owned()));
        }
        if !value.is_finite() || value < 0.0 || shown.contains('%') {
            return Err(AmountError::Unreadable);
        }
        let digits = plain(value);
        let (whole, fraction) = digits.split_once('.').unwrap_or((&digits, ""));
        self.minor_units(whole, fraction)
    }

    fn amount(&self, cell: &str) -> Result<Option<u64>, AmountError> {
        if self.is_blank(cell) {
            return Ok(None);
        }
        let figure = self.figure(cell)?;
        let decimal_mark = match last_mark(figure.digits) {
            LastMark::Absent | LastMark::Grouping(_) => None,
            LastMark::Decimal(mark) => Some(mark),
            LastMark::Doubtful(mark) => self.is_decimal(mark, &figure)?.then_some(mark),
        };
        let parts = decimal_mark.and_then(|mark| figure.digits.rsplit_once(mark));
        let (whole, fraction) = parts.unwrap_or((figure.digits, ""));
        if !is_well_grouped(whole) || !fraction.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(AmountError::Unreadable);
        }
        self.minor_units(whole, fraction).map(Some)
    }

    fn minor_units(&self, whole: &str, fraction: &str) -> Result<u64, AmountError> {
        let decimals = currency::decimals(self.currency);
        let width = decimals as usize;
        let fraction = fraction.trim_end_matches('0');
        if fraction.len() > width {
            return Err(AmountError::TooPrecise(self.currency.to_owned(), decimals));
        }
        let whole: String = whole.chars().filter(char::is_ascii_digit).collect();
        match format!("{whole}{fraction:0<width$}").parse() {
            Ok(minor_units) if minor_units <= AMOUNT_MAX => Ok(minor_units),
            _ => Err(AmountError::TooLarge),
        }
    }

    fn range(&self, cell: &str) -> Result<(Option<u64>, Option<u64>), AmountError> {
        if let Some((low, high)) = self.split_range(cell) {
            return Ok((self.amount(low)?, self.amount(high)?));
        }
        match self.amount(cell) {
            Err(AmountError::Unreadable) => Err(AmountError::NoRange),
            single => Ok((single?, None)),
        }
    }

    fn split_range<'c>(&self, cell: &'c str) -> Option<(&'c str, &'c str)> {
        if cell.len() > RANGE_BYTES_MAX {
            return None;
        }
        let is_figure = |text| !matches!(self.figure(text), Err(AmountError::Unreadable));
        let marks = RANGE_MARKS.iter().flat_map(|mark| cell.match_indices(mark));
        let mut halves = marks.map(|(at, mark)| (&cell[..at], &cell[at + mark.len()..]));
        halves.find(|&(low, high)| is_figure(low) && is_figure(high))
    }

    /// The accounting format shows no amount as `£ -`.
    fn is_blank(&self, cell: &str) -> bool {
        let cell = cell.trim();
        let symbol = cell.trim_matches(['-', ' ']);
        BLANKS.iter().any(|blank| blank.eq_ignore_ascii_case(cell))
            || (symbol != cell && currency::label(symbol, self.currency) == Label::Same)
    }

    fn figure<'c>(&self, text: &'c str) -> Result<Figure<'c>, AmountError> {
        let is_digit = |character: char| character.is_ascii_digit();
        let first = text.find(is_digit).ok_or(AmountError::Unreadable)?;
        let end = text.rfind(is_digit).unwrap_or(first) + 1;
        let (prefix, digits, suffix) = (&text[..first], &text[first..end], &text[end..]);
        if has_exponent(digits) {
            return Err(AmountError::Exponent);
        }
        if !digits.chars().all(|character| is_digit(character) || is_separator(character)) {
            return Err(AmountError::Unreadable);
        }
        let after_ending = WHOLE_ENDINGS.iter().find_map(|ending| suffix.strip_prefix(ending));
        let suffix = after_ending.unwrap_or(suffix);
        let mut is_money = after_ending.is_some();
        for word in prefix.split_whitespace().chain(suffix.split_whitespace()) {
            match currency::label(word, self.currency) {
                Label::Same => is_money = true,
                Label::Other => return Err(AmountError::OtherCurrency(self.currency.to_owned())),
                Label::NoCurrency => return Err(AmountError::Unreadable),
            }
        }
        Ok(Figure { digits, is_money })
    }

    /// Decides about a single mark before three digits.
    fn is_decimal(&self, mark: char, figure: &Figure) -> Result<bool, AmountError> {
        let (is_decimal_elsewhere, is_grouping_elsewhere) = match mark {
            '.' => (self.has_decimal_point, self.has_decimal_comma),
            _ => (self.has_decimal_comma, self.has_decimal_point),
        };
        let fits_currency = currency::decimals(self.currency) >= 3;
        // A formula's unrounded result, such as 12.375, does not end in 0.
        let looks_grouped = figure.digits.ends_with('0') || self.usual_grouping == Some(mark);
        match (is_decimal_elsewhere, is_grouping_elsewhere) {
            (false, true) => Ok(false),
            (true, false) if fits_currency => Ok(true),
            _ if !fits_currency && figure.is_money => Ok(false),
            (false, false) if !fits_currency && looks_grouped => Ok(false),
            _ => Err(AmountError::Ambiguous),
        }
    }
}

/// A spreadsheet saves a number as it shows it, so `1.23E+06` may have been 1234567.
pub(super) fn has_exponent(text: &str) -> bool {
    let Some((mantissa, exponent)) = text.split_once("E+").or(text.split_once("e+")) else {
        return false;
    };
    mantissa.replace(',', ".").parse::<f64>().is_ok() && exponent.parse::<u8>().is_ok()
}

fn last_mark(digits: &str) -> LastMark {
    let Some(at) = digits.rfind(['.', ',']) else { return LastMark::Absent };
    let (before, after) = (&digits[..at], &digits[at + 1..]);
    let mark = char::from(digits.as_bytes()[at]);
    let can_lead_groups = before.len() <= 3 && !before.starts_with('0');
    if before.contains(mark) {
        LastMark::Grouping(mark)
    } else if after.len() == 3 && can_lead_groups {
        LastMark::Doubtful(mark)
    } else {
        LastMark::Decimal(mark)
    }
}

/// Plain digits, or groups of three, or India's groups of two before the last three.
fn is_well_grouped(whole: &str) -> bool {
    let Some(separator) = whole.chars().find(|&character| is_separator(character)) else {
        // A cell such as `050` is the end of a number that an unquoted comma has split.
        return whole == "0" || !whole.starts_with('0');
    };
    let groups: Vec<_> = whole.split(separator).collect();
    let [first, middle @ .., last] = groups.as_slice() else { return false };
    let has_groups_of = |size: usize| {
        (1..=size).contains(&first.len()) && middle.iter().all(|group| group.len() == size)
    };
    let has_one_separator = !groups.iter().any(|group| group.contains(is_separator));
    let has_right_ends = !first.starts_with('0') && last.len() == 3;
    has_one_separator && has_right_ends && (has_groups_of(3) || has_groups_of(2))
}
