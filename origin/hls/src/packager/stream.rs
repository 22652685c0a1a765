//! The renditions of every stream: starts a task for each track, keeps what has ended long enough
//! for viewers to play it out. Driver: awaits and spawns.
//!
//! Not here: one rendition (`rendition`), HTTP (`http::hls`).
#![allow(clippy::disallowed_methods, reason = "driver: notes when a stream came")]

use std::collections::HashMap;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use headwater_live::streams::Streams;
use headwater_media::{Broadcast, BroadcastState, MediaKind, StreamName, Track, TrackName};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

use super::audience::Audience;
use super::compress::{Encoding, Latest};
use super::playlist::{Report, Siblings};
use super::rendition::Rendition;
use super::snapshot::Snapshot;
use super::window::WindowOptions;

/// A rendition so many segments behind another is not live.
const STALE_SEGMENTS: u64 = 4;
/// A layer that is so many segments behind the others has stopped.
const STOPPED_SEGMENTS: u64 = 3;
/// Sound that is missing from so many pictures has stopped. Encoders that send it in bursts do so every
/// second or two.
const MUTE_MICROS: i64 = 5_000_000;
/// Pictures that are missing from so much sound have stopped. A slide show has few.
const DARK_MICROS: i64 = 10_000_000;

/// How streams are packaged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PackagerOptions {
    /// What a rendition lists and keeps.
    pub window: WindowOptions,
    /// `[hls] ended_linger` (60 s): how long the playlists and media of a stream that has ended
    /// stay, so that its viewers see the end. Longer keeps memory in use.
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
    /// Of pictures, and of sound.
    audience: Mutex<[Option<Audience>; 2]>,
    multivariant: Latest,
    /// The longest part target of all renditions that there were, in microseconds.
    part_target: AtomicI64,
    /// The second of its life in which its sound was last asked for.
    heard: AtomicU64,
    /// Those of the last broadcast before, while they linger.
    before: ArcSwapOption<Self>,
}

impl StreamRenditions {
    /// The broadcast they are made of.
    #[must_use]
    pub fn broadcast(&self) -> &Broadcast {
        &self.broadcast
    }

