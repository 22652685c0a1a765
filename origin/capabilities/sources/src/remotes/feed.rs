//! The frames for a target: one video and one audio track in codecs that it takes, in decode order.
//!
//! A slow target reads the bus at its own pace, and skips to a keyframe once it lags.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod choice;

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::bail;
use bytes::Bytes;
use futures_util::future::OptionFuture;
use headwater_context::Context;
use headwater_live::layers::{keeps_up, keeps_up_with};
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::silence::Silence;
use headwater_media::event::{Event, Events, SentEvents};
use headwater_media::{
    Broadcast, BroadcastState, BroadcastWatch, ClockRate, Codec, ConfigVersion, Cursor, Frame,
    Item, MediaDuration, MediaKind, MediaTime, PartPlan, Start, Track, TrackConfig,
};

pub(super) use self::choice::Fit;
use self::choice::{Choice, Chooser};
use super::Connection;

/// Interval at which the tracks are chosen anew.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long the start waits for a track that is announced or being transcoded.
const TRACKS_WAIT: Duration = Duration::from_secs(4);
/// A target that is this far behind skips to the newest keyframe.
const LAG_MAX_MICROS: i64 = 4_000_000;
/// A longer hole is an outage of the whole stream, which silence does not fill.
const SILENCE_MAX_MICROS: i64 = 3_000_000;

/// What a target needs.
pub(super) struct Needs {
    pub(super) fit: Box<dyn Fn(&Codec) -> Fit + Send + Sync>,
    /// It gets silence while the stream has no audio.
    pub(super) needs_audio: bool,
    /// Where it joins a running stream.
    pub(super) start: Start,
}

impl Needs {
    pub(super) fn new(fit: impl Fn(&Codec) -> Fit + Send + Sync + 'static) -> Self {
        Self { fit: Box::new(fit), needs_audio: false, start: Start::Newest }
    }
}

type Configured = (Frame, Arc<TrackConfig>);

/// The video or the audio.
#[derive(Default)]
struct Input {
    reading: Option<(Track, Cursor)>,
    /// A better track, from the next group on.
    successor: Option<Track>,
    /// That of the group being read.
    config: Option<Arc<TrackConfig>>,
    next: Option<Configured>,
    /// Those of `next`.
    events: Events,
    can_decode: bool,
    /// The last frame's decode time, and its end.
    sent: Option<(i64, MediaTime)>,
    /// What the target was told at the start.
    announced: Option<Arc<TrackConfig>>,
}

impl Input {
    fn track(&self) -> Option<&Track> {
        self.reading.as_ref().map(|(track, _)| track)
    }

    fn read(&mut self, track: Track, start: Start) {
        let cursor = track.read(start);
        (self.reading, self.successor, self.can_decode) = (Some((track, cursor)), None, false);
    }

    /// The next frame, if there is one yet.
    fn peek(&mut self) -> Option<&Configured> {
        while self.next.is_none() {
            let (track, cursor) = self.reading.as_mut()?;
            match cursor.try_next()? {
                Item::Group { group, skipped } => {
                    let newest = track.newest().map_or(0, |newest| newest.header().start.micros());
                    let lags = newest - group.header().start.micros() > LAG_MAX_MICROS;
                    self.can_decode &= !(lags && cursor.skip_to_newest()) && skipped == 0;
                    self.config = Some(Arc::clone(&group.header().config));
                    if let Some(successor) = self.successor.take() {
                        self.read(successor, Start::At(group.seq(), 0));
                    }
                }
                Item::Frame(entry) => {
                    self.take(entry.frame()?);
                    self.events = entry.events();
                }
                Item::GroupEnd(_) => {}
                Item::End => self.reading = None,
            }
        }
        self.next.as_ref()
    }

    fn take(&mut self, frame: &Frame) {
        let Some(config) = &self.config else { return };
        let mut frame = frame.clone();
        if let Some(pause) = config.pause_before(&frame) {
            frame.dts = frame.dts.plus(pause);
            frame.duration =
                MediaDuration::new(frame.duration.ticks() - pause.ticks(), pause.rate());
        }
        let is_new = self.sent.is_none_or(|(last, _)| frame.dts.micros() > last);
        self.can_decode = is_new && (self.can_decode || frame.keyframe);
        self.next = self.can_decode.then(|| (frame, Arc::clone(config)));
    }

