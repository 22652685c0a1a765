//! An origin's files and their encodings. Streams of one format share an encoding, and all of it stays
//! within `[limits] fallback_memory`.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_config::Tree;
use headwater_transcode::video::clip::{Clip, ClipError, ClipFormat, Extent, Job};
use parking_lot::Mutex;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, DropGuard};

use super::config::{FallbackLimits, Location};
use super::format::{Basis, StreamFormat};
use super::loader::{LoadError, LoadedFile, Loader};
use super::playout::Reel;

/// What nothing has asked for in this time is dropped.
pub(super) const UNUSED_AFTER: Duration = Duration::from_secs(60);
const LOAD_RETRY: Duration = Duration::from_secs(10);
/// An encoding may have run for minutes before it failed.
const ENCODE_RETRY: Duration = Duration::from_secs(600);
/// Each holds a whole file beyond the limit.
const LOADS_MAX: usize = 2;
/// One part in this many of the memory is for stills alone, so that loops never leave a stream dark.
const STILLS_RESERVE_DIVISOR: usize = 8;
/// A publisher that comes during a fallback is expected to make keyframes this far apart, at least.
const USUAL_KEYFRAME_INTERVAL_S: u32 = 2;
/// Keyframes follow the target duration up to this. Further apart, they are worth a warning.
const KEYFRAME_INTERVAL_MAX_S: u32 = 4;

struct FileSlot {
    file: Option<LoadedFile>,
    /// Why there is none.
    failure: Option<LoadError>,
    used: Instant,
}

#[derive(Clone, PartialEq, Eq, Hash)]
struct ClipKey {
    digest: Arc<str>,
    format: ClipFormat,
    extent: Extent,
    keyframe_interval_s: u32,
}

enum ClipState {
    Encoding {
        _cancels: DropGuard,
    },
    /// With its bytes.
    Ready(Arc<Clip>, usize),
    Failed {
        error: ClipError,
        at: Instant,
        room: usize,
    },
}

struct ClipSlot {
    state: ClipState,
    used: Instant,
}

#[derive(Default)]
struct Shelves {
    files: HashMap<Location, FileSlot>,
    clips: HashMap<ClipKey, ClipSlot>,
}

impl Shelves {
    fn bytes(&self) -> usize {
        let files = self.files.values().flat_map(|slot| &slot.file).map(|file| file.media.bytes());
        let clips = self.clips.values().map(|slot| match slot.state {
            ClipState::Ready(_, bytes) => bytes,
            _ => 0,
        });
        files.chain(clips).sum()
    }
}

/// What a stream's fallback can play now.
#[derive(Default)]
pub(super) struct Prepared {
    /// A movie's first frame stands in until all of it is encoded.
    pub(super) reel: Option<Reel>,
    pub(super) problem: Option<String>,
}

pub(super) struct Library {
    config: watch::Receiver<Arc<Tree>>,
    /// For a stream that has none yet.
    first_target_duration_s: u32,
    shelves: Mutex<Shelves>,
    loads: Semaphore,
    /// One encoder for each, so that a still never waits for a movie.
    still_encoder: Semaphore,
    movie_encoder: Semaphore,
    /// A file or an encoding has become ready.
    pub(super) changed: Notify,
}

impl Library {
    pub(super) fn new(config: watch::Receiver<Arc<Tree>>) -> Arc<Self> {
        let interval_s = config.borrow().ingest.keyframe_interval.as_secs_f64().round() as u32;
        Arc::new(Self {
            config,
            first_target_duration_s: interval_s.max(USUAL_KEYFRAME_INTERVAL_S),
            shelves: Mutex::default(),
            loads: Semaphore::new(LOADS_MAX),
            still_encoder: Semaphore::new(1),
            movie_encoder: Semaphore::new(1),
            changed: Notify::new(),
        })
    }

    fn limit(&self) -> usize {
        self.config.borrow().section::<FallbackLimits>().fallback_memory.bytes()
    }

