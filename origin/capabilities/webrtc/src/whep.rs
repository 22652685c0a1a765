//! `POST /whep/{stream}`: creates a viewer session (draft-ietf-wish-whep-04). The server accepts
//! the player's offer and never makes a counter-offer.

use headwater_context::Context;
use headwater_context::meeting::StartTrace;
use headwater_http::Problem;
use headwater_http::errors;
use headwater_http::params;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::response::Response;
use futures_util::future::{BoxFuture, OptionFuture, join_all, select_all};
use headwater_access::Ticket;
use headwater_live::clock::Clock;
use headwater_live::layers::{LayerHysteresis, keeps_up};
use headwater_live::sessions::{Role, SessionHandle};
use headwater_media::{
    Broadcast, BroadcastState, Language, MediaKind, SessionId, StreamName, Track, TrackName,
    WallTime,
};
use headwater_sfu::{
    Bandwidth, CloseReason, OfferedCodecs, PlayTracks, SessionStats, Sfu, SfuError,
};
use headwater_transcode::audio::{AudioTarget, Listening};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, Interval};

use crate::WebRtcService;
use crate::layer_switch;
use crate::layers::{self, Layer, LayerSelector, first_layer};
use crate::signalling::{Request, sfu_problem};
use crate::standby;

/// `?wait=` is clamped to this.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// Maximum wait for a new stream's first track, and for the other tracks after the first.
const TRACKS_WAIT: Duration = Duration::from_secs(3);
/// The others get at least this long while a relay receives old tracks one after another.
const TRACKS_WAIT_MIN: Duration = Duration::from_millis(300);
/// Maximum wait for the owner to plan a rendition of video that the viewer cannot play.
const PLAN_WAIT: Duration = Duration::from_millis(300);
/// Maximum wait for a keyframe of a lighter or requested layer, and of a heavier one.
const KEYFRAME_WAIT_SHORT: Duration = Duration::from_millis(2_500);
const KEYFRAME_WAIT_LONG: Duration = Duration::from_secs(12);
/// Video stalled this long while another track continues is unlikely to resume soon.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);
/// How often a session's counters are updated.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Counter updates are aligned to this grid, so that a thousand viewers cause ten wakeups per
/// second instead of a thousand.
const COUNT_STEP_MICROS: i64 = 100_000;
/// How often a new session is checked for having connected, which makes it count as a viewer. At
/// the default `[limits] webrtc_half_open` of 1,000, that is 4,000 checks per second.
const CONNECT_INTERVAL: Duration = Duration::from_millis(250);

