//! Drives one rendition: reads its track and publishes a new version on every change.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, ArcSwapOption};
use bytes::Bytes;
use futures_util::future::OptionFuture;
use headwater_media::captions::webvtt;
use headwater_media::{
    Broadcast, BroadcastState, Cursor, GroupHeader, GroupSeq, Item, MediaKind, Start, StreamName,
    Track, TrackName,
};
use tokio::sync::watch;
use tokio::time::Instant as WakeAt;

use super::awaited::Awaited;
use super::compress::{Compressed, Encoding};
use super::parts::{Cut, Cutter};
use super::playlist::{self, Report, Siblings};
use super::protection::{self, KeySource, Keys};
use super::snapshot::Snapshot;
use super::window::{Window, WindowOptions};

/// Time that tracks get to finish after their broadcast has ended.
const END_GRACE: Duration = Duration::from_secs(1);

/// Maximum time, in target durations, that a segment's `EXTINF` waits for the next segment's first
/// part. Early in a pause, players would take it for progress, and time out twice in a row.
const CLOSES_AFTER_TARGETS: u32 = 2;

/// Pause before asking for a key again.
const KEY_RETRY: Duration = Duration::from_secs(1);

/// Full playlist or delta update.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Flavour {
    /// Every listed segment.
    Full,
    /// `_HLS_skip`: omits old segments, if there are any to skip.
    Delta,
}

/// The other renditions, and the video by which all place their ad markers.
pub(crate) type Surroundings = (Siblings, Option<Arc<Version>>);

/// A snapshot of a rendition with its playlist, rendered once and shared by all requests.
#[derive(Debug, Default)]
pub struct Version {
    snapshot: Snapshot,
    keys: Keys,
    published_at: Option<Instant>,
    awaited: Option<Awaited>,
    full: Compressed,
    delta: Compressed,
    /// The same two for its WebVTT renditions, which differ only by their folder.
    subtitles: OnceLock<Box<[Compressed; 2]>>,
}

impl Version {
    /// The version that replaces this one at `now`.
    pub(super) fn next(&self, snapshot: Snapshot, keys: Keys, now: Instant) -> Self {
        let stood = self.published_at.map(|at| now.duration_since(at)).unwrap_or_default();
        let awaited = Awaited::after((&self.snapshot, self.awaited), stood, now);
        Self { snapshot, keys, published_at: Some(now), awaited, ..Self::default() }
    }

    /// The keys of its segments, if they are encrypted.
    #[must_use]
    pub fn keys(&self) -> &Keys {
        &self.keys
    }

    /// The rendition's segments and parts.
    #[must_use]
    pub fn snapshot(&self) -> &Snapshot {
        &self.snapshot
    }

    /// When it was published; `None` for the initial, empty version.
    #[must_use]
    pub fn published_at(&self) -> Option<Instant> {
        self.published_at
    }

    /// Returns the playlist and its actual encoding; `None` while there is nothing to list. Only
    /// the first caller renders it and calls `reports`.
    pub fn playlist(
        &self,
        flavour: Flavour,
        encoding: Encoding,
        reports: impl FnOnce() -> Vec<Report>,
    ) -> Option<(Bytes, Encoding)> {
        self.playlist_with_siblings(flavour, encoding, || reports().into())
    }

    /// Like [`Self::playlist`], with the hold-back based on all renditions of the stream.
    pub fn playlist_with_siblings(
        &self,
        flavour: Flavour,
        encoding: Encoding,
        siblings: impl FnOnce() -> Siblings,
    ) -> Option<(Bytes, Encoding)> {
        self.media_playlist(flavour, encoding, || (siblings(), None))
    }

    pub(crate) fn media_playlist(
        &self,
        flavour: Flavour,
        encoding: Encoding,
        surroundings: impl FnOnce() -> Surroundings,
    ) -> Option<(Bytes, Encoding)> {
        let skip = match flavour {
            Flavour::Full => None,
            Flavour::Delta => playlist::skippable(&self.snapshot),
        };
        let text = if skip.is_some() { &self.delta } else { &self.full };
        text.get(encoding, || self.render(skip, surroundings(), &self.keys))
    }

