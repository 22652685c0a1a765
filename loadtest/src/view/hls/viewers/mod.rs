//! LL-HLS viewers as a state machine that behaves like hls.js.
//!
//! Each viewer loads the multivariant playlist, then the video and audio playlists. It reloads them
//! with blocking requests, using delta updates once it has a complete playlist. Each track fetches
//! one part at a time, in order, once it is listed; like hls.js, it does not fetch hinted parts.
//! Retries follow hls.js 1.7's load policies.

mod media;
mod playlists;
#[cfg(test)]
mod tests;
mod viewer;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use self::viewer::Viewer;
use super::client::{Actions, Answer, Body, ClientId, Clients, Turn};
use super::findings::{Findings, micros};
use super::player::Player;
use super::playlist::Reload;
use super::streams::Streams;
use super::timeline::UnitIndex;
use super::units::Timestamp;
use crate::counters::{Counters, add, sub};
use crate::meter::{Meter, STAY_MIN_US};

/// Playlist retries before hls.js gives up.
const PLAYLIST_RETRIES_MAX: u8 = 2;
/// Part and init section retries before hls.js gives up.
const MEDIA_RETRIES_MAX: u8 = 6;
/// Delay before the first retry; it doubles …
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// … up to this.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

/// Options of the viewers.
#[derive(Clone, Debug)]
pub struct ViewerOptions {
    /// Paths of the streams' playlists; viewers spread over them evenly.
    pub paths: Vec<Arc<str>>,
    /// Do not play audio.
    pub video_only: bool,
    /// Request delta updates if supported.
    pub delta: bool,
    /// One viewer in this many keeps its parts and searches them for stamps.
    pub sample: u32,
    /// Delay after a part's availability from which the part or its playlist counts as late.
    pub late_after: Duration,
    /// Time between two video frames, in microseconds.
    pub frame_interval_us: u64,
    /// Start of the run in microseconds since the Unix epoch.
    pub epoch_us: u64,
    /// Index of this thread's driver, for numbering the viewers.
    pub turn: Turn,
}

/// Identifies a viewer's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Tag {
    /// The stream's first playlist.
    Multivariant,
    /// A track's media playlist, with what the reload waits for.
    Playlist(TrackId, Option<Reload>),
    /// The init section of a track.
    Init(TrackId),
    /// A part or segment of a track.
    Unit(TrackId, UnitIndex),
}

/// A viewer's track.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TrackId {
    /// Video.
    Video,
    /// Audio, if it has a playlist of its own.
    Audio,
}

/// All viewers of one thread.
#[derive(Debug)]
pub struct Viewers {
    options: ViewerOptions,
    streams: Streams,
    viewers: Vec<Option<Box<Viewer>>>,
    /// Viewers in the order in which they joined; some may have left.
    present: VecDeque<ClientId>,
    wakes: BTreeMap<(Timestamp, u64), (ClientId, Tag)>,
    wake_count: u64,
    findings: Findings,
    counters: Arc<Counters>,
}

impl Viewers {
    /// Creates the state without viewers.
    #[must_use]
    pub fn new(options: ViewerOptions, counters: Arc<Counters>) -> Self {
        let streams = Streams::new(options.paths.clone(), options.video_only);
        Self {
            options,
            streams,
            viewers: Vec::new(),
            present: VecDeque::new(),
            wakes: BTreeMap::new(),
            wake_count: 0,
            findings: Findings::default(),
            counters,
        }
    }

    /// The measurements so far.
    #[must_use]
    pub fn findings(&self) -> Findings {
        let mut findings = self.findings.clone();
        for timeline in self.streams.timelines() {
            findings.faults.merge(&timeline.check().faults);
        }
        findings
    }

    /// Resets the measurements when the measured time starts. Start-up times and failures to join
    /// are kept.
    pub fn begin_measuring(&mut self) {
        let before = std::mem::take(&mut self.findings);
        self.findings = Findings {
            startup: before.startup,
            never_played: before.never_played,
            gave_up: before.gave_up,
            statuses: before.statuses,
            failures: before.failures,
            ..Findings::default()
        };
        self.viewers.iter_mut().flatten().for_each(|viewer| viewer.stalled = false);
    }

    /// Number of viewers.
    #[must_use]
    pub fn len(&self) -> usize {
        self.present.len()
    }

