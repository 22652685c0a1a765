//! Parses and rewrites SDP offers (RFC 8866, RFC 8829, RFC 9143).

use headwater_media::MediaKind;
use str0m::media::Mid;

use super::formats::{self, Codecs};
use super::malformed;
use crate::error::SfuError;

/// Maximum m-lines in an offer. Browsers that renegotiate often reach a few dozen.
const LINES_MAX: usize = 32;
/// Maximum attributes in one section. A browser's video section has about 150.
const ATTRIBUTES_MAX: usize = 1_024;
/// Maximum line length; real values (fingerprints, fmtp) are far shorter.
const LINE_BYTES_MAX: usize = 4_096;

/// The protocol name that str0m expects for audio and video.
pub(super) const PROTOCOL: &str = "UDP/TLS/RTP/SAVPF";
/// Equivalent protocol names (RFC 8829 §5.1.2).
const PROTOCOLS: [&str; 6] = [
    PROTOCOL,
    "UDP/TLS/RTP/SAVP",
    "TCP/DTLS/RTP/SAVPF",
    "TCP/DTLS/RTP/SAVP",
    "RTP/SAVPF",
    "RTP/SAVP",
];

/// The RTP header extension that carries the MID (RFC 9143 §15).
pub(super) const MID_EXTENSION: &str = "urn:ietf:params:rtp-hdrext:sdes:mid";

/// The id of the media stream that all tracks belong to.
const STREAM_ID: &str = "headwater";

/// An m-line's media type.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LineKind {
    Media(MediaKind),
    /// A data channel.
    Application,
}

/// An m-line's direction, as seen by the offerer.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Direction {
    SendRecv,
    SendOnly,
    RecvOnly,
    Inactive,
}

impl Direction {
    pub(crate) fn sends(self) -> bool {
        matches!(self, Self::SendRecv | Self::SendOnly)
    }

    pub(crate) fn receives(self) -> bool {
        matches!(self, Self::SendRecv | Self::RecvOnly)
    }

    fn parse(attribute: &str) -> Option<Self> {
        match attribute {
            "sendrecv" => Some(Self::SendRecv),
            "sendonly" => Some(Self::SendOnly),
            "recvonly" => Some(Self::RecvOnly),
            "inactive" => Some(Self::Inactive),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::SendRecv => "sendrecv",
            Self::SendOnly => "sendonly",
            Self::RecvOnly => "recvonly",
            Self::Inactive => "inactive",
        }
    }
}

/// One m-line with its section.
#[derive(Clone, Debug)]
pub(crate) struct Line {
    pub(crate) kind: LineKind,
    pub(crate) mid: String,
    /// Answered with port 0 and left out of the bundle.
    pub(crate) rejected: bool,
    pub(crate) direction: Direction,
    pub(crate) codecs: Codecs,
    /// The protocol name as offered.
    pub(super) protocol: String,
    /// The `m=` line without its prefix, with the protocol name that str0m expects.
    media: String,
    /// Attributes without `a=`, except those that `render` generates.
    attributes: Vec<String>,
}

impl Line {
    pub(crate) fn is_media(&self) -> bool {
        matches!(self.kind, LineKind::Media(_))
    }

    /// The MID as normalized by str0m, which keeps only letters, digits and `_`.
    pub(crate) fn engine_mid(&self) -> Mid {
        Mid::from(self.mid.as_str())
    }

    /// Whether the offerer supports generic NACK (RFC 4585 §4.2).
    pub(crate) fn supports_nack(&self) -> bool {
        let feedback = self.attributes.iter().filter_map(|a| a.strip_prefix("rtcp-fb:"));
        feedback.filter_map(|a| a.split_once(' ')).any(|(_, kind)| kind.trim() == "nack")
    }

    pub(crate) fn is(&self, kind: MediaKind) -> bool {
        self.kind == LineKind::Media(kind)
    }

    #[cfg(test)]
    pub(super) fn attributes(&self) -> impl Iterator<Item = &str> {
        self.attributes.iter().map(String::as_str)
    }

