//! The columns of a clerk's files, and which of them a heading names.

use super::currency::{self, Label, has_word};
use super::form::Form;

/// The search for the header also meets descriptions, which it need not read to their end.
const HEADING_CHARS_MAX: usize = 80;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Column {
    Lot,
    Title,
    Description,
    Image,
    /// Both estimates, as in `100-150`.
    Estimate,
    EstimateLow,
    EstimateHigh,
    Start,
    Reserve,
    OpensAt,
    ClosesAt,
    /// Only compared with the sale's currency.
    Currency,
    /// The letter of lot 12A.
    LotSuffix,
    Condition,
    Images,
    Quantity,
    Unit,
    ExtendGroup,
    Paddle,
    Name,
    FirstName,
    LastName,
    BidLimit,
    Amount,
}

impl Column {
    /// The column's name in the API and in messages.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Lot => "lot",
            Self::Title => "title",
            Self::Description => "description",
            Self::Image => "image",
            Self::Estimate => "estimate",
            Self::EstimateLow => "estimate_low",
            Self::EstimateHigh => "estimate_high",
            Self::Start => "start",
            Self::Reserve => "reserve",
            Self::OpensAt => "opens_at",
            Self::ClosesAt => "closes_at",
            Self::Currency => "currency",
            Self::LotSuffix => "lot_suffix",
            Self::Condition => "condition",
            Self::Images => "images",
            Self::Quantity => "quantity",
            Self::Unit => "unit",
            Self::ExtendGroup => "extend_group",
            Self::Paddle => "paddle",
            Self::Name => "name",
            Self::FirstName => "first_name",
            Self::LastName => "last_name",
            Self::BidLimit => "bid_limit",
            Self::Amount => "amount",
        }
    }

    pub(super) fn is_amount(self) -> bool {
        use Column::{Amount, BidLimit, Estimate, EstimateHigh, EstimateLow, Reserve, Start};
        matches!(self, Estimate | EstimateLow | EstimateHigh | Start | Reserve | BidLimit | Amount)
    }

    /// Whether a file cannot have both. Photos and the condition may take several columns.
    pub(super) fn excludes(self, other: Self) -> bool {
        match (self, other) {
            (Self::Estimate, Self::EstimateLow | Self::EstimateHigh)
            | (Self::EstimateLow | Self::EstimateHigh, Self::Estimate) => true,
            (Self::Image | Self::Images | Self::Condition, _) => false,
            _ => self == other,
        }
    }

    /// Whether a second heading for it is left out, and no mistake.
    pub(super) fn is_first_of_several_read(self) -> bool {
        matches!(self, Self::LotSuffix | Self::Quantity | Self::Unit | Self::ExtendGroup)
    }

    pub(super) fn is_time(self) -> bool {
        matches!(self, Self::OpensAt | Self::ClosesAt)
    }
}

/// What a cell of the header says.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Heading {
    Known(Column),
    OtherCurrency(Column),
    /// A note such as `(in thousands)` or `(CET)` may change what the cells mean.
    UnknownNote(Column),
    Unknown,
}

impl Heading {
    pub(super) fn column(&self) -> Option<Column> {
        match *self {
            Self::Known(column) | Self::OtherCurrency(column) | Self::UnknownNote(column) => {
                Some(column)
            }
            Self::Unknown => None,
        }
    }
}

pub(super) fn heading(cell: &str, form: &Form, currency: &str) -> Heading {
    if let Some(column) = known(&words(cell), form) {
        return Heading::Known(column);
    }
    let mut rest = words(cell);
    let is_foreign = names_other_currency(cell, currency);
    rest.retain(|word| {
        currency::label(word, currency) == Label::NoCurrency && !has_word("in optional", word)
    });
    match known(&rest, form) {
        Some(column) if is_foreign && column.is_amount() => return Heading::OtherCurrency(column),
        Some(column) if !is_foreign => return Heading::Known(column),
        _ => {}
    }
    let before_note = cell.split(['(', '[']).next().unwrap_or_default();
    match known(&words(before_note), form) {
        Some(column) if column.is_amount() || column.is_time() => Heading::UnknownNote(column),
        Some(column) => Heading::Known(column),
        None => Heading::Unknown,
    }
}

pub(super) fn names_other_currency(cell: &str, currency: &str) -> bool {
    words(cell).iter().any(|word| currency::label(word, currency) == Label::Other)
}

/// Each column that has a fallback, with the index of a cell that could stand in for it.
pub(super) fn fallbacks(cells: &[String], form: &Form) -> impl Iterator<Item = (Column, usize)> {
    let keys: Vec<_> = cells.iter().map(|cell| words(cell).concat()).collect();
    form.fallbacks.iter().filter_map(move |&(column, headings)| {
        let index = keys.iter().position(|key| has_word(headings, key))?;
        Some((column, index))
    })
}

/// Whether an unknown heading may be meant as `reserve`.
pub(super) fn resembles_reserve(cell: &str) -> bool {
    let mut candidates = words(cell);
    let whole = candidates.concat();
    if has_word("res resprice resv rsv rsrv", &whole) {
        return true;
    }
    candidates.push(whole);
    candidates.iter().any(|word| {
        let word = word.strip_suffix("price").unwrap_or(word);
        let typos_max = if word.starts_with('r') { 2 } else { 1 };
        word.starts_with("reserv") || is_within(word.as_bytes(), b"reserve", typos_max)
    })
}

/// Whether `word` is `target` but for `typos_max` insertions, deletions, replacements or swaps.
fn is_within(word: &[u8], target: &[u8], typos_max: usize) -> bool {
    let common = word.iter().zip(target).take_while(|(left, right)| left == right).count();
    let (word, target) = (&word[common..], &target[common..]);
    if word.is_empty() || target.is_empty() {
        return word.len() + target.len() <= typos_max;
    }
    let Some(left) = typos_max.checked_sub(1) else { return false };
    let is_swap = word.get(1) == target.first() && word.first() == target.get(1);
    is_within(&word[1..], target, left)
        || is_within(word, &target[1..], left)
        || is_within(&word[1..], &target[1..], left)
        || (is_swap && is_within(&word[2..], &target[2..], left))
}

fn known(words: &[String], form: &Form) -> Option<Column> {
    let find = |key: &str| {
        let (column, _) = form.headings.iter().find(|(_, headings)| has_word(headings, key))?;
        Some(*column)
    };
    let key = words.concat();
    find(&key).or_else(|| {
        // Photos are numbered, as in "Image 2".
        let unnumbered = key.replace(|letter: char| letter.is_ascii_digit(), "");
        (find(&unnumbered)? == Column::Image).then_some(Column::Images)
    })
}

/// The words of a heading in lower case and without accents. Currency symbols stay.
fn words(cell: &str) -> Vec<String> {
    let start: String = cell.chars().take(HEADING_CHARS_MAX).collect();
    let plain = start.to_lowercase().replace(['é', 'è'], "e").replace(['ä', 'à'], "a");
    let plain = plain.replace('í', "i").replace("n°", "no").replace(['#', '№'], "no");
    let is_gap = |letter: char| {
        let is_punctuation = letter.is_ascii_punctuation() && letter != '$';
        is_punctuation || letter.is_whitespace() || matches!(letter, '–' | '\u{200B}' | '\u{FEFF}')
    };
    plain.split(is_gap).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}
