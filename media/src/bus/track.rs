//! A reader's handle on a track, and the state that it shares with the writer.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use arc_swap::{ArcSwap, ArcSwapOption};
use tokio::sync::watch;

use super::{Cursor, Dormancy, Group, GroupSummary, Start};
use crate::codec::{MediaKind, VideoRange};
use crate::id::{GroupSeq, TrackName};
use crate::language::Language;
use crate::limits::BusLimits;
use crate::track::{Labels, TrackConfig};

/// State shared by a track's writer and readers.
pub(crate) struct TrackShared {
    pub(crate) name: TrackName,
    pub(crate) kind: MediaKind,
    pub(crate) labels: ArcSwap<Labels>,
    pub(crate) limits: BusLimits,
    /// Oldest first; replaced at group boundaries only.
    pub(crate) window: ArcSwap<Vec<Arc<Group>>>,
    /// Whether the track has ended. Sent again on every change; cursors wait on it.
    pub(crate) changes: watch::Sender<bool>,
    /// Incremented when a part completes, a group begins or ends, or the track ends. For readers
    /// that do not need to wake for every frame.
    pub(crate) parts: watch::Sender<u64>,
    /// See [`Track::groups`].
    pub(crate) groups: watch::Sender<u64>,
    /// Incremented on every keyframe request.
    pub(crate) keyframe_requests: watch::Sender<u64>,
    /// Groups skipped by slow readers.
    pub(crate) groups_skipped: AtomicU64,
    /// See [`Track::shortened`].
    pub(crate) shortened: ArcSwapOption<(GroupSeq, u32)>,
    /// See [`crate::Broadcast::set_clock_ahead`].
    pub(crate) clock_ahead_micros: Arc<AtomicI64>,
    pub(crate) dormancy: Arc<Dormancy>,
    /// Each cursor that uses the broadcast has a clone.
    pub(crate) users: Arc<()>,
    /// The groups just before the window, if they were dropped while the broadcast was dormant.
    pub(crate) dropped: ArcSwap<Vec<GroupSummary>>,
}

impl TrackShared {
    pub(crate) fn new(
        name: TrackName,
        kind: MediaKind,
        limits: BusLimits,
        clock_ahead_micros: Arc<AtomicI64>,
        dormancy: Arc<Dormancy>,
    ) -> Self {
        Self {
            name,
            kind,
            labels: ArcSwap::default(),
            limits,
            window: ArcSwap::from_pointee(Vec::new()),
            changes: watch::channel(false).0,
            parts: watch::channel(0).0,
            groups: watch::channel(0).0,
            keyframe_requests: watch::channel(0).0,
            groups_skipped: AtomicU64::new(0),
            shortened: ArcSwapOption::empty(),
            clock_ahead_micros,
            dormancy,
            users: Arc::default(),
            dropped: ArcSwap::default(),
        }
    }

    pub(crate) fn has_users(&self) -> bool {
        Arc::strong_count(&self.users) > 1
    }
}

/// A reader's handle on a track, from which cursors are created. Cheap to clone.
#[derive(Clone)]
pub struct Track {
    pub(crate) shared: Arc<TrackShared>,
}

impl Track {
    /// The track's name, which is its rendition's name.
    #[must_use]
    pub fn name(&self) -> &TrackName {
        &self.shared.name
    }

    /// Video or audio.
    #[must_use]
    pub fn kind(&self) -> MediaKind {
        self.shared.kind
    }

    /// Whether both handles refer to the same track.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// The metadata supplied by the publisher.
    #[must_use]
    pub fn labels(&self) -> Arc<Labels> {
        self.shared.labels.load_full()
    }

    /// The spoken language, if known.
    #[must_use]
    pub fn language(&self) -> Option<Language> {
        self.shared.labels.load().language.clone()
    }

    /// The video's dynamic range: from the codec headers, else from the labels.
    #[must_use]
    pub fn range(&self) -> VideoRange {
        let declared = self.config().map_or(VideoRange::Sdr, |config| config.codec.range());
        if declared == VideoRange::Sdr { self.shared.labels.load().range } else { declared }
    }