/// Answers a player's offer.
pub(crate) async fn play(
    request: &Request,
    stream: &StreamName,
    offer: &str,
    ticket: Ticket,
    trace: &mut Option<Box<dyn StartTrace>>,
) -> Result<Response, Problem> {
    let mut step = |name| trace.iter_mut().for_each(|trace| trace.step(name));
    step("find-stream");
    let context = &request.context;
    let sfu = request.sfu()?;
    standby::admit(request)?;
    let wait: Option<u32> = params::number(&request.parts, "wait", "a whole number of seconds")?;
    let wait = Duration::from_secs(wait.unwrap_or(0).into()).min(WAIT_MAX);
    let target: Option<u32> =
        params::number(&request.parts, "target_latency_ms", "a whole number of milliseconds")?;
    let configured = || context.target_latency(stream);
    let target = target.map(|ms| Duration::from_millis(ms.into())).or_else(configured);
    let language = params::query(&request.parts, "language").and_then(|tag| Language::parse(&tag));
    let mut found = context.streams.find(stream);
    let has_started = |broadcast: &Broadcast| broadcast.tracks().iter().any(Track::is_ready);
    let is_pending = !found.as_ref().is_some_and(has_started);
    let on_demand = if is_pending { context.streams.demand(stream) } else { Duration::ZERO };
    let wait = wait.max(on_demand);
    let take_slot = || {
        request
            .service
            .sessions
            .wait(request.client().ip(), &context.sessions.client_share(&context.access))
    };
    if found.is_none() && !wait.is_zero() {
        let _slot = take_slot()?;
        found = context.streams.wait(stream, wait).await;
    }
    request.not_draining()?;
    let broadcast = found.ok_or_else(|| match context.streams.is_published_elsewhere(stream) {
        true => errors::not_relayed_yet(stream),
        false => errors::no_such_stream(stream),
    })?;
    step("wait-for-tracks");
    // A source that is asleep, or has just connected, begins at its next keyframe.
    broadcast.note_use();
    let wait = if on_demand.is_zero() { wait } else { wait.max(KEYFRAME_WAIT_LONG) };
    let may_wait_long = wait > TRACKS_WAIT && !has_started(&broadcast);
    let slot = may_wait_long.then(take_slot).transpose()?;
    let keep_source = async {
        loop {
            tokio::time::sleep(on_demand / 2).await;
            context.streams.demand(stream);
        }
    };
    let is_arriving = is_pending || context.streams.is_newly_pulled(stream);
    let wait_min = if is_arriving { TRACKS_WAIT_MIN } else { Duration::ZERO };
    tokio::select! {
        () = wait_for_tracks(&broadcast, context.clock, wait_min, wait.max(TRACKS_WAIT)) => {}
        () = keep_source, if !on_demand.is_zero() => {}
    }
    drop(slot);
    if broadcast.tracks().is_empty() {
        if let Some(why) = broadcast.left_out() {
            return Err(errors::unsupported_codecs(&why));
        }
        let warnings = context.streams.snapshot(stream).map(|found| found.warnings);
        return Err(errors::nothing_to_play(stream, &warnings.unwrap_or_default()));
    }
    let info = request.session_info(Role::Viewer, stream);
    let session = context.sessions.open_admitted(info, ticket).map_err(errors::session_limit)?;
    let id = session.id();
    let codecs = OfferedCodecs::of(offer);
    let other = language.and_then(|language| other_language(&broadcast, &language));
    let (audio, video) =
        tokio::join!(audio(context, &broadcast, other.as_ref()), video(&broadcast, codecs));
    if other.is_some() && audio.is_none() {
        let why = "this language cannot be converted to Opus now: play it by HLS".to_owned();
        return Err(sfu_problem(SfuError::NotAcceptable(why)));
    }
    let tracks =
        PlayTracks { video: video.clone(), audio: audio.as_ref().map(|(track, _)| track.clone()) };
    step("negotiate");
    let answer = sfu.play(offer, id, stream, tracks).await.map_err(sfu_problem)?;
    sfu.set_target_latency(id, target.unwrap_or_default());
    for warning in &answer.warnings {
        tracing::warn!(%stream, session = %id, "{warning}");
    }
    // An audio-only session needs no layer selection.
    let current = answer.video_line.zip(video);
    let selector = current.map(|(line, track)| Arc::new(LayerSelector::new(line, track, codecs)));
    request.service.sessions.insert(id, stream.clone(), "whep", selector.clone());
    if standby::is_requested(request) {
        standby::set(request, &sfu, id, true);
    }
    let playback = Playback {
        broadcast,
        codecs,
        bandwidth: sfu.bandwidth(id),
        selector,
        climb: LayerHysteresis::default(),
        switch: None,
        stalled_since: None,
        audio,
        has_other_language: other.is_some(),
        missing: answer.lacks,
    };
    tokio::spawn(supervise(
        Arc::clone(&request.service),
        Arc::downgrade(&sfu),
        session,
        playback,
        answer.closed,
    ));
    if let Some(trace) = trace.take() {
        trace.follow(id);
    }
    request.created(stream, id, answer.sdp, &answer.etag)
}

