//! Parses a media playlist (RFC 8216bis), complete or a delta update.

use std::time::Duration;

use super::attributes::{attribute, date_time, seconds, validate, yes};

/// Default of `HOLD-BACK` in target durations (RFC 8216bis §4.4.3.8).
const HOLD_BACK_TARGETS: u32 = 3;

/// A media playlist.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Playlist {
    /// `EXT-X-TARGETDURATION`.
    pub target_duration: Duration,
    /// `PART-TARGET`; `None` without parts.
    pub part_target: Option<Duration>,
    /// `PART-HOLD-BACK`.
    pub part_hold_back: Option<Duration>,
    /// `HOLD-BACK`.
    pub hold_back: Option<Duration>,
    /// `CAN-BLOCK-RELOAD`.
    pub can_block: bool,
    /// `CAN-SKIP-UNTIL`: delta updates are supported.
    pub can_skip_until: Option<Duration>,
    /// `EXT-X-MEDIA-SEQUENCE`.
    pub media_sequence: u64,
    /// `SKIPPED-SEGMENTS` of a delta update; 0 in a complete playlist.
    pub skipped: u64,
    /// The listed segments; the last may be incomplete.
    pub segments: Vec<Segment>,
    /// URI of the part in `EXT-X-PRELOAD-HINT`.
    pub hint: Option<String>,
    /// `EXT-X-ENDLIST`.
    pub ended: bool,
}

/// A segment, or the parts of one that is still incomplete.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Segment {
    /// Its media sequence number.
    pub msn: u64,
    /// Its URI; `None` while it is incomplete.
    pub uri: Option<String>,
    /// `EXTINF`; `None` while it is incomplete.
    pub duration: Option<Duration>,
    /// Its parts, if listed.
    pub parts: Vec<Part>,
    /// `EXT-X-PROGRAM-DATE-TIME`, in microseconds since 1970.
    pub date_time_micros: Option<i64>,
    /// `EXT-X-GAP`.
    pub gap: bool,
    /// URI of the init section from the last `EXT-X-MAP`.
    pub map: Option<String>,
}

/// A partial segment.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Part {
    /// Its URI.
    pub uri: String,
    /// Its duration.
    pub duration: Duration,
    /// Whether it starts with a keyframe.
    pub independent: bool,
    /// `GAP=YES`.
    pub gap: bool,
}

/// Tags that playback does not need, from [`Playlist::parse_strict`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Details {
    /// `EXT-X-VERSION`; 0 if absent.
    pub version: u32,
    /// `EXT-X-INDEPENDENT-SEGMENTS`.
    pub independent_segments: bool,
    /// `EXT-X-DISCONTINUITY-SEQUENCE`.
    pub discontinuity_sequence: u64,
    /// For each `EXT-X-DISCONTINUITY`, the media sequence number of the segment after it.
    pub discontinuities: Vec<u64>,
    /// URI of the init section in `EXT-X-PRELOAD-HINT`.
    pub hinted_map: Option<String>,
    /// `EXT-X-RENDITION-REPORT` tags.
    pub reports: Vec<RenditionReport>,
}

/// The live edge of another rendition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RenditionReport {
    /// URI of its playlist.
    pub uri: String,
    /// `LAST-MSN`.
    pub last_msn: u64,
    /// `LAST-PART`.
    pub last_part: Option<u64>,
}

/// Why a text cannot be played as a media playlist.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PlaylistError {
    /// It does not start with `#EXTM3U`.
    #[error("it does not start with #EXTM3U")]
    NotAPlaylist,
    /// A tag is incomplete or invalid.
    #[error("invalid line {0:?}")]
    Line(String),
    /// Parts or segments are byte ranges of a file, which is not supported.
    #[error("byte ranges are not supported: {0:?}")]
    ByteRange(String),
    /// It lists no media.
    #[error("it lists no segments")]
    Empty,
    /// A line fails a check of [`Playlist::parse_strict`].
    #[error("{reason} in line {line:?}")]
    Strict {
        /// The line.
        line: String,
        /// What is wrong with it.
        reason: &'static str,
    },
}

