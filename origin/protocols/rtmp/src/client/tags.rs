//! Writes frames as FLV tags: H.264 and AAC as every server takes them, others as Enhanced RTMP.

use bytes::{BufMut as _, Bytes, BytesMut};
use headwater_media::{Codec, MediaKind};

use crate::amf0::{self, Value};

/// AAC, with the rate, size and channels that its tags always state.
const AAC: u8 = 0xaf;
const AVC: u8 = 7;
const ENHANCED_VIDEO: u8 = 0x80;
const ENHANCED_AUDIO: u8 = 0x90;

/// The codec's name in Enhanced RTMP.
#[must_use]
pub fn four_cc(codec: &Codec) -> &'static str {
    match codec {
        Codec::H264(_) => "avc1",
        Codec::H265(_) => "hvc1",
        Codec::Av1(_) => "av01",
        Codec::Vp8(_) => "vp08",
        Codec::Vp9(_) => "vp09",
        Codec::Aac(_) => "mp4a",
        Codec::Opus(_) => "Opus",
    }
}

/// The tag with the codec's configuration.
pub(super) fn header(codec: &Codec) -> Bytes {
    let record = match codec {
        Codec::H264(config) => config.to_avcc(),
        Codec::H265(config) => config.to_hvcc(),
        Codec::Av1(config) => config.to_av1c(),
        Codec::Vp8(_) => Vec::new(),
        Codec::Vp9(config) => [&[1, 0, 0, 0], &config.to_vpcc()[..]].concat(),
        Codec::Aac(config) => config.asc.to_vec(),
        Codec::Opus(config) => config.to_opus_head(),
    };
    tag(codec, true, None, &record)
}

/// A frame that is shown `composition` milliseconds after its decode time, or without that, a header.
pub(super) fn tag(codec: &Codec, keyframe: bool, composition: Option<i64>, data: &[u8]) -> Bytes {
    let mut body = BytesMut::with_capacity(8 + data.len());
    let (frame_type, packet_type) =
        (if keyframe { 0x10 } else { 0x20 }, u8::from(composition.is_some()));
    match codec {
        Codec::Aac(_) => body.put_slice(&[AAC, packet_type]),
        Codec::H264(_) => body.put_slice(&[frame_type | AVC, packet_type]),
        _ => {
            let is_video = codec.kind() == MediaKind::Video;
            body.put_u8(
                if is_video { ENHANCED_VIDEO | frame_type } else { ENHANCED_AUDIO } | packet_type,
            );
            body.put_slice(four_cc(codec).as_bytes());
        }
    }
    if matches!((codec, composition), (Codec::H264(_), _) | (Codec::H265(_), Some(_))) {
        body.put_int(composition.unwrap_or(0), 3);
    }
    body.put_slice(data);
    body.freeze()
}

/// `onMetaData` for these tracks.
pub(super) fn metadata<'a>(codecs: impl Iterator<Item = &'a Codec>, frame_rate: f64) -> Bytes {
    let mut fields = vec![("encoder".to_owned(), Value::text("Headwater"))];
    let mut add = |name: &str, number: f64| fields.push((name.into(), Value::Number(number)));
    for codec in codecs {
        let id = match codec {
            Codec::H264(_) => AVC.into(),
            Codec::Aac(_) => (AAC >> 4).into(),
            _ => four_cc(codec).bytes().fold(0, |id, byte| id << 8 | u32::from(byte)),
        };
        if let Some(size) = codec.resolution() {
            add("videocodecid", id.into());
            add("width", size.width.into());
            add("height", size.height.into());
            add("framerate", frame_rate);
        }
        if let Some((rate, channels)) = codec.audio() {
            add("audiocodecid", id.into());
            add("audiosamplerate", rate.into());
            add("audiochannels", channels.into());
        }
    }
    let mut body = BytesMut::new();
    for value in [Value::text("@setDataFrame"), Value::text("onMetaData"), Value::Object(fields)] {
        amf0::encode(&value, &mut body);
    }
    body.freeze()
}