/// Waits up to `timeout` for all tracks to start, so that their codecs are known. An announced but
/// silent track delays players only until [`TRACKS_WAIT`] after the first track started, and then
/// by `wait_min`.
async fn wait_for_tracks(
    broadcast: &Broadcast,
    clock: Clock,
    wait_min: Duration,
    timeout: Duration,
) {
    let mut changes = broadcast.watch();
    let started = async {
        loop {
            let tracks = broadcast.tracks();
            let all = join_all(tracks.iter().map(Track::ready));
            let late = async {
                let _ = select_all(tracks.iter().map(|track| Box::pin(track.ready()))).await;
                let left = TRACKS_WAIT.saturating_sub(age(&tracks, clock));
                tokio::time::sleep(left.max(wait_min)).await;
            };
            if !tracks.is_empty() {
                tokio::select! {
                    _ = all => {}
                    () = late => return,
                }
            }
            // A relay adds a stream's tracks one by one.
            if broadcast.tracks().len() > tracks.len() {
                continue;
            }
            if !tracks.is_empty() || broadcast.state() == BroadcastState::Ended {
                return;
            }
            if !changes.changed().await {
                return;
            }
        }
    };
    // Tracks that have not started by then are left out of the answer.
    let _ = tokio::time::timeout(timeout, started).await;
}

/// Time since the capture of the oldest buffered frame; zero if there is none.
fn age(tracks: &[Track], clock: Clock) -> Duration {
    let first =
        |track: &Track| Some(track.window().iter().find(|group| !group.is_hollow())?.header().wall);
    let oldest = tracks.iter().filter_map(first).min();
    let micros = oldest.map_or(0, |wall| clock.now().micros_since(wall));
    Duration::from_micros(u64::try_from(micros).unwrap_or_default())
}

/// The video to send, transcoded if necessary. Falls back to the first video track, so that the SFU
/// can report why it is unsuitable.
async fn video(broadcast: &Broadcast, codecs: Option<OfferedCodecs>) -> Option<Track> {
    let first = broadcast.tracks().iter().find(|track| track.kind() == MediaKind::Video).cloned();
    if codecs.is_none() || first.is_none() {
        return first;
    }
    let mut changes = broadcast.watch();
    // A stream that has only just started has no plan yet.
    let planned = async {
        while first_layer(broadcast, codecs).is_none()
            && broadcast.renditions().is_empty()
            && changes.changed().await
        {}
    };
    let _ = tokio::time::timeout(PLAN_WAIT, planned).await;
    let Some(layer) = first_layer(broadcast, codecs) else { return first };
    let started = tokio::time::timeout(TRACKS_WAIT, layer_switch::started(broadcast, &layer)).await;
    // On a slow machine the viewer sees the rendition catch up.
    started
        .ok()
        .or_else(|| broadcast.track(&layer.name).filter(|track| track.config().is_some()))
        .or(first)
}

/// The first audio track that WebRTC carries, or else the first.
fn published_audio(broadcast: &Broadcast) -> Option<Track> {
    let tracks = broadcast.tracks();
    let audio = || tracks.iter().filter(|track| track.kind() == MediaKind::Audio);
    let fits = |track: &&Track| {
        track.config().is_some_and(|config| layers::is_supported(&config.codec))
            && keeps_up(track, &tracks)
    };
    audio().find(fits).or_else(|| audio().next()).cloned()
}

/// An audio track, and the handle that keeps its transcoder running.
type Audio = (Track, Option<Listening>);

/// The track in `language`, unless the first audio track has it, or none does.
fn other_language(broadcast: &Broadcast, language: &Language) -> Option<Track> {
    let speaks = |track: &Track| {
        track.kind() == MediaKind::Audio
            && is_playable(track)
            && track.language().as_ref() == Some(language)
    };
    if broadcast.track(&TrackName::audio()).is_some_and(|first| speaks(&first)) {
        return None;
    }
    broadcast.tracks().iter().find(|track| speaks(track)).cloned()
}

/// The first audio track or the `other` as Opus, transcoded from AAC if necessary. The first falls back
/// to the original track, so that the SFU can report why it is unsuitable.
async fn audio(context: &Context, broadcast: &Broadcast, other: Option<&Track>) -> Option<Audio> {
    if let Some(other) = other {
        return context.bridges.local_opus(broadcast, other, TRACKS_WAIT).await;
    }
    match context.bridges.track(broadcast, AudioTarget::Opus, TRACKS_WAIT).await {
        Some(audio) => Some(audio),
        None => published_audio(broadcast).map(|track| (track, None)),
    }
}