    /// The memory that is free for another clip.
    fn room(&self, shelves: &Shelves, extent: Extent) -> usize {
        let limit = self.limit();
        let reserve = if extent == Extent::Still { 0 } else { limit / STILLS_RESERVE_DIVISOR };
        (limit - reserve).saturating_sub(shelves.bytes())
    }

    /// Reads a file anew, within the limits of `config`. After a failure, the one that was read before
    /// stays in use.
    pub(super) async fn load(&self, location: &Location, config: &Tree) -> Result<(), LoadError> {
        let _turn = self.loads.acquire().await;
        let loaded = Loader::new(config).load(location).await;
        let limit = config.section::<FallbackLimits>().fallback_memory.bytes();
        let mut shelves = self.shelves.lock();
        let others = shelves.files.iter().filter(|(known, _)| *known != location);
        let others: usize = others.flat_map(|(_, it)| &it.file).map(|it| it.media.bytes()).sum();
        let room = (limit - limit / STILLS_RESERVE_DIVISOR).saturating_sub(others);
        let fits = |file: LoadedFile| (file.media.bytes() <= room).then_some(file);
        let file = loaded.and_then(|file| fits(file).ok_or(LoadError::NoMemory))?;
        let slot = FileSlot { file: Some(file), failure: None, used: Instant::now() };
        shelves.files.insert(location.clone(), slot);
        self.changed.notify_one();
        Ok(())
    }

    /// A file, which it begins to load if it lacks it. `Ok(None)` meanwhile.
    pub(super) fn file(
        self: &Arc<Self>,
        location: &Location,
    ) -> Result<Option<LoadedFile>, LoadError> {
        let (mut shelves, now) = (self.shelves.lock(), Instant::now());
        let Some(slot) = shelves.files.get_mut(location) else {
            shelves
                .files
                .insert(location.clone(), FileSlot { file: None, failure: None, used: now });
            tokio::spawn(Arc::clone(self).load_until_ready(location.clone()));
            return Ok(None);
        };
        slot.used = now;
        slot.failure.clone().map_or(Ok(slot.file.clone()), Err)
    }

    /// Ends when the file is there, or is no longer wanted.
    async fn load_until_ready(self: Arc<Self>, location: Location) {
        let is_lacking = |shelves: &Shelves| {
            shelves.files.get(&location).is_some_and(|slot| slot.file.is_none())
        };
        while is_lacking(&self.shelves.lock()) {
            let config = Arc::clone(&self.config.borrow());
            let Err(error) = self.load(&location, &config).await else { return };
            self.note_failure(&location, error);
            tokio::time::sleep(LOAD_RETRY).await;
        }
    }

    fn note_failure(&self, location: &Location, error: LoadError) {
        let mut shelves = self.shelves.lock();
        let Some(slot) = shelves.files.get_mut(location).filter(|slot| slot.file.is_none()) else {
            return;
        };
        if slot.failure.is_none() {
            tracing::error!(from = %location, %error, "this origin lacks a fallback, and keeps trying");
        }
        slot.failure = Some(error);
    }

    /// What can be played now. It begins to encode what is missing.
    pub(super) fn prepare(self: &Arc<Self>, location: &Location, basis: &Basis) -> Prepared {
        let file = match self.file(location) {
            Ok(Some(file)) => file,
            Ok(None) => return Prepared::default(),
            Err(error) => return Prepared { reel: None, problem: Some(error.to_string()) },
        };
        let format = basis.format(&file.media);
        let target_duration_s = format.target_duration_s.unwrap_or(self.first_target_duration_s);
        let keyframe_interval_s = target_duration_s.min(KEYFRAME_INTERVAL_MAX_S);
        let still = self.clips(&file, &format, Extent::Still, keyframe_interval_s);
        let whole = match file.media.is_movie() {
            true => self.clips(&file, &format, Extent::Whole, keyframe_interval_s),
            false => Ok(None),
        };
        let error = whole.as_ref().err().or(still.as_ref().err());
        let problem = error.map(|error| LoadError::from(error.clone()).to_string());
        let clips = whole.ok().flatten().or(still.ok().flatten());
        Prepared { reel: clips.map(|clips| Reel { format, target_duration_s, clips }), problem }
    }

