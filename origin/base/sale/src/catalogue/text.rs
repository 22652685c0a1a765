//! Names, titles, descriptions and photo addresses: their limits, and the form that is stored.

use super::currency::has_word;

const NAME_CHARS_MAX: usize = 64;
/// As in a token.
const PERSON_CHARS_MAX: usize = 200;
const UNIT_CHARS_MAX: usize = 32;
const SUFFIX_CHARS_MAX: usize = 3;
const QUANTITY_MAX: u32 = 1_000_000;
/// Of a title that is taken from a description.
const DERIVED_TITLE_CHARS_MAX: usize = 100;
const TITLE_CHARS_MAX: usize = 500;
const DESCRIPTION_CHARS_MAX: usize = 4_000;
const IMAGE_BYTES_MAX: usize = 2_000;
const QUOTED_CHARS_MAX: usize = 40;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum TextError {
    #[error("is empty: fill it in")]
    Empty,
    #[error("is too long: shorten it to {0} characters")]
    TooLong(usize),
    #[error("has the invisible character U+{:04X}: type the text again", u32::from(*.0))]
    Invisible(char),
    #[error("cannot be part of an address: name the lot without `/`, such as 10A")]
    NoPathSegment,
    #[error("is no photo's address: write https://…, or a path that begins with a single /")]
    NoAddress,
    #[error("makes more than {0} photos: keep the best {0}")]
    TooManyPhotos(usize),
    #[error("is no unit: write a word such as head, or leave it empty for bids on the whole lot")]
    NoUnit,
    #[error("is no quantity: write a whole number from 1 to {QUANTITY_MAX}")]
    NoQuantity,
    #[error("is no lot's letter: write one such as A, or put the whole name into `lot`")]
    NoSuffix,
}

/// Whether a name is not blank, and has no character that hides or reorders text.
pub fn is_printable(name: &str) -> bool {
    !name.trim().is_empty() && first_invisible(name).is_none()
}

fn first_invisible(name: &str) -> Option<char> {
    let mut previous = ' ';
    let mut is_in_flag = false;
    let mut characters = name.chars().peekable();
    while let Some(character) = characters.next() {
        // After ASCII, joiners and selectors only make two names look the same.
        let can_be_modified = !previous.is_ascii() && !previous.is_whitespace();
        let is_tag = matches!(character, '\u{E0020}'..='\u{E007F}');
        let is_allowed = match character {
            '\u{FE0F}' if characters.peek() == Some(&'\u{20E3}') => true,
            _ if is_tag => is_in_flag,
            _ if is_modifier(character) => can_be_modified,
            _ => !is_control(character) && !is_zero_width(character),
        };
        if !is_allowed {
            return Some(character);
        }
        is_in_flag = character == '\u{1F3F4}' || (is_tag && character != '\u{E007F}');
        previous = character;
    }
    None
}

/// Joiners and variation selectors.
fn is_modifier(character: char) -> bool {
    matches!(u32::from(character), 0x200C | 0x200D | 0xFE00..=0xFE0F | 0xE0100..=0xE01EF)
}

/// Control characters, line separators, and bidirectional overrides and isolates.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202E}' | '\u{2066}'..='\u{2069}')
}

fn is_zero_width(character: char) -> bool {
    matches!(
        u32::from(character),
        0xAD | 0x34F | 0x61C | 0x115F | 0x1160 | 0x17B4 | 0x17B5 | 0x180E | 0x200B | 0x200E | 0x200F
            | 0x2060..=0x206F | 0x2800 | 0x3164 | 0xFEFF | 0xFFA0 | 0xFFF9..=0xFFFB
            | 0x1D173..=0x1D17A | 0xE0000..=0xE001F
    )
}

/// A buyer's name or paddle.
pub(super) fn name(text: &str) -> Result<String, TextError> {
    optional_name(text, NAME_CHARS_MAX)?.ok_or(TextError::Empty)
}

