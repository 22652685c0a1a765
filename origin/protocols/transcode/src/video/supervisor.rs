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
use tokio::sync::{OwnedSemaphorePermit, mpsc, watch};
use tokio::task::JoinSet;

use super::decoding::{Decoding, SharedDecoding};
use super::encoding::{self, Control, Setup};
use super::ladder::{Ladder, Rung};
use super::overload::Lag;
use super::{BUILT_IN_ENCODER, TranscodeError, Transcoder, decoder, ffmpeg, thread};

/// How long a rendition with a problem is not offered: at first, and at most. The time doubles while
/// the problem recurs, since each new try makes the other renditions lag.
const SUSPENSION: (Duration, Duration) = (Duration::from_secs(30), Duration::from_secs(480));
/// A rendition lags if it is this far behind its source, and this many frames: decoders hold a few.
const LAG_MIN: (Duration, u32) = (Duration::from_secs(1), 20);
/// Raw frames that wait for a rendition's thread.
const RAW_FRAMES_QUEUED: usize = 4;

/// A rendition that is being transcoded. Dropping it stops its thread.
struct Running {
    rung: Rung,
    control: Arc<Control>,
    lag: Lag,
    _permit: OwnedSemaphorePermit,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.control.cancel.cancel();
        metrics::gauge!("headwater_renditions").decrement(1.0);
    }
}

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
    /// The source's configuration and its rungs, and whether they need an ffmpeg that is missing.
    rungs: Option<(Arc<TrackConfig>, Vec<Rung>, bool)>,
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

    /// Runs while this node owns the stream. The source's parts set the pace, or its groups if
    /// there is nothing to transcode.
    pub(super) async fn run(mut self, mut ladders: watch::Receiver<Ladder>) {
        let (mut changes, mut requests) =
            (self.broadcast.watch(), self.broadcast.watch_rendition_requests());
        while !self.tracks.is_closed() {
            let source = self.broadcast.track(&TrackName::video());
            let (parts, groups) = source.as_ref().map(|it| (it.parts(), it.groups())).unzip();
            self.update(source.as_ref(), Instant::now());
            let has_no_rungs = self.rungs.as_ref().is_some_and(|(_, rungs, _)| rungs.is_empty());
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
        let planned = self.plan(&newest.header().config, first_version, now);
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
        // Smallest first, in case of a limit.
        for (rung, plan) in planned.into_iter().rev() {
            let request = requests.iter().find(|request| request.name == plan.name);
            let is_wanted = request.is_some() || (self.ladder.always && plan.is_listed);
            if let Some(running) = self.running.get(&plan.name) {
                running.control.is_idle.store(!is_wanted, Ordering::Relaxed);
            } else if is_wanted && plan.problem.is_none() {
                let backlog = request.map_or(Duration::ZERO, |request| request.backlog);
                if let Err(problem) = self.start(source, (rung, &plan.name), first_version, backlog)
                {
                    self.give_up(&plan.name, problem);
                }
            }
        }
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
        let (_, rungs, lacks_ffmpeg) = self.rungs.get_or_insert_with(|| {
            let rungs = self.ladder.rungs_for(&source.codec, options.repair);
            let needs_ffmpeg =
                options.encoder != BUILT_IN_ENCODER || decoder::needs_ffmpeg(&source.codec);
            let lacks = needs_ffmpeg && !rungs.is_empty() && !ffmpeg::is_installed(&options.ffmpeg);
            (Arc::clone(source), rungs, lacks)
        });
        let mut all: Vec<_> = self.running.values().map(|running| running.rung).collect();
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
            plan.problem = lacks_ffmpeg.then_some(RenditionProblem::NeedsFfmpeg).or(problem);
            Some((rung, plan))
        };
        all.into_iter().filter_map(plan).take(RENDITIONS_MAX).collect()
    }

    fn start(
        &mut self,
        source: &Track,
        (rung, name): (Rung, &TrackName),
        first_version: ConfigVersion,
        backlog: Duration,
    ) -> Result<(), RenditionProblem> {
        let permit = Arc::clone(&self.transcoder.permits).try_acquire_owned();
        let permit = permit.map_err(|_| RenditionProblem::Overloaded)?;
        let _span =
            tracing::info_span!("transcode", stream = %self.broadcast.name(), rendition = %name)
                .entered();
        let writer = match self.tracks.open(name) {
            Ok(writer) => writer,
            Err(AddTrackError::Ended) => return Ok(()),
            Err(error) => {
                tracing::warn!(%error, "cannot add the rendition's track");
                return Err(RenditionProblem::Failed);
            }
        };
        let track = self.broadcast.track(name).ok_or(RenditionProblem::Failed)?;
        let (raw_frames, queued) = mpsc::channel(RAW_FRAMES_QUEUED);
        let from = (source.clone(), first_group(source, &writer, backlog));
        let decoding =
            Decoding::new(Arc::clone(&self.transcoder), self.decoding.clone(), from, raw_frames);
        // It logs its failure, and the renditions' threads end with it.
        drop(thread::spawn("decode", decoding.run()));
        let control = Arc::<Control>::default();
        let setup = Setup {
            transcoder: Arc::clone(&self.transcoder),
            rung,
            first_version,
            writer,
            keyframe_requests: track.keyframe_requests(),
            control: Arc::clone(&control),
        };
        let encoded =
            thread::spawn(&format!("encode-{}p", rung.lines()), encoding::run(setup, queued));
        let own_name = name.clone();
        self.threads.spawn(async move { (own_name, encoded.await) });
        self.running
            .insert(name.clone(), Running { rung, control, lag: Lag::default(), _permit: permit });
        metrics::gauge!("headwater_renditions").increment(1.0);
        tracing::info!("rendition started");
        Ok(())
    }

    fn stopped(&mut self, name: &TrackName, outcome: Result<(), TranscodeError>) {
        self.running.remove(name);
        self.tracks.close(name);
        let stream = self.broadcast.name();
        let has_source =
            self.broadcast.track(&TrackName::video()).is_some_and(|it| !it.is_finished());
        match outcome {
            Err(error) if has_source => {
                tracing::error!(%stream, rendition = %name, %error, "cannot transcode the rendition");
                self.give_up(name, RenditionProblem::Failed);
            }
            _ => tracing::info!(%stream, rendition = %name, "rendition stopped"),
        }
    }

    fn stop_overloaded(&mut self, source: &Track, now: Instant) {
        let mut overloaded = None;
        for (name, running) in &mut self.running {
            let Some(track) = self.broadcast.track(name) else { continue };
            if let Some(stuck) = running.lag.update(lag(source, &track), now)
                && self.transcoder.overload.lock().must_stop(pixels(&track), stuck, now)
            {
                running.control.cancel.cancel();
                overloaded = Some(name.clone());
            }
        }
        if let Some(name) = overloaded {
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
mod planning_tests;
#[cfg(test)]
mod tests;
