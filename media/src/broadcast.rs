//! A broadcast: one named live stream and its tracks.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use arc_swap::{ArcSwap, ArcSwapOption};
use thiserror::Error;
use tokio::sync::watch;

use crate::ad_break::AdBreak;
use crate::bus::{Dormancy, Group, Track, TrackShared, TrackWriter};
use crate::captions::CaptionTracks;
use crate::codec::MediaKind;
use crate::hold_back::HoldBack;
use crate::id::{StreamName, TrackName};
use crate::limits::BusLimits;
use crate::rendition::{PlannedRendition, RenditionRequest, Requests};
use crate::track::Labels;

/// Whether a broadcast has a publisher.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BroadcastState {
    /// A publisher is connected.
    Live,
    /// The publisher has disconnected and may reconnect within `reconnect_window`.
    Waiting,
    /// The broadcast is over and its tracks are finished.
    Ended,
}

/// Why a track cannot be added.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum AddTrackError {
    /// The name is taken.
    #[error("the broadcast already has a track {0}")]
    Exists(TrackName),
    /// `[limits] tracks` is reached.
    #[error("the broadcast already has {0} tracks, the limit")]
    TooMany(usize),
    /// The broadcast is over.
    #[error("the broadcast has ended")]
    Ended,
}

/// A handle on a broadcast. Cheap to clone.
#[derive(Clone)]
pub struct Broadcast {
    shared: Arc<Shared>,
}

struct Shared {
    name: StreamName,
    limits: BusLimits,
    tracks: ArcSwap<Vec<Track>>,
    /// Sent again when the tracks, their labels, the planned renditions, the hold-back or the dormancy change.
    changes: watch::Sender<BroadcastState>,
    clock_ahead_micros: Arc<AtomicI64>,
    /// See [`Broadcast::left_out`].
    left_out: ArcSwapOption<String>,
    renditions: ArcSwap<Vec<PlannedRendition>>,
    rendition_requests: watch::Sender<Requests>,
    ad_breaks: ArcSwap<Vec<AdBreak>>,
    captions: ArcSwapOption<CaptionTracks>,
    dormancy: Arc<Dormancy>,
    hold_back: OnceLock<HoldBack>,
}

impl Broadcast {
    /// Creates a broadcast without tracks.
    #[must_use]
    pub fn new(name: StreamName, limits: BusLimits) -> Self {
        let changes = watch::channel(BroadcastState::Waiting).0;
        let tracks = ArcSwap::from_pointee(Vec::new());
        let clock_ahead_micros = Arc::default();
        let left_out = ArcSwapOption::empty();
        let (renditions, rendition_requests) = Default::default();
        let shared = Shared {
            name,
            limits,
            tracks,
            changes,
            clock_ahead_micros,
            left_out,
            renditions,
            rendition_requests,
            ad_breaks: ArcSwap::default(),
            captions: ArcSwapOption::empty(),
            dormancy: Arc::default(),
            hold_back: OnceLock::new(),
        };
        Self { shared: Arc::new(shared) }
    }

    /// Sets how far the owner's clock is ahead of this node's, in microseconds. Frames keep the
    /// owner's wall-clock times, so they are identical on all nodes.
    pub fn set_clock_ahead(&self, micros: i64) {
        self.shared.clock_ahead_micros.store(micros, Ordering::Relaxed);
    }

    /// Whether it keeps only its newest keyframe and what follows, and is not packaged.
    #[must_use]
    pub fn is_dormant(&self) -> bool {
        self.shared.dormancy.is_dormant()
    }

    /// See [`Self::is_dormant`]. For its publisher, which repeats [`Self::take_use`].
    pub fn set_dormant(&self, is_dormant: bool) {
        let set = |_: &mut _| {
            self.shared.dormancy.is_dormant.swap(is_dormant, Ordering::Relaxed) != is_dormant
        };
        self.shared.changes.send_if_modified(set);
    }

    /// Whether its groups are [hollow](Group::is_hollow) while it is dormant.
    #[doc(hidden)]
    pub fn set_asleep(&self, is_asleep: bool) {
        self.shared.dormancy.is_asleep.store(is_asleep, Ordering::Relaxed);
    }

    /// Wakes it. For users without a cursor, who repeat this every few seconds.
    pub fn note_use(&self) {
        if !self.shared.dormancy.was_used.load(Ordering::Relaxed) {
            self.shared.dormancy.was_used.store(true, Ordering::Relaxed);
            self.set_dormant(false);
        }
    }

