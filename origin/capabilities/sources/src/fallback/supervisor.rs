//! Follows the cluster's streams on an origin: keeps their fallbacks ready, and starts and ends them.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::id::NodeId;
use headwater_cluster::state::{Publisher, StreamRecord};
use headwater_cluster::view::View;
use headwater_config::Tree;
use headwater_live::fallback::FallbackSession;
use headwater_live::ownership::ClaimError;
use headwater_live::streams::PublishError;
use headwater_media::{Epoch, StreamName, WallTime, tick};
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::task::AbortOnDropHandle;

use super::Fallbacks;
use super::config::{Fallback, Location};
use super::format::{Basis, FORMATS, StreamFormat};
use super::library::UNUSED_AFTER;
use super::playout::Reel;
use super::run::{RunError, run};
use super::turn::{Course, Place, Predecessor, Terms, Turn, Vacancy, course};
use crate::redundancy::has_standby;

/// The shortest time between two passes, and the longest while a stream waits for its fallback.
const PASS_INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);
/// After a failure that the cluster's next election does not mend.
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

struct Running {
    session: FallbackSession,
    basis: Basis,
    reel: watch::Sender<Reel>,
    task: AbortOnDropHandle<Result<(), RunError>>,
}

/// What one pass looks at.
struct Scene {
    view: Arc<View>,
    config: Arc<Tree>,
    now: WallTime,
    /// Those that may claim a stream.
    origins: Vec<NodeId>,
    is_held_back: bool,
}

impl Scene {
    fn terms(&self, stream: &StreamName) -> Option<(Terms, &Location)> {
        let (section, location) =
            Fallback::of(&self.config, stream).filter(|_| !self.is_held_back)?;
        Some((Terms { stay: section.duration, is_standing: section.is_standing(stream) }, location))
    }

    /// For a stream without a format of its own.
    fn file_basis(&self, stream: &StreamName) -> Option<Basis> {
        Some(Basis::File(Fallback::of(&self.config, stream)?.0.audio))
    }

    /// `None` while something feeds the stream.
    fn predecessor(&self, record: Option<&Arc<StreamRecord>>) -> Option<Predecessor> {
        let Some((record, owner)) = record.and_then(|it| Some((it, it.owner()?))) else {
            return Some(Predecessor::Nobody);
        };
        if record.publisher == Publisher::Live && self.view.is_alive(owner.node, owner.incarnation)
        {
            return None;
        }
        Some(
            FallbackSession::of(record.session)
                .map_or(Predecessor::Publisher, Predecessor::Fallback),
        )
    }
}

pub(super) struct Supervisor {
    fallbacks: Arc<Fallbacks>,
    running: HashMap<StreamName, Running>,
    /// Since when each stream has been without a feed, after which epoch.
    vacancies: HashMap<StreamName, (Epoch, WallTime)>,
    /// The last start of each stream that has failed.
    failures: HashMap<StreamName, (String, Instant)>,
    /// [`FORMATS`], as of this version of the cluster's shared values.
    formats: (Option<u64>, BTreeMap<StreamName, StreamFormat>),
    problems: HashMap<StreamName, String>,
}

impl Supervisor {
    pub(super) fn new(fallbacks: Arc<Fallbacks>) -> Self {
        let (running, vacancies, failures, formats, problems) = Default::default();
        Self { fallbacks, running, vacancies, failures, formats, problems }
    }