    fn render(
        &self,
        skip: Option<usize>,
        (siblings, video): Surroundings,
        keys: &Keys,
    ) -> Option<String> {
        let video = video.as_deref().map(Self::snapshot);
        let awaited = self.awaited.map(|awaited| awaited.seq);
        playlist::render_with_keys(&self.snapshot, skip, (&siblings, video), keys, awaited)
    }

    /// The playlist of the WebVTT renditions that it carries.
    pub(crate) fn subtitle_playlist(
        &self,
        flavour: Flavour,
        encoding: Encoding,
        surroundings: impl FnOnce() -> Surroundings,
    ) -> Option<(Bytes, Encoding)> {
        let skip = playlist::skippable(&self.snapshot).filter(|_| flavour == Flavour::Delta);
        self.subtitles.get_or_init(Box::default)[usize::from(skip.is_some())].get(encoding, || {
            Some(webvtt::playlist(&self.render(skip, surroundings(), &Keys::default())?, ".vtt"))
        })
    }
}

/// One rendition of a stream. Written by its task, read by requests.
#[derive(Debug)]
pub struct Rendition {
    name: TrackName,
    kind: MediaKind,
    current: ArcSwap<Version>,
    changes: watch::Sender<u64>,
    key_problem: ArcSwapOption<String>,
}

impl Rendition {
    pub(super) fn new(name: TrackName, kind: MediaKind) -> Self {
        let current = ArcSwap::from_pointee(Version::default());
        Self {
            name,
            kind,
            current,
            changes: watch::channel(0).0,
            key_problem: ArcSwapOption::empty(),
        }
    }

    /// The track's name.
    #[must_use]
    pub fn name(&self) -> &TrackName {
        &self.name
    }

    /// Audio or video.
    #[must_use]
    pub fn kind(&self) -> MediaKind {
        self.kind
    }

    /// The newest version.
    #[must_use]
    pub fn version(&self) -> Arc<Version> {
        self.current.load_full()
    }

    /// Why it lacks the key of its next segment, while it does.
    pub(crate) fn key_problem(&self) -> Option<Arc<String>> {
        self.key_problem.load_full()
    }

    /// A watch that changes with every version.
    #[must_use]
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Its rendition report for the other playlists; `None` while it has nothing to play.
    #[must_use]
    pub fn report(&self) -> Option<Report> {
        let (last_msn, last_part) = self.last_part()?;
        Some(Report { rendition: self.name.to_string(), last_msn, last_part })
    }

    /// The sequence number of its newest segment; `None` while it has nothing to play.
    #[must_use]
    pub fn last_msn(&self) -> Option<u64> {
        self.last_part().map(|(msn, _)| msn)
    }

    fn last_part(&self) -> Option<(u64, Option<u64>)> {
        let version = self.current.load();
        version.snapshot.last_part().filter(|_| version.snapshot.is_ready())
    }

    fn publish(&self, window: &Window) {
        let next = self.version().next(window.snapshot(), window.keys().clone(), Instant::now());
        self.current.store(Arc::new(next));
        self.wake();
    }

    /// Wakes all requests that wait for a new version.
    pub(super) fn wake(&self) {
        self.changes.send_modify(|version| *version += 1);
    }

    /// Runs until the broadcast ends. A track that ends earlier, such as an idle audio bridge, may
    /// return under the same name and continues the rendition.
    pub(super) async fn run(
        self: Arc<Self>,
        broadcast: Broadcast,
        options: WindowOptions,
        keys: Option<Arc<dyn KeySource>>,
    ) {
        let window = Window::new(options);
        let protection = keys.map(|source| Protection {
            source,
            stream: broadcast.name().clone(),
            period: None,
            pending: None,
        });
        let mut driver =
            Driver { rendition: self, window, last: None, closes_at: None, dropped: 0, protection };
        let mut changes = broadcast.watch();
        loop {
            let track = broadcast.track(&driver.rendition.name);
            let fresh = track.filter(|track| driver.last.is_none() || !track.is_finished());
            let ended = broadcast.state() == BroadcastState::Ended;
            match fresh {
                _ if broadcast.is_dormant() && !ended => {
                    driver.start_anew(options);
                    changes.changed().await;
                }
                Some(track) => {
                    let start = match driver.last {
                        Some(last) => Start::At(last.next(), 0),
                        None => Start::Oldest,
                    };
                    if driver.follow(&track, start, &broadcast).await {
                        driver.start_anew(options);
                    } else {
                        // Avoid rereading a track that ended without any group.
                        driver.last.get_or_insert_default();
                    }
                }
                None if ended => break,
                None => {
                    changes.changed().await;
                }
            }
            if ended {
                break;
            }
        }
        driver.window.end();
        driver.rendition.publish(&driver.window);
    }
}