/// Whether a session could receive this audio track, which can always be transcoded.
fn is_playable(track: &Track) -> bool {
    !track.is_finished() && track.config().is_some()
}

/// A switch that waits for its layer's keyframe.
struct Switch {
    layer: TrackName,
    due: BoxFuture<'static, Track>,
}

/// The media that a session receives.
struct Playback {
    broadcast: Broadcast,
    /// Set if the session receives video.
    selector: Option<Arc<LayerSelector>>,
    codecs: Option<OfferedCodecs>,
    bandwidth: Option<Bandwidth>,
    climb: LayerHysteresis,
    switch: Option<Switch>,
    /// Since when the video has been stalled while another track continues.
    stalled_since: Option<Instant>,
    audio: Option<Audio>,
    /// The audio is not the first track's, so this node converts it whichever owns the stream.
    has_other_language: bool,
    /// Media kinds that the player requested but the stream did not have.
    missing: Vec<MediaKind>,
}

impl Playback {
    /// Keeps audio transcoding running. It moves here if this node becomes the stream's owner. Also
    /// retries for a session that got no audio because the transcoder limit was reached.
    fn keep_transcoding(&mut self, context: &Context, stream: &StreamName) {
        let unsupported = self.has_unsupported_audio();
        if let Some((track, listening)) = &mut self.audio
            && !self.has_other_language
            && (unsupported || *track.name() == AudioTarget::Opus.track_name())
        {
            let broadcast = context.streams.get(stream);
            *listening = broadcast
                .and_then(|broadcast| context.bridges.listen(&broadcast, AudioTarget::Opus));
        }
    }

    /// Whether the audio is in a codec that WebRTC cannot carry.
    fn has_unsupported_audio(&self) -> bool {
        let config = self.audio.as_ref().and_then(|(track, _)| track.config());
        config.is_some_and(|config| !layers::is_supported(&config.codec))
    }

