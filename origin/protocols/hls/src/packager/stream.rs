//! The renditions of every stream. Starts a task per track, and retains ended streams until viewers
//! have played them out.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use dashmap::{DashMap, Entry};
use futures_util::future::OptionFuture;
use headwater_live::streams::Streams;
use headwater_media::{
    Broadcast, BroadcastState, HoldBack, MediaKind, StreamName, Track, TrackName,
};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::audience::Audience;
use super::compress::{Encoding, Latest};
use super::periods::Periods;
use super::playlist::{Report, Siblings};
use super::protection::{KeySource, Protector};
use super::rendition::{Rendition, Surroundings};
use super::snapshot::Snapshot;
use super::window::WindowOptions;

/// A rendition this many segments behind another is left out of rendition reports.
const STALE_SEGMENTS: u64 = 4;
/// A video layer this many segments behind the others has stopped.
const STOPPED_SEGMENTS: u64 = 3;
/// Audio has stalled after this much video without it. Bursty encoders send audio every one to two
/// seconds.
const AUDIO_STALL_MICROS: i64 = 5_000_000;
/// Video has stalled after this much audio without it. Long, because slide shows have few frames.
const VIDEO_STALL_MICROS: i64 = 10_000_000;

/// How streams are packaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackagerOptions {
    /// Playlist length and retention per rendition.
    pub window: WindowOptions,
    /// `[hls] ended_linger` (60 s): how long an ended stream's playlists and media remain
    /// available, so that viewers see the end. Longer values use more memory.
    pub ended_linger: Duration,
}

impl Default for PackagerOptions {
    fn default() -> Self {
        Self { window: WindowOptions::default(), ended_linger: Duration::from_secs(60) }
    }
}

/// All renditions of one stream.
#[derive(Debug)]
pub struct StreamRenditions {
    broadcast: Broadcast,
    since: tokio::time::Instant,
    list: ArcSwap<Vec<Arc<Rendition>>>,
    changes: watch::Sender<u64>,
    /// Where DASH periods have begun.
    pub(crate) periods: Mutex<Periods>,
    /// Video, then audio.
    audience: Mutex<[Option<Audience>; 2]>,
    multivariant: Latest,
    /// As the first playlist had it.
    hold_back: OnceLock<HoldBack>,
    /// The second of `age` in which audio was last requested, plus one.
    audio_requested: AtomicU64,
    /// The previous broadcast's renditions, while they linger.
    previous: ArcSwapOption<Self>,
}

impl StreamRenditions {
    /// The broadcast being packaged.
    #[must_use]
    pub fn broadcast(&self) -> &Broadcast {
        &self.broadcast
    }

