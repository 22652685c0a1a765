//! Chooses a target's tracks, and has them transcoded where it cannot take the publisher's.

use std::time::{Duration, Instant};

use headwater_context::Context;
use headwater_live::layers::{LayerHysteresis, keeps_up, pixels};
use headwater_media::codec::aac::AacConfig;
use headwater_media::{Broadcast, Codec, MediaKind, RenditionRequest, Track, TrackName};
use headwater_transcode::audio::{AudioTarget, Listening};

/// The renditions of a new stream are planned within this time.
const PLAN_WAIT: Duration = Duration::from_secs(1);

/// Whether a target can decode a codec.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::remotes) enum Fit {
    Takes,
    /// It gets the codec only if that cannot be transcoded.
    Unknown,
    Refuses,
}

/// The track to send now, and what the operator should know of it.
#[derive(Default)]
pub(super) struct Choice {
    pub(super) track: Option<Track>,
    pub(super) problem: Option<String>,
    is_pending: bool,
}

impl Choice {
    fn of(track: Track) -> Self {
        Self { track: Some(track), ..Self::default() }
    }

    fn pending(problem: &str) -> Self {
        Self { track: None, problem: Some(problem.into()), is_pending: true }
    }

    /// Whether a track is about to start.
    pub(super) fn is_pending(&self) -> bool {
        self.is_pending
    }
}

pub(super) struct Chooser<'a> {
    context: &'a Context,
    broadcast: Broadcast,
    fit: Box<dyn Fn(&Codec) -> Fit + Send + Sync>,
    began: Instant,
    climb: LayerHysteresis,
    /// Keeps the audio bridge running.
    listening: Option<Listening>,
}

impl<'a> Chooser<'a> {
    pub(super) fn new(
        context: &'a Context,
        broadcast: Broadcast,
        fit: Box<dyn Fn(&Codec) -> Fit + Send + Sync>,
    ) -> Self {
        let climb = LayerHysteresis::default();
        Self { context, broadcast, fit, began: Instant::now(), climb, listening: None }
    }

    /// Whether a frame of this codec would be chosen.
    pub(super) fn takes(&self, codec: &Codec) -> bool {
        match (self.fit)(codec) {
            Fit::Unknown => self.broadcast.renditions().iter().all(|plan| plan.problem.is_some()),
            fit => fit == Fit::Takes,
        }
    }

    fn started(&self, name: &TrackName) -> Option<Track> {
        self.broadcast.track(name).filter(|track| track.config().is_some() && !track.is_finished())
    }

    /// The largest layer of the first camera that is running.
    fn best_layer(&mut self, current: Option<&Track>) -> Option<Track> {
        let tracks = self.broadcast.tracks();
        let is_layer = |track: &&Track| {
            track.name().source_name() == TrackName::video().as_str()
                && self.broadcast.rendition(track.name().as_str()).is_none()
                && track.config().is_some()
        };
        let layers = tracks.iter().filter(is_layer);
        let best = layers.max_by_key(|track| (keeps_up(track, &tracks), pixels(track)))?;
        let Some(current) = current.filter(|current| is_layer(current) && !current.is(best)) else {
            self.climb.reset();
            return Some(best.clone());
        };
        let has_stopped = current.is_finished() || !keeps_up(current, &tracks);
        let switches = self.climb.should_switch(current, best, has_stopped, Instant::now());
        Some(if switches { best } else { current }.clone())
    }

    pub(super) fn video(&mut self, current: Option<&Track>) -> Choice {
        if self.broadcast.tracks().iter().all(|track| track.kind() != MediaKind::Video) {
            return Choice::default();
        }
        let layer = self.best_layer(current);
        let Some((config, layer)) = layer.and_then(|layer| Some((layer.config()?, layer))) else {
            return Choice::pending("the stream's video has not started");
        };
        let (fit, plans) = ((self.fit)(&config.codec), self.broadcast.renditions());
        if fit == Fit::Takes {
            return Choice::of(layer);
        }
        let transcoding = || Choice::pending("the video is about to be transcoded to H.264");
        if let Some(plan) = plans.iter().find(|plan| plan.problem.is_none()) {
            let (name, at, backlog) = (plan.name.clone(), Instant::now(), Duration::ZERO);
            self.broadcast.request_rendition(RenditionRequest { name, at, backlog });
            return self.started(&plan.name).map_or_else(transcoding, Choice::of);
        }
        let cause = match plans.iter().find_map(|plan| plan.problem) {
            Some(problem) => problem.advice(),
            None if self.began.elapsed() < PLAN_WAIT => return transcoding(),
            None => {
                "no rendition is planned; set `[transcode] repair`, or publish without simulcast"
            }
        };
        let (track, result) = match fit {
            Fit::Unknown => (
                Some(layer),
                format!("is sent as {}, which the target may not take", config.codec.name()),
            ),
            _ => (None, "is left out".into()),
        };
        let problem =
            format!("the video {result}, since it cannot be transcoded to H.264: {cause}");
        Choice { track, problem: Some(problem), is_pending: false }
    }

    pub(super) fn audio(&mut self) -> Choice {
        let Some(source) = self.broadcast.track(&TrackName::audio()) else {
            return Choice::default();
        };
        let Some(config) = source.config() else {
            return Choice::pending("the stream's audio has not started");
        };
        if (self.fit)(&config.codec) == Fit::Takes {
            self.listening = None;
            return Choice::of(source);
        }
        let takes_aac =
            AacConfig::lc(48_000, 2).is_ok_and(|aac| (self.fit)(&Codec::Aac(aac)) == Fit::Takes);
        let target = if takes_aac { AudioTarget::Aac } else { AudioTarget::Opus };
        self.listening = self.context.bridges.listen(&self.broadcast, target);
        match self.started(&target.track_name()) {
            Some(track) => Choice::of(track),
            None if self.listening.is_some() => {
                Choice::pending("the audio is about to be transcoded")
            }
            None => {
                let problem = "the audio is left out, since `[limits] audio_bridges` keeps it from being transcoded";
                Choice { problem: Some(problem.into()), ..Choice::default() }
            }
        }
    }
}