pub(super) fn lot(text: &str) -> Result<String, TextError> {
    let lot = name(text)?;
    if lot.contains('/') || lot == "." || lot == ".." {
        return Err(TextError::NoPathSegment);
    }
    Ok(lot)
}

/// `12A` for "Lot 12A" or "Lot No. 12A".
#[must_use]
pub fn without_lot_word(name: &str) -> &str {
    let Some(first_digit) = name.find(|letter: char| letter.is_ascii_digit()) else { return name };
    let (words, number) = name.split_at(first_digit);
    let is_gap = |letter: char| letter.is_whitespace() || matches!(letter, '.' | ':' | '#' | '°');
    let is_lot_word =
        has_word("lot lotno lotnr lotn lotnumber los losnr", &words.replace(is_gap, ""));
    if is_lot_word { number } else { name }
}

/// The letter of lot 12A, from a column of its own.
pub(super) fn lot_suffix(text: &str) -> Result<&str, TextError> {
    let is_short = text.chars().nth(SUFFIX_CHARS_MAX).is_none();
    match text {
        "-" => Ok(""),
        _ if is_short && text.chars().all(char::is_alphabetic) => Ok(text),
        _ => Err(TextError::NoSuffix),
    }
}

/// Whether a text is words such as "Silver" or "Day 2", and no lot's name such as "ABC-12".
pub(super) fn is_phrase(text: &str) -> bool {
    let text = without_lot_word(text);
    let mut words = text.split(|letter: char| !letter.is_alphabetic());
    let has_word = words.any(|word| word.chars().count() > 2);
    let is_number = text.starts_with(|letter: char| letter.is_ascii_digit())
        && text.split_whitespace().count() <= 2
        && text.chars().filter(|letter| letter.is_alphabetic()).count() <= SUFFIX_CHARS_MAX;
    let has_digit = text.contains(|letter: char| letter.is_ascii_digit());
    has_word && !is_number && (!has_digit || text.contains(' '))
}

/// The same for paddles that differ only in leading zeros, as a sale takes them.
pub(super) fn paddle_key(paddle: &str) -> &str {
    let is_number = paddle.bytes().all(|byte| byte.is_ascii_digit());
    if is_number { paddle.trim_start_matches('0') } else { paddle }
}

/// A bidder's name, on one line.
pub(super) fn person(text: &str) -> Result<Option<String>, TextError> {
    let words: Vec<_> = text.split_whitespace().collect();
    optional_name(&words.join(" "), PERSON_CHARS_MAX)
}

/// The name of lots that are extended together.
pub(super) fn group(text: &str) -> Result<Option<String>, TextError> {
    optional_name(text, NAME_CHARS_MAX)
}

/// A unit multiplies bids, so a number is none, and "per lot" means that there is none.
pub(super) fn unit(text: &str) -> Result<Option<String>, TextError> {
    let mut unit = text.trim();
    while let Some((first, rest)) = unit.split_once(' ')
        && has_word("per the whole", first)
    {
        unit = rest.trim();
    }
    if has_word("lot - – n/a none", unit) {
        return Ok(None);
    }
    let is_word = unit.starts_with(char::is_alphabetic)
        && !unit.contains(|letter: char| letter.is_ascii_digit());
    if !is_word && !unit.is_empty() {
        return Err(TextError::NoUnit);
    }
    optional_name(unit, UNIT_CHARS_MAX)
}

pub(super) fn quantity(text: &str) -> Result<Option<u32>, TextError> {
    let text = text.trim();
    if text.is_empty() {
        return Ok(None);
    }
    // Three zeros would be a thousand.
    let decimals = [".0", ".00", ",0", ",00"];
    let whole = decimals.iter().find_map(|zeros| text.strip_suffix(zeros)).unwrap_or(text);
    match whole.parse() {
        Ok(quantity @ 1..=QUANTITY_MAX) => Ok(Some(quantity)),
        _ => Err(TextError::NoQuantity),
    }
}

