//! Plays an HLS source into its stream: the variant and its alternate audio, at the pace of their
//! timestamps.

use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use futures_util::future::{join_all, try_join_all};
use headwater_live::clock::Clock;
use headwater_live::ingest::{PushError, TrackId};
use headwater_media::codec::FrameStamp;
use headwater_media::ts::Event;
use headwater_media::{ClockRate, Labels, Language, MediaDuration, MediaKind};
use headwater_srt::ts::TsIngest;
use headwater_transcode::audio::aac_recoder;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use url::Url;

use super::client::Client;
use super::follower::{Beginning, Follower, Segment};
use super::playlist::{AUDIO_MAX, Playlist};
use super::segment::{Declared, Payload, TIME_BITS};
use crate::remotes::frames::Frames;
use crate::remotes::{Connection, Sources, dial};

const PID_BITS: usize = 13;
const _: () = assert!(AUDIO_MAX < 1 << (16 - PID_BITS), "each playlist has PIDs of its own");
/// How long the start waits for alternate audio, and the pause after that has failed.
const AUDIO_WAIT: Duration = Duration::from_secs(3);
/// A later segment has run the buffer empty.
const LATE_MAX: Duration = Duration::from_millis(300);
/// Up to this much is caught up, which leaves no hole, unless it recurs within [`HICCUP_INTERVAL`].
const HICCUP_MAX: Duration = Duration::from_secs(1);
const HICCUP_INTERVAL: Duration = Duration::from_secs(30);
/// Timestamps that go back further, or ahead further at a discontinuity, start anew. The ingest
/// decides alike.
const JUMP_MICROS: std::ops::Range<i64> = -500_000..2_500_000;
/// Up to this much is missing segments, whose time passes.
const HOLE_MAX_MICROS: i64 = 30_000_000;
/// Frames that are due within this time are sent together.
const BATCH: Duration = Duration::from_millis(10);

/// The stream, which all playlists feed.
struct Sink {
    ingest: TsIngest,
    frames: Frames,
    clock: Clock,
    /// When the media time `origin`, in microseconds, is due.
    zero: Instant,
    origin: i64,
    /// How long everything has been put off, in microseconds. It is added to the timestamps.
    delay: i64,
    /// When the buffer last ran empty.
    ran_empty: Option<Instant>,
}

/// One playlist's share of the stream.
struct Lane {
    /// 0 for the variant.
    index: usize,
    language: Option<Language>,
    declared: Vec<Declared>,
    /// For tracks that come in frames: the id in the container, while it has one.
    tracks: Vec<(Option<u32>, MediaKind, TrackId)>,
    /// What makes its timestamps continuous, and where they have got to with that.
    offset: i64,
    end: Option<i64>,
}

impl Sink {
    fn due(&self, time: i64) -> Instant {
        let elapsed = time.saturating_sub(self.origin).saturating_add(self.delay);
        self.zero + Duration::from_micros(elapsed.max(0).unsigned_abs())
    }

    /// Puts off all that follows, if the segment that begins at `time` is too late to catch up.
    fn put_off_if_late(&mut self, time: i64, missing_reserve: Duration) {
        let late = self.due(time).elapsed();
        if late <= LATE_MAX {
            return;
        }
        let before = self.ran_empty.replace(Instant::now());
        if late > HICCUP_MAX || before.is_some_and(|at| at.elapsed() < HICCUP_INTERVAL) {
            self.delay += (late + missing_reserve).as_micros() as i64;
        }
    }
}

impl Lane {
    fn new(index: usize, language: Option<Language>) -> Self {
        Self { index, language, declared: Vec::new(), tracks: Vec::new(), offset: 0, end: None }
    }

    fn pid(&self, own: u16) -> u16 {
        (self.index << PID_BITS) as u16 | own & ((1 << PID_BITS) - 1)
    }

    /// Follows a change of the tracks.
    fn declare(&mut self, sink: &mut Sink, declared: &[Declared]) -> Result<(), PushError> {
        let (before, now) =
            (std::mem::replace(&mut self.declared, declared.to_vec()), sink.clock.now());
        for gone in before.iter().filter(|track| !declared.contains(track)) {
            match gone {
                Declared::Packets(pid, ..) => {
                    sink.ingest.handle(Event::TrackEnded { pid: self.pid(*pid) }, now)?
                }
                Declared::Frames(id, ..) => {
                    self.tracks.iter_mut().for_each(|(own, ..)| *own = own.filter(|own| own != id))
                }
                Declared::Unusable(_) => {}
            }
        }
        for new in declared.iter().filter(|track| !before.contains(track)) {
            match new.clone() {
                Declared::Packets(pid, format, language) => {
                    let language = self.language.clone().or(language);
                    sink.ingest
                        .handle(Event::Stream { pid: self.pid(pid), format, language }, now)?;
                }
                Declared::Frames(id, kind, language) => {
                    self.add_track(sink, (id, kind), language)?
                }
                Declared::Unusable(why) => {
                    sink.ingest.publisher_mut().leave_out("source_codec", why)
                }
            }
        }
        Ok(())
    }

