//! A lot's photos: several addresses in one cell.

use super::currency::has_word;
use super::text::{self, TextError};

const PHOTOS_MAX: usize = 20;
const EXTENSIONS: &str = "jpg jpeg png webp gif avif";

/// The addresses in a cell. Commas and spaces also occur within an address, so they end one only
/// where another begins.
pub(super) fn split(cell: &str) -> Vec<&str> {
    let cell = cell.trim_start_matches(is_gap).trim_end_matches(['|', ' ', '\n']);
    let mut addresses = Vec::new();
    let (mut start, mut searched) = (0, 0);
    while let Some(offset) = cell[searched..].find(is_gap) {
        let (before, from_gap) = (&cell[start..searched + offset], &cell[searched + offset..]);
        let after = from_gap.trim_start_matches(is_gap);
        let gap = &from_gap[..from_gap.len() - after.len()];
        searched = cell.len() - after.len();
        if is_boundary(before, gap, after) {
            addresses.push(before);
            start = searched;
        }
    }
    addresses.push(&cell[start..]);
    addresses
}

/// The valid addresses, each once.
pub(super) fn checked<'a>(
    addresses: impl IntoIterator<Item = &'a str>,
) -> Result<Vec<String>, TextError> {
    let mut photos = Vec::new();
    for address in addresses {
        let photo = text::image(address)?.filter(|photo| !photos.contains(photo));
        photos.extend(photo);
        if photos.len() > PHOTOS_MAX {
            return Err(TextError::TooManyPhotos(PHOTOS_MAX));
        }
    }
    Ok(photos)
}

fn is_gap(character: char) -> bool {
    matches!(character, '|' | ',' | ';') || character.is_whitespace()
}

fn is_boundary(before: &str, gap: &str, after: &str) -> bool {
    let begins_with =
        |start: &str| after.get(..start.len()).is_some_and(|head| head.eq_ignore_ascii_case(start));
    if gap.contains('\n') || begins_with("http://") || begins_with("https://") {
        return true;
    }
    if after.starts_with('/') {
        // Image servers have sizes such as `/300,/` in their paths.
        return is_file(before) || gap != ",";
    }
    let next = after.split(is_gap).next().unwrap_or_default();
    is_file(before) && (next.is_empty() || is_file(next))
}

fn is_file(address: &str) -> bool {
    let stem = address.trim_end_matches(|letter: char| letter.is_ascii_alphabetic());
    stem.ends_with('.') && has_word(EXTENSIONS, &address[stem.len()..])
}