fn optional_name(text: &str, chars_max: usize) -> Result<Option<String>, TextError> {
    let name = text.trim();
    match first_invisible(name) {
        Some(character) => Err(TextError::Invisible(character)),
        None if name.is_empty() => Ok(None),
        None => within(name, chars_max).map(Some),
    }
}

/// A description's first line, cut after a word if it is long.
pub(super) fn title_from(description: &str) -> Result<String, TextError> {
    let line = description.lines().next().unwrap_or_default();
    let Some((end, _)) = line.char_indices().nth(DERIVED_TITLE_CHARS_MAX) else {
        return title(line);
    };
    let start = &line[..end];
    let words = start.rsplit_once(' ').map_or(start, |(words, _)| words);
    title(&format!("{}…", words.trim_end_matches([' ', ',', ';', ':', '.'])))
}

/// A title has one line: its line breaks and tabs become spaces.
pub(super) fn title(text: &str) -> Result<String, TextError> {
    let prose = prose(text)?;
    let lines = prose.split(['\n', '\t']).map(str::trim);
    let lines: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    let title = lines.join(" ");
    let is_blank = |letter: char| letter == ' ' || is_zero_width(letter) || is_modifier(letter);
    if title.chars().all(is_blank) {
        return Err(TextError::Empty);
    }
    within(&title, TITLE_CHARS_MAX)
}

pub(super) fn description(text: &str) -> Result<Option<String>, TextError> {
    let description = prose(text)?;
    if description.is_empty() {
        return Ok(None);
    }
    within(&description, DESCRIPTION_CHARS_MAX).map(Some)
}

pub(super) fn image(text: &str) -> Result<Option<String>, TextError> {
    let address = text.trim();
    if address.is_empty() {
        return Ok(None);
    }
    if let Some(character) = first_invisible(address) {
        return Err(TextError::Invisible(character));
    }
    if address.len() > IMAGE_BYTES_MAX {
        return Err(TextError::TooLong(IMAGE_BYTES_MAX));
    }
    let is_path = address.starts_with('/') && !address.starts_with("//");
    // Browsers take `\` for `/`, so `/\host` is no path.
    if address.contains('\\') || !(is_path || is_url(address)) {
        return Err(TextError::NoAddress);
    }
    Ok(Some(address.to_owned()))
}

/// Whether a page can link to it: an HTTP(S) URL, or a path that begins with `/`.
#[must_use]
pub fn is_address(text: &str) -> bool {
    image(text).is_ok_and(|address| address.as_deref() == Some(text))
}

fn is_url(address: &str) -> bool {
    let Some((scheme, rest)) = address.split_once("://") else { return false };
    let host = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let is_http = scheme.eq_ignore_ascii_case("http") || scheme.eq_ignore_ascii_case("https");
    is_http && !host.is_empty() && !host.contains(char::is_whitespace)
}

/// Trimmed text with `\n` for every line break. Soft hyphens and direction marks may stay.
fn prose(text: &str) -> Result<String, TextError> {
    let breaks = ['\r', '\u{B}', '\u{85}', '\u{2028}', '\u{2029}'];
    let prose = text.trim().replace("\r\n", "\n").replace(breaks, "\n");
    let control = prose.chars().find(|&letter| is_control(letter) && !"\n\t".contains(letter));
    match control {
        Some(character) => Err(TextError::Invisible(character)),
        None => Ok(prose),
    }
}

fn within(text: &str, chars_max: usize) -> Result<String, TextError> {
    match text.chars().count() {
        0 => Err(TextError::Empty),
        count if count > chars_max => Err(TextError::TooLong(chars_max)),
        _ => Ok(text.to_owned()),
    }
}

/// A value as a message shows it: short, in quotes and on one line.
pub(super) fn quoted(value: &str) -> String {
    let value = value.trim();
    let start: String = value.chars().take(QUOTED_CHARS_MAX).collect();
    let ellipsis = if start.len() < value.len() { "…" } else { "" };
    let shown = start.replace(|letter| is_control(letter) || is_zero_width(letter), "·");
    format!("\"{shown}{ellipsis}\"")
}
