//! `POST /whep/{stream}`: a player's offer becomes a session (draft-ietf-wish-whep-04, of whose two
//! ways the one in which the server accepts the player's offer; it makes none itself).
//!
//! Not here: what the sessions of both protocols share (`super`), packets (`headwater-sfu`).

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::response::Response;
use futures_util::future::{join_all, select_all};
use headwater_live::clock::Clock;
use headwater_live::layers::{Climb, keeps_up, pixels};
use headwater_live::sessions::{Role, SessionHandle, SessionInfo};
use headwater_media::{
    Broadcast, BroadcastState, Codec, MediaKind, SessionId, StreamName, Track, WallTime,
};
use headwater_sfu::{CloseReason, PlayTracks, SessionStats, Sfu};
use headwater_transcode::audio::{AudioTarget, Listening};
use http::StatusCode;
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, Interval};

use super::layers::{self, Screen, Wish};
use super::strain::Strain;
use super::{Request, problem_of, whip};
use crate::http::{App, Problem, names};

/// Longest `?wait=`; longer is taken as this.
const WAIT_MAX: Duration = Duration::from_secs(60);
/// How long a stream that has just begun may take until its tracks can be offered, and how much
/// later than its first track the others may begin to be waited for.
const TRACKS_WAIT: Duration = Duration::from_secs(3);
/// A picture that stands for so long while another one goes on will not come back soon.
const STANDS: Duration = Duration::from_secs(3);
/// How often a session's counters are brought up to date.
const COUNT_INTERVAL: Duration = Duration::from_secs(1);
/// Sessions are counted so many microseconds apart at least: a thousand viewers wake the node ten times a
/// second for it, and not a thousand times.
const COUNT_STEP_MICROS: i64 = 100_000;
/// How often it is looked whether a session has connected, from when on it counts as a viewer.
/// `[limits] webrtc_half_open` of them, 1,000, ask 4,000 times a second.
const CONNECT_INTERVAL: Duration = Duration::from_millis(250);

/// Answers a player's offer.
pub(super) async fn play(
    request: &Request,
    stream: &StreamName,
    offer: &str,
) -> Result<Response, Problem> {
    let app = &request.app;
    let sfu = request.sfu()?;
    let wait = wait_of(request)?;
    let found = match app.streams.find(stream) {
        None if !wait.is_zero() => {
            let _place = app.webrtc.wait()?;
            app.streams.wait(stream, wait).await
        }
        found => found,
    };
    request.not_draining()?;
    let broadcast = found.ok_or_else(|| match app.streams.is_published_elsewhere(stream) {
        true => names::not_here_yet(stream),
        false => names::no_such_stream(stream),
    })?;
    settle(&broadcast, app.clock, wait.max(TRACKS_WAIT)).await;
    if broadcast.tracks().is_empty() {
        if let Some(why) = broadcast.left_out() {
            return Err(names::not_carried(&why));
        }
        let warnings = app.streams.snapshot(stream).map(|found| found.warnings);
        return Err(names::nothing_to_play(stream, &warnings.unwrap_or_default()));
    }
    let info = SessionInfo {
        role: Role::Viewer,
        protocol: "whep",
        stream: stream.clone(),
        peer: request.client(),
    };
    let session = app.sessions.open_half(info).map_err(whip::full)?;
    let id = session.id();
    let audio = sound(app, &broadcast).await;
    let video = choose(&broadcast, MediaKind::Video);
    let tracks =
        PlayTracks { video: video.clone(), audio: audio.as_ref().map(|(track, _)| track.clone()) };
    let answer = sfu.play(offer, id, stream, tracks).await.map_err(problem_of)?;
    for warning in &answer.warnings {
        tracing::warn!(%stream, session = %id, "{warning}");
    }
    // Who takes no picture misses none.
    let shown = answer.video_line.zip(video);
    let screen = shown.map(|(line, track)| Arc::new(Screen::new(line, track)));
    app.webrtc.insert(id, stream.clone(), "whep", screen.clone());
    let (climb, strain, lacks) = (Climb::default(), Strain::default(), answer.lacks);
    let (thin, stands) = (false, None);
    let sent = Sent { broadcast, screen, climb, strain, thin, stands, audio, lacks };
    tokio::spawn(guard(Arc::clone(app), Arc::downgrade(&sfu), session, sent, answer.closed));
    request.created(stream, id, answer.sdp, &answer.etag)
}

/// `?wait=` in whole seconds; nothing without it.
fn wait_of(request: &Request) -> Result<Duration, Problem> {
    let Some(text) = names::query(&request.parts, "wait") else { return Ok(Duration::ZERO) };
    let seconds: u32 = text.parse().map_err(|_| {
        let detail = "wait must be a whole number of seconds";
        Problem::new(StatusCode::BAD_REQUEST, "invalid-query", "Invalid query", detail)
    })?;
    Ok(Duration::from_secs(seconds.into()).min(WAIT_MAX))
}

