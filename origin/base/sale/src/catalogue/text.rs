//! Names, titles, descriptions and photo addresses: their limits, and the form that is stored.

const NAME_CHARS_MAX: usize = 64;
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
    let name = text.trim();
    if let Some(character) = first_invisible(name) {
        return Err(TextError::Invisible(character));
    }
    within(name, NAME_CHARS_MAX)
}

pub(super) fn lot(text: &str) -> Result<String, TextError> {
    let lot = name(text)?;
    if lot.contains('/') || lot == "." || lot == ".." {
        return Err(TextError::NoPathSegment);
    }
    Ok(lot)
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
