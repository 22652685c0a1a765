//! Sample entries: the box that names the codec and contains its configuration record.

use bytes::{BufMut, Bytes, BytesMut};

use super::Fmp4Error;
use super::boxes::PutBox;
use crate::codec::aac::ASC_BYTES_MAX;
use crate::codec::h264::{AVCC_PPS_MAX, AVCC_SPS_MAX, H264Config};
use crate::codec::h265::H265Config;
use crate::codec::vp9::Vp9Config;
use crate::codec::{Codec, CodecError, PixelAspect, Resolution, check_max};

/// The complete sample entry box of `codec`.
pub(super) fn sample_entry(codec: &Codec) -> Result<BytesMut, Fmp4Error> {
    let shape = |size| (size, codec.pixels());
    Ok(match codec {
        Codec::H264(config) => visual(b"avc1", shape(config.resolution), b"avcC", &avcc(config)?),
        Codec::H265(config) => visual(b"hvc1", shape(config.resolution), b"hvcC", &hvcc(config)?),
        Codec::Av1(config) => visual(b"av01", shape(config.resolution), b"av1C", &config.to_av1c()),
        Codec::Vp9(config) => visual(b"vp09", shape(config.resolution), b"vpcC", &vpcc(config)),
        Codec::Aac(config) => {
            check_max("length of AudioSpecificConfig", config.asc.len(), ASC_BYTES_MAX)?;
            audio(b"mp4a", config.channels, config.sample_rate, |w| {
                w.full(b"esds", 0, 0, |w| elementary_stream_descriptor(w, &config.asc));
            })
        }
        Codec::Opus(config) => audio(b"Opus", config.channels, 48_000, |w| {
            w.boxed(b"dOps", |w| w.put_slice(&config.to_dops()));
        }),
        Codec::Vp8(_) => return Err(Fmp4Error::Codec(codec.name())),
    })
}

/// Maximum parameter sets of one kind in an `hvcC`: the count has 16 bits.
const HVCC_SETS_MAX: usize = 65_535;
/// Maximum size of a parameter set: the length has 16 bits.
const SET_BYTES_MAX: usize = 65_535;

/// Checks that the sets fit a record with room for `max`.
fn check_sets(sets: &[Bytes], max: usize) -> Result<(), CodecError> {
    check_max("number of parameter sets", sets.len(), max)?;
    sets.iter().try_for_each(|set| check_max("length of a parameter set", set.len(), SET_BYTES_MAX))
}

/// `avcC` (ISO/IEC 14496-15 §5.3.3.1).
fn avcc(config: &H264Config) -> Result<Vec<u8>, CodecError> {
    check_sets(&config.sps, AVCC_SPS_MAX)?;
    check_sets(&config.pps, AVCC_PPS_MAX)?;
    Ok(config.to_avcc())
}

/// `hvcC` (ISO/IEC 14496-15 §8.3.3.1).
fn hvcc(config: &H265Config) -> Result<Vec<u8>, CodecError> {
    for sets in [&config.vps, &config.sps, &config.pps] {
        check_sets(sets, HVCC_SETS_MAX)?;
    }
    Ok(config.to_hvcc())
}

/// `vpcC`, which is a full box of version 1.
fn vpcc(config: &Vp9Config) -> Vec<u8> {
    [&[1, 0, 0, 0], config.to_vpcc().as_slice()].concat()
}

/// `VisualSampleEntry` (ISO/IEC 14496-12 §12.1.3).
fn visual(
    fourcc: &[u8; 4],
    (size, pixels): (Resolution, Option<PixelAspect>),
    record: &[u8; 4],
    body: &[u8],
) -> BytesMut {
    let mut w = BytesMut::with_capacity(96 + body.len());
    w.boxed(fourcc, |w| {
        w.put_zeros(6);
        w.put_u16(1); // data reference
        w.put_zeros(16);
        w.put_u16(u16::try_from(size.width).unwrap_or(u16::MAX));
        w.put_u16(u16::try_from(size.height).unwrap_or(u16::MAX));
        w.put_u32(0x0048_0000); // 72 dpi
        w.put_u32(0x0048_0000);
        w.put_u32(0);
        w.put_u16(1); // frames per sample
        w.put_zeros(32); // compressor name
        w.put_u16(24); // depth
        w.put_u16(0xffff);
        w.boxed(record, |w| w.put_slice(body));
        // Browsers that decode in hardware ignore the bitstream's pixel aspect ratio.
        if let Some(pixels) = pixels {
            w.boxed(b"pasp", |w| {
                w.put_u32(pixels.width.into());
                w.put_u32(pixels.height.into());
            });
        }
    });
    w
}

/// `AudioSampleEntry` (ISO/IEC 14496-12 §12.2.3).
fn audio(
    fourcc: &[u8; 4],
    channels: u8,
    rate: u32,
    record: impl FnOnce(&mut BytesMut),
) -> BytesMut {
    let mut w = BytesMut::with_capacity(160);
    w.boxed(fourcc, |w| {
        w.put_zeros(6);
        w.put_u16(1); // data reference
        w.put_zeros(8);
        w.put_u16(u16::from(channels));
        w.put_u16(16); // bits per sample
        w.put_zeros(4);
        // 16.16; a rate above 65535 Hz is written as 0 and read from the record.
        w.put_u32(u16::try_from(rate).map_or(0, |rate| u32::from(rate) << 16));
        record(w);
    });
    w
}

/// Descriptor tags and values of ISO/IEC 14496-1 §7.2.6.
mod esds {
    pub(super) const ES: u8 = 3;
    pub(super) const DECODER_CONFIG: u8 = 4;
    pub(super) const DECODER_SPECIFIC: u8 = 5;
    pub(super) const SL_CONFIG: u8 = 6;
    pub(super) const OBJECT_TYPE_MPEG4_AUDIO: u8 = 0x40;
    /// Stream type 5 (audio), not upstream, and the reserved bit.
    pub(super) const STREAM_AUDIO: u8 = 5 << 2 | 1;
    /// The `SLConfigDescriptor` that ISO/IEC 14496-14 prescribes.
    pub(super) const SL_MP4: u8 = 2;
    /// Size of a tag and its four-byte length.
    pub(super) const HEAD: u32 = 5;
}

fn elementary_stream_descriptor(w: &mut BytesMut, asc: &[u8]) {
    let specific = asc.len() as u32;
    let decoder = 13 + esds::HEAD + specific;
    descriptor(w, esds::ES, 3 + esds::HEAD + decoder + esds::HEAD + 1);
    w.put_u16(0); // ES_ID: the track id is used instead
    w.put_u8(0);
    descriptor(w, esds::DECODER_CONFIG, decoder);
    w.put_u8(esds::OBJECT_TYPE_MPEG4_AUDIO);
    w.put_u8(esds::STREAM_AUDIO);
    w.put_zeros(3); // buffer size
    w.put_zeros(8); // maximum and average bitrate: unknown
    descriptor(w, esds::DECODER_SPECIFIC, specific);
    w.put_slice(asc);
    descriptor(w, esds::SL_CONFIG, 1);
    w.put_u8(esds::SL_MP4);
}

/// A tag and a length in four groups of seven bits.
fn descriptor(w: &mut BytesMut, tag: u8, length: u32) {
    w.put_u8(tag);
    let group = |shift: u32| (length >> shift & 0x7f) as u8;
    w.put_slice(&[group(21) | 0x80, group(14) | 0x80, group(7) | 0x80, group(0)]);
}