    /// Whether a target that was told of `announced` can go on with `config`. Few follow anything but
    /// a change of the video's size.
    fn continues_with(&self, config: &TrackConfig) -> bool {
        self.announced.as_ref().is_some_and(|announced| match config.codec.kind() {
            MediaKind::Video => announced.codec.name() == config.codec.name(),
            MediaKind::Audio => is_same_audio(&announced.codec, &config.codec),
        })
    }

    fn count(&mut self, frame: &Frame) {
        self.sent = Some((frame.dts.micros(), frame.dts.plus(frame.duration)));
    }
}

/// See the module. Call [`Self::tracks`] first.
pub(super) struct Feed<'a> {
    connection: &'a Connection,
    broadcast: Broadcast,
    changes: BroadcastWatch,
    chooser: Chooser<'a>,
    needs_audio: bool,
    start: Start,
    video: Input,
    audio: Input,
    next_check: Instant,
    events: Events,
    sent_events: SentEvents,
}

impl<'a> Feed<'a> {
    pub(super) fn new(
        context: &'a Context,
        connection: &'a Connection,
        broadcast: Broadcast,
        needs: Needs,
    ) -> Self {
        Self {
            connection,
            changes: broadcast.watch(),
            chooser: Chooser::new(context, broadcast.clone(), needs.fit),
            broadcast,
            needs_audio: needs.needs_audio,
            start: needs.start,
            video: Input::default(),
            audio: Input::default(),
            next_check: Instant::now(),
            events: Events::default(),
            sent_events: SentEvents::default(),
        }
    }

    /// Waits for the tracks to begin with, and returns their configurations, video first.
    pub(super) async fn tracks(&mut self) -> anyhow::Result<Vec<Arc<TrackConfig>>> {
        let began = Instant::now();
        while self.choose().iter().any(Choice::is_pending) && began.elapsed() < TRACKS_WAIT {
            tokio::time::sleep(CHECK_INTERVAL / 10).await;
        }
        self.check();
        for input in [&mut self.video, &mut self.audio] {
            input.announced = input.track().and_then(Track::config);
        }
        if self.video.announced.is_none() && self.audio.announced.is_none() {
            bail!("nothing can be sent: {}", self.connection.notes().join("; "));
        }
        if self.needs_audio && self.audio.announced.is_none() {
            self.audio.announced = Some(silent_track()?);
        }
        Ok([&self.video, &self.audio]
            .into_iter()
            .filter_map(|input| input.announced.clone())
            .collect())
    }

    fn choose(&mut self) -> [Choice; 2] {
        let choices = [self.chooser.video(self.video.track()), self.chooser.audio()];
        for (subject, choice) in ["video", "audio"].into_iter().zip(&choices) {
            self.connection.note(subject, choice.problem.clone());
        }
        choices
    }

    fn check(&mut self) {
        self.next_check = Instant::now() + CHECK_INTERVAL;
        let [video, audio] = self.choose().map(|choice| choice.track);
        // Audio begins with the video's group.
        let first =
            video.as_ref().filter(|_| self.start == Start::Newest && self.video.sent.is_none());
        let first = first.and_then(|video| {
            video.window().iter().rfind(|group| group.header().independent).cloned()
        });
        let audio_start = first.map_or(self.start, |group| Start::At(group.seq(), 0));
        let tracks = self.broadcast.tracks();
        for (input, chosen, start) in
            [(&mut self.video, video, self.start), (&mut self.audio, audio, audio_start)]
        {
            let goes_on = |track: &Track| {
                let is_alike = |chosen: &Track| codec_name(chosen) == codec_name(track);
                keeps_up(track, &tracks) && chosen.as_ref().is_some_and(is_alike)
            };
            match (input.track(), chosen.clone()) {
                (Some(current), Some(chosen)) if current.is(&chosen) => input.successor = None,
                (Some(current), chosen) if goes_on(current) => input.successor = chosen,
                (_, Some(chosen)) => {
                    chosen.request_keyframe();
                    input.read(chosen, start);
                }
                // A finished track is read to its end.
                (Some(current), None) if current.is_finished() => {}
                (_, None) => input.reading = None,
            }
        }
    }

