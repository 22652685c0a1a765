//! A segment's file in the spool: a line of JSON, its init section, and its media.
//!
//! Its name is `SEQ-TRACK-CRC.segment`, so names sort oldest first. Released nodes leave out the CRC.

use std::io;

use bytes::Bytes;
use headwater_hls::packager::Rope;

use crate::index::{Format, Segment};

pub(crate) const EXTENSION: &str = ".segment";

/// A spooled segment.
pub(crate) struct Spooled {
    pub(crate) format: Format,
    pub(crate) segment: Segment,
    pub(crate) init: Bytes,
    pub(crate) media: Bytes,
}

/// The file's name and content.
pub(crate) fn encode(
    format: &Format,
    segment: Segment,
    init_and_media: &Rope,
) -> io::Result<(String, Vec<u8>)> {
    let init_bytes = init_and_media.len().saturating_sub(segment.bytes);
    let mut content = serde_json::to_vec(&(format, segment, init_bytes))?;
    content.push(b'\n');
    for piece in init_and_media.pieces() {
        content.extend_from_slice(piece);
    }
    // A `-` comes before the CRC.
    let (track, crc) = (format.id().to_string().replace('-', ""), crc32fast::hash(&content));
    Ok((format!("{:020}-{track}-{crc:08x}{EXTENSION}", segment.seq), content))
}

/// `None` if the file is damaged, as after a power cut.
pub(crate) fn decode(name: &str, mut content: Bytes) -> Option<Spooled> {
    if let Some(crc) = name.strip_suffix(EXTENSION)?.split('-').nth(2)
        && u32::from_str_radix(crc, 16) != Ok(crc32fast::hash(&content))
    {
        return None;
    }
    let line_end = content.iter().position(|byte| *byte == b'\n')?;
    let line = content.split_to(line_end + 1);
    let (format, segment, init_bytes): (Format, Segment, usize) =
        serde_json::from_slice(&line).ok()?;
    let media_bytes = content.len().checked_sub(init_bytes)?;
    let init = content.split_to(init_bytes);
    (media_bytes as u64 == segment.bytes).then_some(Spooled {
        format,
        segment,
        init,
        media: content,
    })
}