    /// Whether there are no viewers.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.present.is_empty()
    }

    /// Adds `count` viewers.
    pub fn join(&mut self, now: Timestamp, count: usize, actions: &mut Actions<Tag>) {
        for _ in 0..count {
            let Ok(client) = u32::try_from(self.viewers.len()).map(ClientId) else { return };
            let number = self.options.turn.number(client);
            let meter = is_sampled(number as u64, self.options.sample.into()).then(|| {
                let mut meter = Meter::new(self.options.frame_interval_us);
                meter.on_join(self.wall_us(now));
                Box::new(meter)
            });
            self.viewers.push(Some(Box::new(Viewer {
                stream: number,
                joined: now,
                video: None,
                audio: None,
                player: Player::default(),
                stalled: false,
                meter,
                failures: 0,
            })));
            self.present.push_back(client);
            add(&self.counters.started, 1);
            self.request(client, Tag::Multivariant, actions);
        }
    }

    /// Removes `count` viewers, the oldest first.
    pub fn leave(&mut self, now: Timestamp, count: usize, actions: &mut Actions<Tag>) {
        for _ in 0..count {
            let Some(client) = self.present.pop_front() else { return };
            self.close(now, client);
            actions.leave(client);
        }
    }

    fn wall_us(&self, at: Timestamp) -> u64 {
        self.options.epoch_us.saturating_add(micros(at.elapsed()))
    }

    /// Records a viewer's measurements and removes it.
    fn close(&mut self, now: Timestamp, client: ClientId) {
        let Some(mut viewer) = self.viewers.get_mut(client.index()).and_then(Option::take) else {
            return;
        };
        if let Some(stall) = viewer.end().and_then(|end| viewer.player.finish(now, end)) {
            self.findings.stalls.record(micros(stall));
            viewer.stalled = true;
        }
        self.findings.stalled_viewers += u64::from(viewer.stalled);
        if viewer.player.has_started() {
            sub(&self.counters.active, 1);
        } else if micros(now.since(viewer.joined)) >= STAY_MIN_US {
            self.findings.never_played += 1;
        }
        if let Some(mut meter) = viewer.meter.take() {
            self.counters.tell_begin(&mut meter);
            meter.on_leave(self.wall_us(now));
            self.counters.left(&meter);
        }
    }

    /// Sends the request for `tag`, unless its target no longer exists.
    fn request(&mut self, client: ClientId, tag: Tag, actions: &mut Actions<Tag>) {
        if let Some((path, body)) = self.resource(client, tag) {
            actions.get(client, tag, path, body);
        }
    }

    fn resource(&mut self, client: ClientId, tag: Tag) -> Option<(Arc<str>, Body)> {
        let viewer = viewer_mut(&mut self.viewers, client)?;
        match tag {
            Tag::Multivariant => Some((self.streams.path(viewer.stream)?, Body::Keep)),
            Tag::Playlist(id, reload) => {
                let track = viewer.track(id)?;
                let offered = track.version.is_some_and(|version| version.can_skip);
                let skip = offered && self.options.delta;
                let path = self.streams.playlist_path(track.rendition, reload, skip)?;
                Some((path, Body::Keep))
            }
            Tag::Init(id) => {
                let track = viewer.track(id)?;
                let unit = self.streams.timeline(track.rendition)?.unit(track.next?)?;
                Some((Arc::clone(unit.map.as_ref()?), Body::Discard))
            }
            Tag::Unit(id, index) => {
                let sampled = viewer.is_sampled() && id == TrackId::Video;
                let track = viewer.track(id)?;
                let unit = self.streams.timeline(track.rendition)?.unit(index)?;
                let body = if sampled { Body::Keep } else { Body::Discard };
                Some((Arc::clone(&unit.path), body))
            }
        }
    }

    fn schedule(&mut self, at: Timestamp, client: ClientId, tag: Tag) {
        self.wake_count += 1;
        self.wakes.insert((at, self.wake_count), (client, tag));
    }

    /// Handles a failed request: retries after a delay, until hls.js would give up.
    fn on_failure(
        &mut self,
        now: Timestamp,
        client: ClientId,
        tag: Tag,
        problem: &str,
        actions: &mut Actions<Tag>,
    ) {
        let Some(viewer) = viewer_mut(&mut self.viewers, client) else { return };
        let (failures, most) = match tag {
            Tag::Multivariant => (Some(&mut viewer.failures), PLAYLIST_RETRIES_MAX),
            Tag::Playlist(id, _) => {
                (viewer.track(id).map(|track| &mut track.playlist_failures), PLAYLIST_RETRIES_MAX)
            }
            Tag::Init(id) | Tag::Unit(id, _) => {
                (viewer.track(id).map(|track| &mut track.media_failures), MEDIA_RETRIES_MAX)
            }
        };
        let Some(failures) = failures else { return };
        if *failures < most {
            let pause = RETRY_PAUSE.saturating_mul(1 << *failures).min(RETRY_PAUSE_MAX);
            *failures += 1;
            self.schedule(now + pause, client, tag);
            return;
        }
        self.findings.gave_up += 1;
        self.counters.fail(format!("{}: {problem}", tag.words()));
        self.present.retain(|present| *present != client);
        self.close(now, client);
        actions.leave(client);
    }
}

