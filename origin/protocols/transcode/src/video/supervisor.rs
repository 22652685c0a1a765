//! One stream's supervisor: plans its renditions, and starts and stops them as viewers request.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use headwater_live::layers::pixels;
use headwater_live::streams::{TRANSCODED_TRACKS, TranscodedTracks, TranscodedWriter};
use headwater_media::broadcast::AddTrackError;
use headwater_media::rendition::RENDITIONS_MAX;
use headwater_media::{
    Broadcast, Codec, ConfigVersion, GroupSeq, MediaKind, PlannedRendition, RenditionProblem,
    Track, TrackConfig, TrackName,
};
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::placing::Placing;
use self::running::{Rendition, Running};
use super::capacity::Need;
use super::decoding::SharedDecoding;
use super::helpers::Helpers;
use super::ladder::{Ladder, Rung};
use super::overload::PATIENCE;
use super::writing::Writing;
use super::{BUILT_IN_ENCODER, TranscodeError, Transcoder, decoder, ffmpeg};

mod placing;
mod running;

/// How long a rendition with a problem is not offered: at first, and at most. The time doubles while
/// the problem recurs, since each new try makes the other renditions lag.
const SUSPENSION: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(480));
/// A rendition lags if it is this far behind its source, and this many frames: decoders hold a few.
const LAG_MIN: (Duration, u32) = (Duration::from_secs(1), 20);
/// After so many helpers in a row that gave no frame, the source is taken for the cause.
const FRUITLESS_PLACES_MAX: u32 = 3;

struct Suspension {
    problem: RenditionProblem,
    until: Instant,
    length: Duration,
}

pub(super) struct Supervisor {
    transcoder: Arc<Transcoder>,
    broadcast: Broadcast,
    tracks: TranscodedTracks,
    ladder: Ladder,
    /// The rungs of this broadcast's earlier ladders.
    earlier_rungs: Vec<Rung>,
    /// Named after the first group published here, so that no other owner's init section has the
    /// same name.
    first_version: Option<ConfigVersion>,
    /// The source's configuration and its rungs.
    rungs: Option<(Arc<TrackConfig>, Vec<Rung>)>,
    placing: Placing,
    running: HashMap<TrackName, Running>,
    problems: HashMap<TrackName, Suspension>,
    threads: JoinSet<(TrackName, Result<(), TranscodeError>)>,
    decoding: SharedDecoding,
}

impl Supervisor {
    pub(super) fn new(
        transcoder: Arc<Transcoder>,
        broadcast: Broadcast,
        tracks: TranscodedTracks,
        ladder: Ladder,
    ) -> Self {
        Self {
            placing: Placing::new(Arc::clone(&transcoder)),
            transcoder,
            broadcast,
            tracks,
            ladder,
            earlier_rungs: Vec::new(),
            first_version: None,
            rungs: None,
            running: HashMap::new(),
            problems: HashMap::new(),
            threads: JoinSet::new(),
            decoding: SharedDecoding::default(),
        }
    }

    pub(super) fn with_helpers(mut self, helpers: Option<Arc<dyn Helpers>>) -> Self {
        self.placing.helpers = helpers;
        self
    }

    /// Runs while this node owns the stream. The source's parts set the pace, or its groups if
    /// there is nothing to transcode.
    pub(super) async fn run(mut self, mut ladders: watch::Receiver<Ladder>) {
        let (mut changes, mut requests) =
            (self.broadcast.watch(), self.broadcast.watch_rendition_requests());
        while !self.tracks.is_closed() {
            let source = self.broadcast.track(&TrackName::video());
            let (parts, groups) = source.as_ref().map(|it| (it.parts(), it.groups())).unzip();
            self.update(source.as_ref(), Instant::now());
            let has_no_rungs = self.rungs.as_ref().is_some_and(|(_, rungs)| rungs.is_empty());
            let mut pace = if has_no_rungs && self.running.is_empty() { groups } else { parts };
            tokio::select! {
                Some(()) = changed(&mut pace) => {}
                _ = changes.changed() => {}
                _ = requests.changed() => {}
                Ok(()) = ladders.changed() => self.take_ladder(ladders.borrow().clone()),
                Some(Ok((name, outcome))) = self.threads.join_next() => self.stopped(&name, outcome),
            }
        }
    }

    /// A size keeps its first bitrate, since players and caches have its init section.
    fn take_ladder(&mut self, mut ladder: Ladder) {
        self.earlier_rungs.append(&mut self.ladder.rungs);
        self.earlier_rungs.sort_by_key(|rung| rung.lines());
        self.earlier_rungs.dedup_by_key(|rung| rung.lines());
        for rung in &mut ladder.rungs {
            let earlier = self.earlier_rungs.iter().find(|earlier| earlier.lines() == rung.lines());
            *rung = *earlier.unwrap_or(rung);
        }
        (self.ladder, self.rungs) = (ladder, None);
    }

