//! A catalogue's columns, and the headings that people give them.

use super::currency::{self, Label, has_word};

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
}

/// Headings in lower case, without spaces, punctuation and accents.
const HEADINGS: &[(Column, &str)] = &[
    (Column::Lot, "lot lots lotno lotnr lotnum lotnumber los losnr losnummer lotnummer lote lotto"),
    (Column::Title, "title lottitle itemtitle itemname headline titel titre titulo titolo"),
    (Column::Description, "description lotdescription itemdescription desc beschreibung"),
    (Column::Image, "image imageurl imagelink image1 img photo photourl photolink photo1"),
    (Column::Image, "images photos picture pictureurl foto bild"),
    (Column::Estimate, "estimate estimates est estimaterange estimation schatzpreis schatzung"),
    (Column::EstimateLow, "estimatelow lowestimate lowerestimate lowest estlow loest low"),
    (Column::EstimateLow, "estimatefrom estimatemin minestimate minimumestimate estimationbasse"),
    (Column::EstimateHigh, "estimatehigh highestimate upperestimate highest esthigh hiest high"),
    (Column::EstimateHigh, "estimateto estimatemax maxestimate maximumestimate estimationhaute"),
    (Column::Start, "start startbid startprice startingbid startingprice openingbid openingprice"),
    (Column::Start, "minimumbid minbid startpreis ausruf rufpreis miseaprix"),
    (Column::Reserve, "reserve reserves reserveprice reserveamount minimumprice"),
    (Column::Reserve, "limit limitpreis mindestpreis prixdereserve reserva riserva"),
    (Column::OpensAt, "opensat opens openat opentime openingtime startsat starttime startdate"),
    (Column::ClosesAt, "closesat closes closeat closetime closingtime closingdate"),
    (Column::ClosesAt, "endsat ends endtime enddate"),
    (Column::Currency, "currency wahrung devise"),
];

/// Headings that count only in a file without a clearer one, best first.
const FALLBACKS: &[(Column, &str)] = &[
    (Column::Lot, "no nr number lotid itemno itemnumber"),
    (Column::Title, "lotname item object objekt bezeichnung designation"),
    (Column::Title, "name"),
    (Column::Title, "description lotdescription itemdescription desc beschreibung"),
    (Column::Description, "details"),
];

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
        }
    }

    pub(super) fn is_amount(self) -> bool {
        use Column::{Estimate, EstimateHigh, EstimateLow, Reserve, Start};
        matches!(self, Estimate | EstimateLow | EstimateHigh | Start | Reserve)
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

pub(super) fn heading(cell: &str, currency: &str) -> Heading {
    if let Some(column) = known(&words(cell)) {
        return Heading::Known(column);
    }
    let mut rest = words(cell);
    let is_foreign = rest.iter().any(|word| currency::label(word, currency) == Label::Other);
    rest.retain(|word| {
        currency::label(word, currency) == Label::NoCurrency && !has_word("in optional", word)
    });
    match known(&rest) {
        Some(column) if is_foreign && column.is_amount() => return Heading::OtherCurrency(column),
        Some(column) if !is_foreign => return Heading::Known(column),
        _ => {}
    }
    let before_note = cell.split(['(', '[']).next().unwrap_or_default();
    match known(&words(before_note)) {
        Some(column) if column.is_amount() || column.is_time() => Heading::UnknownNote(column),
        Some(column) => Heading::Known(column),
        None => Heading::Unknown,
    }
}

/// Each column that has a fallback, with the index of a cell that could stand in for it.
pub(super) fn fallbacks(cells: &[String]) -> impl Iterator<Item = (Column, usize)> {
    let keys: Vec<_> = cells.iter().map(|cell| words(cell).concat()).collect();
    FALLBACKS.iter().filter_map(move |&(column, headings)| {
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

fn known(words: &[String]) -> Option<Column> {
    let key = words.concat();
    let (column, _) = HEADINGS.iter().find(|(_, headings)| has_word(headings, &key))?;
    Some(*column)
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