    /// How long they have been made here: less than what they hold where another node had them before.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.since.elapsed()
    }

    /// Notes that its sound is played; true once a second.
    #[must_use]
    pub fn is_heard_again(&self) -> bool {
        let now = self.age().as_secs() + 1;
        self.heard.swap(now, Ordering::Relaxed) != now
    }

    /// The renditions, in the order of their tracks.
    #[must_use]
    pub fn list(&self) -> Arc<Vec<Arc<Rendition>>> {
        self.list.load_full()
    }

    /// The length of the longest playlist, and that of its longest segment on top.
    fn listed(&self) -> Duration {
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

    /// The rendition of that name in the broadcast before this one, if it `has` what is wanted: players
    /// that are behind have yet to play it. Its numbers are not given again.
    #[must_use]
    pub fn before(&self, name: &str, has: impl Fn(&Snapshot) -> bool) -> Option<Arc<Rendition>> {
        let rendition = self.before.load().as_ref()?.get(name)?;
        has(rendition.version().snapshot()).then_some(rendition)
    }

    /// Keeps the broadcast before at hand, and none before that: each costs as much memory as a live one.
    /// One that never had media is passed over.
    fn succeed(&self, last: Arc<Self>) {
        let older = last.before.swap(None);
        let has_media = last.list().iter().any(|rendition| rendition.last_msn().is_some());
        self.before.store(if has_media { Some(last) } else { older });
    }

    /// A watch that changes when a rendition is added.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Notes that a player took `micros` of media time of a rendition of that kind.
    pub fn note_taken(&self, kind: MediaKind, now: Instant, micros: i64) {
        let [pictures, sound] = &mut *self.audience.lock();
        let audience = if kind == MediaKind::Video { pictures } else { sound };
        audience.get_or_insert_with(|| Audience::new(now)).note(now, micros);
    }

    /// Players that follow it by its playlists. Most follow two, of pictures and of sound; some
    /// only one of them.
    #[must_use]
    pub fn viewers(&self, now: Instant) -> usize {
        let list = self.list.load();
        let target = list.iter().find_map(|one| one.version().snapshot().target_duration_s);
        let audiences = self.audience.lock();
        audiences.iter().flatten().map(|one| one.viewers(now, target)).max().unwrap_or(0)
    }

    /// Its multivariant playlist, which is `text`, in `encoding`, with the encoding it really has.
    #[must_use]
    pub fn multivariant(&self, text: String, encoding: Encoding) -> (Bytes, Encoding) {
        self.multivariant.get(text, encoding)
    }

    /// What the playlist of `name` says of the other renditions.
    #[must_use]
    pub fn siblings(&self, name: &TrackName) -> Siblings {
        let list = self.list.load();
        let parts = list.iter().map(|one| one.version().snapshot().part_target_micros()).max();
        // It stays when a rendition goes that had the longest.
        let before = self.part_target.fetch_max(parts.unwrap_or(0), Ordering::Relaxed);
        let part_target_micros = before.max(parts.unwrap_or(0));
        let others = list.iter().filter(|other| other.name() != name);
        let reports: Vec<_> = others.filter_map(|other| other.report()).collect();
        // One that was made on demand and let go says where it was, not where it is.
        let edge = reports.iter().map(|report| report.last_msn).max().unwrap_or(0);
        let is_live = |report: &Report| report.last_msn + STALE_SEGMENTS > edge;
        Siblings { reports: reports.into_iter().filter(is_live).collect(), part_target_micros }
    }

    /// Whether the pictures have gone on for a while without any sound, though there was some: a
    /// publisher may let it go without a word, and take it up again. Sound that is made on demand stands
    /// still while nobody listens, but then that of which it is made goes on.
    #[must_use]
    pub fn is_mute(&self) -> bool {
        self.goes_on_without(MediaKind::Audio, MUTE_MICROS)
    }

    /// Whether the sound has gone on for a while without any picture, though there was one: a camera whose
    /// cable is out, or a page that has let it go.
    #[must_use]
    pub fn is_dark(&self) -> bool {
        self.goes_on_without(MediaKind::Video, DARK_MICROS)
    }

    /// Whether there was something of a kind, and something of the other has come for `most` since.
    fn goes_on_without(&self, missing: MediaKind, most: i64) -> bool {
        let tracks = self.broadcast.tracks();
        let last = tracks.iter().filter(|track| track.kind() == missing);
        let last = last.filter_map(|track| track.newest());
        let Some(last) = last.max_by_key(|group| group.end().micros()) else { return false };
        let until = last.end().micros();
        // What came itself counts, not the time in which the publisher was away.
        let came_since = |track: &Track| {
            // This is asked with every request for a playlist.
            if track.newest().is_none_or(|group| group.end().micros() - until < most) {
                return 0;
            }
            let window = track.window();
            let ends = window.iter().rev().map(|group| (group, group.end().micros()));
            let later = ends.take_while(|(_, end)| *end > until);
            let here = later.map(|(group, end)| end - group.header().start.micros().max(until));
            // A node that has just begun to take the stream got the last group that there was of the one,
            // however old, and the newest ones alone of the other. The same publisher sent those between.
            let before = window
                .first()
                .map(|group| group.header())
                .filter(|first| first.discontinuity == last.header().discontinuity);
            let missed = before.map_or(0, |first| (first.start.micros() - until).max(0));
            here.sum::<i64>() + missed
        };
        tracks.iter().any(|track| track.kind() != missing && came_since(track) >= most)
    }

    /// Whether a rendition goes on as the stream does: a layer that its publisher has let go stays where
    /// it was, and so does sound.
    #[must_use]
    pub fn keeps_up(&self, rendition: &Rendition) -> bool {
        if rendition.kind() != MediaKind::Video {
            return !self.is_mute();
        }
        if self.is_dark() {
            return false;
        }
        let list = self.list.load();
        let is_other = |one: &&Arc<Rendition>| {
            one.kind() == MediaKind::Video && !std::ptr::eq(Arc::as_ptr(one), rendition)
        };
        let front = list.iter().filter(is_other).filter_map(|other| other.last_msn()).max();
        front.is_none_or(|front| {
            rendition.last_msn().is_none_or(|own| own + STOPPED_SEGMENTS > front)
        })
    }

    /// What a publisher brings no more goes after `linger`: he may come back with other sizes each time.
    async fn run(self: Arc<Self>, options: WindowOptions, linger: Duration) {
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
                let task = tasks.spawn(rendition.run(self.broadcast.clone(), options));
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
            let due = async {
                match next {
                    Some(at) => tokio::time::sleep_until(at.into()).await,
                    None => std::future::pending().await,
                }
            };
            if self.broadcast.state() == BroadcastState::Ended {
                break;
            }
            tokio::select! {
                () = due => {}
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

/// Packages every stream of the node. Cheap to clone; all clones are one.
#[derive(Clone, Debug)]
pub struct Packager {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    options: PackagerOptions,
    /// Read by every request without a lock; written when a stream starts or goes.
    streams: ArcSwap<HashMap<StreamName, Arc<StreamRenditions>>>,
    writing: Mutex<()>,
}

impl Packager {
    /// A packager without streams.
    #[must_use]
    pub fn new(options: PackagerOptions) -> Self {
        let streams = ArcSwap::from_pointee(HashMap::new());
        Self { shared: Arc::new(Shared { options, streams, writing: Mutex::new(()) }) }
    }

    /// Packages `broadcast` from now on, if that has not begun yet; to be called on a tokio runtime.
    /// It takes the place of an earlier broadcast of the same name that has ended, whose media stays for
    /// those who play it still.
    pub fn attach(&self, broadcast: &Broadcast) -> Arc<StreamRenditions> {
        let stream = Arc::new(StreamRenditions {
            broadcast: broadcast.clone(),
            since: tokio::time::Instant::now(),
            list: ArcSwap::from_pointee(Vec::new()),
            changes: watch::channel(0).0,
            audience: Mutex::default(),
            multivariant: Latest::default(),
            part_target: AtomicI64::new(0),
            heard: AtomicU64::new(0),
            before: ArcSwapOption::empty(),
        });
        let name = broadcast.name();
        let mut standing = None;
        self.shared.update(|streams| {
            let goes_on = |known: &&Arc<StreamRenditions>| {
                known.broadcast.is(broadcast) || known.broadcast.state() != BroadcastState::Ended
            };
            standing = streams.get(name).filter(goes_on).cloned();
            if standing.is_none()
                && let Some(last) = streams.insert(name.clone(), Arc::clone(&stream))
            {
                stream.succeed(last);
            }
        });
        if let Some(standing) = standing {
            return standing;
        }
        let (shared, running) = (Arc::clone(&self.shared), Arc::clone(&stream));
        tokio::spawn(async move {
            let over = Arc::downgrade(&running);
            let linger = shared.options.ended_linger;
            running.run(shared.options.window, linger).await;
            // What is listed stays for as long as it takes to play (RFC 8216bis §6.2.2).
            let listed = over.upgrade().map_or(Duration::ZERO, |stream| stream.listed());
            tokio::time::sleep(linger.max(listed)).await;
            shared.forget(&over);
        });
        stream
    }

    /// Packages every broadcast of `streams` as it appears, until `shutdown`.
    pub async fn follow(&self, streams: Streams, shutdown: CancellationToken) {
        let mut changes = streams.watch();
        loop {
            for broadcast in streams.list() {
                // A name has one broadcast at a time: one that goes on is the one known.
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

    /// Has all who wait for something of a stream look again.
    pub fn wake(&self) {
        for stream in self.list() {
            stream.changes.send_modify(|version| *version += 1);
            stream.list().iter().for_each(|rendition| rendition.wake());
        }
    }

    /// The renditions of a stream that is live or has ended a moment ago.
    #[must_use]
    pub fn get(&self, name: &StreamName) -> Option<Arc<StreamRenditions>> {
        self.shared.streams.load().get(name).cloned()
    }

    /// The renditions of all such streams.
    #[must_use]
    pub fn list(&self) -> Vec<Arc<StreamRenditions>> {
        self.shared.streams.load().values().cloned().collect()
    }
}

impl Shared {
    /// A stream has lingered for long enough; it may have gone already, for later ones of its name.
    fn forget(&self, over: &Weak<StreamRenditions>) {
        let Some(over) = over.upgrade() else { return };
        let name = over.broadcast.name();
        self.update(|streams| {
            let Some(current) = streams.get(name) else { return };
            if Arc::ptr_eq(current, &over) {
                streams.remove(name);
            } else if current.before.load().as_ref().is_some_and(|it| Arc::ptr_eq(it, &over)) {
                current.before.store(None);
            }
        });
    }

    fn update(&self, change: impl FnOnce(&mut HashMap<StreamName, Arc<StreamRenditions>>)) {
        let _one_at_a_time = self.writing.lock();
        let mut streams = HashMap::clone(&self.streams.load());
        change(&mut streams);
        self.streams.store(Arc::new(streams));
    }
}