    fn update(&mut self, source: Option<&Track>, now: Instant) {
        let Some(source) = source else {
            self.placing.set_unmet(0);
            return self.broadcast.plan_renditions(self.without_source());
        };
        if source.is_finished() {
            return;
        }
        let Some(newest) = source.newest().filter(|it| self.tracks.is_from_here(it.header()))
        else {
            return;
        };
        let first = || ConfigVersion(newest.seq().0.try_into().unwrap_or(u32::MAX));
        let first_version = *self.first_version.get_or_insert_with(first);
        self.problems.retain(|_, last| now < last.until + 2 * last.length);
        self.stop_overloaded(source, now);
        let config = &newest.header().config;
        let planned = self.plan(config, first_version, now);
        let requests = self.broadcast.rendition_requests(now);
        // Before a track is added: the plan tells transcoded tracks from published ones.
        let inherited = self.tracks.pending();
        let plans = planned.iter().map(|(_, plan)| plan.clone()).collect();
        for name in inherited.iter().filter(|name| !TRANSCODED_TRACKS.contains(&name.as_str())) {
            let is_wanted = self.ladder.always || requests.iter().any(|it| it.name == *name);
            if !(is_wanted
                && planned.iter().any(|(_, it)| it.name == *name && it.problem.is_none()))
            {
                self.tracks.close(name);
            }
        }
        self.broadcast.plan_renditions(plans);
        let is_watched = self.ladder.always || !requests.is_empty();
        let mut unmet_millicores = 0;
        // Smallest first, in case of a limit.
        for (rung, plan) in planned.into_iter().rev() {
            let need = || Need::of(&self.transcoder.options, config, plan.resolution);
            // Viewers do not ask for what is not offered.
            let is_missed = is_watched || self.problems.contains_key(&plan.name);
            if is_missed && plan.problem == Some(RenditionProblem::Overloaded) {
                unmet_millicores += need().millicores;
            }
            let request = requests.iter().find(|request| request.name == plan.name);
            let is_wanted = request.is_some() || (self.ladder.always && plan.is_listed);
            if let Some(running) = self.running.get(&plan.name) {
                running.control.is_idle.store(!is_wanted, Ordering::Relaxed);
            } else if is_wanted && plan.problem.is_none() {
                let backlog = request.map_or(Duration::ZERO, |request| request.backlog);
                let wanted = (rung, &plan.name, need());
                if let Err(problem) = self.start(source, wanted, first_version, (backlog, now)) {
                    self.give_up(&plan.name, problem);
                }
            }
        }
        self.placing.set_unmet(unmet_millicores);
    }

    /// Stops all renditions. Returns the plan until their tracks are gone.
    fn without_source(&self) -> Vec<PlannedRendition> {
        self.running.values().for_each(|running| running.control.cancel.cancel());
        let mut plans = self.broadcast.renditions().to_vec();
        plans.retain(|plan| self.broadcast.track(&plan.name).is_some());
        plans
    }

