//! Sanitizes an m-line's payload types and finds the supported codecs among them.
//!
//! str0m's work on an offer is cubic in the number of payload type attributes. So each listed type
//! is described once, and attributes of unlisted types are dropped.

use headwater_media::MediaKind;
use headwater_media::codec::Codec;

use super::malformed;
use crate::error::SfuError;

/// Maximum payload types per m-line: all dynamic numbers plus a few static ones.
const FORMATS_MAX: usize = 72;

/// The supported codecs that an m-line offers.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Codecs {
    pub(crate) h264: bool,
    /// H.264 that does not exclude packetization-mode 1 (RFC 6184), which large frames need. An
    /// absent mode formally means 0, but such clients (GStreamer) accept both.
    pub(crate) h264_mode_1: bool,
    pub(crate) vp8: bool,
    pub(crate) vp9: bool,
    pub(crate) av1: bool,
    pub(crate) opus: bool,
}

impl Codecs {
    /// Whether there is any codec that a publisher may send.
    pub(crate) fn any(self) -> bool {
        self.h264 || self.vp8 || self.vp9 || self.av1 || self.opus
    }

    /// Whether a track of `codec` can be sent or, if the codec is not yet known, any track of
    /// `kind`.
    pub(crate) fn fits(self, codec: Option<&Codec>, kind: MediaKind) -> bool {
        match (codec, kind) {
            (Some(Codec::H264(_)), _) => self.h264_mode_1,
            (Some(Codec::Vp8(_)), _) => self.vp8,
            (Some(Codec::Vp9(_)), _) => self.vp9,
            (Some(Codec::Av1(_)), _) => self.av1,
            (Some(Codec::Opus(_)), _) => self.opus,
            (Some(Codec::H265(_) | Codec::Aac(_)), _) => false,
            (None, MediaKind::Video) => self.h264_mode_1 || self.vp8 || self.vp9 || self.av1,
            (None, MediaKind::Audio) => self.opus,
        }
    }
}

/// The attributes to keep for a section that lists `formats`.
///
/// # Errors
/// A payload type is not a number below 128 or is mapped twice, or there are too many.
pub(super) fn sanitize<'a>(
    attributes: impl Iterator<Item = &'a String>,
    formats: &[&str],
) -> Result<Vec<String>, SfuError> {
    if formats.len() > FORMATS_MAX {
        return Err(malformed(format!("an m-line lists more than {FORMATS_MAX} payload types")));
    }
    let (mut listed, mut mapped) = (0_u128, 0_u128);
    for format in formats {
        let of = payload_type(format)?;
        if listed & of != 0 {
            return Err(malformed(format!("payload type {format} is listed twice")));
        }
        listed |= of;
    }
    let mut kept: Vec<String> = Vec::new();
    // Index in `kept` of each payload type's `fmtp` line.
    let mut parameters: Vec<(u128, usize)> = Vec::new();
    for attribute in attributes {
        let (name, value) = attribute.split_once(':').unwrap_or((attribute, ""));
        let (of, rest) = value.split_once(' ').unwrap_or((value, ""));
        match name {
            "rtpmap" => {
                let of = payload_type(of)?;
                if listed & of == 0 {
                    continue;
                }
                if mapped & of != 0 {
                    return Err(malformed(format!("a payload type is mapped twice: {value}")));
                }
                mapped |= of;
                if rest.trim().eq_ignore_ascii_case("opus/48000") {
                    // Opus is always declared with two channels (RFC 7587 §7); GStreamer omits
                    // them.
                    kept.push(format!("{}/2", attribute.trim_end()));
                    continue;
                }
            }
            "fmtp" => {
                let Some(of) = payload_type(of).ok().filter(|of| listed & of != 0) else {
                    continue;
                };
                let known = parameters.iter().find(|(known, _)| *known == of);
                if let Some(line) = known.and_then(|(_, at)| kept.get_mut(*at)) {
                    line.push(';');
                    line.push_str(rest);
                    continue;
                }
                parameters.push((of, kept.len()));
            }
            "rtcp-fb" if of != "*" && payload_type(of).map_or(0, |of| listed & of) == 0 => continue,
            _ => {}
        }
        kept.push(attribute.clone());
    }
    Ok(kept)
}

/// The supported codecs in a section's sanitized attributes.
pub(super) fn codecs(attributes: &[String]) -> Codecs {
    let mut codecs = Codecs::default();
    for attribute in attributes {
        let map = attribute.strip_prefix("rtpmap:").and_then(|map| map.split_once(' '));
        let Some((of, coding)) = map else { continue };
        let name = coding.split('/').next().unwrap_or_default().trim().to_ascii_lowercase();
        match name.as_str() {
            "h264" => {
                codecs.h264 = true;
                let parameters = parameters(attributes, of);
                codecs.h264_mode_1 |= !parameters.contains("packetization-mode=0");
            }
            "vp8" => codecs.vp8 = true,
            "vp9" => codecs.vp9 = true,
            "av1" => codecs.av1 = true,
            "opus" => codecs.opus = true,
            _ => {}
        }
    }
    codecs
}

fn parameters<'a>(attributes: &'a [String], payload_type: &str) -> &'a str {
    let lines = attributes.iter().filter_map(|a| a.strip_prefix("fmtp:")?.split_once(' '));
    let mut own = lines.filter(|(of, _)| *of == payload_type);
    own.next().map(|(_, parameters)| parameters).unwrap_or_default()
}

/// A payload type as a bit mask. Its number must be below 128.
fn payload_type(text: &str) -> Result<u128, SfuError> {
    let number = text.parse::<u32>().ok();
    let bit = number.and_then(|number| 1_u128.checked_shl(number));
    bit.ok_or_else(|| malformed(format!("payload type {text:?} is not below 128")))
}
