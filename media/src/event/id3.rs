//! The ID3v2.4 tag in which JSON reaches stock players.

use bytes::{BufMut as _, Bytes};

/// Of a tag, and of a frame.
const HEADER_BYTES: usize = 10;
const UTF_8: u8 = 3;

/// Sizes have seven bits in each byte.
fn synchsafe(size: usize) -> [u8; 4] {
    [21, 14, 7, 0].map(|shift| (size >> shift) as u8 & 0x7f)
}

/// A tag with one `TXXX` frame.
pub fn user_text(description: &str, value: &[u8]) -> Bytes {
    let size = 2 + description.len() + value.len();
    let mut tag = Vec::with_capacity(2 * HEADER_BYTES + size);
    tag.put_slice(b"ID3\x04\0\0");
    tag.put_slice(&synchsafe(HEADER_BYTES + size));
    tag.put_slice(b"TXXX");
    tag.put_slice(&synchsafe(size));
    tag.put_slice(&[0, 0, UTF_8]);
    tag.put_slice(description.as_bytes());
    tag.put_u8(0);
    tag.put_slice(value);
    tag.into()
}

/// The value in a tag that [`user_text`] has made.
pub(crate) fn user_text_value<'a>(description: &str, tag: &'a [u8]) -> Option<&'a [u8]> {
    tag.get(2 * HEADER_BYTES + 2 + description.len()..)
}

/// The size of the tag with which `data` begins, by its header.
pub fn tag_bytes(data: &[u8]) -> Option<usize> {
    let size = data.strip_prefix(b"ID3")?.get(3..7)?;
    Some(HEADER_BYTES + size.iter().fold(0, |size, byte| size << 7 | usize::from(byte & 0x7f)))
}