    /// The renditions to offer, largest first. One that runs stays while it has viewers.
    fn plan(
        &mut self,
        source: &Arc<TrackConfig>,
        first_version: ConfigVersion,
        now: Instant,
    ) -> Vec<(Rung, PlannedRendition)> {
        let options = &self.transcoder.options;
        self.rungs.take_if(|(known, ..)| !Arc::ptr_eq(known, source));
        let (_, rungs) = self.rungs.get_or_insert_with(|| {
            let rungs = self.ladder.rungs_for(&source.codec, options.repair);
            let needs_ffmpeg =
                options.encoder != BUILT_IN_ENCODER || decoder::needs_ffmpeg(&source.codec);
            self.placing.lacks_ffmpeg =
                needs_ffmpeg && !rungs.is_empty() && !ffmpeg::is_installed(&options.ffmpeg);
            (Arc::clone(source), rungs)
        });
        let mut all: Vec<_> = self.running.values().map(|running| running.rendition.rung).collect();
        if !rungs.is_empty() && !has_simulcast(&self.broadcast) {
            all.extend(rungs.iter());
        } else if matches!(source.codec, Codec::Vp8(_)) {
            // No layer of it can be recorded or pushed as it is.
            let stand_in = Ladder::default().rungs_for(&source.codec, options.repair);
            all.extend(stand_in.into_iter().filter(|rung| !is_layer(&self.broadcast, *rung)));
        }
        all.sort_by_key(|rung| std::cmp::Reverse(rung.lines()));
        all.dedup_by_key(|rung| rung.lines());
        let plan = |rung: Rung| {
            let mut plan = rung.plan(source, first_version)?;
            // New viewers would keep a size running that has left the ladder.
            let is_in = |rungs: &[Rung]| rungs.iter().any(|other| other.lines() == rung.lines());
            plan.is_listed &= is_in(&self.ladder.rungs) || !is_in(&self.earlier_rungs);
            let problem =
                self.problems.get(&plan.name).filter(|it| now < it.until).map(|it| it.problem);
            let is_full = self.transcoder.permits.available_permits() == 0
                && !self.running.contains_key(&plan.name);
            let problem = problem.or(is_full.then_some(RenditionProblem::Overloaded));
            let lack = self.placing.lacks_ffmpeg.then_some(RenditionProblem::NeedsFfmpeg);
            let has_helper = || {
                let need = Need::of(options, source, plan.resolution);
                let running = self.running.get(&plan.name);
                let running = running.filter(|it| !it.control.cancel.is_cancelled());
                running.and_then(Running::helper).or(self.placing.helper(&need, now)).is_some()
            };
            let has_failed = problem == Some(RenditionProblem::Failed);
            plan.problem = lack.or(problem).filter(|_| has_failed || !has_helper());
            Some((rung, plan))
        };
        all.into_iter().filter_map(plan).take(RENDITIONS_MAX).collect()
    }

    fn start(
        &mut self,
        source: &Track,
        (rung, name, need): (Rung, &TrackName, Need),
        first_version: ConfigVersion,
        (backlog, now): (Duration, Instant),
    ) -> Result<(), RenditionProblem> {
        let place = self.placing.place(&need, now).ok_or(RenditionProblem::Overloaded)?;
        let _span = self.span(name).entered();
        let writer = match self.tracks.open(name) {
            Ok(writer) => writer,
            Err(AddTrackError::Ended) => return Ok(()),
            Err(error) => {
                tracing::warn!(%error, "cannot add the rendition's track");
                return Err(RenditionProblem::Failed);
            }
        };
        let track = self.broadcast.track(name).ok_or(RenditionProblem::Failed)?;
        let from = (first_group(source, &writer, backlog), 0);
        let rendition =
            Rendition { rung, need, first_version, track, writing: Writing::new(writer) };
        let running = Running::new(rendition, place, from);
        tracing::info!(helper = running.helper(), "rendition started");
        self.begin(name, running, source);
        Ok(())
    }

    fn span(&self, name: &TrackName) -> tracing::Span {
        tracing::info_span!("transcode", stream = %self.broadcast.name(), rendition = %name)
    }

    fn begin(&mut self, name: &TrackName, running: Running, source: &Track) {
        let (own_name, outcome) = (name.clone(), running.begin(self, source));
        self.threads.spawn(async move { (own_name, outcome.await) });
        self.running.insert(name.clone(), running);
    }

    fn stopped(&mut self, name: &TrackName, outcome: Result<(), TranscodeError>) {
        let Some(running) = self.running.remove(name) else { return };
        let _span = self.span(name).entered();
        let source = self.broadcast.track(&TrackName::video()).filter(|it| !it.is_finished());
        let problem = match (outcome, source) {
            (Err(error), Some(source)) if running.helper().is_some() => {
                tracing::warn!(helper = running.helper(), %error, "the rendition has lost its helper");
                self.placing.avoid(&running.place, Instant::now());
                self.relocate(name, &running, &source).err()
            }
            (Err(error), Some(_)) => {
                tracing::error!(%error, "cannot transcode the rendition");
                Some(RenditionProblem::Failed)
            }
            (Ok(()), Some(source)) if running.is_moving => {
                self.relocate(name, &running, &source).err()
            }
            _ => {
                tracing::info!("rendition stopped");
                None
            }
        };
        if !self.running.contains_key(name) {
            running.rendition.writing.end_group();
            self.tracks.close(name);
        }
        if let Some(problem) = problem {
            self.give_up(name, problem);
        }
    }

    /// Goes on at another place, with the frame after the last one.
    fn relocate(
        &mut self,
        name: &TrackName,
        old: &Running,
        source: &Track,
    ) -> Result<(), RenditionProblem> {
        let rendition = old.rendition.clone();
        let from = rendition.writing.next().unwrap_or(old.from);
        let fruitless_places = if from == old.from { old.fruitless_places + 1 } else { 0 };
        let place = if fruitless_places < FRUITLESS_PLACES_MAX {
            self.placing.place(&rendition.need, Instant::now()).ok_or(RenditionProblem::Overloaded)
        } else {
            self.placing.here(&rendition.need).ok_or(RenditionProblem::Failed)
        };
        let mut running = Running::new(rendition, place?, from);
        running.fruitless_places = fruitless_places;
        tracing::info!(helper = running.helper(), "the rendition moves");
        self.begin(name, running, source);
        Ok(())
    }

