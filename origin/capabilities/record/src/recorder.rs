//! Follows a stream's renditions, and spools each segment once it is complete.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

pub(crate) mod backlog;
mod burst;
pub(crate) mod stand_in;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::select_all;
use headwater_hls::packager::snapshot::{Segment as Packaged, SegmentState};
use headwater_hls::packager::{Rendition, Rope, StreamRenditions, Version};
use headwater_live::clock::Clock;
use headwater_media::captions::CaptionTracks;
use headwater_media::fmp4::Samples;
use headwater_media::{BroadcastState, GroupSeq, MediaTime, WallTime};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use self::backlog::{Backlog, Pending};
use self::burst::Burst;
use self::stand_in::StandIn;
use crate::index::{Format, Segment, Track};
use crate::spool::SpoolWriter;

/// How long a recorder that was told to stop waits for a segment that does not grow.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// The segments to record: those that overlap these dates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Span {
    /// The start.
    pub from: WallTime,
    /// The end, once it is known.
    pub until: Option<WallTime>,
}

/// Selects a span's segments from each track in turn, video first. Audio segments begin a little
/// apart from their video, so by its own dates a span could end with video that lacks its audio.
struct Selector {
    span: Span,
    /// The numbers selected so far.
    selected: Vec<GroupSeq>,
    /// The span's first number, if that is known. Later segments count even if the clock is set back.
    first: Option<GroupSeq>,
}

impl Selector {
    fn new(span: Span) -> Self {
        Self { span, selected: Vec::new(), first: None }
    }

    fn select<'a>(&mut self, segments: &'a [Arc<Packaged>]) -> Vec<&'a Packaged> {
        let is_wanted = |it: &&Packaged| {
            let has_begun = it.wall.plus_micros(it.micros()) > self.span.from
                || self.first.is_some_and(|first| it.seq > first);
            self.selected.contains(&it.seq) || has_begun && !self.is_past(it)
        };
        let wanted: Vec<_> = segments.iter().map(Arc::as_ref).filter(is_wanted).collect();
        self.selected.extend(wanted.iter().map(|it| it.seq));
        wanted
    }

    /// Whether `segment` comes after the span's last.
    fn is_past(&self, segment: &Packaged) -> bool {
        self.span.until.is_some_and(|until| segment.wall >= until)
            && !self.selected.contains(&segment.seq)
    }
}

/// Records until the span or the broadcast ends.
pub async fn record(stream: &StreamRenditions, writer: &SpoolWriter, span: watch::Receiver<Span>) {
    let mut backlog = Backlog::new(watch::Sender::default().subscribe());
    record_through(stream, writer, span, &mut backlog).await;
}

/// Like [`record`]. The segments that must wait stay in `backlog`.
pub(crate) async fn record_through(
    stream: &StreamRenditions,
    writer: &SpoolWriter,
    span: watch::Receiver<Span>,
    backlog: &mut Backlog,
) {
    let mut bursts = Bursts::new();
    follow(stream, writer, span, (backlog, &mut bursts)).await;
    for burst in bursts.values_mut() {
        queue(burst.take(), backlog, writer);
    }
    backlog.flush(writer).await;
}

type Bursts = BTreeMap<Track, Burst>;