    /// Time since packaging started on this node. A pulled stream can hold more media than that.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.since.elapsed()
    }

    /// Records a request for audio. Returns true for the first one in each second.
    #[must_use]
    pub fn note_audio_request(&self) -> bool {
        let now = self.age().as_secs() + 1;
        self.audio_requested.swap(now, Ordering::Relaxed) != now
    }

    /// The renditions, in the order of their tracks.
    #[must_use]
    pub fn list(&self) -> Arc<Vec<Arc<Rendition>>> {
        self.list.load_full()
    }

    /// The duration of the longest playlist plus that of its longest segment.
    fn playout_time(&self) -> Duration {
        let length = |rendition: &Arc<Rendition>| {
            let version = rendition.version();
            let segments = version.snapshot().listed().iter().map(|segment| segment.micros());
            segments.clone().sum::<i64>() + segments.max().unwrap_or(0)
        };
        let longest = self.list.load().iter().map(length).max().unwrap_or(0);
        Duration::from_micros(u64::try_from(longest).unwrap_or(0))
    }

    /// The rendition of that name.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<Arc<Rendition>> {
        self.list.load().iter().find(|rendition| rendition.name().as_str() == name).cloned()
    }

    /// The previous broadcast's rendition of that name, if it `has` the media that a lagging player
    /// needs. Sequence numbers are never reused, so this is unambiguous.
    #[must_use]
    pub fn previous(&self, name: &str, has: impl Fn(&Snapshot) -> bool) -> Option<Arc<Rendition>> {
        let rendition = self.previous.load().as_ref()?.get(name)?;
        has(rendition.version().snapshot()).then_some(rendition)
    }

    /// Retains only one previous broadcast, since each uses as much memory as a live one. A
    /// broadcast that never had media is skipped.
    fn set_previous(&self, last: Arc<Self>) {
        let older = last.previous.swap(None);
        let has_media = last.list().iter().any(|rendition| rendition.last_msn().is_some());
        self.previous.store(if has_media { Some(last) } else { older });
    }

    /// A watch that changes when a rendition is added.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Records that `micros` of media time of this `kind` were served, for the viewer estimate.
    pub fn note_served(&self, kind: MediaKind, now: Instant, micros: i64) {
        let [video, audio] = &mut *self.audience.lock();
        let audience = if kind == MediaKind::Video { video } else { audio };
        audience.get_or_insert_with(|| Audience::new(now)).note(now, micros);
    }

    /// The estimated number of viewers: the larger of the audio and video estimates, since most
    /// players load both playlists and some only one.
    #[must_use]
    pub fn viewers(&self, now: Instant) -> usize {
        let list = self.list.load();
        let target = list.iter().find_map(|one| one.version().snapshot().target_duration_s);
        let audiences = self.audience.lock();
        audiences.iter().flatten().map(|one| one.viewers(now, target)).max().unwrap_or(0)
    }

    /// Compresses the multivariant playlist `text`, with caching. Also returns the actual encoding.
    #[must_use]
    pub fn multivariant(&self, text: String, encoding: Encoding) -> (Bytes, Encoding) {
        self.multivariant.get(text, encoding)
    }

    /// What the playlist of `name` needs to know about the other renditions.
    #[must_use]
    pub fn siblings(&self, name: &TrackName) -> Siblings {
        let list = self.list.load();
        let planned = self.broadcast.renditions();
        let is_published =
            |other: &&Arc<Rendition>| planned.iter().all(|plan| plan.name != *other.name());
        let others = list.iter().filter(|other| other.name() != name).filter(is_published);
        let reports: Vec<_> = others.filter_map(|other| other.report()).collect();
        // An idle transcoded rendition would report a stale position.
        let edge = reports.iter().map(|report| report.last_msn).max().unwrap_or(0);
        let is_live = |report: &Report| report.last_msn + STALE_SEGMENTS > edge;
        let mut reports: Vec<_> = reports.into_iter().filter(is_live).collect();
        for plan in planned.iter().filter(|plan| plan.is_offered() && plan.name != *name) {
            // One that does not run catches up with its source as soon as a player asks for it.
            let runs = self.broadcast.track(&plan.name).is_some();
            let own = self.get(plan.name.as_str()).filter(|_| runs).and_then(|own| own.report());
            let report = own.or_else(|| self.get("video")?.report());
            reports
                .extend(report.map(|report| Report { rendition: plan.name.to_string(), ..report }));
        }
        if let Some(more) = super::subtitles::reports(self) {
            reports.extend(more);
        }
        let hold_back = self.hold_back.get_or_init(|| self.first_hold_back());
        Siblings {
            reports,
            part_target_micros: hold_back.part_micros(),
            has_ladder: hold_back.has_ladder(),
            ad_breaks: self.broadcast.ad_breaks(),
        }
    }

    /// The owner's hold-back. One of an older release fixes none, and this node goes by the tracks.
    fn first_hold_back(&self) -> HoldBack {
        self.broadcast.hold_back().unwrap_or_else(|| {
            let tracks = self.broadcast.tracks();
            let configs = tracks.iter().filter_map(Track::config);
            let longest = configs.map(|config| config.parts.target(config.rate).micros()).max();
            let has_ladder = self.broadcast.renditions().iter().any(|plan| plan.is_listed);
            HoldBack::new(longest.unwrap_or(0), has_ladder)
        })
    }

    pub(crate) fn surroundings(&self, name: &TrackName) -> Surroundings {
        (self.siblings(name), self.get("video").map(|video| video.version()))
    }

    /// Whether audio has stopped while video continues. Publishers may pause audio without
    /// signalling it. An idle transcode does not count, because its source track continues.
    #[must_use]
    pub fn audio_stalled(&self) -> bool {
        self.continues_without(MediaKind::Audio, AUDIO_STALL_MICROS)
    }

    /// Whether video has stopped while audio continues, as with an unplugged camera or a page that
    /// released it.
    #[must_use]
    pub fn video_stalled(&self) -> bool {
        self.continues_without(MediaKind::Video, VIDEO_STALL_MICROS)
    }

    /// Whether media of kind `missing` existed, and `threshold` microseconds of the other kind have
    /// arrived since.
    fn continues_without(&self, missing: MediaKind, threshold: i64) -> bool {
        let tracks = self.broadcast.tracks();
        let last = tracks.iter().filter(|track| track.kind() == missing);
        let last = last.filter_map(|track| track.newest());
        let Some(last) = last.max_by_key(|group| group.end().micros()) else { return false };
        let until = last.end().micros();
        // Count received media only, not the time that the publisher was disconnected.
        let received_since = |track: &Track| {
            // Fast path: this runs on every playlist request.
            if track.newest().is_none_or(|group| group.end().micros() - until < threshold) {
                return 0;
            }
            let window = track.window();
            let ends = window.iter().rev().map(|group| (group, group.end().micros()));
            let later = ends.take_while(|(_, end)| *end > until);
            let here = later.map(|(group, end)| end - group.header().start.micros().max(until));
            // A node that just started pulling has the stalled kind's last group, however old, but
            // only the newest groups of the other kind. Without a discontinuity, the groups between
            // them existed and count too.
            let before = window
                .first()
                .map(|group| group.header())
                .filter(|first| first.discontinuity == last.header().discontinuity);
            let missed = before.map_or(0, |first| (first.start.micros() - until).max(0));
            here.sum::<i64>() + missed
        };
        tracks.iter().any(|track| track.kind() != missing && received_since(track) >= threshold)
    }

    /// Whether a rendition advances with its stream. False for stalled audio or video, and for a
    /// layer that the publisher has dropped.
    #[must_use]
    pub fn keeps_up(&self, rendition: &Rendition) -> bool {
        if rendition.kind() != MediaKind::Video {
            return !self.audio_stalled();
        }
        if self.video_stalled() {
            return false;
        }
        let list = self.list.load();
        let is_other = |one: &&Arc<Rendition>| {
            one.kind() == MediaKind::Video && !std::ptr::eq(Arc::as_ptr(one), rendition)
        };
        let edge = list.iter().filter(is_other).filter_map(|other| other.last_msn()).max();
        edge.is_none_or(|edge| rendition.last_msn().is_none_or(|own| own + STOPPED_SEGMENTS > edge))
    }

    /// Runs a task per track. A rendition is removed `linger` after its track, because a publisher
    /// may reconnect with different layers each time.
    async fn run(
        self: Arc<Self>,
        options: WindowOptions,
        linger: Duration,
        keys: Option<Arc<dyn KeySource>>,
    ) {
        let mut tasks = JoinSet::new();
        let mut running = HashMap::new();
        let mut changes = self.broadcast.watch();
        loop {
            let tracks = self.broadcast.tracks();
            for track in tracks.iter() {
                if self.get(track.name().as_str()).is_some() {
                    continue;
                }
                let rendition = Arc::new(Rendition::new(track.name().clone(), track.kind()));
                let mut list = self.list.load().to_vec();
                list.push(Arc::clone(&rendition));
                self.set(list);
                let task =
                    tasks.spawn(rendition.run(self.broadcast.clone(), options, keys.clone()));
                running.insert(track.name().clone(), (task, None));
            }
            let now = Instant::now();
            running.retain(|name, (task, gone)| {
                if tracks.iter().any(|track| track.name() == name) {
                    *gone = None;
                    return true;
                }
                if now < *gone.get_or_insert(now) + linger {
                    return true;
                }
                task.abort();
                let list = self.list.load();
                self.set(list.iter().filter(|one| one.name() != name).cloned().collect());
                false
            });
            let next =
                running.values().filter_map(|(_, gone)| *gone).min().map(|gone| gone + linger);
            let due = OptionFuture::from(next.map(|at| tokio::time::sleep_until(at.into())));
            if self.broadcast.state() == BroadcastState::Ended {
                break;
            }
            tokio::select! {
                Some(()) = due => {}
                more = changes.changed() => if !more { break },
            }
            while tasks.try_join_next().is_some() {}
        }
        while tasks.join_next().await.is_some() {}
    }

    fn set(&self, list: Vec<Arc<Rendition>>) {
        self.list.store(Arc::new(list));
        self.changes.send_modify(|version| *version += 1);
    }
}