impl Playlist {
    /// Parses `text`.
    ///
    /// # Errors
    /// It is not a media playlist, or uses byte ranges.
    pub fn parse(text: &str) -> Result<Self, PlaylistError> {
        if !text.starts_with("#EXTM3U") {
            return Err(PlaylistError::NotAPlaylist);
        }
        let mut read = Parser::default();
        for line in text.lines().skip(1) {
            read.line(line.trim_end()).ok_or_else(|| {
                let line = line.to_owned();
                match line.contains("BYTERANGE") {
                    true => PlaylistError::ByteRange(line),
                    false => PlaylistError::Line(line),
                }
            })?;
        }
        let playlist = read.finish();
        if playlist.segments.is_empty() {
            return Err(PlaylistError::Empty);
        }
        Ok(playlist)
    }

    /// Parses `text` for conformance tests of a low-latency server. Unlike [`Self::parse`], it
    /// accepts a playlist without segments.
    ///
    /// # Errors
    /// It has anything that a player would skip or tolerate: unknown, repeated or misplaced tags,
    /// malformed attributes, comments, white space, or dates that are not in UTC.
    pub fn parse_strict(text: &str) -> Result<(Self, Details), PlaylistError> {
        let mut lines = text.lines();
        if lines.next() != Some("#EXTM3U") {
            return Err(PlaylistError::NotAPlaylist);
        }
        let mut strict = StrictParser::default();
        for line in lines.filter(|line| !line.is_empty()) {
            strict
                .line(line)
                .map_err(|reason| PlaylistError::Strict { line: line.to_owned(), reason })?;
        }
        let StrictParser { parser, mut details, discontinuities, .. } = strict;
        let playlist = parser.finish();
        let following = discontinuities.iter().filter_map(|at| playlist.segments.get(*at));
        details.discontinuities = following.map(|segment| segment.msn).collect();
        Ok((playlist, details))
    }

    /// Distance from the live edge at which a player starts.
    #[must_use]
    pub fn start_distance(&self) -> Duration {
        let low_latency = self.part_hold_back.filter(|_| self.part_target.is_some());
        let usual = || self.target_duration.saturating_mul(HOLD_BACK_TARGETS);
        low_latency.or(self.hold_back).unwrap_or_else(usual)
    }

    /// `_HLS_msn` and `_HLS_part` of the next reload, as hls.js requests it.
    #[must_use]
    pub fn next_reload(&self) -> Option<Reload> {
        let last = self.segments.last()?;
        let next_segment = last.msn.saturating_add(1);
        Some(match (last.uri.is_some(), self.part_target.is_some()) {
            (false, _) => {
                let part = u32::try_from(last.parts.len()).unwrap_or(u32::MAX);
                Reload { msn: last.msn, part: Some(part) }
            }
            (true, true) => Reload { msn: next_segment, part: Some(0) },
            (true, false) => Reload { msn: next_segment, part: None },
        })
    }
}

/// What a blocking reload waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Reload {
    /// `_HLS_msn`.
    pub msn: u64,
    /// `_HLS_part`.
    pub part: Option<u32>,
}

#[derive(Default)]
struct Parser {
    playlist: Playlist,
    open: Segment,
    map: Option<String>,
}