struct Driver {
    rendition: Arc<Rendition>,
    window: Window,
    /// The newest group that was read.
    last: Option<GroupSeq>,
    /// Deadline for listing the newest segment's `EXTINF` without the next segment's first part.
    closes_at: Option<WakeAt>,
    dropped: u64,
    protection: Option<Protection>,
}

struct Protection {
    source: Arc<dyn KeySource>,
    stream: StreamName,
    /// That of the window's newest key.
    period: Option<u64>,
    /// The start of a group that waits for its key.
    pending: Option<Item>,
}

impl Driver {
    /// Forgets all segments.
    fn start_anew(&mut self, options: WindowOptions) {
        (self.window, self.last, self.closes_at, self.dropped) =
            (Window::new(options), None, None, 0);
        if let Some(protection) = &mut self.protection {
            (protection.period, protection.pending) = (None, None);
        }
        self.rendition.publish(&self.window);
    }

    /// Reads a track to its end, or until its broadcast is dormant. Returns whether that is so.
    async fn follow(&mut self, track: &Track, start: Start, broadcast: &Broadcast) -> bool {
        let mut cutter = Cutter::default();
        let (mut cursor, mut parts) = (track.read(start).passive(), track.parts());
        let mut changes = broadcast.watch();
        while !broadcast.is_dormant() {
            // Before draining, so that a part completed afterwards wakes the task.
            parts.mark_unchanged();
            let ended = self.drain(&mut cursor, &mut cutter);
            self.apply_shortening(track);
            if ended {
                self.close();
                return false;
            }
            if let Some(Item::Group { group, .. }) =
                self.protection.as_ref().and_then(|it| it.pending.clone())
            {
                if !self.fetch_key(group.header()).await
                    && broadcast.state() == BroadcastState::Ended
                {
                    return false;
                }
                continue;
            }
            let closes = OptionFuture::from(self.closes_at.map(tokio::time::sleep_until));
            if broadcast.state() == BroadcastState::Ended {
                if tokio::time::timeout(END_GRACE, parts.changed()).await.is_err() {
                    return false;
                }
            } else {
                tokio::select! {
                    // The channel cannot close: `track` holds the sender.
                    _ = parts.changed() => {}
                    _ = changes.changed() => {}
                    Some(()) = closes => self.close(),
                }
            }
        }
        true
    }