fn viewer_mut(viewers: &mut [Option<Box<Viewer>>], client: ClientId) -> Option<&mut Viewer> {
    viewers.get_mut(client.index())?.as_deref_mut()
}

/// Whether the viewer with this number is sampled. Of each group of `of` consecutive viewers one
/// is, chosen by a hash of the group's number: a viewer's own number also selects its stream and
/// server. In the first group it is the first viewer, so that a small crowd has one too.
fn is_sampled(number: u64, of: u64) -> bool {
    let Some(group) = number.checked_div(of) else { return false };
    // The finalizer of MurmurHash3, which maps 0 to 0.
    let hash = (group ^ (group >> 33)).wrapping_mul(0xff51_afd7_ed55_8ccd);
    let hash = (hash ^ (hash >> 33)).wrapping_mul(0xc4ce_b9fe_1a85_ec53);
    (hash ^ (hash >> 33)) % of == number % of
}

impl Clients for Viewers {
    type Tag = Tag;

    fn answered(
        &mut self,
        client: ClientId,
        tag: Tag,
        answer: &Answer<'_>,
        actions: &mut Actions<Tag>,
    ) {
        let counter = match tag {
            Tag::Playlist(..) => &self.counters.playlist_requests,
            _ => &self.counters.requests,
        };
        add(counter, 1);
        let response = match &answer.result {
            Ok(response) => {
                *self.findings.statuses.entry(response.status).or_default() += 1;
                add(&self.counters.bytes, response.bytes);
                Some(response).filter(|response| response.status == 200)
            }
            Err(failure) => {
                *self.findings.failures.entry(failure.words()).or_default() += 1;
                None
            }
        };
        let is_ok = match (response, tag) {
            (None, _) => false,
            (Some(response), Tag::Multivariant) => {
                self.on_first_playlist(client, response, actions)
            }
            (Some(response), Tag::Playlist(id, asked)) => {
                self.on_media_playlist(client, (id, asked), (answer, response), actions)
            }
            (Some(_), Tag::Init(id)) => {
                self.on_init(client, id, actions);
                true
            }
            (Some(response), Tag::Unit(id, index)) => {
                self.on_unit(client, (id, index), (answer, response), actions);
                true
            }
        };
        if !is_ok {
            let problem = match &answer.result {
                Ok(response) if response.status == 200 => "not a playlist".to_owned(),
                Ok(response) => format!("status {}", response.status),
                Err(failure) => failure.words().to_owned(),
            };
            self.on_failure(answer.whole, client, tag, &problem, actions);
        }
    }

    fn wake(&mut self, now: Timestamp, actions: &mut Actions<Tag>) {
        while let Some(entry) = self.wakes.first_entry().filter(|entry| entry.key().0 <= now) {
            let (client, tag) = entry.remove();
            self.request(client, tag, actions);
        }
    }

    fn wake_at(&self) -> Option<Timestamp> {
        self.wakes.first_key_value().map(|((at, _), _)| *at)
    }

    fn moved(&mut self) {
        add(&self.counters.moved, 1);
    }

    fn took(&mut self, time: Duration) {
        self.findings.own_delay.record(micros(time));
    }

    fn finish(&mut self, now: Timestamp) {
        while let Some(client) = self.present.pop_front() {
            self.close(now, client);
        }
    }
}

impl Tag {
    /// Description for the report.
    fn words(self) -> &'static str {
        match self {
            Self::Multivariant => "multivariant playlist",
            Self::Playlist(..) => "media playlist",
            Self::Init(_) => "init section",
            Self::Unit(..) => "part",
        }
    }
}