    /// Waits until [`Self::next`] has a frame, of video if there is any.
    pub(super) async fn first_frame(&mut self) {
        let deadline = Instant::now() + super::TIMEOUT;
        while self.video.reading.is_some()
            && self.video.peek().is_none()
            && Instant::now() < deadline
        {
            self.changed().await;
        }
    }

    /// The next frame. `None` when the stream has ended, or has changed so that the target needs a
    /// new connection. Cancel-safe.
    pub(super) async fn next(&mut self) -> Option<Configured> {
        loop {
            if Instant::now() >= self.next_check {
                self.check();
            }
            // Before the tracks are read, so that their last frames are not missed.
            let has_ended = self.broadcast.state() == BroadcastState::Ended;
            let [video, audio] = [&mut self.video, &mut self.audio]
                .map(|input| input.peek().map(|(frame, _)| frame.dts.micros()));
            let is_audio = match (video, audio) {
                (None, None) if has_ended => return None,
                (None, None) => {
                    self.changed().await;
                    continue;
                }
                (Some(_), None) if let Some(silence) = self.silence() => return Some(silence),
                (video, audio) => {
                    audio.is_some_and(|audio| video.is_none_or(|video| audio < video))
                }
            };
            let input = if is_audio { &mut self.audio } else { &mut self.video };
            let (frame, config) = input.next.take()?;
            if input.continues_with(&config) {
                input.count(&frame);
                self.events = std::mem::take(&mut input.events);
                return Some((frame, config));
            }
            if self.chooser.takes(&config.codec) {
                return None;
            }
            // The next check finds the transcoded track.
            (input.reading, self.next_check) = (None, Instant::now() + CHECK_INTERVAL / 10);
        }
    }

    /// The events of the frame that [`Self::next`] has returned, without those that the target has had.
    pub(super) fn take_events(&mut self) -> Vec<Event> {
        let events = std::mem::take(&mut self.events);
        events.iter().filter(|event| self.sent_events.insert(event.id)).cloned().collect()
    }

    /// A silent frame, if audio is needed before the next video frame and the stream has none.
    fn silence(&mut self) -> Option<Configured> {
        let config = self.audio.announced.clone().filter(|_| self.needs_audio)?;
        let both = self.audio.track().zip(self.video.track());
        if both.is_some_and(|(audio, video)| keeps_up_with(audio, video)) {
            return None;
        }
        let ((video, _), silence) = (self.video.next.as_ref()?, Silence::of(&config.codec)?);
        let end = self.audio.sent.map(|(_, end)| end);
        let end = end.filter(|end| video.dts.since(*end).micros() < SILENCE_MAX_MICROS);
        let dts = end.unwrap_or(video.dts).to_rate(config.rate);
        if end.is_some() && dts.micros() > video.dts.micros() {
            return None;
        }
        let frame = Frame {
            pts: dts,
            dts,
            duration: MediaDuration::new(silence.samples.into(), config.rate),
            keyframe: true,
            capture: video.capture,
            payload: Bytes::from_static(silence.payload),
        };
        self.audio.count(&frame);
        Some((frame, config))
    }

    async fn changed(&mut self) {
        let [video, audio] = [&mut self.video, &mut self.audio].map(|input| {
            OptionFuture::from(input.reading.as_mut().map(|(_, cursor)| cursor.changed()))
        });
        tokio::select! {
            Some(()) = video => {}
            Some(()) = audio => {}
            _ = self.changes.changed() => self.next_check = Instant::now(),
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
    }
}

/// Encoders write the same AAC with different headers.
fn is_same_audio(one: &Codec, other: &Codec) -> bool {
    let (Codec::Aac(one), Codec::Aac(other)) = (one, other) else { return one == other };
    let format = |it: &AacConfig| (it.object_type, it.sample_rate, it.channels, it.frame_samples);
    format(one) == format(other)
}

fn codec_name(track: &Track) -> Option<&'static str> {
    track.config().map(|config| config.codec.name())
}

/// Stereo AAC at 48 kHz, which every service takes.
fn silent_track() -> anyhow::Result<Arc<TrackConfig>> {
    let (codec, rate) = (Codec::Aac(AacConfig::lc(48_000, 2)?), ClockRate::OPUS);
    let parts = PartPlan::for_cadence(1_024, 1, rate, Duration::ZERO);
    Ok(Arc::new(TrackConfig { version: ConfigVersion(0), codec, rate, parts }))
}