/// Packages every stream of the node. Clones are cheap and share their state.
#[derive(Clone)]
pub struct Packager {
    options: PackagerOptions,
    streams: Arc<DashMap<StreamName, Arc<StreamRenditions>>>,
    protector: Option<Protector>,
}

impl std::fmt::Debug for Packager {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Packager").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Packager {
    /// A packager without streams.
    #[must_use]
    pub fn new(options: PackagerOptions) -> Self {
        Self { options, streams: Arc::default(), protector: None }
    }

    /// Encrypts the streams for which `protector` has keys. It is asked once per broadcast.
    #[must_use]
    pub fn with_protector(self, protector: Protector) -> Self {
        Self { protector: Some(protector), ..self }
    }

    /// Starts packaging `broadcast`, unless its stream is already being packaged. Must be called on
    /// a tokio runtime. Replaces an ended broadcast of the same name, whose media remains available
    /// to lagging players.
    pub fn attach(&self, broadcast: &Broadcast) -> Arc<StreamRenditions> {
        let stream = Arc::new(StreamRenditions {
            broadcast: broadcast.clone(),
            since: tokio::time::Instant::now(),
            list: ArcSwap::from_pointee(Vec::new()),
            changes: watch::channel(0).0,
            audience: Mutex::default(),
            periods: Mutex::default(),
            multivariant: Latest::default(),
            hold_back: OnceLock::new(),
            audio_requested: AtomicU64::new(0),
            previous: ArcSwapOption::empty(),
        });
        match self.streams.entry(broadcast.name().clone()) {
            Entry::Occupied(mut entry) => {
                let current = &entry.get().broadcast;
                if current.is(broadcast) || current.state() != BroadcastState::Ended {
                    return Arc::clone(entry.get());
                }
                // Under the entry's lock, so that no request misses the previous broadcast.
                stream.set_previous(entry.insert(Arc::clone(&stream)));
            }
            Entry::Vacant(entry) => {
                entry.insert(Arc::clone(&stream));
            }
        }
        let keys = self.protector.as_ref().and_then(|protector| protector(broadcast.name()));
        let (packager, running) = (self.clone(), Arc::clone(&stream));
        tokio::spawn(async move {
            let ended = Arc::downgrade(&running);
            let linger = packager.options.ended_linger;
            running.run(packager.options.window, linger, keys).await;
            // Listed media must remain available for as long as it takes to play (RFC 8216bis,
            // 6.2.2).
            let listed = ended.upgrade().map_or(Duration::ZERO, |stream| stream.playout_time());
            tokio::time::sleep(linger.max(listed)).await;
            packager.forget(&ended);
        });
        stream
    }

