//! Renders the low-latency DASH manifest (ISO/IEC 23009-1) over the segments that HLS lists.
//!
//! Every value comes from a name, a number or a codec string, so nothing needs escaping.

use std::fmt::Write as _;

use headwater_media::captions::{CaptionTracks, Channel};
use headwater_media::codec::VideoRange;
use headwater_media::fmp4::emsg;
use headwater_media::{
    AdBreak, ClockRate, ConfigVersion, Language, MediaTime, PlannedRendition, WallTime,
};

use super::ad_breaks::write_events;
use super::multivariant::{AudioChoice, Entry, Labelled, select};
use super::periods::{Period, Periods, with_media};
use super::protection::Key;
use super::snapshot::{Segment, Snapshot};
use super::subtitles::SEPARATOR;

/// How often players fetch the manifest. They learn of a new segment this late.
pub(crate) const UPDATE_MICROS: i64 = 1_000_000;
/// A rendition that is not being transcoded is listed from this far behind the live edge.
pub(crate) const PROMISED_MICROS: i64 = 3_500_000;
/// The latency to ask for: an update, its delays, and a few parts.
const LATENCY_MICROS: i64 = 2_400_000;
const LATENCY_PARTS: i64 = 3;
/// Above the ids of all sets of video and audio.
const FIRST_TEXT_SET: usize = 100;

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
    pub(crate) key: Option<&'a Key>,
    pub(crate) ad_breaks: &'a [AdBreak],
    /// See [`headwater_media::Broadcast::display_offset`].
    pub(crate) display_offset: i64,
    pub(crate) captions: &'a CaptionTracks,
}

/// `None` while there is no segment.
pub(crate) fn render(
    renditions: &[(&Labelled, &Snapshot)],
    ladder: &[Rung<'_>],
    known: &mut Periods,
    request: &Request<'_>,
) -> Option<String> {
    let snapshots: Vec<_> = renditions.iter().map(|(_, snapshot)| *snapshot).collect();
    let (zero, periods) = known.split(&snapshots)?;
    let (zero, live) = (zero.to_rfc3339_millis(), periods.last()?);
    let newest = live.segments.iter().filter_map(|segments| segments.last());
    let edge = newest.filter_map(|it| Some(it.start()?.micros() + it.micros())).max()? + live.shift;
    let target = snapshots.iter().filter_map(|it| it.target_duration_s).max()?;
    let part = snapshots.iter().map(|it| it.part_target_micros()).max()?;
    let latency = LATENCY_MICROS + LATENCY_PARTS * part;
    // Shaka starts a segment less than this behind the live edge. At a switch it loads the newest
    // segment again, which must not be the one that is playing.
    let delay = latency + if ladder.is_empty() { 0 } else { i64::from(target) * 1_000_000 };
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
        period_of(delay),
    );
    if request.has_pass {
        let _ = writeln!(out, "  <Location>/dash/{folder}manifest.mpd</Location>");
    }
    let _ = writeln!(
        out,
        "  <ServiceDescription id=\"0\">\n    <Latency target=\"{}\" referenceId=\"0\"/>\n    \
         <PlaybackRate min=\"0.96\" max=\"1.04\"/>\n  </ServiceDescription>",
        latency / 1_000
    );
    let date_of = |period: &Period<'_>| period.date.0 - request.display_offset;
    // Otherwise dash.js asks a third party for the time.
    let timing =
        format!("<UTCTiming schemeIdUri=\"urn:mpeg:dash:utc:direct:2014\" value=\"{now}\"/>");
    let protection = request.key.map(Key::manifest_elements).unwrap_or_default();
    for (at, period) in periods.iter().enumerate() {
        let end = periods.get(at + 1).map(date_of);
        let _ = writeln!(
            out,
            "  <Period id=\"{}\" start=\"{}\">",
            period.id,
            period_of(period.start + period.shift)
        );
        write_events(&mut out, request.ad_breaks, date_of(period)..end.unwrap_or(i64::MAX));
        let all = representations((period, end.is_none()), renditions, ladder);
        write_sets(&mut out, period, &all, (&protection, &timing, &request.captions.channels));
        if let Some(carrier) = all.first() {
            write_subtitles(&mut out, carrier, &request.captions.languages, period.start);
        }
        out.push_str("  </Period>\n");
    }
    let _ = writeln!(out, "  {timing}\n</MPD>");
    Some(out)
}

/// Microseconds as an XML duration.
fn period_of(micros: i64) -> String {
    format!("PT{}S", micros as f64 / 1e6)
}

/// A rendition within a period.
struct Representation<'a> {
    entry: Labelled,
    /// That of its init section.
    version: ConfigVersion,
    /// For a transcoded rendition, these are its source's.
    snapshot: &'a Snapshot,
    segments: &'a [&'a Segment],
}

