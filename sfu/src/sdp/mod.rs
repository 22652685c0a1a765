//! Offer/answer policy: validates offers, assigns tracks to m-lines and adjusts str0m's answers.
//!
//! Offers are parsed leniently and rewritten in the strict form that str0m accepts: one bundle of
//! all m-lines, one direction each, and no candidates (ICE-lite learns addresses from checks).

mod formats;
mod fragment;
mod offer;

pub(crate) use fragment::{Fragment, answer_fragment};
pub(crate) use offer::{Direction, Line, Offer};
use offer::{MID_EXTENSION, PROTOCOL};

use headwater_media::codec::Codec;
use headwater_media::{MediaKind, Track};

use crate::error::SfuError;

/// The video codecs that a viewer's offer can receive.
#[derive(Clone, Copy, Debug)]
pub struct OfferedCodecs(formats::Codecs);

impl OfferedCodecs {
    /// Those of its first video m-line. `None` without one, or if the offer is malformed.
    #[must_use]
    pub fn of(offer: &str) -> Option<Self> {
        let offer = Offer::parse(offer, usize::MAX).ok()?;
        let receives =
            |line: &&Line| line.is(MediaKind::Video) && !line.rejected && line.direction.receives();
        offer.lines.iter().find(receives).map(|line| Self(line.codecs))
    }

    /// Whether `codec` is among them and WebRTC can carry it.
    #[must_use]
    pub fn contains(self, codec: &Codec) -> bool {
        let reorders = matches!(codec, Codec::H264(config) if config.reorder_frames > 0);
        !reorders && self.0.fits(Some(codec), MediaKind::Video)
    }
}

/// The assignment of tracks to a viewer's m-lines.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ViewerPlan {
    /// The m-line that carries video.
    pub(crate) video: Option<usize>,
    /// The m-line that carries audio.
    pub(crate) audio: Option<usize>,
    /// Media that the viewer will not get, each with a remedy.
    pub(crate) warnings: Vec<String>,
    /// Media kinds that the viewer requested and the stream lacks.
    pub(crate) lacks: Vec<MediaKind>,
}

/// For each m-line of an answer, whether it was accepted (its port is not 0).
pub(crate) fn accepted(answer: &str) -> Vec<bool> {
    let lines = answer.lines().filter_map(|line| line.strip_prefix("m="));
    lines.map(|line| line.split_ascii_whitespace().nth(1).is_some_and(|port| port != "0")).collect()
}

/// Removes the BUNDLE group from an answer, for an offer that had none (RFC 9143 §7.3).
pub(crate) fn unbundled(answer: &str) -> String {
    let kept = answer.split_inclusive('\n').filter(|line| !line.starts_with("a=group:BUNDLE"));
    kept.collect()
}

/// Restores the offer's MIDs and protocol names in an answer; str0m normalizes both.
pub(crate) fn as_offered(answer: &str, offered: &[Line]) -> String {
    let name = |engine: &'_ str| {
        let line = offered.iter().find(|line| *line.engine_mid() == *engine);
        line.map_or_else(|| engine.to_owned(), |line| line.mid.clone())
    };
    let mut protocols = offered.iter().map(|line| line.protocol.as_str());
    let renamed = answer.lines().map(|line| {
        if line.starts_with("m=") {
            let protocol = protocols.next().unwrap_or(PROTOCOL);
            format!("{}\r\n", line.replacen(PROTOCOL, protocol, 1))
        } else if let Some(mid) = line.strip_prefix("a=mid:") {
            format!("a=mid:{}\r\n", name(mid))
        } else if let Some(mids) = line.strip_prefix("a=group:BUNDLE") {
            let mids: String =
                mids.split_ascii_whitespace().map(|mid| format!(" {}", name(mid))).collect();
            format!("a=group:BUNDLE{mids}\r\n")
        } else {
            format!("{line}\r\n")
        }
    });
    renamed.collect()
}

/// Moves an answer's candidates to the first accepted section. str0m puts them in the very first
/// one, and browsers ignore them if that is rejected.
pub(crate) fn move_candidates(answer: &str) -> String {
    let open = accepted(answer).iter().position(|is_open| *is_open);
    let Some(open) = open.filter(|open| *open > 0) else { return answer.to_owned() };
    let is_candidate =
        |line: &&str| line.starts_with("a=candidate:") || line.starts_with("a=end-of-candidates");
    let candidates: String = answer.split_inclusive('\n').filter(is_candidate).collect();
    let mut out = String::with_capacity(answer.len());
    let mut section = 0;
    for line in answer.split_inclusive('\n').filter(|line| !is_candidate(line)) {
        if line.starts_with("m=") {
            if section == open + 1 {
                out += &candidates;
            }
            section += 1;
        }
        out += line;
    }
    if section == open + 1 {
        out += &candidates;
    }
    out
}

/// Gives all sources in an answer one CNAME, by which players synchronize audio and video (RFC 8834
/// §4.9).
pub(crate) fn with_cname(answer: &str, cname: &str) -> String {
    let renamed = answer.lines().map(|line| match line.split_once(" cname:") {
        Some((source, _)) if source.starts_with("a=ssrc:") => format!("{source} cname:{cname}\r\n"),
        _ => format!("{line}\r\n"),
    });
    renamed.collect()
}

/// Declares an answer's Opus as stereo in both directions (RFC 7587 §6.1). str0m has RED only for
/// its own Opus, which is mono.
pub(crate) fn with_stereo(answer: &str) -> String {
    answer.replace("useinbandfec=1", "useinbandfec=1;stereo=1;sprop-stereo=1")
}