    /// The `fmtp` line prefixes of a codec's payload types.
    fn formats(&self, codec: &str) -> Vec<String> {
        let matching = |attribute: &String| {
            let (pt, coding) = attribute.strip_prefix("rtpmap:")?.split_once(' ')?;
            let name = coding.split('/').next()?;
            name.eq_ignore_ascii_case(codec).then(|| format!("fmtp:{pt} "))
        };
        self.attributes.iter().filter_map(matching).collect()
    }

    /// Removes AV1 levels and tiers: str0m accepts only its own level, and Firefox offers another.
    pub(crate) fn drop_av1_levels(&mut self) {
        let formats = self.formats("av1");
        let is_av1 = |attribute: &str| formats.iter().any(|format| attribute.starts_with(format));
        for attribute in self.attributes.iter_mut().filter(|attribute| is_av1(attribute)) {
            let Some((format, params)) = attribute.split_once(' ') else { continue };
            let is_kept = |part: &&str| {
                let part = part.trim_start();
                !part.starts_with("level-idx=") && !part.starts_with("tier=")
            };
            let kept: Vec<&str> = params.split(';').filter(is_kept).collect();
            *attribute = format!("{format} {}", kept.join(";"));
        }
    }

    /// If str0m knows none of the offered H.264 profile-level-ids, replaces them with known ones
    /// (ffmpeg offers `422001f`). The parameter sets describe the actual stream anyway.
    pub(crate) fn normalize_h264_profiles(&mut self) {
        const KEY: &str = "profile-level-id=";
        let formats = self.formats("h264");
        let mut params: Vec<_> = self
            .attributes
            .iter_mut()
            .filter(|attribute| formats.iter().any(|format| attribute.starts_with(format)))
            .filter_map(|attribute| {
                let at = attribute.find(KEY)? + KEY.len();
                let value = attribute.get(at..)?.split(';').next()?.trim().to_owned();
                Some((attribute, value))
            })
            .collect();
        if params.len() < formats.len() || params.iter().any(|(_, value)| is_known_profile(value)) {
            return;
        }
        for (attribute, value) in &mut params {
            let profile = match value.get(..2) {
                Some("4d" | "4D") => "4d001f",
                Some("42") => "42e01f",
                Some("64") => "64001f",
                _ => continue,
            };
            let named = attribute.replacen(&format!("{KEY}{value}"), &format!("{KEY}{profile}"), 1);
            **attribute = named;
        }
    }

    /// Whether a payload type is RTX (RFC 4588).
    pub(crate) fn is_rtx(&self, payload_type: u8) -> bool {
        let matching = format!("rtpmap:{payload_type} ");
        let mut coding = self.attributes.iter().filter_map(|it| it.strip_prefix(&matching));
        coding.any(|coding| coding.trim_start().to_ascii_lowercase().starts_with("rtx/"))
    }

    /// The payload types as a bit set.
    fn payload_types(&self) -> u128 {
        let formats = self.media.split_ascii_whitespace().skip(3).filter(|_| self.is_media());
        let bits = formats.filter_map(|it| 1_u128.checked_shl(it.parse().ok()?));
        bits.fold(0, |all, bit| all | bit)
    }

    /// Whether the offer identifies this m-line's packets by SSRC or by the MID extension.
    fn identifies_packets(&self, session: &[String]) -> bool {
        let declares = |it: &String| {
            it.starts_with("ssrc:") || it.starts_with("extmap:") && it.contains(MID_EXTENSION)
        };
        self.attributes.iter().any(declares) || session.iter().any(declares)
    }

    /// If no H.264 format declares packetization-mode 1, adds it where the mode is absent. str0m
    /// reads an absent mode as 0, which is right only next to a mode 1 format (Firefox offers
    /// both).
    pub(crate) fn normalize_h264_modes(&mut self) {
        let formats = self.formats("h264");
        let is_mode_1 = |attribute: &String| {
            attribute.contains("packetization-mode=1")
                && formats.iter().any(|format| attribute.starts_with(format))
        };
        if self.attributes.iter().any(is_mode_1) {
            return;
        }
        for format in formats {
            match self.attributes.iter_mut().find(|attribute| attribute.starts_with(&format)) {
                Some(params) if params.contains("packetization-mode=") => {}
                Some(params) => params.push_str(";packetization-mode=1"),
                None => self.attributes.push(format + "packetization-mode=1"),
            }
        }
    }
}