    /// Packages every broadcast of `streams` as it appears, until `shutdown`.
    pub async fn follow(&self, streams: Streams, shutdown: CancellationToken) {
        let mut changes = streams.watch();
        loop {
            for broadcast in streams.list() {
                // A name has one broadcast at a time, so a live entry is this broadcast.
                let live = |stream: Arc<StreamRenditions>| {
                    stream.broadcast.state() != BroadcastState::Ended
                };
                if broadcast.state() != BroadcastState::Ended
                    && !self.get(broadcast.name()).is_some_and(live)
                {
                    self.attach(&broadcast);
                }
            }
            tokio::select! {
                () = shutdown.cancelled() => return,
                changed = changes.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Wakes every waiting request.
    pub fn wake(&self) {
        for stream in self.list() {
            stream.changes.send_modify(|version| *version += 1);
            stream.list().iter().for_each(|rendition| rendition.wake());
        }
    }

    /// The renditions of a stream that is live or ended recently.
    #[must_use]
    pub fn get(&self, name: &StreamName) -> Option<Arc<StreamRenditions>> {
        self.streams.get(name).map(|entry| Arc::clone(entry.value()))
    }

    /// The renditions of all live and recently ended streams.
    #[must_use]
    pub fn list(&self) -> Vec<Arc<StreamRenditions>> {
        self.streams.iter().map(|entry| Arc::clone(entry.value())).collect()
    }

    /// Removes an ended broadcast after its linger time, unless later ones have already displaced
    /// it.
    fn forget(&self, ended: &Weak<StreamRenditions>) {
        let Some(ended) = ended.upgrade() else { return };
        let name = ended.broadcast.name().clone();
        let Entry::Occupied(entry) = self.streams.entry(name) else { return };
        let current = entry.get();
        if Arc::ptr_eq(current, &ended) {
            entry.remove();
        } else if current.previous.load().as_ref().is_some_and(|it| Arc::ptr_eq(it, &ended)) {
            current.previous.store(None);
        }
    }
}
