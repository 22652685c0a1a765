//! Reads a camera's description (RFC 8866). Only the lines that matter are looked at, since the others
//! are often malformed.

use headwater_media::{Language, MediaKind};

/// More would be an NVR's whole set of cameras.
const TRACKS_MAX: usize = 8;
pub(super) const KLV: &str = "SMPTE336M";

/// A track of video, audio or KLV.
#[derive(Clone, Debug)]
pub(super) struct Media {
    /// KLV counts as audio: the stream starts without it.
    pub(super) kind: MediaKind,
    pub(super) payload_type: u8,
    /// In upper case.
    pub(super) encoding: String,
    pub(super) rate: u32,
    pub(super) channels: u8,
    /// The fields of `fmtp`.
    pub(super) parameters: String,
    pub(super) control: String,
    pub(super) language: Option<Language>,
    is_backchannel: bool,
}

pub(super) struct Description {
    pub(super) control: String,
    pub(super) tracks: Vec<Media>,
}

fn attributes<'a>(lines: &'a [&str], name: &'a str) -> impl Iterator<Item = &'a str> {
    lines.iter().filter_map(move |line| {
        Some(line.strip_prefix("a=")?.strip_prefix(name)?.strip_prefix(':')?.trim())
    })
}

/// The value for a payload type, or else the first: some cameras number it otherwise than `m=`.
fn for_payload<'a>(lines: &'a [&str], name: &'a str, payload_type: u8) -> Option<&'a str> {
    let all = || attributes(lines, name).filter_map(|value| value.split_once(char::is_whitespace));
    let own = all().find(|(number, _)| number.parse() == Ok(payload_type));
    own.or_else(|| all().next().filter(|_| payload_type >= 35)).map(|(_, value)| value.trim())
}

impl Description {
    pub(super) fn parse(sdp: &[u8]) -> Self {
        let text = String::from_utf8_lossy(sdp);
        let lines: Vec<_> =
            text.split(['\r', '\n']).map(|line| line.trim_matches([' ', '\t', '\0'])).collect();
        let mut sections = lines.chunk_by(|_, next| !next.starts_with("m=")).peekable();
        let session = sections.next_if(|first| !first[0].starts_with("m=")).unwrap_or_default();
        let mut tracks: Vec<_> = sections.filter_map(Media::parse).collect();
        // Some cameras mark all their tracks so.
        if tracks.iter().any(|track| !track.is_backchannel) {
            tracks.retain(|track| !track.is_backchannel || track.kind == MediaKind::Video);
        }
        tracks.truncate(TRACKS_MAX);
        Self { control: attributes(session, "control").next().unwrap_or_default().into(), tracks }
    }
}

impl Media {
    fn parse(lines: &[&str]) -> Option<Self> {
        let mut words = lines.first()?.strip_prefix("m=")?.split_whitespace();
        let kind = match words.next()? {
            "video" => MediaKind::Video,
            "audio" => MediaKind::Audio,
            "application" if lines.iter().any(|line| line.to_ascii_uppercase().contains(KLV)) => {
                MediaKind::Audio
            }
            _ => return None,
        };
        let payload_type = words.nth(2)?.parse().ok()?;
        // The static types of RFC 3551 need no `rtpmap`.
        let map = for_payload(lines, "rtpmap", payload_type).unwrap_or(match payload_type {
            0 => "PCMU/8000",
            8 => "PCMA/8000",
            9 => "G722/8000",
            10 => "L16/44100/2",
            11 => "L16/44100",
            14 => "MPA/90000",
            26 => "JPEG/90000",
            33 => "MP2T/90000",
            _ => "an unnamed codec",
        });
        let mut parts = map.split('/').map(str::trim);
        let encoding = parts
            .next()?
            .chars()
            .filter(char::is_ascii)
            .take(32)
            .collect::<String>()
            .to_ascii_uppercase();
        let usual = if kind == MediaKind::Video { 90_000 } else { 8_000 };
        Some(Self {
            kind,
            payload_type,
            encoding,
            rate: parts
                .next()
                .and_then(|rate| rate.parse().ok())
                .filter(|rate| *rate >= 1_000)
                .unwrap_or(usual),
            channels: parts.next().and_then(|count| count.parse().ok()).unwrap_or(1).max(1),
            parameters: for_payload(lines, "fmtp", payload_type).unwrap_or_default().into(),
            control: attributes(lines, "control").next().unwrap_or_default().into(),
            language: attributes(lines, "lang").next().and_then(Language::parse),
            is_backchannel: lines.contains(&"a=sendonly"),
        })
    }

    pub(super) fn name(&self) -> &'static str {
        match self.kind {
            _ if self.encoding == KLV => "KLV",
            MediaKind::Video => "video",
            MediaKind::Audio => "audio",
        }
    }
}

/// The URL for a `control` attribute. Cameras expect it after the base's text, even after a query.
pub(super) fn control_url(base: &str, control: &str) -> String {
    match control {
        "" | "*" => base.into(),
        _ if control.get(..4).is_some_and(|scheme| scheme.eq_ignore_ascii_case("rtsp"))
            && control.contains("://") =>
        {
            control.into()
        }
        _ if control.starts_with('?') => format!("{base}{control}"),
        _ => format!("{}/{}", base.trim_end_matches('/'), control.trim_start_matches('/')),
    }
}