impl Parser {
    /// Parses one line; `None` if it is invalid.
    fn line(&mut self, line: &str) -> Option<()> {
        let Some(tag) = line.strip_prefix('#') else {
            if !line.is_empty() {
                self.close(line);
            }
            return Some(());
        };
        let (name, value) = tag.split_once(':').unwrap_or((tag, ""));
        match name {
            "EXT-X-PART" => self.part(value)?,
            "EXTINF" => {
                let value = value.split(',').next().unwrap_or(value);
                self.open.duration = Some(seconds(value)?);
            }
            "EXT-X-PROGRAM-DATE-TIME" => self.open.date_time_micros = Some(date_time(value)?),
            "EXT-X-GAP" => self.open.gap = true,
            "EXT-X-BYTERANGE" => return None,
            "EXT-X-MAP" => {
                if attribute(value, "BYTERANGE").is_some() {
                    return None;
                }
                self.map = Some(attribute(value, "URI")?.to_owned());
            }
            _ => self.header(name, value)?,
        }
        Some(())
    }

    fn header(&mut self, name: &str, value: &str) -> Option<()> {
        let playlist = &mut self.playlist;
        match name {
            "EXT-X-TARGETDURATION" => playlist.target_duration = seconds(value)?,
            "EXT-X-MEDIA-SEQUENCE" => playlist.media_sequence = value.parse().ok()?,
            "EXT-X-PART-INF" => {
                playlist.part_target = Some(seconds(attribute(value, "PART-TARGET")?)?);
            }
            "EXT-X-SERVER-CONTROL" => {
                let time = |name| attribute(value, name).and_then(seconds);
                playlist.can_block = yes(value, "CAN-BLOCK-RELOAD");
                playlist.can_skip_until = time("CAN-SKIP-UNTIL");
                playlist.hold_back = time("HOLD-BACK");
                playlist.part_hold_back = time("PART-HOLD-BACK");
            }
            "EXT-X-SKIP" => {
                playlist.skipped = attribute(value, "SKIPPED-SEGMENTS")?.parse().ok()?;
            }
            "EXT-X-PRELOAD-HINT" if attribute(value, "TYPE") == Some("PART") => {
                playlist.hint = Some(attribute(value, "URI")?.to_owned());
            }
            "EXT-X-ENDLIST" => playlist.ended = true,
            // Other tags do not matter here.
            _ => {}
        }
        Some(())
    }

    fn part(&mut self, value: &str) -> Option<()> {
        if attribute(value, "BYTERANGE").is_some() {
            return None;
        }
        self.open.parts.push(Part {
            uri: attribute(value, "URI")?.to_owned(),
            duration: seconds(attribute(value, "DURATION")?)?,
            independent: yes(value, "INDEPENDENT"),
            gap: yes(value, "GAP"),
        });
        Some(())
    }

    fn close(&mut self, uri: &str) {
        self.open.uri = Some(uri.to_owned());
        self.push();
    }

    fn push(&mut self) {
        let mut segment = std::mem::take(&mut self.open);
        let before = u64::try_from(self.playlist.segments.len()).unwrap_or(u64::MAX);
        let first = self.playlist.media_sequence.saturating_add(self.playlist.skipped);
        segment.msn = first.saturating_add(before);
        segment.map.clone_from(&self.map);
        self.playlist.segments.push(segment);
    }

    fn finish(mut self) -> Playlist {
        if !self.open.parts.is_empty() {
            self.push();
        }
        self.playlist
    }
}

/// Tags that may appear at most once.
const UNIQUE_TAGS: [&str; 9] = [
    "EXT-X-VERSION",
    "EXT-X-TARGETDURATION",
    "EXT-X-MEDIA-SEQUENCE",
    "EXT-X-DISCONTINUITY-SEQUENCE",
    "EXT-X-INDEPENDENT-SEGMENTS",
    "EXT-X-ENDLIST",
    "EXT-X-SERVER-CONTROL",
    "EXT-X-PART-INF",
    "EXT-X-SKIP",
];

/// Checks each line and collects [`Details`] before passing the line to [`Parser`].
#[derive(Default)]
struct StrictParser<'a> {
    parser: Parser,
    details: Details,
    /// For each discontinuity, the index of the segment after it.
    discontinuities: Vec<usize>,
    unique_seen: Vec<&'a str>,
}

