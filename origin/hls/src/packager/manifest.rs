//! Renders the low-latency DASH manifest (ISO/IEC 23009-1) over the segments that HLS lists.
//!
//! Its timeline is the media's own. Every value comes from a name, a number or a codec string, so
//! nothing needs escaping.

use std::fmt::Write as _;

use headwater_media::codec::VideoRange;
use headwater_media::{ClockRate, MediaTime, WallTime};

use super::multivariant::{AudioChoice, Labelled, select};
use super::periods::{Period, Periods};
use super::snapshot::{Segment, Snapshot};

/// How often players fetch the manifest. They learn of a new segment this late.
pub(crate) const UPDATE_MICROS: i64 = 1_000_000;
/// The latency to ask for: an update, its delays, and a few parts.
const LATENCY_MICROS: i64 = 2_400_000;
const LATENCY_PARTS: i64 = 3;
/// `availabilityStartTime` follows the publisher's clock drift in steps of this size.
const DRIFT_STEP_MICROS: i64 = 100_000;

/// The renditions to list: the video layers, then the audio in one codec.
pub(crate) fn selection(entries: &[Labelled], choice: AudioChoice) -> Vec<&Labelled> {
    let (video, groups) = select(entries, choice);
    video.into_iter().chain(groups.into_iter().take(1).flat_map(|(_, audio)| audio)).collect()
}

/// What a manifest depends on besides the renditions.
pub(crate) struct Request<'a> {
    /// The path below `/hls/` and `/dash/` up to the pass, if there is one: `NAME/-/~PASS/`.
    pub(crate) folder: &'a str,
    pub(crate) has_pass: bool,
    pub(crate) now: WallTime,
}

/// `None` while there is no segment.
pub(crate) fn render(
    renditions: &[(&Labelled, &Snapshot)],
    periods: &mut Periods,
    request: &Request<'_>,
) -> Option<String> {
    let snapshots: Vec<_> = renditions.iter().map(|(_, snapshot)| *snapshot).collect();
    let periods = periods.split(&snapshots);
    let newest = || {
        periods
            .last()
            .into_iter()
            .flat_map(|period| period.segments.iter().filter_map(|it| it.last()))
    };
    let leader = newest().next()?;
    let zero = leader.wall.0 - leader.start()?.micros();
    let zero = WallTime(zero - zero.rem_euclid(DRIFT_STEP_MICROS)).to_rfc3339_millis();
    let edge = newest().filter_map(|it| Some(it.start()?.micros() + it.micros())).max()?;
    let target = snapshots.iter().filter_map(|it| it.target_duration_s).max()?;
    let part = snapshots.iter().map(|it| it.part_target_micros()).max()?;
    let latency = LATENCY_MICROS + LATENCY_PARTS * part;
    let depth =
        snapshots.first()?.listed().iter().map(|it| it.micros()).sum::<i64>().max(3 * latency);
    let end = match snapshots.iter().all(|it| it.ended) {
        true => format!("mediaPresentationDuration=\"{}\"", period_of(edge)),
        false => format!("minimumUpdatePeriod=\"{}\"", period_of(UPDATE_MICROS)),
    };
    let (now, folder) = (request.now.to_rfc3339_millis(), request.folder);
    let mut out = format!(
        "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n\
         <MPD xmlns=\"urn:mpeg:dash:schema:mpd:2011\" profiles=\"urn:mpeg:dash:profile:isoff-live:2011\" \
         type=\"dynamic\" availabilityStartTime=\"{zero}\" publishTime=\"{now}\" {end} \
         timeShiftBufferDepth=\"{}\" suggestedPresentationDelay=\"{}\" minBufferTime=\"PT1S\" \
         maxSegmentDuration=\"PT{target}.5S\">\n  <BaseURL>/hls/{folder}</BaseURL>\n",
        period_of(depth),
        period_of(latency),
    );
    if request.has_pass {
        let _ = writeln!(out, "  <Location>/dash/{folder}manifest.mpd</Location>");
    }
    let _ = writeln!(
        out,
        "  <ServiceDescription id=\"0\">\n    <Latency target=\"{}\"/>\n    \
         <PlaybackRate min=\"0.96\" max=\"1.04\"/>\n  </ServiceDescription>",
        latency / 1_000
    );
    for period in &periods {
        write_period(&mut out, period, renditions);
    }
    // Otherwise dash.js asks a third party for the time.
    let _ = writeln!(
        out,
        "  <UTCTiming schemeIdUri=\"urn:mpeg:dash:utc:direct:2014\" value=\"{now}\"/>\n</MPD>"
    );
    Some(out)
}

/// Microseconds as an XML duration.
fn period_of(micros: i64) -> String {
    format!("PT{}S", micros as f64 / 1e6)
}