/// A transcoded rendition.
pub(crate) struct Rung<'a> {
    pub(crate) plan: &'a PlannedRendition,
    /// What it has so far, also from earlier runs.
    pub(crate) snapshot: Option<&'a Snapshot>,
    pub(crate) is_running: bool,
}

impl Rung<'_> {
    /// Its part of a period in which its source has `segments`: the newest run of segments that it has
    /// and, at the live edge, those that it will have when a player asks for them.
    fn representation<'a>(
        &self,
        snapshot: &'a Snapshot,
        segments: &'a [&'a Segment],
        is_live: bool,
    ) -> Option<Representation<'a>> {
        let (first, last) = (segments.first()?, segments.last()?);
        let own = self.snapshot.into_iter().flat_map(|own| with_media(own.listed()));
        let own: Vec<_> = own.filter(|it| (first.seq..=last.seq).contains(&it.seq)).collect();
        let run = &own
            [own.windows(2).rposition(|pair| !pair[1].follows(pair[0])).map_or(0, |at| at + 1)..];
        let from = |seq| &segments[segments.partition_point(|it| it.seq < seq)..];
        let entry = Labelled::without_labels(Entry::planned(self.plan));
        // The plan changes shortly before the next period can be listed.
        if is_live && u64::from(self.plan.version.0) <= last.seq.0 {
            let promised_from = last.start()?.micros() + last.micros() - PROMISED_MICROS;
            let promised = segments
                .iter()
                .rfind(|it| it.start().is_some_and(|at| at.micros() <= promised_from));
            let oldest = run.first().filter(|_| self.is_running).or(promised).unwrap_or(first);
            return Some(Representation {
                entry,
                version: self.plan.version,
                snapshot,
                segments: from(oldest.seq),
            });
        }
        let oldest = run.first()?;
        let segments = from(oldest.seq).get(..run.len())?;
        let entry = entry.with_codec(oldest.init.config.codec.clone());
        Some(Representation { entry, version: oldest.init.version, snapshot, segments })
    }
}