/// Prepares a publisher's offer so that it is answered with receiving m-lines. Accepting only part
/// of the offered media would mislead the publisher (RFC 9725 §4.4.3).
///
/// # Errors
/// [`SfuError::NotAcceptable`] if no m-line sends, one sends only unsupported codecs, or two cannot
/// be demultiplexed.
pub(crate) fn plan_publisher(offer: &mut Offer) -> Result<(), SfuError> {
    let mut usable = false;
    for line in &mut offer.lines {
        if !line.is_media() || line.rejected || !line.direction.sends() {
            line.direction = Direction::Inactive;
            continue;
        }
        if !line.codecs.any() {
            return Err(SfuError::NotAcceptable(format!(
                "m-line {} would send {} in no supported codec: offer {}",
                line.mid,
                if line.is(MediaKind::Video) { "video" } else { "audio" },
                if line.is(MediaKind::Video) { "H.264, VP8, VP9 or AV1" } else { "Opus" },
            )));
        }
        line.direction = Direction::SendOnly;
        line.normalize_h264_profiles();
        line.drop_av1_levels();
        usable = true;
    }
    if let Some((one, other)) = offer.ambiguous_lines() {
        return Err(SfuError::NotAcceptable(format!(
            "m-lines {} and {} share a payload type, and their packets cannot be distinguished: offer a=ssrc, the \
             header extension {MID_EXTENSION}, or other payload types",
            one.mid, other.mid
        )));
    }
    if usable {
        return Ok(());
    }
    Err(SfuError::NotAcceptable(String::from(
        "no m-line sends anything; offer sendonly audio or video in H.264, VP8, VP9, AV1 or Opus",
    )))
}

/// Assigns each track to the first matching m-line of a viewer's offer. All other m-lines are
/// answered as inactive.
///
/// # Errors
/// [`SfuError::NotAcceptable`] when nothing can be sent at all.
pub(crate) fn plan_viewer(
    offer: &mut Offer,
    video: Option<&Track>,
    audio: Option<&Track>,
) -> Result<ViewerPlan, SfuError> {
    let mut plan = ViewerPlan::default();
    for (kind, track, index) in
        [(MediaKind::Video, video, &mut plan.video), (MediaKind::Audio, audio, &mut plan.audio)]
    {
        let wanted = |line: &Line| line.is(kind) && !line.rejected && line.direction.receives();
        let requested = offer.lines.iter().any(wanted);
        let Some(track) = track else {
            if requested {
                plan.warnings.push(format!("the stream has no {} to send", kind_name(kind)));
                plan.lacks.push(kind);
            }
            continue;
        };
        let config = track.config();
        let codec = config.as_ref().map(|config| &config.codec);
        if let Some(warning) = codec.and_then(|codec| cannot_carry(track, codec)) {
            plan.warnings.push(warning);
            // The publisher may fix its video. Audio is transcoded instead, where possible.
            if requested && kind == MediaKind::Video {
                plan.lacks.push(kind);
            }
            continue;
        }
        *index = offer.lines.iter().position(|line| wanted(line) && line.codecs.fits(codec, kind));
        if requested && index.is_none() {
            let name = codec.map_or("its codec", |codec| codec.name());
            plan.warnings.push(format!(
                "track {} is {name}, which the player does not offer to receive; play it by \
                 LL-HLS or publish another codec",
                track.name()
            ));
        }
    }
    for (index, line) in offer.lines.iter_mut().enumerate() {
        let used = plan.video == Some(index) || plan.audio == Some(index);
        line.direction = if used { Direction::RecvOnly } else { Direction::Inactive };
        line.normalize_h264_modes();
        line.drop_av1_levels();
    }
    if plan.video.is_none() && plan.audio.is_none() {
        let why = if plan.warnings.is_empty() {
            String::from("no m-line receives audio or video")
        } else {
            plan.warnings.join("; ")
        };
        return Err(SfuError::NotAcceptable(why));
    }
    Ok(plan)
}

/// Why WebRTC cannot carry this track, with the remedy.
pub(crate) fn cannot_carry(track: &Track, codec: &Codec) -> Option<String> {
    let name = track.name();
    match codec {
        Codec::H264(config) if config.reorder_frames > 0 => Some(format!(
            "track {name} has B-frames, which WebRTC cannot carry; turn them off in the encoder (ffmpeg \
             `-bf 0`, OBS `bframes=0`) or play it by LL-HLS"
        )),
        Codec::H265(_) => Some(format!(
            "track {name} is H.265, which browsers do not support over WebRTC; publish H.264 or \
             play it by LL-HLS"
        )),
        Codec::Aac(_) => Some(format!(
            "track {name} is AAC, which WebRTC cannot carry; publish Opus or play the Opus track"
        )),
        Codec::H264(_) | Codec::Av1(_) | Codec::Vp8(_) | Codec::Vp9(_) | Codec::Opus(_) => None,
    }
}

/// Whether no WebRTC player supports a codec. Another rendition may have a supported one.
pub(crate) fn is_unsupported(codec: &Codec) -> bool {
    matches!(codec, Codec::H265(_) | Codec::Aac(_))
}

fn malformed(why: impl Into<String>) -> SfuError {
    SfuError::MalformedSdp(why.into())
}

fn kind_name(kind: MediaKind) -> &'static str {
    match kind {
        MediaKind::Video => "video",
        MediaKind::Audio => "audio",
    }
}

/// The value of the first line `a={name}:…` of an SDP text.
pub(crate) fn attribute<'a>(sdp: &'a str, name: &str) -> Option<&'a str> {
    sdp.lines().find_map(|line| {
        line.strip_prefix("a=")?.strip_prefix(name)?.strip_prefix(':').map(str::trim)
    })
}

#[cfg(test)]
mod tests;