fn is_webrtc(protocol: &str) -> bool {
    PROTOCOLS.contains(&protocol) || matches!(protocol, "UDP/DTLS/SCTP" | "DTLS/SCTP")
}

/// Whether str0m knows a profile-level-id: Baseline, Main or High up to level 5.2 (RFC 6184 §8.1).
fn is_known_profile(id: &str) -> bool {
    let Ok([0, profile, constraints, level]) = u32::from_str_radix(id, 16).map(u32::to_be_bytes)
    else {
        return false;
    };
    let fits = match profile {
        0x42 => constraints & 0x0f == 0,
        0x4d | 0x64 => constraints == 0,
        _ => false,
    };
    id.len() == 6 && fits && level <= 52
}

/// A parsed offer.
#[derive(Clone, Debug)]
pub(crate) struct Offer {
    attributes: Vec<String>,
    pub(crate) lines: Vec<Line>,
    /// Whether the offer bundles its m-lines; a single one need not be.
    pub(crate) bundled: bool,
    ufrag: String,
    password: String,
}

impl Offer {
    /// Parses an offer.
    ///
    /// # Errors
    /// [`SfuError::MalformedSdp`] with the cause.
    pub(crate) fn parse(text: &str, bytes_max: usize) -> Result<Self, SfuError> {
        if text.len() > bytes_max {
            return Err(malformed(format!("it is longer than {bytes_max} bytes")));
        }
        let mut lines = text.lines().map(str::trim_end).filter(|line| !line.is_empty());
        if lines.next() != Some("v=0") {
            return Err(malformed("it does not begin with v=0"));
        }
        let (mut session, mut sections) = (Vec::new(), Vec::<Section>::new());
        for line in lines {
            if line.len() > LINE_BYTES_MAX || line.bytes().any(|b| b < b' ' && b != b'\t') {
                return Err(malformed("a line is too long or has control characters"));
            }
            let (key, value) = line
                .split_once('=')
                .filter(|(key, _)| key.len() == 1)
                .ok_or_else(|| malformed("a line is not of the form x=value"))?;
            if key == "m" {
                if sections.len() == LINES_MAX {
                    return Err(malformed(format!("it has more than {LINES_MAX} m-lines")));
                }
                sections.push(Section { media: value.to_owned(), attributes: Vec::new() });
                continue;
            }
            match (key, sections.last_mut()) {
                ("a", Some(section)) => section.attributes.push(value.to_owned()),
                ("a", None) => session.push(value.to_owned()),
                _ => {}
            }
            let count = sections.last().map_or(session.len(), |s| s.attributes.len());
            if count > ATTRIBUTES_MAX {
                return Err(malformed("a section has too many attributes"));
            }
        }
        Self::build(session, sections)
    }

