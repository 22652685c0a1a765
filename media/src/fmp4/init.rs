//! The initialisation section: `ftyp` and `moov` of one track (ISO/IEC 23000-19 §7.3.1).

use bytes::{BufMut, Bytes, BytesMut};

use super::boxes::PutBox;
use super::{Fmp4Error, TRACK_ID, entry};
use crate::codec::{Codec, MediaKind};
use crate::track::TrackConfig;

/// The unity matrix of `mvhd` and `tkhd`.
const MATRIX: [u32; 9] = [0x0001_0000, 0, 0, 0, 0x0001_0000, 0, 0, 0, 0x4000_0000];
/// The language code `und`: three letters of five bits each, counted from 0x60.
const LANGUAGE_UNDETERMINED: u16 = 0x55c4;
/// Track enabled, in the movie, in the preview.
const TKHD_FLAGS: u32 = 7;
/// The media is in the same file.
const URL_SELF_CONTAINED: u32 = 1;

/// The init section of a track: a pure function of its configuration. The timescale is
/// `config.rate`, the track number [`TRACK_ID`].
///
/// Brands: `iso6` (fragments relative to their `moof`), `cmfc` (a CMAF track), and `av01` for AV1.
/// `cmf2` is not claimed: it requires composition times to start at the decoding time, but frames
/// keep the publisher's timestamps.
///
/// # Errors
/// The codec is VP8, or its headers cannot be written as a configuration record.
pub fn init_section(config: &TrackConfig) -> Result<Bytes, Fmp4Error> {
    Ok(with_entry(config, &entry::sample_entry(&config.codec)?, &[]))
}

/// An init section with this sample entry, and further boxes at the end of `moov`.
pub(super) fn with_entry(config: &TrackConfig, entry: &[u8], in_moov: &[u8]) -> Bytes {
    let mut w = BytesMut::with_capacity(640 + entry.len());
    w.boxed(b"ftyp", |w| {
        w.put_slice(b"iso6");
        w.put_u32(0);
        w.put_slice(b"iso6cmfc");
        if matches!(config.codec, Codec::Av1(_)) {
            w.put_slice(b"av01");
        }
    });
    w.boxed(b"moov", |w| {
        movie_header(w, config);
        w.boxed(b"trak", |w| track(w, config, entry));
        w.boxed(b"mvex", |w| {
            w.full(b"trex", 0, 0, |w| {
                w.put_u32(TRACK_ID);
                w.put_u32(1); // sample description; every other default is in the fragments
                w.put_zeros(12);
            });
        });
        w.put_slice(in_moov);
    });
    w.freeze()
}

fn movie_header(w: &mut BytesMut, config: &TrackConfig) {
    w.full(b"mvhd", 0, 0, |w| {
        w.put_zeros(8); // creation and modification time
        w.put_u32(config.rate.hz());
        w.put_u32(0); // duration: live
        w.put_u32(0x0001_0000); // rate 1.0
        w.put_u16(0x0100); // volume 1.0
        w.put_zeros(10);
        MATRIX.into_iter().for_each(|value| w.put_u32(value));
        w.put_zeros(24);
        w.put_u32(TRACK_ID + 1); // next track
    });
}

fn track(w: &mut BytesMut, config: &TrackConfig, entry: &[u8]) {
    let video = config.codec.kind() == MediaKind::Video;
    w.full(b"tkhd", 0, TKHD_FLAGS, |w| {
        w.put_zeros(8);
        w.put_u32(TRACK_ID);
        w.put_zeros(4);
        w.put_u32(0); // duration
        w.put_zeros(8);
        w.put_u16(0); // layer
        w.put_u16(0); // alternate group
        w.put_u16(if video { 0 } else { 0x0100 }); // volume
        w.put_u16(0);
        MATRIX.into_iter().for_each(|value| w.put_u32(value));
        let (width, height) =
            config.codec.resolution().map_or((0, 0), |size| (size.width, size.height));
        w.put_u32(width.min(0xffff) << 16);
        w.put_u32(height.min(0xffff) << 16);
    });
    w.boxed(b"mdia", |w| {
        w.full(b"mdhd", 0, 0, |w| {
            w.put_zeros(8);
            w.put_u32(config.rate.hz());
            w.put_u32(0); // duration
            w.put_u16(LANGUAGE_UNDETERMINED);
            w.put_u16(0);
        });
        w.full(b"hdlr", 0, 0, |w| {
            w.put_u32(0);
            w.put_slice(if video { b"vide" } else { b"soun" });
            w.put_zeros(12);
            w.put_u8(0); // an empty name
        });
        w.boxed(b"minf", |w| media_information(w, video, entry));
    });
}

fn media_information(w: &mut BytesMut, video: bool, entry: &[u8]) {
    if video {
        w.full(b"vmhd", 0, 1, |w| w.put_zeros(8));
    } else {
        w.full(b"smhd", 0, 0, |w| w.put_zeros(4));
    }
    w.boxed(b"dinf", |w| {
        w.full(b"dref", 0, 0, |w| {
            w.put_u32(1);
            w.full(b"url ", 0, URL_SELF_CONTAINED, |_| {});
        });
    });
    w.boxed(b"stbl", |w| {
        w.full(b"stsd", 0, 0, |w| {
            w.put_u32(1);
            w.put_slice(entry);
        });
        // The samples are all in fragments; the tables stay empty.
        w.full(b"stts", 0, 0, |w| w.put_u32(0));
        w.full(b"stsc", 0, 0, |w| w.put_u32(0));
        w.full(b"stsz", 0, 0, |w| w.put_zeros(8));
        w.full(b"stco", 0, 0, |w| w.put_u32(0));
    });
}