    /// A clip for each track, once all are ready.
    fn clips(
        self: &Arc<Self>,
        file: &LoadedFile,
        format: &StreamFormat,
        extent: Extent,
        keyframe_interval_s: u32,
    ) -> Result<Option<Vec<Arc<Clip>>>, ClipError> {
        let (mut shelves, used) = (self.shelves.lock(), Instant::now());
        let mut clips = Vec::new();
        for track in &format.tracks {
            let digest = Arc::clone(&file.digest);
            let key = ClipKey { digest, format: track.format.clone(), extent, keyframe_interval_s };
            let slot = shelves.clips.entry(key).or_insert_with_key(|key| {
                let cancelled = CancellationToken::new();
                tokio::spawn(Arc::clone(self).encode(key.clone(), file.clone(), cancelled.clone()));
                ClipSlot { state: ClipState::Encoding { _cancels: cancelled.drop_guard() }, used }
            });
            slot.used = used;
            clips.push(match &slot.state {
                ClipState::Encoding { .. } => Ok(None),
                ClipState::Ready(clip, _) => Ok(Some(Arc::clone(clip))),
                ClipState::Failed { error, .. } => Err(error.clone()),
            });
        }
        let clips: Result<Vec<_>, _> = clips.into_iter().collect();
        Ok(clips?.into_iter().collect())
    }

    async fn encode(self: Arc<Self>, key: ClipKey, file: LoadedFile, cancelled: CancellationToken) {
        let ClipKey { format, extent, keyframe_interval_s, .. } = key.clone();
        let encoder =
            if extent == Extent::Still { &self.still_encoder } else { &self.movie_encoder };
        let Some(_turn) = cancelled.run_until_cancelled(encoder.acquire()).await else { return };
        let room = self.room(&self.shelves.lock(), extent);
        let began = Instant::now();
        let job = Job {
            file: file.media,
            format,
            extent,
            keyframe_interval_s,
            bytes_max: room,
            cancelled,
        };
        let state = match job.run().await {
            Ok(clip) => {
                let (bytes, millis) = (clip.bytes(), began.elapsed().as_millis());
                tracing::info!(format = ?key.format, ?extent, bytes, millis, "encoded a fallback");
                ClipState::Ready(Arc::new(clip), bytes)
            }
            Err(ClipError::Cancelled) => return,
            Err(error) => {
                tracing::error!(format = ?key.format, ?extent, %error, "cannot encode a fallback");
                ClipState::Failed { error, at: Instant::now(), room }
            }
        };
        if let Some(slot) = self.shelves.lock().clips.get_mut(&key) {
            slot.state = state;
        }
        self.changed.notify_one();
    }

    /// Drops what is unused, and forgets the failures that may not recur. Returns the bytes in use.
    pub(super) fn sweep(&self, now: Instant) -> usize {
        let mut shelves = self.shelves.lock();
        shelves.files.retain(|_, slot| now < slot.used + UNUSED_AFTER);
        shelves.clips.retain(|_, slot| now < slot.used + UNUSED_AFTER);
        let [for_stills, for_loops] =
            [Extent::Still, Extent::Whole].map(|it| self.room(&shelves, it));
        shelves.clips.retain(|key, slot| match slot.state {
            ClipState::Failed { error: ClipError::NoMemory, room, .. } => {
                let room_now = if key.extent == Extent::Still { for_stills } else { for_loops };
                room_now <= room.saturating_add(room / 4)
            }
            ClipState::Failed { at, .. } => now < at + ENCODE_RETRY,
            _ => true,
        });
        shelves.bytes()
    }

    /// Deletes the copies of the files that it no longer has.
    pub(super) async fn delete_old_copies(&self) {
        let locations: Vec<_> = self.shelves.lock().files.keys().cloned().collect();
        let loader = Loader::new(&self.config.borrow());
        if let Err(error) = loader.keep_copies_of(&locations).await {
            tracing::warn!(%error, "cannot delete the old files of fallbacks");
        }
    }
}