    /// Processes all available items and publishes the result. Returns whether the track has ended.
    fn drain(&mut self, cursor: &mut Cursor, cutter: &mut Cutter) -> bool {
        let woken = Instant::now();
        let (mut changed, mut parts, mut ended) = (false, 0u32, false);
        let mut pending = self.protection.as_mut().and_then(|it| it.pending.take());
        while let Some(item) = pending.take().or_else(|| cursor.try_next()) {
            if let Item::Group { group, .. } = &item {
                if let Some(protection) = &mut self.protection {
                    let (header, track) = (group.header(), &self.rendition.name);
                    let is_current =
                        protection.period == Some(protection.source.period(header.wall));
                    let Some(key) = self.window.keys().newest().filter(|_| is_current) else {
                        protection.pending = Some(item);
                        break;
                    };
                    cutter.encrypt(
                        Arc::clone(key),
                        protection::first_iv(&protection.stream, track, header),
                        protection.source.layout(header.wall.plus_micros(-header.start.micros())),
                    );
                }
                self.last = Some(group.seq());
            }
            let window = &mut self.window;
            let name = &self.rendition.name;
            window.observe(&item);
            cutter.push(&item, |cut| {
                match &cut {
                    Cut::Part(_) => parts += 1,
                    Cut::Broken(error) => {
                        metrics::counter!("headwater_hls_parts_unwritable_total").increment(1);
                        tracing::warn!(rendition = %name, %error, "dropped a part that cannot be muxed");
                    }
                    Cut::TrackEnd => ended = true,
                    Cut::Torn => {
                        metrics::counter!("headwater_hls_segments_torn_total").increment(1);
                    }
                    Cut::Begin(_) | Cut::End(_) => {}
                }
                changed = true;
                window.push(cut);
            });
            if ended {
                break;
            }
        }
        if changed {
            self.rendition.publish(&self.window);
            self.count(parts, woken);
            let target = self.rendition.version().snapshot().target_duration_s.unwrap_or(1);
            let due = || WakeAt::now() + Duration::from_secs(target.into()) * CLOSES_AFTER_TARGETS;
            self.closes_at = self.window.is_closing().then(|| self.closes_at.unwrap_or_else(due));
        }
        ended
    }

    /// Gets the key of a group, or pauses and returns false. Nothing is packaged without its key.
    async fn fetch_key(&mut self, group: &GroupHeader) -> bool {
        let Some(protection) = &mut self.protection else { return true };
        let period = protection.source.period(group.wall);
        match protection.source.key(period).await {
            Ok(key) => {
                protection.period = Some(period);
                self.window.use_key(group.seq, key);
                self.rendition.key_problem.store(None);
                true
            }
            Err(why) => {
                self.rendition.key_problem.store(Some(Arc::new(why)));
                self.close();
                tokio::time::sleep(KEY_RETRY).await;
                false
            }
        }
    }

    /// Lists the newest segment's deferred `EXTINF`, if any.
    fn close(&mut self) {
        if self.closes_at.take().is_some() {
            self.window.close();
            self.rendition.publish(&self.window);
        }
    }

    /// Turns a complete segment into a gap if its group was shortened afterwards.
    fn apply_shortening(&mut self, track: &Track) {
        let Some((seq, frames)) = track.shortened() else { return };
        if self.window.shorten(seq, frames) {
            metrics::counter!("headwater_hls_segments_torn_total").increment(1);
            tracing::info!(rendition = %self.rendition.name, segment = seq.0,
                "a segment that was longer here than elsewhere is listed as missing");
            self.rendition.publish(&self.window);
        }
    }

    fn count(&mut self, parts: u32, woken: Instant) {
        if parts > 0 {
            metrics::counter!("headwater_hls_parts_total").increment(u64::from(parts));
            metrics::histogram!("headwater_hls_part_latency_seconds").record(woken.elapsed());
        }
        let dropped = self.window.dropped_early();
        if dropped > self.dropped {
            metrics::counter!("headwater_hls_segments_dropped_total", "reason" => "track_bytes")
                .increment(dropped - self.dropped);
            self.dropped = dropped;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::packager::snapshot::Find;
    use crate::packager::tests::rig::{self, Rig};

    #[tokio::test]
    async fn a_complete_segment_becomes_a_gap_when_its_group_is_shortened() {
        let broadcast = rig::broadcast();
        let mut rig = Rig::on(&broadcast, "video", rig::vp9());
        let rendition = Arc::new(Rendition::new(TrackName::video(), MediaKind::Video));
        let run = Arc::clone(&rendition).run(broadcast, WindowOptions::default(), None);
        let task = tokio::spawn(run);
        (0..3).for_each(|_| rig.group_of_seconds(2));
        let mut changes = rendition.changes();
        let mut gone = async |seq, gone| {
            let is =
                |_: &u64| matches!(rendition.version().snapshot().segment(seq), Find::Gone) == gone;
            changes.wait_for(is).await.unwrap();
        };
        gone(1, false).await;
        rig.shorten_group(1, 54);
        gone(1, true).await;
        gone(0, false).await;
        task.abort();
    }
}