    fn build(session: Vec<String>, sections: Vec<Section>) -> Result<Self, SfuError> {
        if sections.is_empty() {
            return Err(malformed("it has no m-line"));
        }
        let find = |name: &str| {
            let all = session.iter().chain(sections.iter().flat_map(|s| &s.attributes));
            let mut values = all.filter_map(move |a| a.strip_prefix(name)?.strip_prefix(':'));
            values.next().map(|value| value.trim().to_owned())
        };
        let (ufrag, password) = find("ice-ufrag")
            .zip(find("ice-pwd"))
            .ok_or_else(|| malformed("it has no a=ice-ufrag and a=ice-pwd"))?;
        check_credentials(&ufrag, &password).map_err(malformed)?;
        if find("fingerprint").is_none() {
            return Err(malformed("it has no a=fingerprint: WebRTC needs DTLS"));
        }
        let bundle = session.iter().find_map(|a| a.strip_prefix("group:BUNDLE"));
        if bundle.is_none() && sections.len() > 1 {
            return Err(malformed("it has several m-lines but no a=group:BUNDLE"));
        }
        let group: Option<Vec<&str>> = bundle.map(|mids| mids.split_ascii_whitespace().collect());
        let lines = sections
            .iter()
            .enumerate()
            .map(|(index, section)| section.line(index, group.as_deref()))
            .collect::<Result<Vec<_>, _>>()?;
        if !lines.iter().any(|line| is_webrtc(&line.protocol)) {
            return Err(malformed("no m-line has a WebRTC protocol, such as UDP/TLS/RTP/SAVPF"));
        }
        for (index, line) in lines.iter().enumerate() {
            let same = |other: &Line| other.engine_mid() == line.engine_mid();
            if lines.iter().skip(index + 1).any(same) {
                return Err(malformed(format!("a=mid:{} is used twice", line.mid)));
            }
        }
        let bundled = group.is_some();
        let attributes = session.into_iter().filter(|a| is_passed_on(a)).collect();
        Ok(Self { attributes, lines, bundled, ufrag, password })
    }

    /// Whether the offerer supports NACK for audio.
    pub(crate) fn has_audio_nack(&self) -> bool {
        self.lines.iter().any(|line| line.is(MediaKind::Audio) && line.supports_nack())
    }

    /// The offerer's ICE user name and password.
    pub(crate) fn credentials(&self) -> (&str, &str) {
        (&self.ufrag, &self.password)
    }

    /// The m-line whose packets can be identified only by this payload type, provided that no other
    /// m-line uses it (RFC 8843 §9.2).
    pub(crate) fn line_by_payload_type(&self, payload_type: u8) -> Option<&Line> {
        let bit = 1_u128.checked_shl(payload_type.into())?;
        let mut lines = self.lines.iter().filter(|line| line.payload_types() & bit != 0);
        let line = lines.next().filter(|_| lines.next().is_none())?;
        (line.direction.sends() && !line.identifies_packets(&self.attributes)).then_some(line)
    }

    /// Two m-lines whose packets cannot be distinguished.
    pub(crate) fn ambiguous_lines(&self) -> Option<(&Line, &Line)> {
        let sending =
            |line: &&Line| line.direction.sends() && !line.identifies_packets(&self.attributes);
        let mut seen: Vec<(u128, &Line)> = Vec::new();
        for line in self.lines.iter().filter(sending) {
            let types = line.payload_types();
            if let Some((_, other)) = seen.iter().find(|(other, _)| other & types != 0) {
                return Some((other, line));
            }
            seen.push((types, line));
        }
        None
    }

    /// Sets the credentials of a new ICE generation.
    pub(crate) fn restart(&mut self, ufrag: &str, password: &str) {
        ufrag.clone_into(&mut self.ufrag);
        password.clone_into(&mut self.password);
    }

    /// Writes the offer in the strict form that str0m accepts.
    pub(crate) fn render(&self) -> String {
        let mut text = String::from("v=0\r\no=- 1 2 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\n");
        let mut put = |parts: &[&str]| {
            for part in parts {
                text.push_str(part);
            }
            text.push_str("\r\n");
        };
        let mids: Vec<&str> =
            self.lines.iter().filter(|l| !l.rejected).map(|l| l.mid.as_str()).collect();
        put(&["a=group:BUNDLE ", &mids.join(" ")]);
        put(&["a=ice-ufrag:", &self.ufrag]);
        put(&["a=ice-pwd:", &self.password]);
        for attribute in &self.attributes {
            put(&["a=", attribute]);
        }
        for line in &self.lines {
            put(&["m=", &line.media]);
            put(&["c=IN IP4 0.0.0.0"]);
            put(&["a=mid:", &line.mid]);
            if line.is_media() {
                put(&["a=", line.direction.name()]);
                // str0m answers with the same msid; players synchronize the audio and video of one
                // stream (RFC 8830).
                put(&["a=msid:", STREAM_ID, " ", &line.mid]);
            }
            for attribute in &line.attributes {
                put(&["a=", attribute]);
            }
        }
        text
    }
}

