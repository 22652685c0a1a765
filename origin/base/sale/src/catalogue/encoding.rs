//! From a file's bytes to its text.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::Mistake;

/// First bytes of the files that are sent in place of a CSV file.
const OTHER_FORMATS: &[(&[u8], &str)] = &[
    (b"%PDF-", "a PDF document"),
    (b"\x1F\x8B", "compressed"),
    (b"\xFF\xFE\0\0", "in UTF-32"),
    (b"\0\0\xFE\xFF", "in UTF-32"),
];
const REMEDY: &str = "save it as \"CSV UTF-8\"";

pub(super) struct Decoded {
    /// Every line ends in `\n`.
    pub(super) text: String,
    /// Set if the encoding is a guess.
    pub(super) warning: Option<String>,
}

pub(super) fn decode(bytes: &[u8]) -> Result<Decoded, Mistake> {
    if let Some((_, format)) = OTHER_FORMATS.iter().find(|(start, _)| bytes.starts_with(start)) {
        return Err(Mistake::in_file(format!("the file is {format}: {REMEDY}")));
    }
    let (encoding, bom_length) = Encoding::for_bom(bytes).unwrap_or_else(|| (guess(bytes), 0));
    let (text, is_damaged) = encoding.decode_without_bom_handling(&bytes[bom_length..]);
    let text = text.trim_start_matches('\u{FEFF}').replace("\r\n", "\n").replace('\r', "\n");
    // Some exports end in padding, or in the end-of-file mark of DOS.
    let text = text.trim_end_matches(['\0', '\u{1A}']).to_owned();
    if text.contains('\0') {
        return Err(Mistake::in_file(format!("the file is not text: {REMEDY}")));
    }
    if is_damaged {
        let intact = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        let (line, name) = (intact.split('\n').count(), encoding.name());
        return Err(Mistake::in_file(format!("line {line} is not valid {name}: {REMEDY}")));
    }
    let warning = (encoding == WINDOWS_1252).then(|| {
        format!("the file was read as Windows-1252: if accented letters look wrong, {REMEDY}")
    });
    Ok(Decoded { text, warning })
}

fn guess(bytes: &[u8]) -> &'static Encoding {
    // In UTF-16, every ASCII character has a zero byte.
    let zeros_from = |first: usize| {
        bytes.iter().take(1_024).skip(first).step_by(2).filter(|&&byte| byte == 0).count()
    };
    let (even_zeros, odd_zeros) = (zeros_from(0), zeros_from(1));
    if odd_zeros > 4 * (even_zeros + 1) {
        return UTF_16LE;
    }
    if even_zeros > 4 * (odd_zeros + 1) {
        return UTF_16BE;
    }
    // Windows-1252 is seldom valid UTF-8 by chance, so a mostly valid file is damaged UTF-8.
    let (mut valid, mut invalid) = (0, 0);
    for chunk in bytes.utf8_chunks() {
        valid += chunk.valid().chars().filter(|letter| !letter.is_ascii()).count();
        invalid += chunk.invalid().len();
    }
    if invalid > valid { WINDOWS_1252 } else { UTF_8 }
}