/// Waits until each of the broadcast's tracks has begun, so that it is known which of them a
/// player can be sent; gives up after `timeout`. A track that was announced and stays silent
/// holds up players for [`TRACKS_WAIT`] after the first track began, not each of them for as long.
async fn settle(broadcast: &Broadcast, clock: Clock, timeout: Duration) {
    let mut changes = broadcast.watch();
    let settled = async {
        loop {
            let tracks = broadcast.tracks();
            let all = join_all(tracks.iter().map(Track::ready));
            let late = async {
                let _ = select_all(tracks.iter().map(|track| Box::pin(track.ready()))).await;
                tokio::time::sleep(TRACKS_WAIT.saturating_sub(age(&tracks, clock))).await;
            };
            if !tracks.is_empty() {
                tokio::select! {
                    _ = all => {}
                    () = late => return,
                }
            }
            if !tracks.is_empty() || broadcast.state() == BroadcastState::Ended {
                return;
            }
            if !changes.changed().await {
                return;
            }
        }
    };
    // What has not begun by now is left out of the answer.
    let _ = tokio::time::timeout(timeout, settled).await;
}

/// How long ago the oldest frame of these tracks was captured that can still be read; nothing
/// where none has begun.
fn age(tracks: &[Track], clock: Clock) -> Duration {
    let first = |track: &Track| track.window().first().map(|group| group.header().wall);
    let oldest = tracks.iter().filter_map(first).min();
    let micros = oldest.map_or(0, |wall| clock.now().micros_since(wall));
    Duration::from_micros(u64::try_from(micros).unwrap_or_default())
}

/// The track of this kind to send: of those of the first camera that go on and that WebRTC can carry the one with
/// most pixels (the highest layer of a publisher's simulcast, in whatever order it lists them), the first of
/// equals; else the first of all, for which the answer says what is wrong with it.
fn choose(broadcast: &Broadcast, kind: MediaKind) -> Option<Track> {
    let tracks = broadcast.tracks();
    let fits = |track: &&Track| {
        track.kind() == kind
            && track.config().is_some_and(|config| layers::carried(&config.codec))
            && keeps_up(track, &tracks)
    };
    let first = tracks.iter().find(fits).map(|track| track.name().source_name());
    let of_first = |track: &&Track| Some(track.name().source_name()) == first;
    let found = tracks.iter().filter(fits).filter(of_first).rev().max_by_key(|track| pixels(track));
    found.or_else(|| tracks.iter().find(|track| track.kind() == kind)).cloned()
}

/// A track of sound, and what keeps it being made while the session lives.
type Sound = (Track, Option<Listening>);

/// The broadcast's sound as Opus, made of AAC where need be; else its own as it is, for which the
/// answer says what is wrong with it.
async fn sound(app: &App, broadcast: &Broadcast) -> Option<Sound> {
    match app.bridges.track(broadcast, AudioTarget::Opus, TRACKS_WAIT).await {
        Some(sound) => Some(sound),
        None => choose(broadcast, MediaKind::Audio).map(|track| (track, None)),
    }
}

/// Whether keyframes alone are something to see: some streams have one at their start, and none for minutes.
fn has_keyframes(track: &Track) -> bool {
    track.window().iter().filter(|group| group.header().independent).nth(1).is_some()
}

/// Whether a session would get anything of this track. Sound is transcoded where need be.
fn can_come(track: &Track) -> bool {
    let carried = |codec: &Codec| track.kind() == MediaKind::Audio || layers::carried(codec);
    !track.is_finished() && track.config().is_some_and(|config| carried(&config.codec))
}

/// What a session is sent.
struct Sent {
    broadcast: Broadcast,
    /// Where it is shown one of the broadcast's layers.
    screen: Option<Arc<Screen>>,
    climb: Climb,
    strain: Strain,
    /// Whether it is sent keyframes alone.
    thin: bool,
    /// Since when the picture stands while another one goes on.
    stands: Option<Instant>,
    audio: Option<Sound>,
    /// What it asked for when there was none.
    lacks: Vec<MediaKind>,
}

impl Sent {
    /// Has transcoded sound go on being made. The stream may have come to this node, which then makes
    /// it itself. A session that went without, as there were too many such tracks, is to have it when there
    /// is room.
    fn keep_sound(&mut self, app: &App, stream: &StreamName) {
        let unheard = self.is_unheard();
        if let Some((track, listening)) = &mut self.audio
            && (unheard || *track.name() == AudioTarget::Opus.track_name())
        {
            let broadcast = app.streams.get(stream);
            *listening = broadcast.and_then(|it| app.bridges.listen(&it, AudioTarget::Opus));
        }
    }