impl<'a> StrictParser<'a> {
    fn line(&mut self, line: &'a str) -> Result<(), &'static str> {
        require(!line.contains(char::is_whitespace), "white space")?;
        if let Some(tag) = line.strip_prefix('#') {
            let (name, value) = tag.split_once(':').unwrap_or((tag, ""));
            if UNIQUE_TAGS.contains(&name) {
                require(!self.unique_seen.contains(&name), "duplicate tag")?;
                self.unique_seen.push(name);
            }
            let numbers_segments = name.ends_with("-SEQUENCE") || name == "EXT-X-SKIP";
            let is_late = numbers_segments && !self.parser.playlist.segments.is_empty();
            require(!is_late, "header tag after the first segment")?;
            self.tag(name, value)?;
        } else {
            let duration = self.parser.open.duration.unwrap_or_default();
            require(!duration.is_zero(), "segment without EXTINF")?;
        }
        self.parser.line(line).ok_or("missing or invalid value")
    }

    fn tag(&mut self, name: &str, value: &str) -> Result<(), &'static str> {
        let (playlist, details) = (&self.parser.playlist, &mut self.details);
        let required = |name| attribute(value, name).ok_or("missing attribute");
        match name {
            "EXT-X-VERSION" => details.version = integer(value)?,
            "EXT-X-INDEPENDENT-SEGMENTS" => details.independent_segments = true,
            "EXT-X-DISCONTINUITY-SEQUENCE" => details.discontinuity_sequence = integer(value)?,
            "EXT-X-DISCONTINUITY" => self.discontinuities.push(playlist.segments.len()),
            "EXT-X-TARGETDURATION" => _ = integer::<u32>(value)?,
            "EXTINF" => require(value.contains(','), "missing comma")?,
            "EXT-X-PROGRAM-DATE-TIME" => {
                let separators = value.chars().filter(|c| !c.is_ascii_digit() && *c != '.');
                let is_utc = separators.eq("--T::Z".chars()) && value.ends_with('Z');
                require(is_utc, "date is not YYYY-MM-DDThh:mm:ssZ")?;
            }
            "EXT-X-SERVER-CONTROL" => {
                validate(value)?;
                let times = [Some(required("PART-HOLD-BACK")?), attribute(value, "CAN-SKIP-UNTIL")];
                let are_valid = times.into_iter().flatten().all(|time| seconds(time).is_some());
                require(are_valid, "invalid duration")?;
            }
            "EXT-X-PRELOAD-HINT" => {
                validate(value)?;
                let is_first = match required("TYPE")? {
                    "PART" => playlist.hint.is_none(),
                    "MAP" => details.hinted_map.replace(required("URI")?.to_owned()).is_none(),
                    _ => return Err("unknown hint type"),
                };
                require(is_first, "duplicate hint")?;
            }
            "EXT-X-RENDITION-REPORT" => {
                validate(value)?;
                details.reports.push(RenditionReport {
                    uri: required("URI")?.to_owned(),
                    last_msn: integer(required("LAST-MSN")?)?,
                    last_part: attribute(value, "LAST-PART").map(integer).transpose()?,
                });
            }
            "EXT-X-MAP" | "EXT-X-PART" | "EXT-X-PART-INF" | "EXT-X-SKIP" => validate(value)?,
            "EXT-X-MEDIA-SEQUENCE" | "EXT-X-GAP" | "EXT-X-ENDLIST" => {}
            _ => return Err("unknown tag or comment"),
        }
        Ok(())
    }
}