fn write_period(out: &mut String, period: &Period<'_>, renditions: &[(&Labelled, &Snapshot)]) {
    let _ = writeln!(out, "  <Period id=\"{}\" start=\"{}\">", period.id, period_of(period.start));
    let present =
        renditions.iter().zip(&period.segments).filter(|(_, segments)| !segments.is_empty());
    let (audio, video): (Vec<_>, Vec<_>) =
        present.partition(|((entry, _), _)| entry.codec.audio().is_some());
    // Layers are switched by bandwidth; each audio track is a choice of its own.
    for (id, set) in [video.as_slice()].into_iter().chain(audio.chunks(1)).enumerate() {
        let Some(((first, _), _)) = set.first() else { continue };
        let kind = if id == 0 { "video" } else { "audio" };
        let language =
            first.language.as_ref().map(|it| format!(" lang=\"{it}\"")).unwrap_or_default();
        let _ = writeln!(
            out,
            "    <AdaptationSet id=\"{id}\" contentType=\"{kind}\" mimeType=\"{kind}/mp4\"{language} segmentAlignment=\"true\">"
        );
        // Transfer characteristics of ISO/IEC 23091-2.
        let transfer = [(VideoRange::Pq, 16), (VideoRange::Hlg, 18)]
            .into_iter()
            .find(|it| it.0 == first.range);
        if let Some((_, code)) = transfer {
            let scheme = "urn:mpeg:mpegB:cicp:TransferCharacteristics";
            let _ = writeln!(
                out,
                "      <SupplementalProperty schemeIdUri=\"{scheme}\" value=\"{code}\"/>"
            );
        }
        if id <= 1 {
            out.push_str("      <Role schemeIdUri=\"urn:mpeg:dash:role:2011\" value=\"main\"/>\n");
        }
        for ((entry, snapshot), segments) in set {
            write_representation(out, entry, snapshot, period.start, segments);
        }
        out.push_str("    </AdaptationSet>\n");
    }
    out.push_str("  </Period>\n");
}

fn write_representation(
    out: &mut String,
    entry: &Labelled,
    snapshot: &Snapshot,
    start: i64,
    segments: &[&Segment],
) {
    let Some(first) = segments.first() else { return };
    let (name, config) = (&entry.name, &first.init.config);
    let (bandwidth, codecs) = (entry.peak.max(entry.average), config.codec.codecs_string());
    let _ = write!(
        out,
        "      <Representation id=\"{name}\" codecs=\"{codecs}\" bandwidth=\"{bandwidth}\""
    );
    if let Some(size) = config.codec.display_size() {
        let _ = write!(out, " width=\"{}\" height=\"{}\"", size.width, size.height);
    }
    if let Some((hz, channels)) = config.codec.audio() {
        let scheme = "urn:mpeg:dash:23003:3:audio_channel_configuration:2011";
        let _ = write!(
            out,
            " audioSamplingRate=\"{hz}\">\n        <AudioChannelConfiguration schemeIdUri=\"{scheme}\" value=\"{channels}\"/"
        );
    }
    let target = snapshot.target_duration_s.unwrap_or(1);
    let offset = MediaTime::new(start, ClockRate::MICROS).to_rate(config.rate).ticks();
    // A segment is listed, and can be requested, from its first part on.
    let early = (i64::from(target) * 1_000_000 - snapshot.part_target_micros()).max(0) as f64 / 1e6;
    let _ = writeln!(
        out,
        ">\n        <SegmentTemplate timescale=\"{}\" presentationTimeOffset=\"{offset}\" startNumber=\"{}\" \
         initialization=\"{name}/init-{}.mp4\" media=\"{name}/$Number$.m4s\" availabilityTimeOffset=\"{early}\" \
         availabilityTimeComplete=\"false\">\n          <SegmentTimeline>",
        config.rate.hz(),
        first.seq,
        first.init.version,
    );
    let mut usual = i64::from(target) * i64::from(config.rate.hz());
    let mut previous_end = None;
    for segment in segments {
        let Some(time) = segment.start().map(MediaTime::ticks) else { break };
        let so_far: i64 = segment.parts.iter().map(|part| part.duration.ticks()).sum();
        // A growing segment will probably be as long as the one before.
        usual = if segment.is_open() { usual.max(so_far) } else { so_far };
        let _ = match previous_end.replace(time + usual) == Some(time) {
            true => writeln!(out, "            <S d=\"{usual}\"/>"),
            false => writeln!(out, "            <S t=\"{time}\" d=\"{usual}\"/>"),
        };
    }
    out.push_str(
        "          </SegmentTimeline>\n        </SegmentTemplate>\n      </Representation>\n",
    );
}