    /// Whether there is sound that WebRTC cannot carry, of which the session gets nothing.
    fn is_unheard(&self) -> bool {
        let config = self.audio.as_ref().and_then(|(track, _)| track.config());
        config.is_some_and(|config| !layers::carried(&config.codec))
    }

    /// Why the session would get more by connecting again, if it would.
    fn misses(&mut self, now: Instant) -> Option<&'static str> {
        // When a publisher resumes, its pictures do not come back at one moment.
        let video = self.screen.as_ref().map(|screen| screen.shown());
        let stands = self.screen.as_ref().is_some_and(|screen| self.has_stopped(screen));
        self.stands = self.stands.or(Some(now)).filter(|_| stands);
        if self.stands.is_some_and(|since| now - since >= STANDS) {
            return Some("the publisher has stopped this picture; connect again for another");
        }
        let is_there = |kind| choose(&self.broadcast, kind).is_some_and(|track| can_come(&track));
        let sound = self.audio.as_ref().map(|(track, _)| track);
        let ended = video.iter().chain(sound).filter(|track| track.is_finished());
        let mut kinds = ended.map(Track::kind).chain(self.lacks.iter().copied());
        let made = || self.broadcast.track(&AudioTarget::Opus.track_name());
        let is_heard_now = self.is_unheard() && made().is_some_and(|track| can_come(&track));
        (is_heard_now || kinds.any(is_there))
            .then_some("the stream has more to send now; connect again for it")
    }

    /// Whether the picture stands while another one goes on that the session cannot be changed to: another
    /// camera's, or one in another codec.
    fn has_stopped(&self, screen: &Screen) -> bool {
        let tracks = self.broadcast.tracks();
        let goes_on = |track: &Track| keeps_up(track, &tracks);
        let shown = screen.shown();
        let layer = screen.choose(&self.broadcast);
        let other = choose(&self.broadcast, shown.kind());
        let other = other.is_some_and(|it| !it.is(&shown) && can_come(&it) && goes_on(&it));
        !goes_on(&shown) && !layer.is_some_and(|layer| goes_on(&layer)) && other
    }

    /// Sees how well the picture comes, and with that what the viewer's line bears.
    async fn weigh(&mut self, sfu: &Weak<Sfu>, session: SessionId, stats: &SessionStats) {
        let Some(screen) = self.screen.as_ref().filter(|_| stats.connected) else { return };
        let (smaller, now) = (screen.smaller(&self.broadcast), Instant::now().into_std());
        let borne = self.strain.judge(stats.loss, stats.reports, smaller, now);
        screen.lower(borne.lower);
        let thin = borne.keyframes_only && has_keyframes(&screen.shown());
        if thin != self.thin
            && let Some(sfu) = sfu.upgrade()
            && sfu.set_keyframes_only(session, thin).await.is_ok()
        {
            self.thin = thin;
            tracing::info!(%session, keyframes_only = self.thin, "what a viewer's line bears has changed");
        }
    }

    /// Has the session shown another layer where that is the one to show now; at once where the player
    /// `wishes` it.
    async fn follow(&mut self, sfu: &Weak<Sfu>, session: SessionId, wishes: bool) {
        let Some(screen) = &self.screen else { return };
        let shown = screen.shown();
        let Some(layer) = screen.choose(&self.broadcast).filter(|layer| !layer.is(&shown)) else {
            return self.climb.rests();
        };
        let stopped = !keeps_up(&shown, &self.broadcast.tracks());
        if !wishes && !self.climb.goes(&shown, &layer, stopped, Instant::now().into_std()) {
            return;
        }
        let Some(sfu) = sfu.upgrade() else { return };
        match sfu.switch_video(session, layer.clone()).await {
            Ok(()) => {
                tracing::debug!(%session, layer = %layer.name(), "a viewer is sent another layer");
                screen.shows(layer);
            }
            // It is looked at again before long.
            Err(error) => tracing::debug!(%session, %error, "a viewer stays with its layer"),
        }
    }
}

