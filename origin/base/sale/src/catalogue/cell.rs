//! A cell with its type. A CSV file has only texts; a workbook also has numbers, dates and errors.

/// A spreadsheet keeps 15 digits of a number. Further ones are the noise of binary fractions.
const DIGITS_KEPT: usize = 15;
const EXACT_BELOW: f64 = 1e15;

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Kind {
    #[default]
    Text,
    /// The cell's text is the number as the spreadsheet shows it.
    Number(f64),
    /// A date, a time of day or both. The cell's text has it in the order of ISO 8601.
    Date,
    /// Such as `#REF!`.
    Error,
    /// A formula whose result the file does not have.
    Uncalculated,
    /// It is covered by a cell that begins in another row or hides its value.
    Merged,
}

#[derive(Clone, Copy)]
pub(super) struct Cell<'a> {
    pub(super) shown: &'a str,
    pub(super) kind: Kind,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CellError {
    #[error(
        "is a date or a time, into which the spreadsheet may have turned what was typed: format \
         the column as text, and type it again"
    )]
    Date,
    #[error("is a formula's error: correct the formula, or type the value")]
    Error,
    #[error("is a formula without a saved result: open the file in a spreadsheet, and save it")]
    Uncalculated,
    #[error("is merged with another cell: unmerge them, and give each row its own value")]
    Merged,
    #[error("is shown for the number {0}: format the column as text, and type it again")]
    Rounded(String),
    #[error("is too long for a number, and may have lost digits: format the column as text")]
    TooLong,
}

impl<'a> Cell<'a> {
    /// What a column of times reads.
    pub(super) fn time(self) -> Result<&'a str, CellError> {
        match self.kind {
            Kind::Text | Kind::Number(_) | Kind::Date => Ok(self.shown),
            Kind::Error => Err(CellError::Error),
            Kind::Uncalculated => Err(CellError::Uncalculated),
            Kind::Merged => Err(CellError::Merged),
        }
    }

    /// What a column without times reads.
    pub(super) fn text(self) -> Result<&'a str, CellError> {
        if self.kind == Kind::Date { Err(CellError::Date) } else { self.time() }
    }

    /// A lot or a paddle. A number keeps the zeros that its format shows, as in 007 and 15.10.
    pub(super) fn name(self) -> Result<String, CellError> {
        let text = self.text()?;
        let Kind::Number(value) = self.kind else {
            return Ok(without_text_formula(text).to_owned());
        };
        if value.abs() >= EXACT_BELOW {
            return Err(CellError::TooLong);
        }
        let plain = plain(value);
        let shown_digits = digits(text);
        if shown_digits.trim_matches('0') != digits(&plain).trim_matches('0') {
            return Err(CellError::Rounded(plain));
        }
        let has_only_grouping = shown_digits == plain
            && text.chars().all(|letter| letter.is_ascii_digit() || is_separator(letter));
        Ok(if has_only_grouping { plain } else { text.to_owned() })
    }

    /// Whether it is a number such as 15.1, which may have been typed as 15.10.
    pub(super) fn may_have_lost_a_zero(self) -> bool {
        let Kind::Number(value) = self.kind else { return false };
        value.fract() != 0.0 && digits(self.shown) == digits(&plain(value))
    }
}

/// A number in decimal digits, without an exponent: 0.3 for 0.1 + 0.2.
pub(super) fn plain(value: f64) -> String {
    let rounded = format!("{value:.*e}", DIGITS_KEPT - 1);
    rounded.parse().unwrap_or(value).to_string()
}

/// Whether it may stand between the digits of a number.
pub(super) fn is_separator(character: char) -> bool {
    matches!(character, '.' | ',' | '\'' | '’' | ' ' | '\u{A0}' | '\u{2009}' | '\u{202F}')
}

fn digits(text: &str) -> String {
    text.chars().filter(char::is_ascii_digit).collect()
}

/// Exports write `="007"` so that Excel keeps the zeros.
fn without_text_formula(cell: &str) -> &str {
    cell.strip_prefix("=\"").and_then(|rest| rest.strip_suffix('"')).unwrap_or(cell)
}
