//! Looks through a workbook's ZIP archive before calamine does, which unpacks without a limit.

use std::io::{Cursor, Read as _};

use quick_xml::Reader;
use quick_xml::events::Event;
use zip::ZipArchive;
use zip::result::ZipError;

use super::WorkbookError;

/// Holds 5,000 lots whose descriptions and condition reports have their greatest length.
const UNPACKED_BYTES_MAX: usize = 64 << 20;
const PARTS_MAX: usize = 20_000;
/// About what calamine keeps for a style or a sheet, besides its texts.
const RECORD_BYTES: usize = 512;
const ODS_MEDIA_TYPE: &[u8] = b"application/vnd.oasis.opendocument.spreadsheet";

pub(super) enum Format {
    Xlsx,
    /// With the part that has its sheets.
    Ods {
        content: Vec<u8>,
    },
}

/// Unpacks every part, since the sizes that an archive states may be false.
pub(super) fn inspect(bytes: &[u8]) -> Result<Format, WorkbookError> {
    let mut archive = ZipArchive::new(Cursor::new(bytes)).map_err(WorkbookError::damaged)?;
    if archive.len() > PARTS_MAX {
        return Err(WorkbookError::TooLarge);
    }
    let mut room = UNPACKED_BYTES_MAX;
    let mut records = Records::default();
    let (mut is_ods, mut is_xlsx, mut content) = (false, false, None);
    for index in 0..archive.len() {
        let mut file = archive.by_index(index).map_err(unopened)?;
        let name = String::from_utf8_lossy(file.name_raw()).into_owned();
        let mut part = Vec::new();
        let mut limited = file.by_ref().take(room as u64 + 1);
        limited.read_to_end(&mut part).map_err(WorkbookError::damaged)?;
        room = room.checked_sub(part.len()).ok_or(WorkbookError::TooLarge)?;
        records.count(&part)?;
        match name.as_str() {
            "mimetype" => is_ods = part == ODS_MEDIA_TYPE,
            "content.xml" => content = Some(part),
            _ => is_xlsx |= name.to_ascii_lowercase().ends_with("workbook.xml"),
        }
    }
    match content {
        _ if records.is_encrypted => Err(WorkbookError::Password),
        Some(content) if is_ods => Ok(Format::Ods { content }),
        _ if is_xlsx => Ok(Format::Xlsx),
        _ => Err(WorkbookError::OtherArchive),
    }
}

fn unopened(error: ZipError) -> WorkbookError {
    match error {
        ZipError::UnsupportedArchive(ZipError::PASSWORD_REQUIRED) => WorkbookError::Password,
        error => WorkbookError::damaged(error),
    }
}

/// Calamine gives each style and sheet its own copy of the format, font or path that it refers to.
#[derive(Default)]
struct Records {
    count: usize,
    longest_shared_text: usize,
    /// The manifest of an ODS file names an encrypted part.
    is_encrypted: bool,
}

impl Records {
    fn count(&mut self, part: &[u8]) -> Result<(), WorkbookError> {
        let mut reader = Reader::from_reader(part);
        reader.config_mut().check_end_names = false;
        reader.config_mut().allow_unmatched_ends = true;
        loop {
            let tag = match reader.read_event() {
                Ok(Event::Start(tag) | Event::Empty(tag)) => tag,
                // A photo is no XML. If a part that matters is none, calamine reports it.
                Ok(Event::Eof) | Err(_) => break,
                Ok(_) => continue,
            };
            match tag.local_name().as_ref() {
                "xf" | "font" | "fill" | "border" | "sheet" | "table" => self.count += 1,
                "numFmt" | "name" | "Relationship" => {
                    self.longest_shared_text = self.longest_shared_text.max(tag.len());
                }
                "encryption-data" => self.is_encrypted = true,
                _ => {}
            }
        }
        let bytes = self.count.saturating_mul(RECORD_BYTES + self.longest_shared_text);
        if bytes > UNPACKED_BYTES_MAX { Err(WorkbookError::TooLarge) } else { Ok(()) }
    }
}