    /// Why the session would receive more after reconnecting, if it would.
    fn reconnect_reason(&mut self, now: Instant) -> Option<&'static str> {
        // When a publisher resumes, its video tracks do not all restart at once.
        let video = self.selector.as_ref().map(|selector| selector.current());
        let is_stalled = self.selector.as_ref().is_some_and(|selector| self.has_stopped(selector));
        self.stalled_since = self.stalled_since.or(Some(now)).filter(|_| is_stalled);
        if self.stalled_since.is_some_and(|since| now - since >= STALL_TIMEOUT) {
            return Some("the publisher has stopped this video track; reconnect for another");
        }
        let is_there = |kind| match kind {
            MediaKind::Video => self.available_video().is_some(),
            MediaKind::Audio => {
                published_audio(&self.broadcast).is_some_and(|track| is_playable(&track))
            }
        };
        // Another layer of the same camera needs no new session.
        let has_layers = || {
            self.selector
                .as_ref()
                .is_some_and(|selector| !selector.layers(&self.broadcast).is_empty())
        };
        let video = video.filter(|track| track.is_finished() && !has_layers());
        let audio = self.audio.as_ref().map(|(track, _)| track);
        let ended = video.iter().chain(audio).filter(|track| track.is_finished());
        let mut kinds = ended.map(Track::kind).chain(self.missing.iter().copied());
        let transcoded = || self.broadcast.track(&AudioTarget::Opus.track_name());
        let is_transcoded_now =
            self.has_unsupported_audio() && transcoded().is_some_and(|track| is_playable(&track));
        (is_transcoded_now || kinds.any(is_there))
            .then_some("the stream has more tracks now; reconnect to receive them")
    }

    /// The video that a new session would get. A rendition is started for it.
    fn available_video(&self) -> Option<Track> {
        let layer = first_layer(&self.broadcast, self.codecs)?;
        layer_switch::request(&self.broadcast, &layer.name);
        layer_switch::live_track(&self.broadcast, &layer)
    }

    /// Whether the video is stalled while a camera continues that the session cannot switch to.
    fn has_stopped(&self, selector: &LayerSelector) -> bool {
        !keeps_up(&selector.current(), &self.broadcast.tracks())
            && selector.layers(&self.broadcast).iter().all(|layer| !layer.active)
            && self.available_video().is_some()
    }

    /// Begins or cancels a switch to the layer that fits now. If `requested`, the player asked for it
    /// and no upgrade delay applies.
    fn update_layer(&mut self, requested: bool) {
        let Some(selector) = &self.selector else { return };
        let (current, layers) = (selector.current(), selector.layers(&self.broadcast));
        layer_switch::request(&self.broadcast, current.name());
        let estimate = self.bandwidth.as_ref().and_then(|bandwidth| {
            let top = layers.iter().map(|layer| layer.bitrate).max().unwrap_or(0);
            bandwidth.set_wanted(top.try_into().unwrap_or(u32::MAX));
            bandwidth.video_bitrate()
        });
        let is_other = |layer: &&Layer| layer.name != *current.name() || current.is_finished();
        let Some(layer) = selector.choose(&layers, estimate).filter(is_other) else {
            self.switch = None;
            return self.climb.reset();
        };
        self.switch.take_if(|switch| switch.layer != layer.name);
        let stopped = current.is_finished() || !keeps_up(&current, &self.broadcast.tracks());
        let published =
            self.broadcast.track(&layer.name).filter(|_| !layer.is_transcoded && !requested);
        let now = Instant::now().into_std();
        if self.switch.is_some()
            || published.is_some_and(|to| !self.climb.should_switch(&current, &to, stopped, now))
        {
            return;
        }
        let is_lighter = layers
            .iter()
            .any(|other| other.name == *current.name() && other.bitrate > layer.bitrate);
        let patience = match (stopped, requested || is_lighter) {
            (true, _) => Duration::ZERO,
            (false, true) => KEYFRAME_WAIT_SHORT,
            (false, false) => KEYFRAME_WAIT_LONG,
        };
        let due =
            Box::pin(layer_switch::at_keyframe(self.broadcast.clone(), layer.clone(), patience));
        self.switch = Some(Switch { layer: layer.name.clone(), due });
    }

    async fn switch_to(&mut self, sfu: &Weak<Sfu>, session: SessionId, layer: Track) {
        self.switch = None;
        let (Some(sfu), Some(selector)) = (sfu.upgrade(), &self.selector) else { return };
        match sfu.switch_video(session, layer.clone()).await {
            Ok(()) => {
                let estimate = self.bandwidth.as_ref().and_then(Bandwidth::video_bitrate);
                tracing::debug!(%session, layer = %layer.name(), estimate, "switched the viewer's layer");
                metrics::counter!("headwater_webrtc_layer_switches_total").increment(1);
                selector.set_current(layer);
            }
            // Retried on the next tick.
            Err(error) => tracing::debug!(%session, %error, "cannot switch the viewer's layer"),
        }
    }
}

