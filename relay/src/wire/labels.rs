//! The encoding of a track's labels: language and video range.

use bytes::{BufMut, BytesMut};
use headwater_media::codec::VideoRange;
use headwater_media::{Labels, Language};

use super::input::put_option;
use super::{Input, WireError, put_text};

/// A language tag is far shorter.
const LANGUAGE_BYTES_MAX: usize = 256;

pub(super) fn put_labels(out: &mut BytesMut, labels: &Labels) {
    put_option(out, labels.language.as_ref(), |out, language| put_text(out, language.as_str()));
    out.put_u8(match labels.range {
        VideoRange::Sdr => 0,
        VideoRange::Hlg => 1,
        VideoRange::Pq => 2,
    });
}

pub(super) fn read_labels(input: &mut Input<'_>) -> Result<Labels, WireError> {
    let language = input.option("language", |input| input.text("language", LANGUAGE_BYTES_MAX))?;
    let range = match input.byte()? {
        1 => VideoRange::Hlg,
        2 => VideoRange::Pq,
        _ => VideoRange::Sdr,
    };
    Ok(Labels { language: language.and_then(Language::parse), range })
}