    fn add_track(
        &mut self,
        sink: &mut Sink,
        (id, kind): (u32, MediaKind),
        language: Option<Language>,
    ) -> Result<(), PushError> {
        let publisher = sink.ingest.publisher_mut();
        let free = self.tracks.iter().position(|(own, of, _)| own.is_none() && *of == kind);
        let track = match free
            .map_or_else(|| publisher.add_track(kind), |at| Ok(self.tracks.remove(at).2))
        {
            Ok(track) => track,
            Err(error) if error.is_fatal() => return Err(error),
            Err(error) => {
                publisher.leave_out(
                    "source_tracks",
                    format!("a track of the source is left out: {error}"),
                );
                return Ok(());
            }
        };
        publisher.label(
            track,
            Labels { language: self.language.clone().or(language), ..Labels::default() },
        );
        self.tracks.push((Some(id), kind, track));
        Ok(())
    }

    async fn play(&mut self, sink: &Mutex<Sink>, segment: Segment) -> Result<(), PushError> {
        let Segment { listed, content, bytes, missing_reserve, .. } = segment;
        let start = content.payloads.first().map_or(0, |(time, _)| *time);
        {
            let sink = &mut *sink.lock();
            self.declare(sink, &content.tracks)?;
            sink.frames.count_bytes(bytes);
            self.follow_jump(start, sink.origin, listed.is_discontinuity);
            if self.index == 0 {
                sink.put_off_if_late(start.saturating_add(self.offset), missing_reserve);
            }
        }
        // A timestamp that jumps within the segment must not hold it up.
        let last = start.saturating_add(2 * listed.duration.as_micros() as i64 + JUMP_MICROS.end);
        for (time, payload) in content.payloads {
            let time = time.min(last).saturating_add(self.offset);
            let due = sink.lock().due(time);
            if due > Instant::now() + BATCH {
                sleep_until(due).await;
            }
            self.end = Some(time);
            self.deliver(&mut sink.lock(), time, payload)?;
        }
        Ok(())
    }

    fn follow_jump(&mut self, start: i64, origin: i64, is_discontinuity: bool) {
        let step = start.saturating_add(self.offset).saturating_sub(self.end.unwrap_or(origin));
        let is_jump = match self.end {
            None => step.saturating_abs() > HOLE_MAX_MICROS,
            Some(_) if is_discontinuity => !JUMP_MICROS.contains(&step),
            Some(_) => !(2 * JUMP_MICROS.start..HOLE_MAX_MICROS).contains(&step),
        };
        if is_jump {
            self.offset = self.offset.saturating_sub(step);
        }
    }

    fn deliver(&self, sink: &mut Sink, time: i64, payload: Payload) -> Result<(), PushError> {
        // Alternate audio begins a little before the variant.
        let is_early = time < sink.origin;
        let (delay, now) = (MediaDuration::new(sink.delay, ClockRate::MICROS), sink.clock.now());
        let ticks = delay.to_rate(ClockRate::VIDEO).ticks();
        match payload {
            Payload::Event(_) if is_early => {}
            Payload::Event(mut event) => {
                match &mut event {
                    Event::Pes(pes) => {
                        pes.pid = self.pid(pes.pid);
                        [&mut pes.pts, &mut pes.dts]
                            .into_iter()
                            .flatten()
                            .for_each(|time| *time = time.saturating_add(ticks));
                    }
                    Event::Metadata(Some(pts), _) => *pts = pts.saturating_add(ticks),
                    Event::Lost { pid: Some(pid), .. } => *pid = self.pid(*pid),
                    Event::Cues(Ok(cues)) => {
                        let times = cues.iter_mut().filter_map(|cue| cue.pts.as_mut());
                        times.for_each(|pts| {
                            *pts = (*pts + ticks.unsigned_abs()) % (1 << TIME_BITS)
                        });
                    }
                    _ => {}
                }
                sink.ingest.handle(event, now)?;
                sink.frames.count_ts(&sink.ingest);
            }
            Payload::Frame(id, mut frame) => {
                let Some((.., track)) = self.tracks.iter().find(|(own, ..)| *own == Some(id))
                else {
                    return Ok(());
                };
                if let Ok(frame) = &mut frame {
                    let later = |FrameStamp { pts, dts }| FrameStamp {
                        pts: pts.plus(delay),
                        dts: dts.plus(delay),
                    };
                    frame.stamp = frame.stamp.filter(|_| !is_early).map(later);
                }
                sink.frames.push((sink.ingest.publisher_mut(), *track), frame, now)?;
            }
        }
        Ok(())
    }
}