    /// Moves the renditions that fall behind, or else suspends them.
    fn stop_overloaded(&mut self, source: &Track, now: Instant) {
        let mut overloaded = Vec::new();
        for (name, running) in &mut self.running {
            let track = &running.rendition.track;
            let stuck = running.lag.update(lag(source, track), now);
            let Some(stuck) = stuck.filter(|_| !running.control.cancel.is_cancelled()) else {
                continue;
            };
            let must_stop = match running.helper() {
                Some(_) => stuck >= PATIENCE,
                None => self.transcoder.overload.lock().must_stop(pixels(track), stuck, now),
            };
            if !must_stop {
                continue;
            }
            self.placing.avoid(&running.place, now);
            let need = &running.rendition.need;
            running.is_moving =
                self.placing.fits_here(need, now) || self.placing.helper(need, now).is_some();
            running.control.cancel.cancel();
            if !running.is_moving {
                overloaded.push(name.clone());
            }
        }
        for name in overloaded {
            self.give_up(&name, RenditionProblem::Overloaded);
        }
    }

    fn give_up(&mut self, name: &TrackName, problem: RenditionProblem) {
        metrics::counter!("headwater_renditions_suspended_total", "reason" => problem.as_str())
            .increment(1);
        tracing::warn!(stream = %self.broadcast.name(), rendition = %name, "the rendition is suspended: {}", problem.advice());
        let length = self
            .problems
            .get(name)
            .map_or(SUSPENSION.0, |last| (2 * last.length).min(SUSPENSION.1));
        self.problems
            .insert(name.clone(), Suspension { problem, until: Instant::now() + length, length });
    }
}

async fn changed(pace: &mut Option<watch::Receiver<u64>>) -> Option<()> {
    pace.as_mut()?.changed().await.ok()
}

/// Whether the publisher sends several sizes itself.
pub(super) fn has_simulcast(broadcast: &Broadcast) -> bool {
    broadcast.tracks().iter().any(|track| {
        let name = track.name();
        let is_layer = name.source_name() == "video" && name.as_str() != "video";
        track.kind() == MediaKind::Video && is_layer && broadcast.rendition(name.as_str()).is_none()
    })
}

/// Whether a simulcast layer has the name that the rung's rendition would get.
fn is_layer(broadcast: &Broadcast, rung: Rung) -> bool {
    let name = format!("video-{}p", rung.lines());
    broadcast.rendition(&name).is_none()
        && broadcast.tracks().iter().any(|track| track.name().as_str() == name)
}

/// Where a rendition starts: at the newest keyframe that is `backlog` old, within the source's present
/// timeline and the groups that the rendition still lacks.
fn first_group(source: &Track, writer: &TranscodedWriter, backlog: Duration) -> GroupSeq {
    let window = source.window();
    let Some(newest) = window.last() else { return GroupSeq(0) };
    let from =
        newest.end().micros().saturating_sub(backlog.as_micros().try_into().unwrap_or(i64::MAX));
    let mut first = newest.seq().next();
    for header in window.iter().rev().map(|group| group.header()) {
        let present = newest.header();
        let is_same =
            (header.epoch, header.discontinuity) == (present.epoch, present.discontinuity);
        if !is_same || header.config != present.config || !writer.wants(header) {
            break;
        }
        if header.independent {
            first = header.seq;
            // hls.js needs a complete segment.
            if header.start.micros() <= from && (backlog.is_zero() || first < present.seq) {
                break;
            }
        }
    }
    first
}

/// How far a rendition is behind its source, if that is more than normal. The gap markers of an absent
/// publisher are no work, and reach the source first.
fn lag(source: &Track, rendition: &Track) -> Option<Duration> {
    let front = source.newest().filter(|group| group.final_len() != Some(0))?;
    let own = rendition.newest()?;
    let behind = front.end().since(own.end());
    let frames = behind.ticks() / i64::from(front.header().config.parts.frame_ticks.max(1));
    let lag = Duration::from_micros(behind.micros().try_into().ok()?);
    (lag >= LAG_MIN.0 && frames >= LAG_MIN.1.into()).then_some(lag)
}

#[cfg(test)]
mod helper_tests;
#[cfg(test)]
mod planning_tests;
#[cfg(test)]
mod tests;
