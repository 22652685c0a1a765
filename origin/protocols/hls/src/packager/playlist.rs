//! Renders a media playlist (RFC 8216bis, low-latency profile) from a snapshot and the positions of
//! the other renditions.

use std::fmt::Write as _;
use std::sync::Arc;

use headwater_media::{AdBreak, GroupSeq, HoldBack, MediaTime};

use super::ad_breaks::write_interstitials;
use super::protection::{Keys, tags_for_shaka};
use super::snapshot::{Segment, Snapshot};
use super::splices::Splices;

/// The first line of every playlist.
pub const FIRST_LINE: &str = "#EXTM3U\n";
/// `PART-HOLD-BACK` for the longest `part_target` of a stream. Rounded up, because
/// `EXT-X-SERVER-CONTROL` must be identical in all its playlists (RFC 8216bis, 6.2.4).
#[must_use]
pub fn hold_back_micros(part_target: i64) -> i64 {
    HoldBack::new(part_target, false).micros(0)
}

/// `CAN-SKIP-UNTIL` in target durations: the minimum that RFC 8216bis allows.
const SKIP_UNTIL_TARGETS: i64 = 6;
/// Parts are listed for segments within this many target durations of the live edge.
pub(super) const PARTS_LISTED_TARGETS: u32 = 3;

/// The position of another rendition: `EXT-X-RENDITION-REPORT`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The rendition's name.
    pub rendition: String,
    /// Its newest segment.
    pub last_msn: u64,
    /// The newest part of that segment, if it has any.
    pub last_part: Option<u64>,
}

/// What a playlist needs to know about the stream's other renditions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Siblings {
    /// Their positions.
    pub reports: Vec<Report>,
    /// The longest part target that a rendition may have, in microseconds; 0 for the playlist's own.
    pub part_target_micros: i64,
    /// Whether the stream began with a ladder. Its players hold back one segment more.
    pub has_ladder: bool,
    /// The stream's ad breaks.
    pub ad_breaks: Arc<Vec<AdBreak>>,
}

/// The number of segments that a delta update skips; `None` instead of zero.
#[must_use]
pub fn skippable(snapshot: &Snapshot) -> Option<usize> {
    // An ended playlist is always sent in full (RFC 8216bis, 6.2.5.1).
    let offers = snapshot.offers_delta && !snapshot.ended;
    let target = snapshot.target_duration_s.filter(|_| offers)?;
    let until = i64::from(target) * SKIP_UNTIL_TARGETS * 1_000_000;
    // Only complete segments count (RFC 8216bis, 4.4.3.8).
    let whole = || snapshot.listed().iter().filter(|segment| snapshot.lists_whole(segment));
    let mut left: i64 = whole().map(|segment| segment.micros()).sum();
    let mut skipped = 0usize;
    for segment in whole() {
        left -= segment.micros();
        if left < until {
            break;
        }
        skipped += 1;
    }
    Some(skipped).filter(|count| *count > 0)
}

impl From<Vec<Report>> for Siblings {
    fn from(reports: Vec<Report>) -> Self {
        Self { reports, ..Self::default() }
    }
}

/// Renders a media playlist, or a delta update that omits `skip` segments. The hold-back is based
/// on this rendition's part target. `None` until the snapshot is ready.
#[must_use]
pub fn render(snapshot: &Snapshot, skip: Option<usize>, reports: &[Report]) -> Option<String> {
    render_with_siblings(snapshot, skip, &reports.to_vec().into())
}

/// Like [`render`], with the hold-back based on the longest part target of all renditions.
#[must_use]
pub fn render_with_siblings(
    snapshot: &Snapshot,
    skip: Option<usize>,
    siblings: &Siblings,
) -> Option<String> {
    render_with_keys(snapshot, skip, (siblings, None), &Keys::default(), None)
}