/// `text` is the playlist at `url`.
pub(super) async fn pull(
    sources: &Sources,
    connection: &Connection,
    client: &Client,
    (url, text): (Url, &[u8]),
) -> anyhow::Result<()> {
    let beginning = Beginning { extra: 0, played: connection.last_segment.lock().clone() };
    let (mut variant, audio) = match Playlist::parse(&url, text)? {
        Playlist::Multivariant(variant, audio) => {
            (Follower::new(client, variant, beginning), audio)
        }
        Playlist::Media(playlist) => {
            let mut follower = Follower::new(client, url, beginning);
            follower.update(playlist);
            (follower, Vec::new())
        }
    };
    let first = variant.next().await?.context("the source has ended")?;
    if let (false, Some(Declared::Unusable(why))) =
        (first.content.has_usable_track(), first.content.tracks.first())
    {
        bail!("{why}");
    }
    let start_at = Instant::now() + first.missing_reserve;
    let open = async |(index, (url, language)): (usize, (Url, Option<Language>))| {
        let mut follower = Follower::new(client, url, Beginning { extra: 1, played: None });
        let first = timeout(AUDIO_WAIT, follower.next()).await;
        let first = first.unwrap_or_else(|_| Err(anyhow!("its segments are late")));
        (Lane::new(index, language), follower, first)
    };
    let mut alternates = join_all((1..).zip(audio).map(open).collect::<Vec<_>>()).await;

    let (publisher, session) = sources.claim(connection).await?;
    let mut sink = Sink {
        ingest: TsIngest::new(publisher).with_recoder(aac_recoder),
        frames: Frames::new(session),
        clock: sources.context.clock,
        zero: start_at.max(Instant::now()),
        origin: first.content.payloads.first().map_or(0, |(time, _)| *time),
        delay: 0,
        ran_empty: None,
    };
    // In the playlist's order, which makes the default audio the first.
    let mut lane = Lane::new(0, None);
    lane.declare(&mut sink, &first.content.tracks)?;
    for (lane, _, first) in &mut alternates {
        if let Ok(Some(first)) = first {
            lane.declare(&mut sink, &first.content.tracks)?;
        }
    }
    let sink = Mutex::new(sink);
    let alternates = alternates
        .into_iter()
        .map(|(lane, follower, first)| play(connection, &sink, (lane, follower), first));
    let mut alternates = std::pin::pin!(try_join_all(alternates.collect::<Vec<_>>()));
    let mut variant = std::pin::pin!(play(connection, &sink, (lane, variant), Ok(Some(first))));
    tokio::select! {
        played = &mut variant => {
            played?;
            // Audio ends at about the same time.
            timeout(LATE_MAX, alternates).await.unwrap_or(Ok(Vec::new()))?;
        }
        played = &mut alternates => {
            played?;
            variant.await?;
        }
    }
    sink.lock().ingest.finish(sources.context.clock.now())?;
    bail!("the source has ended")
}

type Fetched = anyhow::Result<Option<Segment>>;

/// Plays a playlist to its end, while it fetches ahead. Alternate audio that fails is tried again.
async fn play(
    connection: &Connection,
    sink: &Mutex<Sink>,
    (mut lane, mut follower): (Lane, Follower<'_>),
    first: Fetched,
) -> anyhow::Result<()> {
    let (fetched, mut queue) = mpsc::channel::<Fetched>(1);
    let fetch = async {
        let mut next = first;
        loop {
            let (has_failed, has_ended) = (next.is_err(), matches!(next, Ok(None)));
            if fetched.send(next).await.is_err() || has_ended {
                return std::future::pending().await;
            }
            if has_failed {
                sleep(AUDIO_WAIT).await;
            }
            next = follower.next().await;
        }
    };
    let play = async {
        let subject = format!("playlist {}", lane.index);
        while let Some(next) = queue.recv().await.and_then(Result::transpose) {
            match next {
                Ok(segment) => {
                    let kind = if lane.index == 0 { "a" } else { "an audio" };
                    let skipped = |cause| format!("{kind} segment was skipped: {cause}");
                    connection.note(&subject, segment.loss.as_ref().map(skipped));
                    let identity = segment.listed.identity();
                    lane.play(sink, segment).await?;
                    if lane.index == 0 {
                        *connection.last_segment.lock() = Some(identity);
                    }
                }
                Err(error) if lane.index == 0 => return Err(error),
                Err(error) => {
                    let name = lane
                        .language
                        .as_ref()
                        .map_or(String::new(), |language| format!(" in {language}"));
                    connection.note(
                        &subject,
                        Some(format!("the audio{name} is missing: {}", dial::in_words(&error))),
                    );
                }
            }
        }
        Ok(())
    };
    tokio::select! {
        never = fetch => never,
        played = play => played,
    }
}