/// An m-line and its attributes, unvalidated.
struct Section {
    media: String,
    attributes: Vec<String>,
}

impl Section {
    /// `group` lists the MIDs of the offer's first bundle. The answer has a single transport, so
    /// m-lines outside it are rejected (RFC 9143 §7.3), as are those with a non-WebRTC protocol
    /// (RFC 3264 §6).
    fn line(&self, index: usize, group: Option<&[&str]>) -> Result<Line, SfuError> {
        let mut words = self.media.split_ascii_whitespace();
        let kind = match words.next() {
            Some("audio") => LineKind::Media(MediaKind::Audio),
            Some("video") => LineKind::Media(MediaKind::Video),
            Some("application") => LineKind::Application,
            other => {
                let other = other.unwrap_or("nothing");
                return Err(malformed(format!(
                    "an m-line is for {other}; only audio, video and application are known"
                )));
            }
        };
        let port = words.next().ok_or_else(|| malformed("an m-line has no port"))?;
        let protocol = words.next().ok_or_else(|| malformed("an m-line has no protocol"))?;
        let fits = is_webrtc(protocol);
        let mid = self.value("mid").map_or_else(|| index.to_string(), str::to_owned);
        if mid.is_empty()
            || mid.len() > 16
            || !mid.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'_' | b'-' | b'.'))
        {
            return Err(malformed("an a=mid is not 1 to 16 letters, digits, '-', '_' and '.'"));
        }
        let formats: Vec<&str> = words.collect();
        let kept = self.attributes.iter().filter(|attribute| is_passed_on(attribute));
        let attributes = match kind {
            LineKind::Media(_) => formats::sanitize(kept, &formats)?,
            LineKind::Application => formats::sanitize(kept, &[])?,
        };
        let direction = self.attributes.iter().find_map(|a| Direction::parse(a));
        let rejected = !fits
            || match group {
                Some(group) => !group.contains(&mid.as_str()),
                None => port == "0",
            };
        let known = if matches!(kind, LineKind::Media(_)) { PROTOCOL } else { protocol };
        let media = self.media.replacen(protocol, known, 1);
        let media = if rejected { media.replacen(port, "0", 1) } else { media };
        Ok(Line {
            kind,
            rejected,
            mid,
            direction: direction.unwrap_or(Direction::SendRecv),
            codecs: formats::codecs(&attributes),
            protocol: protocol.to_owned(),
            media,
            attributes,
        })
    }

    fn value(&self, name: &str) -> Option<&str> {
        self.attributes.iter().find_map(|a| a.strip_prefix(name)?.strip_prefix(':')).map(str::trim)
    }
}

/// Whether an attribute is passed on unchanged; the others are regenerated or not needed.
fn is_passed_on(attribute: &str) -> bool {
    const DROPPED: [&str; 16] = [
        "group",
        "mid",
        "msid",
        "msid-semantic",
        "ice-ufrag",
        "ice-pwd",
        "ice-lite",
        "candidate",
        "end-of-candidates",
        "remote-candidates",
        "sendrecv",
        "sendonly",
        "recvonly",
        "inactive",
        "sctp-init",
        "bundle-only",
    ];
    let name = attribute.split(':').next().unwrap_or_default().trim();
    !DROPPED.contains(&name)
}

/// Validates ICE credentials (RFC 8839 §5.4).
pub(super) fn check_credentials(ufrag: &str, password: &str) -> Result<(), &'static str> {
    let ice_char = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'+' | b'/' | b'-' | b'_');
    // `-` and `_` are outside the grammar, yet some clients use base64url.
    if !(4..=256).contains(&ufrag.len()) || !ufrag.bytes().all(ice_char) {
        return Err("its a=ice-ufrag is not 4 to 256 ICE characters");
    }
    if !(22..=256).contains(&password.len()) || !password.bytes().all(ice_char) {
        return Err("its a=ice-pwd is not 22 to 256 ICE characters");
    }
    Ok(())
}