    /// Whether a cursor reads it, or it was used since the last call.
    #[must_use]
    pub fn take_use(&self) -> bool {
        self.shared.dormancy.was_used.swap(false, Ordering::Relaxed)
            || self.tracks().iter().any(|track| track.shared.has_users())
    }

    /// Why a track that the publisher sends is not carried, and the remedy.
    #[must_use]
    pub fn left_out(&self) -> Option<Arc<String>> {
        self.shared.left_out.load_full()
    }

    /// Sets the message that [`Self::left_out`] returns.
    pub fn set_left_out(&self, why: Option<String>) {
        self.shared.left_out.store(why.map(Arc::new));
    }

    /// The stream's name.
    #[must_use]
    pub fn name(&self) -> &StreamName {
        &self.shared.name
    }

    /// Whether both handles refer to the same broadcast.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// The limits that apply to its tracks.
    #[must_use]
    pub fn limits(&self) -> &BusLimits {
        &self.shared.limits
    }

    /// The tracks, in the order in which they were added.
    #[must_use]
    pub fn tracks(&self) -> Arc<Vec<Track>> {
        self.shared.tracks.load_full()
    }

    /// Looks up a track by name.
    #[must_use]
    pub fn track(&self, name: &TrackName) -> Option<Track> {
        self.shared.tracks.load().iter().find(|track| track.name() == name).cloned()
    }

    /// Whether it has a publisher.
    #[must_use]
    pub fn state(&self) -> BroadcastState {
        *self.shared.changes.borrow()
    }

    /// Adds a track and returns its only writer.
    ///
    /// # Errors
    /// The name is taken, the limit is reached, or the broadcast has ended.
    pub fn add_track(
        &self,
        name: TrackName,
        kind: MediaKind,
    ) -> Result<TrackWriter, AddTrackError> {
        let mut result = Err(AddTrackError::Ended);
        // The watch's lock serializes changes to the track list.
        self.shared.changes.send_if_modified(|state| {
            let tracks = self.shared.tracks.load();
            result = if *state == BroadcastState::Ended {
                Err(AddTrackError::Ended)
            } else if tracks.iter().any(|track| *track.name() == name) {
                Err(AddTrackError::Exists(name.clone()))
            } else if tracks.len() >= self.shared.limits.tracks {
                Err(AddTrackError::TooMany(tracks.len()))
            } else {
                let clock = Arc::clone(&self.shared.clock_ahead_micros);
                let shared = TrackShared::new(
                    name.clone(),
                    kind,
                    self.shared.limits,
                    clock,
                    Arc::clone(&self.shared.dormancy),
                );
                let shared = Arc::new(shared);
                let track = Track { shared: Arc::clone(&shared) };
                let all = tracks.iter().cloned().chain([track]).collect();
                self.shared.tracks.store(Arc::new(all));
                Ok(TrackWriter::new(shared))
            };
            result.is_ok()
        });
        result
    }

    /// Sets a track's labels, and wakes watchers if they changed.
    pub fn label_track(&self, name: &TrackName, labels: Labels) {
        self.shared.changes.send_if_modified(|_| {
            let track = self.track(name).filter(|track| *track.labels() != labels);
            if let Some(track) = &track {
                track.shared.labels.store(Arc::new(labels));
            }
            track.is_some()
        });
    }

    /// Removes a track from the list; its readers continue to its end. Returns false if there is no
    /// such track.
    pub fn remove_track(&self, name: &TrackName) -> bool {
        self.shared.changes.send_if_modified(|_| {
            let tracks = self.shared.tracks.load();
            let rest: Vec<_> = tracks.iter().filter(|t| t.name() != name).cloned().collect();
            let removed = rest.len() < tracks.len();
            if removed {
                self.shared.tracks.store(Arc::new(rest));
            }
            removed
        })
    }

    /// The video renditions that the owner can transcode, largest first.
    #[must_use]
    pub fn renditions(&self) -> Arc<Vec<PlannedRendition>> {
        self.shared.renditions.load_full()
    }

    /// Looks up a planned rendition by name.
    #[must_use]
    pub fn rendition(&self, name: &str) -> Option<PlannedRendition> {
        self.shared.renditions.load().iter().find(|it| it.name.as_str() == name).cloned()
    }

