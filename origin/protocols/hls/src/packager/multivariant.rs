//! Renders the multivariant playlist: one variant per video resolution and audio codec.
//!
//! Players pick the first variant they support, so AAC precedes Opus. They switch variants by
//! bandwidth, so additional cameras, which show other content, are not listed.

use std::fmt::Write as _;
use std::ops::Deref;

use headwater_media::codec::VideoRange;
use headwater_media::{Broadcast, Codec, Language, PlannedRendition, Track, TrackName};

use super::snapshot::Snapshot;

/// `[hls] audio`: the codecs in which audio is offered, regardless of the published codec.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum AudioChoice {
    /// Opus only: better at low bitrates, but not supported by every player.
    Opus,
    /// AAC only, which every player supports.
    #[default]
    Aac,
    /// Each video rendition once with AAC and once with Opus. Fails in players that cannot switch
    /// codecs, such as Chromium's native player.
    Both,
}

impl AudioChoice {
    /// Whether audio of `codec` is listed.
    #[must_use]
    pub fn lists(self, codec: &Codec) -> bool {
        match codec {
            Codec::Aac(_) => self != Self::Opus,
            Codec::Opus(_) => self != Self::Aac,
            _ => false,
        }
    }
}

/// A rendition's attributes in the multivariant playlist.
#[derive(Clone, Debug)]
pub struct Entry {
    /// The track name.
    pub name: TrackName,
    /// The codec.
    pub codec: Codec,
    /// `BANDWIDTH`, in bits per second.
    pub peak: u64,
    /// `AVERAGE-BANDWIDTH`, in bits per second.
    pub average: u64,
    /// Frames per second.
    pub frame_rate: Option<f64>,
}

/// An [`Entry`] with the attributes that come from its track's labels.
#[derive(Clone, Debug)]
pub(crate) struct Labelled {
    entry: Entry,
    /// `LANGUAGE`, for audio.
    pub(super) language: Option<Language>,
    /// `VIDEO-RANGE`.
    pub(super) range: VideoRange,
}

/// Bitrate assumed for video until it is measured, in bits per second.
const VIDEO_FLOOR: u64 = 100_000;
/// The same for audio.
const AUDIO_FLOOR: u64 = 16_000;
/// The peak bitrate of a transcoded segment, against the encoder's target.
const PLANNED_PEAK_PERCENT: u64 = 115;

impl Entry {
    /// Describes a rendition. `None` before its first group, or if HLS cannot carry its codec.
    #[must_use]
    pub fn of(name: &TrackName, snapshot: &Snapshot) -> Option<Self> {
        if snapshot.unsupported.is_some() || !snapshot.is_ready() {
            return None;
        }
        let config = snapshot.config.as_ref()?;
        let codec = config.codec.clone();
        let floor = if codec.audio().is_some() { AUDIO_FLOOR } else { VIDEO_FLOOR };
        let declared = codec.frame_rate().filter(|rate| rate.den > 0);
        let declared = declared.map(|rate| f64::from(rate.num) / f64::from(rate.den));
        let planned = f64::from(config.rate.hz()) / f64::from(config.parts.frame_ticks.max(1));
        Some(Self {
            name: name.clone(),
            peak: snapshot.rates.peak(floor),
            average: snapshot.rates.average(floor),
            frame_rate: snapshot.rates.frame_rate().or(declared).or(Some(planned)),
            codec,
        })
    }

    /// Describes a rendition that is not being transcoded yet.
    pub(crate) fn planned(plan: &PlannedRendition) -> Self {
        let average = u64::from(plan.bitrate);
        let peak = average * PLANNED_PEAK_PERCENT / 100;
        Self { name: plan.name.clone(), codec: plan.codec(), peak, average, frame_rate: None }
    }
}

impl Labelled {
    /// Adds the labels of the entry's track, or of the source track of transcoded audio.
    pub(crate) fn new(entry: Entry, broadcast: &Broadcast) -> Self {
        let track = broadcast.track(&entry.name);
        let source = TrackName::parse(base_name(&entry, entry.codec.name())).ok();
        let source = source.and_then(|name| broadcast.track(&name));
        let language = [&track, &source].into_iter().flatten().find_map(Track::language);
        let range = track.map_or_else(|| entry.codec.range(), |track| track.range());
        Self { entry, language, range }
    }

    /// A copy with an earlier codec of the rendition.
    pub(super) fn with_codec(&self, codec: Codec) -> Self {
        Self { entry: Entry { codec, ..self.entry.clone() }, ..self.clone() }
    }

    pub(super) fn without_labels(entry: Entry) -> Self {
        Self { language: None, range: entry.codec.range(), entry }
    }
}

impl Deref for Labelled {
    type Target = Entry;