    /// Ends with the cluster.
    pub(super) async fn run(mut self) {
        let (context, library) =
            (Arc::clone(&self.fallbacks.context), self.fallbacks.library.clone());
        let (mut views, mut reloads) = (context.cluster.changes(), context.reloads.clone());
        let mut tidied = Instant::now();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            let config = Arc::clone(&reloads.borrow_and_update());
            let is_used = !config.list::<Fallback>().is_empty() || !self.running.is_empty();
            let is_urgent = is_used && self.pass(view, config);
            metrics::gauge!("headwater_fallbacks").set(self.running.len() as f64);
            metrics::gauge!("headwater_fallback_bytes").set(library.sweep(Instant::now()) as f64);
            if tidied.elapsed() >= UNUSED_AFTER {
                library.delete_old_copies().await;
                tidied = Instant::now();
            }
            tokio::time::sleep(PASS_INTERVAL).await;
            if is_urgent {
                continue;
            }
            tokio::select! {
                changed = views.changed(), if is_used => if changed.is_err() { return },
                Ok(()) = reloads.changed() => {}
                () = library.changed.notified() => {}
                () = tick::next(IDLE_INTERVAL), if is_used => {}
                () = tokio::time::sleep(UNUSED_AFTER) => {}
            }
        }
    }

    /// Returns whether a stream waits for this origin's turn.
    fn pass(&mut self, view: Arc<View>, config: Arc<Tree>) -> bool {
        let up =
            view.nodes().filter(|it| it.info.role == Role::Origin && it.state() == NodeState::Up);
        let scene = Scene {
            origins: up.map(|node| node.info.id).collect(),
            is_held_back: self.fallbacks.older_origin().is_some(),
            now: self.fallbacks.context.clock.now(),
            view,
            config,
        };
        if self.formats.0 != Some(scene.view.config().version) {
            self.formats = (Some(scene.view.config().version), FORMATS.readable(&scene.view));
        }
        let mut streams: BTreeSet<_> =
            scene.view.owned_streams().map(|(name, _)| name.clone()).collect();
        for section in scene.config.list::<Fallback>() {
            let Some(location) = section.location() else { continue };
            // Its failure is logged, and is a warning of each stream that needs it.
            drop(self.fallbacks.library.file(location));
            streams.extend(section.standing_streams());
        }
        self.follow_running(&scene);
        let mut known = std::mem::take(&mut self.vacancies);
        let mut is_urgent = false;
        for stream in &streams {
            is_urgent |= self.attend(&scene, stream, known.remove(stream));
        }
        self.failures.retain(|stream, _| self.vacancies.contains_key(stream));
        let failures = self.failures.iter().map(|(stream, (why, _))| (stream.clone(), why.clone()));
        self.problems.extend(failures);
        *self.fallbacks.problems.lock() = std::mem::take(&mut self.problems);
        is_urgent
    }

    /// Ends the fallbacks that are over, and gives the others their newest reel.
    fn follow_running(&mut self, scene: &Scene) {
        let context = Arc::clone(&self.fallbacks.context);
        let this = context.cluster.node();
        let must_move = !scene.origins.contains(&this) && !scene.origins.is_empty();
        for (stream, mut running) in std::mem::take(&mut self.running) {
            if let Some(outcome) = (&mut running.task).now_or_never() {
                match outcome {
                    Ok(
                        Ok(()) | Err(RunError::Claim(PublishError::Claim(ClaimError::NoQuorum))),
                    ) => {}
                    Ok(Err(error)) => self.note_failure(stream, error.to_string()),
                    Err(panic) => self.note_failure(stream, panic.to_string()),
                }
                continue;
            }
            let (terms, location) = scene.terms(&stream).unzip();
            // Players cannot follow other audio, so the stream begins anew.
            let is_outdated = matches!(running.basis, Basis::File(_))
                && scene.file_basis(&stream).as_ref() != Some(&running.basis);
            let terms = terms.filter(|_| !is_outdated);
            let window = context.startup.ingest.reconnect_window;
            match course((running.session, terms), must_move, window, scene.now) {
                Course::Continue => {}
                Course::Release => continue,
                Course::End => {
                    let has_ended = context.streams.end_fallback(&stream);
                    tracing::info!(%stream, has_ended, "the fallback is over");
                    continue;
                }
            }
            let reel = location.and_then(|from| self.prepare(&stream, from, &running.basis));
            if let Some(reel) = reel.filter(|reel| !reel.is(&running.reel.borrow())) {
                running.reel.send_replace(reel);
            }
            self.running.insert(stream, running);
        }
    }

    fn note_failure(&mut self, stream: StreamName, why: String) {
        if self.failures.get(&stream).is_none_or(|(known, _)| *known != why) {
            tracing::error!(%stream, why, "a fallback has failed");
        }
        self.failures.insert(stream, (why, Instant::now()));
    }

    fn prepare(&mut self, stream: &StreamName, location: &Location, basis: &Basis) -> Option<Reel> {
        let prepared = self.fallbacks.library.prepare(location, basis);
        self.problems.extend(prepared.problem.map(|problem| (stream.clone(), problem)));
        prepared.reel
    }

    /// Keeps a stream's fallback ready, and starts it in turn. Returns whether that turn is to come.
    fn attend(
        &mut self,
        scene: &Scene,
        stream: &StreamName,
        known: Option<(Epoch, WallTime)>,
    ) -> bool {
        let Some((terms, location)) = scene.terms(stream) else { return false };
        let record = scene.view.stream(stream);
        let before_show = scene.file_basis(stream).filter(|_| terms.is_standing);
        let Some(predecessor) = scene.predecessor(record) else {
            let format = self.formats.1.get(stream).cloned();
            if let Some(basis) = format.map(Basis::Stream).or(before_show) {
                self.prepare(stream, location, &basis);
            }
            return false;
        };
        let epoch = record.map_or(Epoch::default(), |record| record.epoch());
        let since =
            known.filter(|(known, _)| *known == epoch).map_or(scene.now, |(_, since)| since);
        self.vacancies.insert(stream.clone(), (epoch, since));
        let format = self.format_after(predecessor, stream);
        // A publisher that has sent nothing leaves nothing to continue.
        let Some(basis) = format.map(Basis::Stream).or(before_show) else { return false };
        let reel = self.prepare(stream, location, &basis);
        let Some(vacancy) = self.vacancy(scene, stream, (predecessor, since)) else { return false };
        let has_just_failed =
            self.failures.get(stream).is_some_and(|(_, at)| at.elapsed() < RETRY_INTERVAL);
        match (vacancy.turn(terms, scene.now), reel) {
            (Turn::Never, _) | (_, None) => false,
            (Turn::Now(session), Some(reel))
                if !has_just_failed && !self.running.contains_key(stream) =>
            {
                let (reel, reels) = watch::channel(reel);
                let context = Arc::clone(&self.fallbacks.context);
                let task = tokio::spawn(run(context, stream.clone(), session, reels));
                let task = AbortOnDropHandle::new(task);
                self.running.insert(stream.clone(), Running { session, basis, reel, task });
                true
            }
            _ => true,
        }
    }

    /// The format that a fallback continues, if the stream has had one.
    fn format_after(&self, predecessor: Predecessor, stream: &StreamName) -> Option<StreamFormat> {
        let shared = || self.formats.1.get(stream).cloned();
        let local = || StreamFormat::of(&self.fallbacks.context.streams.get(stream)?);
        let is_owner = self.fallbacks.context.streams.owned(stream).is_some();
        match predecessor {
            Predecessor::Nobody
            | Predecessor::Fallback(FallbackSession { publisher_left: None }) => None,
            // The shared one may be two seconds old, but a pulled stream may lack tracks.
            Predecessor::Publisher if is_owner => local().or_else(shared),
            Predecessor::Publisher | Predecessor::Fallback(_) => shared().or_else(local),
        }
    }

    /// `None` if this origin may not claim streams.
    fn vacancy(
        &self,
        scene: &Scene,
        stream: &StreamName,
        (predecessor, since): (Predecessor, WallTime),
    ) -> Option<Vacancy> {
        let context = &self.fallbacks.context;
        let this = context.cluster.node();
        if context.streams.is_draining() || !scene.origins.contains(&this) {
            return None;
        }
        let owner = scene.view.stream(stream).and_then(|record| record.owner());
        let owner = owner.filter(|owner| scene.view.is_alive(owner.node, owner.incarnation));
        let owner = owner.map(|owner| owner.node).filter(|owner| scene.origins.contains(owner));
        let place = if owner == Some(this) {
            Place::Owner
        } else {
            let others = scene.origins.iter().filter(|origin| Some(**origin) != owner);
            let before = others.filter(|origin| lot(stream, **origin) < lot(stream, this));
            let has_frames = context.streams.progress(stream).is_some();
            Place::Other { rank: before.count() as u32, has_frames }
        };
        let has_backup = has_standby(&scene.view, stream);
        Some(Vacancy { predecessor, since, place, is_owner_up: owner.is_some(), has_backup })
    }
}

/// Orders the origins for a stream, so that the fallbacks of a dead one spread over the others.
fn lot(stream: &StreamName, origin: NodeId) -> u64 {
    let mut hasher = DefaultHasher::new();
    (stream, origin).hash(&mut hasher);
    hasher.finish()
}