    /// Creates a cursor at `start`.
    #[must_use]
    pub fn read(&self, start: Start) -> Cursor {
        Cursor::new(Arc::clone(&self.shared), start)
    }

    /// The measures of the newest groups, oldest first. A dormant broadcast has more of them than groups.
    #[must_use]
    pub fn summaries(&self) -> Vec<GroupSummary> {
        let (dropped, window) = (self.shared.dropped.load(), self.shared.window.load());
        dropped
            .iter()
            .copied()
            .chain(window.iter().map(|group| GroupSummary::from(&**group)))
            .collect()
    }

    /// Estimate of how far the owner's clock, which the frames' wall-clock times use, is ahead of
    /// this node's, in microseconds.
    #[must_use]
    pub fn clock_ahead_micros(&self) -> i64 {
        self.shared.clock_ahead_micros.load(Ordering::Relaxed)
    }

    /// The groups currently retained, oldest first.
    #[must_use]
    pub fn window(&self) -> Arc<Vec<Arc<Group>>> {
        self.shared.window.load_full()
    }

    /// The newest group.
    #[must_use]
    pub fn newest(&self) -> Option<Arc<Group>> {
        self.shared.window.load().last().cloned()
    }

    /// The group numbered `seq`, if it is in the window.
    #[must_use]
    pub fn group(&self, seq: GroupSeq) -> Option<Arc<Group>> {
        let window = self.shared.window.load();
        let at = window.binary_search_by_key(&seq, |group| group.seq()).ok()?;
        window.get(at).cloned()
    }

    /// The newest group's configuration; `None` before the first group.
    #[must_use]
    pub fn config(&self) -> Option<Arc<TrackConfig>> {
        self.newest().map(|group| Arc::clone(&group.header().config))
    }

    /// Whether the track has ended.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        *self.shared.changes.borrow()
    }

    /// Whether a cursor that starts now finds a group.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.shared.window.load().last().is_some_and(|newest| !newest.is_hollow())
    }

    /// Waits for the track's first group that is not hollow. Returns false if the track ends without one.
    pub async fn ready(&self) -> bool {
        let mut changes = self.shared.changes.subscribe();
        let ready = |finished: &bool| *finished || self.is_ready();
        changes.wait_for(ready).await.is_ok() && self.is_ready()
    }

    /// Changes when a part completes (see [`PartPlan`]), a group begins or ends, or the track ends.
    ///
    /// [`PartPlan`]: crate::track::PartPlan
    #[must_use]
    pub fn parts(&self) -> watch::Receiver<u64> {
        self.shared.parts.subscribe()
    }

    /// Changes when a group begins or ends, or the track ends.
    #[must_use]
    pub fn groups(&self) -> watch::Receiver<u64> {
        self.shared.groups.subscribe()
    }

    /// Asks the publisher for a keyframe; requests are coalesced by the publisher's session.
    pub fn request_keyframe(&self) {
        self.shared.keyframe_requests.send_modify(|requests| *requests += 1);
    }

    /// Counts keyframe requests; the publisher's session watches it.
    #[must_use]
    pub fn keyframe_requests(&self) -> watch::Receiver<u64> {
        self.shared.keyframe_requests.subscribe()
    }

    /// The last group that was shortened after it had ended, and its new frame count: see
    /// [`TrackWriter::shorten_group`]. Readers must recheck what they built from that group.
    ///
    /// [`TrackWriter::shorten_group`]: super::TrackWriter::shorten_group
    #[must_use]
    pub fn shortened(&self) -> Option<(GroupSeq, u32)> {
        self.shared.shortened.load().as_deref().copied()
    }

    /// Total number of groups skipped by slow readers.
    #[must_use]
    pub fn groups_skipped(&self) -> u64 {
        self.shared.groups_skipped.load(Ordering::Relaxed)
    }
}

impl std::fmt::Debug for Track {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Track").field("name", self.name()).finish_non_exhaustive()
    }
}