    fn deref(&self) -> &Entry {
        &self.entry
    }
}

/// Renders the multivariant playlist; `None` if there is nothing to list.
#[must_use]
pub fn render(entries: &[Entry], audio: AudioChoice) -> Option<String> {
    let entries: Vec<_> = entries.iter().cloned().map(Labelled::without_labels).collect();
    render_labelled(&entries, audio, false)
}

/// Like [`render`], with languages and video ranges from the tracks' labels.
pub(crate) fn render_labelled(
    entries: &[Labelled],
    choice: AudioChoice,
    no_captions: bool,
) -> Option<String> {
    let (video, groups) = select(entries, choice);
    let mut out = String::from("#EXTM3U\n#EXT-X-VERSION:9\n");
    if video.is_empty() {
        // Players switch variants by bandwidth, so other languages must not be variants.
        for entry in groups.iter().filter_map(|(_, members)| members.first()) {
            variant(&mut out, entry, None, None, false);
        }
        return (!groups.is_empty()).then_some(out);
    }
    for (group, members) in &groups {
        for (at, entry) in members.iter().enumerate() {
            media(&mut out, group, entry, at == 0);
        }
    }
    // All variants declare the highest frame rate. hls.js never switches up to a lower frame rate,
    // even if the difference is one frame dropped during measurement.
    let rate = video.iter().filter_map(|entry| entry.frame_rate).reduce(f64::max);
    for entry in &video {
        if groups.is_empty() {
            variant(&mut out, entry, rate, None, no_captions);
        }
        for group in &groups {
            variant(&mut out, entry, rate, Some(group), no_captions);
        }
    }
    Some(out)
}

/// The main camera's layers, and the audio to offer.
pub(super) fn select(
    entries: &[Labelled],
    choice: AudioChoice,
) -> (Vec<&Labelled>, Vec<Group<'_>>) {
    let (audio, mut video): (Vec<_>, Vec<_>) =
        entries.iter().partition(|e| e.codec.audio().is_some());
    let chosen: Vec<_> = audio.iter().copied().filter(|e| choice.lists(&e.codec)).collect();
    // If the configured codec is unavailable (no transcode), list the audio that exists.
    let audio = if chosen.is_empty() { audio } else { chosen };
    let main_camera = video.first().map(|main| main.name.source_name());
    video.retain(|entry| Some(entry.name.source_name()) == main_camera);
    (video, groups(&audio))
}

pub(super) type Group<'a> = (&'static str, Vec<&'a Labelled>);

/// Groups audio renditions by codec, AAC first. All groups must have the same members (RFC 8216
/// §4.3.4.1.1), so Opus, which fewer players support, is omitted if a language exists only as AAC.
fn groups<'a>(audio: &[&'a Labelled]) -> Vec<Group<'a>> {
    let of = |codec: &'static str| {
        let mut members: Vec<&Labelled> = Vec::new();
        for entry in audio.iter().copied().filter(|entry| entry.codec.name() == codec) {
            // After a publisher changes codec, the source and an earlier transcode share a codec.
            // Prefer the source, which has the shorter name.
            match members
                .iter_mut()
                .find(|known| base_name(known, codec) == base_name(entry, codec))
            {
                Some(known) if known.name.as_str().len() > entry.name.as_str().len() => {
                    *known = entry
                }
                Some(_) => {}
                None => members.push(entry),
            }
        }
        (codec, members)
    };
    let (aac, opus) = (of("aac"), of("opus"));
    let lacks = opus.1.len() < aac.1.len();
    let listed = [Some(aac), (!lacks).then_some(opus)];
    listed.into_iter().flatten().filter(|(_, members)| !members.is_empty()).collect()
}

/// The track name without its codec suffix.
fn base_name<'a>(entry: &'a Entry, codec: &str) -> &'a str {
    let full = entry.name.as_str();
    full.strip_suffix(codec).and_then(|it| it.strip_suffix('-')).unwrap_or(full)
}

fn media(out: &mut String, group: &str, entry: &Labelled, default: bool) {
    let yes = if default { "YES" } else { "NO" };
    // The same content has the same `NAME` in every group (RFC 8216 §4.3.4.1.1).
    let name = base_name(entry, group);
    let _ = write!(
        out,
        "#EXT-X-MEDIA:TYPE=AUDIO,GROUP-ID=\"{group}\",NAME=\"{name}\",DEFAULT={yes},AUTOSELECT=YES"
    );
    if let Some(language) = &entry.language {
        let _ = write!(out, ",LANGUAGE=\"{language}\"");
    }
    if let Some((_, channels)) = entry.codec.audio() {
        let _ = write!(out, ",CHANNELS=\"{channels}\"");
    }
    let _ = writeln!(out, ",URI=\"-/{}/index.m3u8\"", entry.name);
}