async fn follow(
    stream: &StreamRenditions,
    writer: &SpoolWriter,
    mut span: watch::Receiver<Span>,
    (backlog, bursts): (&mut Backlog, &mut Bursts),
) {
    let (clock, mut first) = (Clock::start(), None::<(WallTime, GroupSeq)>);
    let (mut stand_in, mut spooled) =
        (StandIn::default(), BTreeMap::<Track, (GroupSeq, Instant)>::new());
    // Where the tracks that are waited for have got to, and when that last changed.
    let (mut progress, mut progressed) = (Vec::new(), Instant::now());
    loop {
        let mut selector = Selector::new(*span.borrow_and_update());
        first.take_if(|(from, _)| *from != selector.span.from);
        selector.first = first.map(|(_, seq)| seq);
        let (mut changes, mut awaited) = (vec![stream.changes()], Vec::new());
        let has_ended = stream.broadcast().state() == BroadcastState::Ended;
        stream.broadcast().note_use();
        stand_in.request(
            stream,
            spooled.get(&Track::VIDEO).map_or(Duration::MAX, |(_, at)| at.elapsed()),
        );
        for (track, renditions) in tracks(stream, &stand_in) {
            changes.extend(renditions.iter().map(|rendition| rendition.changes()));
            let versions: Vec<_> = renditions.iter().map(|rendition| rendition.version()).collect();
            let mut segments = BTreeMap::new();
            for (rendition, version) in renditions.iter().zip(&versions) {
                for segment in selector.select(&version.snapshot().segments) {
                    if !segment.is_gap() {
                        segments.entry(segment.seq).or_insert(Found {
                            rendition,
                            version,
                            segment,
                        });
                    }
                }
            }
            for (seq, found) in segments {
                let is_new = spooled.get(&track).is_none_or(|(last, _)| *last < seq);
                if is_new && matches!(found.segment.state, SegmentState::Complete(_)) {
                    spooled.insert(track, (seq, Instant::now()));
                    first.get_or_insert((selector.span.from, seq));
                    let latest_end = found.next_date().unwrap_or_else(|| clock.now());
                    if let Some(pending) = pending(stream, track, found) {
                        let burst = bursts.entry(track).or_default();
                        queue(burst.push(pending, latest_end), backlog, writer);
                    }
                }
            }
            let newest = versions
                .iter()
                .filter_map(|it| it.snapshot().segments.last())
                .max_by_key(|it| it.seq);
            if !versions.iter().all(|it| it.snapshot().ended)
                && !newest.is_some_and(|it| selector.is_past(it))
            {
                awaited.push(newest.map(|it| (it.seq, it.parts.len())));
            }
        }
        if backlog.write(writer).await {
            continue;
        }
        let is_stopping = selector.span.until.is_some() || has_ended;
        if !is_stopping || awaited != progress {
            (progress, progressed) = (awaited, Instant::now());
        }
        if is_stopping && (progress.is_empty() || progressed.elapsed() >= STALL_TIMEOUT) {
            return;
        }
        // A closed channel means the same as a change: the broadcast is over.
        let changed = select_all(changes.iter_mut().map(|it| Box::pin(it.changed())));
        tokio::select! {
            _ = changed => {}
            changed = span.changed() => if changed.is_err() { return },
            () = sleep_until(progressed + STALL_TIMEOUT) => {}
        }
    }
}

/// The tracks to record, video first, each with the renditions that may have its segments.
fn tracks(stream: &StreamRenditions, stand_in: &StandIn) -> Vec<(Track, Vec<Arc<Rendition>>)> {
    let audio = |rendition: &Arc<Rendition>| {
        let track =
            Track::parse(rendition.name().as_str()).filter(|track| *track != Track::VIDEO)?;
        Some((track, vec![Arc::clone(rendition)]))
    };
    let mut tracks = vec![(Track::VIDEO, stand_in.renditions(stream))];
    tracks.extend(stream.list().iter().filter_map(audio));
    tracks
}

/// A segment, and where it is.
struct Found<'a> {
    rendition: &'a Rendition,
    version: &'a Version,
    segment: &'a Packaged,
}

impl Found<'_> {
    /// When the segment after it begins, if that has begun.
    fn next_date(&self) -> Option<WallTime> {
        let segments = &self.version.snapshot().segments;
        segments.iter().find(|next| next.seq > self.segment.seq).map(|next| next.wall)
    }
}

fn queue(segments: Vec<Pending>, backlog: &mut Backlog, writer: &SpoolWriter) {
    for pending in segments {
        if !backlog.push(pending) {
            writer.lose(backlog::NO_ROOM);
        }
    }
}