/// Updates a session's layer and counters until it ends. Closes it when it is kicked or must
/// reconnect to get media. Holds the SFU weakly so as not to block shutdown.
async fn supervise(
    service: Arc<WebRtcService>,
    sfu: Weak<Sfu>,
    session: SessionHandle,
    mut playback: Playback,
    mut closed: oneshot::Receiver<CloseReason>,
) {
    let (context, id) = (&service.context, session.id());
    let kicked = session.kicked();
    let mut ticks = tokio::time::interval(CONNECT_INTERVAL);
    let mut preferences = playback.selector.as_ref().map(|selector| selector.preferences());
    let (mut connected, mut is_counted) = (false, false);
    let reason = loop {
        let preferred = OptionFuture::from(preferences.as_mut().map(watch::Receiver::changed));
        let estimated = OptionFuture::from(playback.bandwidth.as_mut().map(Bandwidth::changed));
        let due = OptionFuture::from(playback.switch.as_mut().map(|switch| &mut switch.due));
        tokio::select! {
            () = kicked.cancelled() => {
                if let Some(sfu) = sfu.upgrade() {
                    sfu.close(id, CloseReason::Requested).await;
                }
                break Some(CloseReason::Requested);
            }
            reason = &mut closed => break reason.ok(),
            Some(Ok(())) = preferred => playback.update_layer(true),
            Some(()) = estimated => playback.update_layer(false),
            Some(layer) = due => playback.switch_to(&sfu, id, layer).await,
            _ = ticks.tick() => {
                playback.update_layer(false);
                playback.keep_transcoding(context, &session.info().stream);
                if let Some(why) = playback.reconnect_reason(Instant::now()) && let Some(sfu) = sfu.upgrade() {
                    sfu.close(id, CloseReason::Renegotiate(why.into())).await;
                }
                let is_standby = !is_counted && context.sessions.is_standby(id);
                if is_standby && context.is_draining() && let Some(sfu) = sfu.upgrade() {
                    sfu.close(id, CloseReason::Requested).await;
                }
                let stats = sfu.upgrade().and_then(|sfu| sfu.session(id));
                if let Some(stats) = stats {
                    count(&stats, &session);
                    if stats.connected && !std::mem::replace(&mut connected, true) {
                        ticks = aligned_interval(context.clock.now());
                    }
                    if connected && !is_counted && !is_standby {
                        is_counted = true;
                        session.connected();
                    }
                }
            }
        }
    };
    service.sessions.remove(id);
    let reason = reason.as_ref().map_or("shutdown", CloseReason::label);
    tracing::info!(stream = %session.info().stream, session = %id, reason, "WHEP session closed");
}

/// A counter update interval aligned with those of other sessions.
fn aligned_interval(now: WallTime) -> Interval {
    let ahead = COUNT_STEP_MICROS - now.0.rem_euclid(COUNT_STEP_MICROS);
    let first = Instant::now() + Duration::from_micros(ahead.unsigned_abs());
    tokio::time::interval_at(first, COUNT_INTERVAL)
}