/// A period's representations: the renditions that have segments in it, and the ladder of `video`.
fn representations<'a>(
    (period, is_live): (&'a Period<'a>, bool),
    renditions: &[(&Labelled, &'a Snapshot)],
    ladder: &[Rung<'_>],
) -> Vec<Representation<'a>> {
    let mut all = Vec::new();
    for ((entry, snapshot), segments) in renditions.iter().zip(&period.segments) {
        let Some(first) = segments.first() else { continue };
        let own = entry.with_codec(first.init.config.codec.clone());
        all.push(Representation { entry: own, version: first.init.version, snapshot, segments });
        if entry.name.as_str() == "video" {
            all.extend(
                ladder.iter().filter_map(|rung| rung.representation(snapshot, segments, is_live)),
            );
        }
    }
    all
}

fn write_sets(
    out: &mut String,
    period: &Period<'_>,
    all: &[Representation<'_>],
    (protection, timing, channels): (&str, &str, &[Channel]),
) {
    let (audio, video): (Vec<_>, Vec<_>) =
        all.iter().partition(|it| it.entry.codec.audio().is_some());
    // Layers of one codec are switched by bandwidth; each audio track is a choice of its own.
    let codec = video.first().map(|first| first.entry.codec.name());
    let (video, ladder): (Vec<_>, Vec<_>) =
        video.into_iter().partition(|it| Some(it.entry.codec.name()) == codec);
    let sets = [video.as_slice()].into_iter().chain(audio.chunks(1)).chain([ladder.as_slice()]);
    for (id, set) in sets.enumerate() {
        let Some(first) = set.first().map(|first| &first.entry) else { continue };
        let kind = if first.codec.audio().is_some() { "audio" } else { "video" };
        let language =
            first.language.as_ref().map(|it| format!(" lang=\"{it}\"")).unwrap_or_default();
        let _ = writeln!(
            out,
            "    <AdaptationSet id=\"{id}\" contentType=\"{kind}\" mimeType=\"{kind}/mp4\"{language} segmentAlignment=\"true\">"
        );
        out.push_str(protection);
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
        for (scheme, value) in [emsg::ID3, emsg::KLV] {
            let _ = writeln!(
                out,
                "      <InbandEventStream schemeIdUri=\"{scheme}\" value=\"{value}\"/>"
            );
        }
        write_reference_time(out, period, set[0], timing);
        if kind == "video" {
            write_channels(out, channels);
        }
        if id <= 1 || kind == "video" {
            out.push_str("      <Role schemeIdUri=\"urn:mpeg:dash:role:2011\" value=\"main\"/>\n");
        }
        for representation in set {
            write_representation(out, representation, period.start);
        }
        out.push_str("    </AdaptationSet>\n");
    }
}

/// Dates the period's start, from which players measure their latency. The element repeats the manifest's
/// `timing`.
fn write_reference_time(
    out: &mut String,
    period: &Period<'_>,
    of: &Representation<'_>,
    timing: &str,
) {
    let Some(first) = of.segments.first() else { return };
    let time = MediaTime::new(period.start, ClockRate::MICROS).to_rate(first.init.config.rate);
    let _ = writeln!(
        out,
        "      <ProducerReferenceTime id=\"0\" type=\"encoder\" wallClockTime=\"{}\" \
         presentationTime=\"{}\">{timing}</ProducerReferenceTime>",
        period.date.to_rfc3339_millis(),
        time.ticks(),
    );
}

/// Declares closed captions (SCTE 214-1 §7.2).
fn write_channels(out: &mut String, channels: &[Channel]) {
    let (mut line_21, mut services) = (Vec::new(), Vec::new());
    for Channel { id, language } in channels {
        let letters = language
            .as_deref()
            .and_then(|tag| Language::parse(tag)?.three_letters())
            .unwrap_or(*b"und");
        let language = String::from_utf8_lossy(&letters);
        match id.strip_prefix("SERVICE") {
            Some(number) => services.push(format!("{number}=lang:{language}")),
            None => line_21.push(format!("{id}={language}")),
        }
    }
    for (standard, values) in [(608, line_21), (708, services)] {
        if !values.is_empty() {
            let _ = writeln!(
                out,
                "      <Accessibility schemeIdUri=\"urn:scte:dash:cc:cea-{standard}:2015\" value=\"{}\"/>",
                values.join(";")
            );
        }
    }
}

/// A set of WebVTT for each language, with the segments of `carrier`.
fn write_subtitles(
    out: &mut String,
    carrier: &Representation<'_>,
    languages: &[String],
    start: i64,
) {
    for (id, language) in (FIRST_TEXT_SET..).zip(languages) {
        let name = format!("{}{SEPARATOR}{language}", carrier.entry.name);
        let _ = writeln!(
            out,
            "    <AdaptationSet id=\"{id}\" contentType=\"text\" mimeType=\"text/vtt\" lang=\"{language}\">\n      \
             <Role schemeIdUri=\"urn:mpeg:dash:role:2011\" value=\"caption\"/>\n      \
             <Representation id=\"{name}\" bandwidth=\"1000\">"
        );
        write_template(out, carrier, &format!("media=\"{name}/$Number$.vtt\""), start);
        out.push_str("      </Representation>\n    </AdaptationSet>\n");
    }
}

fn write_representation(out: &mut String, representation: &Representation<'_>, start: i64) {
    let Representation { entry, version, snapshot, segments } = representation;
    let Some(first) = segments.first() else { return };
    let (name, config) = (&entry.name, &first.init.config);
    let (bandwidth, codecs) = (entry.peak.max(entry.average), entry.codec.codecs_string());
    let _ = write!(
        out,
        "      <Representation id=\"{name}\" codecs=\"{codecs}\" bandwidth=\"{bandwidth}\""
    );
    if let Some(size) = entry.codec.display_size() {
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
    // A segment is listed, and can be requested, from its first part on.
    let early = (i64::from(target) * 1_000_000 - snapshot.part_target_micros()).max(0) as f64 / 1e6;
    let files = format!(
        "initialization=\"{name}/init-{version}.mp4\" media=\"{name}/$Number$.m4s\" \
         availabilityTimeOffset=\"{early}\" availabilityTimeComplete=\"false\""
    );
    out.push_str(">\n");
    write_template(out, representation, &files, start);
    out.push_str("      </Representation>\n");
}

/// `files` are the attributes that name the segments.
fn write_template(out: &mut String, representation: &Representation<'_>, files: &str, start: i64) {
    let Representation { snapshot, segments, .. } = representation;
    let Some(first) = segments.first() else { return };
    let (config, target) = (&first.init.config, snapshot.target_duration_s.unwrap_or(1));
    let offset = MediaTime::new(start, ClockRate::MICROS).to_rate(config.rate).ticks();
    let _ = writeln!(
        out,
        "        <SegmentTemplate timescale=\"{}\" presentationTimeOffset=\"{offset}\" startNumber=\"{}\" \
         {files}>\n          <SegmentTimeline>",
        config.rate.hz(),
        first.seq,
    );
    let mut usual = i64::from(target) * i64::from(config.rate.hz());
    let mut previous_end = None;
    for segment in *segments {
        let Some(time) = segment.start().map(MediaTime::ticks) else { break };
        let so_far: i64 = segment.parts.iter().map(|part| part.duration.ticks()).sum();
        // A growing segment will probably be as long as the one before.
        usual = if segment.is_open() { usual.max(so_far) } else { so_far };
        let _ = match previous_end.replace(time + usual) == Some(time) {
            true => writeln!(out, "            <S d=\"{usual}\"/>"),
            false => writeln!(out, "            <S t=\"{time}\" d=\"{usual}\"/>"),
        };
    }
    out.push_str("          </SegmentTimeline>\n        </SegmentTemplate>\n");
}