    /// Replaces the planned renditions, and wakes watchers if they changed.
    pub fn plan_renditions(&self, renditions: Vec<PlannedRendition>) {
        self.shared.changes.send_if_modified(|_| {
            let changed = **self.shared.renditions.load() != renditions;
            if changed {
                self.shared.renditions.store(Arc::new(renditions));
            }
            changed
        });
    }

    /// Starts a planned rendition, or keeps it running. Repeat it every few seconds.
    pub fn request_rendition(&self, request: RenditionRequest) {
        self.shared.rendition_requests.send_if_modified(|requests| requests.add(request));
    }

    /// The requests that still hold.
    #[must_use]
    pub fn rendition_requests(&self, now: Instant) -> Vec<RenditionRequest> {
        self.shared.rendition_requests.borrow().current(now)
    }

    /// Wakes at requests for renditions, but not at their renewals.
    #[must_use]
    pub fn watch_rendition_requests(&self) -> RequestWatch {
        RequestWatch { requests: self.shared.rendition_requests.subscribe() }
    }

    /// Its players' hold-back, from its first group on. An owner of an older release fixes none.
    #[doc(hidden)]
    #[must_use]
    pub fn hold_back(&self) -> Option<HoldBack> {
        self.shared.hold_back.get().copied()
    }

    /// Only the first call has an effect.
    #[doc(hidden)]
    pub fn fix_hold_back(&self, hold_back: HoldBack) {
        self.shared.changes.send_if_modified(|_| self.shared.hold_back.set(hold_back).is_ok());
    }

    /// Its recent and coming ad breaks, by start.
    #[must_use]
    pub fn ad_breaks(&self) -> Arc<Vec<AdBreak>> {
        self.shared.ad_breaks.load_full()
    }

    /// How many microseconds after its decode time the newest keyframe is shown. Playlists date a segment
    /// by the former, and players take that date for its first frame's.
    #[must_use]
    pub fn display_offset(&self) -> i64 {
        let offset = |group: &Arc<Group>| {
            group.frame(0).map(|it| group.header().config.shown_from(it).since(it.dts).micros())
        };
        self.track(&TrackName::video())
            .and_then(|video| video.window().iter().rev().find_map(offset))
            .unwrap_or(0)
    }

    /// Replaces the ad breaks.
    pub fn set_ad_breaks(&self, breaks: Arc<Vec<AdBreak>>) {
        self.shared.ad_breaks.store(breaks);
    }

    /// The captions that the operator has declared.
    #[doc(hidden)]
    #[must_use]
    pub fn declared_captions(&self) -> Option<Arc<CaptionTracks>> {
        self.shared.captions.load_full()
    }

    /// See [`Self::declared_captions`].
    #[doc(hidden)]
    pub fn declare_captions(&self, tracks: Option<CaptionTracks>) {
        self.shared.captions.store(tracks.map(Arc::new));
    }

    /// Sets the state; [`BroadcastState::Ended`] is final. Only the stream directory should call
    /// this.
    pub fn set_state(&self, state: BroadcastState) {
        self.shared.changes.send_if_modified(|current| {
            let change = *current != state && *current != BroadcastState::Ended;
            if change {
                *current = state;
            }
            change
        });
    }

    /// Watches the track list and the state.
    #[must_use]
    pub fn watch(&self) -> BroadcastWatch {
        BroadcastWatch { changes: self.shared.changes.subscribe() }
    }
}

impl std::fmt::Debug for Broadcast {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Broadcast")
            .field("name", &self.shared.name)
            .field("state", &self.state())
            .finish_non_exhaustive()
    }
}

/// Wakes when a broadcast's tracks or state change.
#[derive(Clone)]
pub struct BroadcastWatch {
    changes: watch::Receiver<BroadcastState>,
}

impl BroadcastWatch {
    /// Waits for a change since the last call, or since the watch was created. Cancel-safe. Returns
    /// false once all handles on the broadcast have been dropped.
    pub async fn changed(&mut self) -> bool {
        self.changes.changed().await.is_ok()
    }
}

/// See [`Broadcast::watch_rendition_requests`].
pub struct RequestWatch {
    requests: watch::Receiver<Requests>,
}

impl RequestWatch {
    /// As [`BroadcastWatch::changed`].
    pub async fn changed(&mut self) -> bool {
        self.requests.changed().await.is_ok()
    }
}