/// `video` is the rendition by which all place their ad markers. Parts are listed from the segment
/// `awaited` on, even far from the live edge.
pub(super) fn render_with_keys(
    snapshot: &Snapshot,
    skip: Option<usize>,
    (siblings, video): (&Siblings, Option<&Snapshot>),
    keys: &Keys,
    awaited: Option<GroupSeq>,
) -> Option<String> {
    let target = i64::from(snapshot.target_duration_s.filter(|_| snapshot.is_ready())?);
    let mut out = String::with_capacity(4_096);
    header(&mut out, snapshot, target, siblings);
    let listed = snapshot.listed();
    let (first, splices) = (listed.first()?, Splices::new(&siblings.ad_breaks, snapshot, video));
    write_interstitials(&mut out, &siblings.ad_breaks, first.wall);
    splices.write_earlier(&mut out, first.seq, listed.get(skip.unwrap_or(0)).unwrap_or(first).seq);
    if let Some(skipped) = skip {
        line(&mut out, format_args!("#EXT-X-SKIP:SKIPPED-SEGMENTS={skipped}"));
    }
    let mut from_end: i64 = listed.iter().map(|segment| segment.micros()).sum();
    let mut previous: Option<&Arc<Segment>> = None;
    let mut named_key = None;
    for (at, segment) in listed.iter().enumerate() {
        from_end -= segment.micros();
        let with_parts = from_end < i64::from(PARTS_LISTED_TARGETS) * target * 1_000_000
            || awaited.is_some_and(|seq| segment.seq >= seq);
        if skip.is_none_or(|skipped| at >= skipped) && segment.is_listable() {
            // Shaka 5.3 does not carry the init section over from skipped segments.
            let with_map = skip == Some(at);
            let key = keys.of(segment.seq);
            let first_key = key.filter(|_| named_key.is_none());
            if let Some(key) = key
                && named_key.replace(key.encryption.id) != Some(key.encryption.id)
            {
                out.push_str(&key.playlist_tags());
            }
            write_segment_start(&mut out, segment, previous, with_map);
            out.extend(first_key.map(|key| tags_for_shaka(&key.playlist_tags())));
            splices.write_at(&mut out, segment.seq, segment.wall);
            if with_parts {
                write_parts(&mut out, segment);
            }
            if snapshot.lists_whole(segment) {
                write_extinf(&mut out, segment);
            }
        }
        previous = Some(segment);
    }
    if snapshot.ended {
        line(&mut out, format_args!("#EXT-X-ENDLIST"));
        return Some(out);
    }
    if let Some(version) = snapshot.next_init() {
        line(&mut out, format_args!("#EXT-X-PRELOAD-HINT:TYPE=MAP,URI=\"init-{version}.mp4\""));
    }
    if let Some(((msn, part), newest)) = snapshot.hint().zip(listed.last()) {
        write_part_hint(&mut out, msn, part, newest);
    }
    for report in &siblings.reports {
        let Report { rendition, last_msn, last_part } = report;
        let uri = format_args!("#EXT-X-RENDITION-REPORT:URI=\"../{rendition}/index.m3u8\"");
        match last_part {
            Some(part) => {
                line(&mut out, format_args!("{uri},LAST-MSN={last_msn},LAST-PART={part}"));
            }
            None => line(&mut out, format_args!("{uri},LAST-MSN={last_msn}")),
        }
    }
    Some(out)
}

fn header(out: &mut String, snapshot: &Snapshot, target: i64, siblings: &Siblings) {
    // Rounded up to milliseconds, so that it survives a change of audio clock rate: Apple's players
    // stop permanently when it changes.
    let part_target = snapshot.part_target_micros().max(0).unsigned_abs().div_ceil(1_000);
    let part_target = i64::try_from(part_target * 1_000).unwrap_or(i64::MAX);
    line(out, format_args!("{FIRST_LINE}#EXT-X-VERSION:9\n#EXT-X-TARGETDURATION:{target}"));
    out.push_str("#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES");
    if snapshot.offers_delta {
        let _ = write!(out, ",CAN-SKIP-UNTIL={}", Seconds(target * SKIP_UNTIL_TARGETS * 1_000_000));
    }
    // Add a microsecond, because clients compute three part targets in floating point.
    let longest = match siblings.part_target_micros {
        0 => part_target,
        longest => longest,
    };
    let hold_back = Seconds(HoldBack::new(longest, siblings.has_ladder).micros(target) + 1);
    line(out, format_args!(",PART-HOLD-BACK={hold_back}"));
    line(out, format_args!("#EXT-X-PART-INF:PART-TARGET={}", Seconds(part_target)));
    if let Some(first) = snapshot.listed().first() {
        line(out, format_args!("#EXT-X-MEDIA-SEQUENCE:{}", first.seq));
        line(out, format_args!("#EXT-X-DISCONTINUITY-SEQUENCE:{}", first.discontinuity));
    }
}