fn variant(
    out: &mut String,
    entry: &Labelled,
    rate: Option<f64>,
    group: Option<&Group<'_>>,
    no_captions: bool,
) {
    let members = || group.iter().flat_map(|(_, members)| members);
    let peak = entry.peak + members().map(|member| member.peak).max().unwrap_or(0);
    let average = entry.average + members().map(|member| member.average).max().unwrap_or(0);
    let mut codecs = entry.codec.codecs_string();
    let mut audio: Vec<String> = members().map(|member| member.codec.codecs_string()).collect();
    audio.sort();
    audio.dedup();
    for codec in audio {
        codecs.push(',');
        codecs.push_str(&codec);
    }
    let _ = write!(
        out,
        "#EXT-X-STREAM-INF:BANDWIDTH={},AVERAGE-BANDWIDTH={average},CODECS=\"{codecs}\"",
        peak.max(average)
    );
    if let Some(size) = entry.codec.display_size() {
        let _ = write!(out, ",RESOLUTION={}x{}", size.width, size.height);
        if let Some(rate) = rate {
            let _ = write!(out, ",FRAME-RATE={rate:.3}");
        }
    }
    // Without it, Apple's players assume SDR and reject HDR video.
    if let Some(range) = entry.range.hls_name() {
        let _ = write!(out, ",VIDEO-RANGE={range}");
    }
    if let Some((group, _)) = group {
        let _ = write!(out, ",AUDIO=\"{group}\"");
    }
    if no_captions {
        out.push_str(",CLOSED-CAPTIONS=NONE");
    }
    let _ = writeln!(out, "\n-/{}/index.m3u8", entry.name);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packager::tests::rig::{aac, opus, vp9};

    fn entry(name: &str, codec: Codec) -> Entry {
        let name = TrackName::parse(name).unwrap();
        Entry { name, codec, peak: 1_000, average: 900, frame_rate: Some(30.0) }
    }

    #[test]
    fn only_the_main_cameras_layers_are_variants() {
        let videos = ["video", "video-360p", "video-2", "video-2-360p"].map(|it| entry(it, vp9()));
        let entries: Vec<_> = videos.into_iter().chain([entry("audio", opus())]).collect();
        let text = render(&entries, AudioChoice::Both).unwrap();
        let addresses: Vec<_> = text.lines().filter(|line| !line.starts_with('#')).collect();
        assert_eq!(addresses, ["-/video/index.m3u8", "-/video-360p/index.m3u8"], "{text}");
    }

    /// The `GROUP-ID` and `NAME` of each audio rendition listed for `tracks`.
    fn audio(tracks: &[&str]) -> Vec<String> {
        let codec = |name: &str| if name.ends_with("aac") { aac() } else { opus() };
        let mut entries: Vec<_> = tracks.iter().map(|name| entry(name, codec(name))).collect();
        entries.push(entry("video", vp9()));
        let text = render(&entries, AudioChoice::Both).unwrap();
        let lines = text.lines().filter(|line| line.starts_with("#EXT-X-MEDIA"));
        let value =
            |line: &str, key: &str| line.split(key).nth(1)?.split('"').nth(1).map(str::to_owned);
        lines
            .map(|line| {
                [value(line, "GROUP-ID"), value(line, ",NAME")].map(Option::unwrap).join(" ")
            })
            .collect()
    }

    #[test]
    fn audio_renditions_list_their_language() {
        let mut entries =
            [entry("audio-aac", aac()), entry("video", vp9())].map(Labelled::without_labels);
        entries[0].language = Language::parse("eng");
        let text = render_labelled(&entries, AudioChoice::Aac, false).unwrap();
        assert!(
            text.contains("NAME=\"audio\",DEFAULT=YES,AUTOSELECT=YES,LANGUAGE=\"en\""),
            "{text}"
        );
    }

    #[test]
    fn both_codecs_are_listed_where_both_have_every_language_and_else_aac() {
        assert_eq!(audio(&["audio", "audio-aac"]), ["aac audio", "opus audio"]);
        // The publisher's Opus, and the transcode of the AAC that it sent earlier.
        assert_eq!(audio(&["audio", "audio-aac", "audio-opus"]), ["aac audio", "opus audio"]);
        let both = ["aac audio", "opus audio", "opus audio-2"];
        assert_eq!(
            audio(&["audio", "audio-2", "audio-aac"]),
            both,
            "players without Opus still get audio"
        );
        let languages = ["aac audio", "aac audio-2"];
        assert_eq!(audio(&["audio-aac", "audio-2-aac", "audio-opus"]), languages);
    }
}