/// Keeps the session listed and counted until it is over; ends it when it is kicked, and when it
/// would get a picture by connecting again alone. It must not keep the SFU from shutting down.
async fn guard(
    app: Arc<App>,
    sfu: Weak<Sfu>,
    session: SessionHandle,
    mut sent: Sent,
    mut closed: oneshot::Receiver<CloseReason>,
) {
    let id = session.id();
    let kicked = session.kicked();
    let mut ticks = tokio::time::interval(CONNECT_INTERVAL);
    let mut wishes = sent.screen.as_ref().map(|screen| screen.wishes());
    let mut connected = false;
    let reason = loop {
        tokio::select! {
            () = kicked.cancelled() => {
                if let Some(sfu) = sfu.upgrade() {
                    sfu.close(id, CloseReason::Requested).await;
                }
                break Some(CloseReason::Requested);
            }
            reason = &mut closed => break reason.ok(),
            () = changed(&mut wishes) => sent.follow(&sfu, id, true).await,
            _ = ticks.tick() => {
                sent.follow(&sfu, id, false).await;
                sent.keep_sound(&app, &session.info().stream);
                if let Some(why) = sent.misses(Instant::now()) && let Some(sfu) = sfu.upgrade() {
                    sfu.close(id, CloseReason::Renegotiate(why.into())).await;
                }
                let stats = sfu.upgrade().and_then(|sfu| sfu.session(id));
                if let Some(stats) = stats {
                    sent.weigh(&sfu, id, &stats).await;
                    count(&stats, &session);
                    if stats.connected && !std::mem::replace(&mut connected, true) {
                        session.connected();
                        ticks = counting(app.clock.now());
                    }
                }
            }
        }
    };
    app.webrtc.remove(id);
    let reason = reason.as_ref().map_or("shutdown", CloseReason::label);
    tracing::info!(stream = %session.info().stream, session = %id, reason, "WHEP session closed");
}

/// Waits until the player wishes for another layer.
async fn changed(wishes: &mut Option<watch::Receiver<Wish>>) {
    if let Some(wishes) = wishes
        && wishes.changed().await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// When a session is counted: at the same moments as others.
fn counting(now: WallTime) -> Interval {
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
    use headwater_media::codec::Resolution;
    use headwater_media::codec::opus::OpusConfig;
    use headwater_media::codec::vp8::Vp8Config;
    use headwater_media::GroupHeader;
    use headwater_media::limits::BusLimits;
    use headwater_media::{
        ClockRate, ConfigVersion, DiscontinuitySeq, Epoch, GroupSeq, MediaTime, PartPlan,
        TrackConfig, TrackName, WallTime,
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
    fn of_simulcast_layers_the_largest_is_sent_in_whatever_order_they_came() {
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
        let chosen = choose(&broadcast, MediaKind::Video).unwrap();
        assert_eq!(chosen.name().as_str(), "video-640p", "and not another camera");

        let mut sent = sent(&broadcast, None);
        sent.lacks.push(MediaKind::Audio);
        assert_eq!(sent.misses(Instant::now()), None);
        let mut sound = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
        assert_eq!(sent.misses(Instant::now()), None, "it is announced alone");
        let opus = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
        sound.begin_group(header(opus, WallTime(0))).unwrap();
        assert!(sent.misses(Instant::now()).unwrap().contains("more"), "sound that came later");
    }

    /// What a session is sent that is shown this track alone.
    fn sent(broadcast: &Broadcast, shown: Option<Track>) -> Sent {
        Sent {
            broadcast: broadcast.clone(),
            screen: shown.map(|track| Arc::new(Screen::new(0, track))),
            climb: Climb::default(),
            strain: Strain::default(),
            thin: false,
            stands: None,
            audio: None,
            lacks: Vec::new(),
        }
    }

    #[test]
    fn who_watches_a_camera_that_has_stopped_is_sent_to_another_one_after_a_while() {
        let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
        let resolution = Resolution { width: 640, height: 360 };
        let mut cameras = ["video", "video-2"].map(|name| {
            broadcast.add_track(TrackName::parse(name).unwrap(), MediaKind::Video).unwrap()
        });
        let mut go_on = |camera: usize, second: u64| {
            let wall = WallTime(i64::try_from(second).unwrap() * 1_000_000);
            let header = header(Codec::Vp8(Vp8Config { resolution }), wall);
            let header = GroupHeader { seq: GroupSeq(second), ..header };
            cameras[camera].begin_group(header).unwrap();
        };
        go_on(0, 0);
        go_on(1, 0);
        let second = broadcast.tracks().last().cloned();
        let (mut sent, now) = (sent(&broadcast, second), Instant::now());
        assert_eq!(sent.misses(now), None);
        go_on(0, 5);
        assert_eq!(sent.misses(now), None, "it may come back at once");
        assert!(sent.misses(now + STANDS).unwrap().contains("stopped"));
        go_on(1, 6);
        assert_eq!(sent.misses(now + STANDS), None, "it has come back");
    }

    #[tokio::test]
    async fn a_track_that_stays_silent_does_not_hold_up_the_players_of_a_running_stream() {
        let clock = Clock::start();
        let broadcast = Broadcast::new(StreamName::parse("a").unwrap(), BusLimits::default());
        let mut audio = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
        let _silent = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
        let opus = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
        let header = header(opus, clock.now().plus_micros(-10_000_000));
        audio.begin_group(header).unwrap();
        let settled = settle(&broadcast, clock, Duration::from_secs(60));
        tokio::time::timeout(TRACKS_WAIT, settled).await.unwrap();
    }
}