fn write_segment_start(
    out: &mut String,
    segment: &Segment,
    previous: Option<&Arc<Segment>>,
    with_map: bool,
) {
    if let Some(previous) = previous {
        // One tag per increment, so that players that count tags get the same number.
        for _ in previous.discontinuity.0..segment.discontinuity.0 {
            line(out, format_args!("#EXT-X-DISCONTINUITY"));
        }
    }
    if with_map || previous.is_none_or(|previous| previous.init.version != segment.init.version) {
        line(out, format_args!("#EXT-X-MAP:URI=\"init-{}.mp4\"", segment.init.version));
    }
    let wall = segment.wall.to_rfc3339_micros();
    line(out, format_args!("#EXT-X-PROGRAM-DATE-TIME:{wall}"));
}

fn write_parts(out: &mut String, segment: &Segment) {
    let config = &segment.init.config;
    let longest = config.parts.target(config.rate).micros();
    for part in &segment.parts {
        let independent = if part.independent { ",INDEPENDENT=YES" } else { "" };
        // A part whose frame fills a pause exceeds the target, which Apple's players reject.
        let (duration, index) = (Seconds(part.duration.micros().min(longest)), part.index);
        line(
            out,
            format_args!(
                "#EXT-X-PART:DURATION={duration},URI=\"{}.{index}.m4s\"{independent}",
                segment.seq
            ),
        );
    }
}

/// Hints the next part, with the duration of a full part of the `newest` segment, or of what that is
/// expected to have left.
///
/// `DURATION` is not a standard attribute here; other clients must ignore it (RFC 8216bis, 6.3.1).
/// Without it Shaka (5.3) assumes the `PART-TARGET` of another rendition, fails to recognize a
/// segment's first part once it is listed, and appends it twice. Near the live edge, Chromium then
/// skips to the next keyframe, or fails to decode.
fn write_part_hint(out: &mut String, msn: u64, part: u64, newest: &Segment) {
    let config = &newest.init.config;
    let expected = newest.expected_frames.filter(|_| msn == newest.seq.0);
    let frames_left = expected.and_then(|all| all.checked_sub(newest.frames()));
    let ticks_left =
        frames_left.map_or(u32::MAX, |left| left.saturating_mul(config.parts.frame_ticks));
    let ticks = ticks_left.min(config.parts.target_ticks);
    let duration = Seconds(MediaTime::new(ticks.into(), config.rate).micros());
    let uri = format_args!("URI=\"{msn}.{part}.m4s\"");
    line(out, format_args!("#EXT-X-PRELOAD-HINT:TYPE=PART,{uri},DURATION={duration}"));
}

/// Writes the tags of a complete segment.
fn write_extinf(out: &mut String, segment: &Segment) {
    if segment.is_gap() {
        line(out, format_args!("#EXT-X-GAP"));
    }
    // In the query, which players ignore when they compare the playlists of two nodes.
    let mark = if segment.is_gap() { "?gap=1" } else { "" };
    line(out, format_args!("#EXTINF:{},\n{}.m4s{mark}", Seconds(segment.micros()), segment.seq));
}

fn line(out: &mut String, text: std::fmt::Arguments<'_>) {
    // Writing to a `String` cannot fail.
    let _ = out.write_fmt(text);
    out.push('\n');
}

/// Microseconds, displayed as decimal seconds.
pub(super) struct Seconds(pub(super) i64);

impl std::fmt::Display for Seconds {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let micros = self.0.max(0);
        write!(f, "{}.{:06}", micros / 1_000_000, micros % 1_000_000)
    }
}