fn require(condition: bool, reason: &'static str) -> Result<(), &'static str> {
    if condition { Ok(()) } else { Err(reason) }
}

fn integer<T: std::str::FromStr>(text: &str) -> Result<T, &'static str> {
    text.parse().map_err(|_| "invalid integer")
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Two segments of two parts, and an incomplete one with `open` parts.
    pub(in super::super) fn example(open: usize) -> String {
        let mut text = String::from(
            "#EXTM3U\n#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:1\n\
             #EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,CAN-SKIP-UNTIL=6.0,PART-HOLD-BACK=0.6\n\
             #EXT-X-PART-INF:PART-TARGET=0.2\n#EXT-X-MEDIA-SEQUENCE:7\n\
             #EXT-X-MAP:URI=\"init-1.mp4\"\n",
        );
        for msn in 7..9 {
            text.push_str("#EXT-X-PROGRAM-DATE-TIME:2026-11-27T19:38:52.000Z\n");
            parts(&mut text, msn, 2);
            text.push_str(&format!("#EXTINF:0.400000,\n{msn}.m4s\n"));
        }
        parts(&mut text, 9, open);
        text.push_str(&format!("#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"9.{open}.m4s\"\n"));
        text
    }

    fn parts(text: &mut String, msn: u64, count: usize) {
        for part in 0..count {
            let independent = if part == 0 { ",INDEPENDENT=YES" } else { "" };
            text.push_str(&format!(
                "#EXT-X-PART:DURATION=0.200000,URI=\"{msn}.{part}.m4s\"{independent}\n"
            ));
        }
    }

    #[test]
    fn segments_and_parts_are_numbered_from_the_media_sequence() {
        let playlist = Playlist::parse(&example(1)).unwrap();
        let numbers: Vec<_> = playlist.segments.iter().map(|s| (s.msn, s.parts.len())).collect();
        assert_eq!(numbers, [(7, 2), (8, 2), (9, 1)]);
        assert_eq!(playlist.hint.as_deref(), Some("9.1.m4s"));
        assert_eq!(playlist.next_reload(), Some(Reload { msn: 9, part: Some(1) }));
        assert_eq!(playlist.start_distance(), Duration::from_millis(600));
        let last = playlist.segments.last().unwrap();
        assert_eq!((last.uri.as_ref(), last.map.as_deref()), (None, Some("init-1.mp4")));
    }

    #[test]
    fn after_a_complete_segment_the_next_reload_is_for_the_next_ones_first_part() {
        let playlist = Playlist::parse(&example(0)).unwrap();
        assert_eq!(playlist.next_reload(), Some(Reload { msn: 9, part: Some(0) }));
    }

    #[test]
    fn a_delta_update_counts_skipped_segments() {
        let text = example(1).replace("#EXT-X-MAP", "#EXT-X-SKIP:SKIPPED-SEGMENTS=3\n#EXT-X-MAP");
        let playlist = Playlist::parse(&text).unwrap();
        assert_eq!(playlist.segments.first().map(|segment| segment.msn), Some(10));
    }

    #[test]
    fn a_stream_without_parts_is_reloaded_by_segment_and_starts_three_segments_back() {
        let text = "#EXTM3U\n#EXT-X-TARGETDURATION:2\n#EXT-X-MEDIA-SEQUENCE:3\n#EXTINF:2,\na.ts\n";
        let playlist = Playlist::parse(text).unwrap();
        assert_eq!(playlist.next_reload(), Some(Reload { msn: 4, part: None }));
        assert_eq!(playlist.start_distance(), Duration::from_secs(6));
    }

    #[test]
    fn an_invalid_playlist_reports_the_reason() {
        assert_eq!(Playlist::parse("<html>"), Err(PlaylistError::NotAPlaylist));
        assert_eq!(Playlist::parse("#EXTM3U\n"), Err(PlaylistError::Empty));
        let range = "#EXTM3U\n#EXT-X-PART:DURATION=1,URI=\"a\",BYTERANGE=\"1@2\"";
        assert!(matches!(Playlist::parse(range), Err(PlaylistError::ByteRange(_))));
        let wrong = "#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:seven";
        assert!(matches!(Playlist::parse(wrong), Err(PlaylistError::Line(_))));
    }
}