fn count(stats: &SessionStats, session: &SessionHandle) {
    let counters = session.counters();
    counters.bytes_in.store(stats.bytes_in, Ordering::Relaxed);
    counters.bytes_out.store(stats.bytes_out, Ordering::Relaxed);
    counters.frames_out.store(stats.frames, Ordering::Relaxed);
    let dropped = stats.drops.iter().sum();
    counters.frames_dropped.store(dropped, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use headwater_media::GroupHeader;
    use headwater_media::codec::Resolution;
    use headwater_media::codec::opus::OpusConfig;
    use headwater_media::codec::vp8::Vp8Config;
    use headwater_media::limits::BusLimits;
    use headwater_media::{
        ClockRate, Codec, ConfigVersion, DiscontinuitySeq, Epoch, GroupSeq, MediaTime, PartPlan,
        TrackConfig,
    };

    use super::*;

    fn header(codec: Codec, wall: WallTime) -> GroupHeader {
        let (rate, frame_ticks) = (ClockRate::OPUS, 960);
        let parts = PartPlan { target_ticks: 9_600, frame_ticks };
        GroupHeader {
            seq: GroupSeq(0),
            epoch: Epoch(1),
            discontinuity: DiscontinuitySeq(0),
            start: MediaTime::new(0, rate),
            wall,
            independent: true,
            expected_frames: None,
            target_duration_s: Some(2),
            config: Arc::new(TrackConfig { version: ConfigVersion(0), codec, rate, parts }),
        }
    }

    #[test]
    fn the_largest_simulcast_layer_is_sent_regardless_of_order() {
        let layers = [
            ("video", 320),
            ("video-640p", 1_280),
            ("video-320p", 640),
            ("video-640p-2", 1_280),
            ("video-2", 1_920),
        ];
        let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
        let mut writers = Vec::new();
        for (name, width) in layers {
            let name = TrackName::parse(name).unwrap();
            let mut writer = broadcast.add_track(name, MediaKind::Video).unwrap();
            let resolution = Resolution { width, height: width / 2 };
            writer.begin_group(header(Codec::Vp8(Vp8Config { resolution }), WallTime(0))).unwrap();
            writers.push(writer);
        }
        let chosen = first_layer(&broadcast, None).unwrap();
        assert_eq!(chosen.name.as_str(), "video-640p", "and not another camera");

        let mut playback = playback(&broadcast, None);
        playback.missing.push(MediaKind::Audio);
        assert_eq!(playback.reconnect_reason(Instant::now()), None);
        let mut audio = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
        assert_eq!(playback.reconnect_reason(Instant::now()), None, "announced but not started");
        let opus = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
        audio.begin_group(header(opus, WallTime(0))).unwrap();
        assert!(
            playback.reconnect_reason(Instant::now()).unwrap().contains("more"),
            "audio started later"
        );
    }

    /// A session that receives only `current`.
    fn playback(broadcast: &Broadcast, current: Option<Track>) -> Playback {
        Playback {
            broadcast: broadcast.clone(),
            selector: current.map(|track| Arc::new(LayerSelector::new(0, track, None))),
            climb: LayerHysteresis::default(),
            codecs: None,
            bandwidth: None,
            switch: None,
            stalled_since: None,
            audio: None,
            has_other_language: false,
            missing: Vec::new(),
        }
    }

    #[test]
    fn a_viewer_of_a_stalled_camera_must_reconnect_after_a_timeout() {
        let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
        let resolution = Resolution { width: 640, height: 360 };
        let mut cameras = ["video", "video-2"].map(|name| {
            broadcast.add_track(TrackName::parse(name).unwrap(), MediaKind::Video).unwrap()
        });
        let mut advance = |camera: usize, second: u64| {
            let wall = WallTime(i64::try_from(second).unwrap() * 1_000_000);
            let header = header(Codec::Vp8(Vp8Config { resolution }), wall);
            let header = GroupHeader { seq: GroupSeq(second), ..header };
            cameras[camera].begin_group(header).unwrap();
        };
        advance(0, 0);
        advance(1, 0);
        let second = broadcast.tracks().last().cloned();
        let (mut playback, now) = (playback(&broadcast, second), Instant::now());
        assert_eq!(playback.reconnect_reason(now), None);
        advance(0, 5);
        assert_eq!(playback.reconnect_reason(now), None, "it may resume soon");
        assert!(playback.reconnect_reason(now + STALL_TIMEOUT).unwrap().contains("stopped"));
        advance(1, 6);
        assert_eq!(playback.reconnect_reason(now + STALL_TIMEOUT), None, "it has resumed");
    }

    #[tokio::test(start_paused = true)]
    async fn a_track_that_stays_silent_does_not_hold_up_the_players_of_a_running_stream() {
        let clock = Clock::start();
        let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
        let mut audio = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
        let _silent = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
        let opus = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
        let header = header(opus, clock.now().plus_micros(-10_000_000));
        audio.begin_group(header).unwrap();
        let started = wait_for_tracks(&broadcast, clock, Duration::ZERO, Duration::from_secs(60));
        tokio::time::timeout(TRACKS_WAIT_MIN / 2, started).await.unwrap();
    }

    #[tokio::test]
    async fn a_relays_first_viewer_waits_for_old_tracks_that_arrive_one_after_another() {
        let clock = Clock::start();
        let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
        let [mut first, mut second] = ["audio", "audio-2"].map(|name| {
            broadcast.add_track(TrackName::parse(name).unwrap(), MediaKind::Audio).unwrap()
        });
        let opus = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
        let header = header(opus, clock.now().plus_micros(-10_000_000));
        first.begin_group(header.clone()).unwrap();
        let arrive = async {
            tokio::time::sleep(TRACKS_WAIT_MIN / 10).await;
            second.begin_group(header).unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = arrive => {}
            () = wait_for_tracks(&broadcast, clock, TRACKS_WAIT_MIN, Duration::from_secs(60)) => {}
        }
        assert!(broadcast.tracks().iter().all(Track::is_ready));
    }
}
