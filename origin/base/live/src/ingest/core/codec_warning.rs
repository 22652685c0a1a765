//! Warnings about codecs that some outputs or players do not support.

use headwater_media::Codec;
use headwater_media::codec::h264;

/// `profile_idc` of H.264's High 10, High 4:2:2, High 4:4:4 Predictive and CAVLC 4:4:4 Intra.
const PROFESSIONAL_PROFILES: [u8; 4] = [110, 122, 244, 44];

/// The warning for a codec, if it needs one.
pub(super) fn codec_warning(codec: &Codec) -> Option<&'static str> {
    match codec {
        Codec::H264(config) if PROFESSIONAL_PROFILES.contains(&config.profile) => Some(
            "most players cannot decode this pixel format (4:2:2, 4:4:4 or 10 bits); set the \
             encoder to 8 bits and 4:2:0 (ffmpeg: -pix_fmt yuv420p)",
        ),
        Codec::H264(config) if config.reorder_frames > 0 => Some(
            "the video may have B-frames, so WebRTC viewers need it transcoded, which costs CPU and \
             latency; set the encoder's B-frames to 0 (ffmpeg: -bf 0 or -tune zerolatency)",
        ),
        Codec::H264(config) if is_interlaced(config) => Some(
            "the video may be interlaced, which browsers show with combing unless it is \
             transcoded; set the encoder to progressive",
        ),
        Codec::H265(_) => Some(
            "WebRTC viewers need H.265 transcoded, which takes ffmpeg and costs CPU and latency; \
             publish H.264 to avoid that",
        ),
        Codec::Vp8(_) => Some(
            "VP8 plays only over WebRTC, since HLS does not support it; publish H.264, VP9 or AV1 \
             for LL-HLS viewers, or configure [[renditions]]",
        ),
        _ => None,
    }
}

fn is_interlaced(config: &h264::H264Config) -> bool {
    let first = config.sps.first().and_then(|set| h264::Sps::parse(set).ok());
    first.is_some_and(|sps| sps.interlaced)
}