fn pending(stream: &StreamRenditions, track: Track, found: Found<'_>) -> Option<Pending> {
    let Found { rendition, version, segment: packaged } = found;
    let (config, start) = (&packaged.init.config, packaged.start()?);
    let size = config.codec.display_size().map(|size| (size.width, size.height));
    let language = stream.broadcast().track(rendition.name()).and_then(|track| track.language());
    let captions = CaptionTracks::of(stream.broadcast());
    let format = Format {
        captions: (!captions.is_empty()).then(|| captions.into()),
        track: track.kind(),
        number: track.number(),
        language: language.map(|language| language.to_string()),
        // Each rendition counts its own versions.
        init: match rendition.name().as_str() == track.to_string() {
            true => packaged.init.version.0,
            false => crc32fast::hash(&packaged.init.data.to_bytes()),
        },
        rate: config.rate.hz(),
        codecs: config.codec.codecs_string(),
        shape: size
            .or(config.codec.audio().map(|(rate, channels)| (rate, channels.into())))
            .unwrap_or_default(),
        keys: version.keys().of(packaged.seq).map(|key| key.playlist_tags()).unwrap_or_default(),
    };
    let first_shown = packaged
        .parts
        .first()
        .and_then(|part| Samples::parse(&part.data.to_bytes())?.shown().next());
    let segment = Segment {
        seq: packaged.seq.0,
        discontinuity: packaged.discontinuity.0,
        date: packaged.wall.micros(),
        start: start.micros(),
        lead: first_shown
            .map_or(0, |ticks| MediaTime::new(ticks, config.rate).micros() - start.micros()),
        duration: packaged.micros(),
        bytes: packaged.bytes(),
        independent: packaged.parts.first().is_some_and(|part| part.independent),
    };
    let data = Rope::concat(
        [&packaged.init.data].into_iter().chain(packaged.parts.iter().map(|part| &part.data)),
    );
    Some(Pending { format, segment, data })
}

#[cfg(test)]
mod tests {
    use headwater_hls::packager::snapshot::Init;
    use headwater_media::codec::opus::OpusConfig;
    use headwater_media::{
        ClockRate, Codec, ConfigVersion, DiscontinuitySeq, MediaDuration, PartPlan, TrackConfig,
    };

    use super::*;

    const SECOND: i64 = 1_000_000;

    /// Six segments of a second, the first of which begins at `offset`.
    fn track(offset: i64) -> Vec<Arc<Packaged>> {
        let (version, rate) = (ConfigVersion(0), ClockRate::OPUS);
        let codec = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
        let parts = PartPlan::for_cadence(960, 1, rate, Duration::from_millis(200));
        let config = Arc::new(TrackConfig { version, codec, rate, parts });
        let init = Arc::new(Init { version, data: Rope::default(), config });
        let segment = |seq: u64| Packaged {
            seq: GroupSeq(seq),
            discontinuity: DiscontinuitySeq(0),
            wall: WallTime(seq as i64 * SECOND + offset),
            expected_frames: None,
            init: Arc::clone(&init),
            state: SegmentState::Complete(MediaDuration::new(48_000, rate)),
            parts: Vec::new(),
        };
        (0..6).map(segment).map(Arc::new).collect()
    }

    fn numbers(segments: Vec<&Packaged>) -> Vec<u64> {
        segments.iter().map(|it| it.seq.0).collect()
    }

    #[test]
    fn video_gets_its_audio_wherever_a_span_begins_and_ends() {
        for offset in [-40_000, 0, 40_000] {
            for shift in (0..SECOND).step_by(10_000) {
                let (from, until) = (WallTime(SECOND + shift), WallTime(3 * SECOND + shift));
                let mut selector = Selector::new(Span { from, until: Some(until) });
                let video = numbers(selector.select(&track(0)));
                let audio = numbers(selector.select(&track(offset)));
                assert_eq!(video, if shift == 0 { &[1, 2][..] } else { &[1, 2, 3] });
                assert!(video.iter().all(|seq| audio.contains(seq)), "{offset} {shift}: {audio:?}");
            }
        }
    }

    #[test]
    fn a_recording_goes_on_when_the_clock_is_set_back() {
        let span = Span { from: WallTime(3_600 * SECOND), until: None };
        let mut selector = Selector { first: Some(GroupSeq(2)), ..Selector::new(span) };
        assert_eq!(numbers(selector.select(&track(0))), [3, 4, 5]);
    }

    #[test]
    fn the_audio_of_the_last_video_is_waited_for() {
        let until = Some(WallTime(3 * SECOND + 10_000));
        let (mut selector, audio) =
            (Selector::new(Span { from: WallTime(0), until }), track(40_000));
        selector.select(&track(0));
        assert!(!selector.is_past(&audio[3]) && selector.is_past(&audio[4]));
    }
}
