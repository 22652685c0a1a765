//! Watches a stream for one publisher that stands by, and puts that on air when it is needed.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use crate::config::Backups;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_live::ingest::{EndReason, PlacedCue, Publisher, PublisherControl, PushError};
use headwater_live::sessions::SessionRef;
use headwater_live::streams::{IngestRole, StreamsOptions};
use headwater_media::{Broadcast, BroadcastState, Epoch, GroupSeq, MediaKind};
use tokio::sync::mpsc;

use super::forward::{forward, published_tracks};
use super::{Standby, Standbys, on_air, standbys};

const TICK: Duration = Duration::from_millis(20);
/// A keyframe that has just arrived is as good as the next.
const KEYFRAME_AGE_MAX: Duration = Duration::from_millis(100);
/// Time for a new publisher's first frame, and for a pull from another node to begin.
const FIRST_FRAME_WAIT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Remembers when a value last changed.
struct Changed<T>(T, Instant);

impl<T: PartialEq + Default> Changed<T> {
    fn new() -> Self {
        Self(T::default(), Instant::now())
    }

    /// How long the value has been `value`.
    fn age(&mut self, value: T) -> Duration {
        if self.0 != value {
            *self = Self(value, Instant::now());
        }
        self.1.elapsed()
    }
}

/// What changes with every frame.
type Position = Vec<(GroupSeq, u32)>;

fn position(broadcast: &Broadcast) -> Position {
    published_tracks(broadcast)
        .iter()
        .filter_map(|track| track.newest())
        .map(|group| (group.seq(), group.len()))
        .collect()
}

pub(super) struct Switch {
    list: Arc<Standbys>,
    source: Broadcast,
    control: PublisherControl,
    session: SessionRef,
    role: IngestRole,
    cues: mpsc::Receiver<PlacedCue>,
}

impl Switch {
    pub(super) fn new(
        list: Arc<Standbys>,
        publisher: &Publisher,
        (session, role): (SessionRef, IngestRole),
        cues: mpsc::Receiver<PlacedCue>,
    ) -> Self {
        Self {
            list,
            source: publisher.broadcast().clone(),
            control: publisher.control(),
            session,
            role,
            cues,
        }
    }

    /// Ends with the publisher's session.
    pub(super) async fn run(mut self) {
        let (list, source, control, session) = (
            Arc::clone(&self.list),
            self.source.clone(),
            self.control.clone(),
            self.session.clone(),
        );
        let stream = source.name();
        tracing::info!(%stream, session = %session.id, role = ?self.role, "a publisher stands by");
        tokio::select! {
            () = session.kicked.cancelled() => control.end(EndReason::Kicked),
            reason = keep_listed(&list, &source, &session) => control.end(reason),
            reason = self.alternate() => control.end(reason),
        }
        // While the cluster cannot be changed, the entry would keep the encoder from returning.
        let leave = |all: &mut Vec<Standby>| all.retain(|standby| standby.session != session.id);
        while let Err(error) = list.change(stream, leave).await
            && !list.context.streams.is_draining()
        {
            if !error.is_temporary() {
                return tracing::error!(%stream, %error, "a publisher that has left stays listed");
            }
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Stands by and publishes in turn.
    async fn alternate(&mut self) -> EndReason {
        let (list, stream) = (Arc::clone(&self.list), self.source.name().clone());
        loop {
            let Some((from, replaces)) = self.wait_for_turn().await else {
                return EndReason::Draining;
            };
            let mut publisher = match list
                .context
                .streams
                .take_over(&stream, &self.session, replaces)
                .await
            {
                Ok(publisher) => publisher,
                Err(error) => {
                    tracing::warn!(%stream, %error, "a publisher that stands by cannot take over yet");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                    continue;
                }
            };
            let role = if self.role == IngestRole::Main { "main" } else { "backup" };
            tracing::info!(%stream, role, "a publisher that stood by is on air");
            metrics::counter!("headwater_ingest_switches_total", "role" => role).increment(1);
            let ended: Result<!, _> =
                forward((&self.source, from), &mut publisher, &mut self.cues, list.context.clock)
                    .await;
            match ended {
                Err(PushError::Ended(EndReason::Replaced | EndReason::Fenced)) => {}
                Err(PushError::Ended(reason)) => return reason,
                Err(error) => {
                    tracing::warn!(%stream, %error, "ending a publisher");
                    return EndReason::Kicked;
                }
            }
        }
    }

    /// The group at which to take over, and whether that replaces a publisher. `None` if the node drains.
    async fn wait_for_turn(&self) -> Option<(GroupSeq, bool)> {
        let (context, stream) = (&self.list.context, self.source.name());
        let (mut own, mut keyframe, mut is_steady) =
            (Changed::new(), Changed::new(), Changed::new());
        let (mut other, mut epoch) = (Changed::new(), Changed::<Option<Epoch>>::new());
        // The group that is open now may be old.
        let (stale, mut listed) = (self.newest_keyframe(), (None, Vec::<Standby>::new()));
        while !context.streams.is_draining() {
            tokio::time::sleep(TICK).await;
            let (view, keys) =
                (self.list.view(), context.config().section::<Backups>().into_owned());
            if listed.0.replace(view.config().version) != Some(view.config().version)
                && let Ok(readable) = standbys(&view, stream)
            {
                listed.1 = readable;
            }
            // Also keeps the stream coming from another node, so that it goes on here without a break.
            let broadcast = context.streams.find(stream);
            let current = view.stream(stream).map(|record| record.grant.epoch);
            let newest = broadcast
                .iter()
                .flat_map(published_tracks)
                .filter_map(|track| track.newest())
                .filter(|frame| !frame.is_empty());
            let has_begun = newest.map(|group| group.header().epoch).max() >= current;
            let silence = other
                .age(broadcast.as_ref().map(position).unwrap_or_default())
                .min(epoch.age(current));
            let is_silent = silence >= if has_begun { keys.backup_after } else { FIRST_FRAME_WAIT };
            let is_sending = own.age(position(&self.source)) < keys.backup_after;
            let is_back = is_steady.age(is_sending) >= keys.hand_back
                && !keys.hand_back.is_zero()
                && self.role == IngestRole::Main;
            let is_wanted = listed
                .1
                .iter()
                .any(|standby| standby.session == self.session.id && standby.is_wanted);
            let publisher = on_air(&view, stream);
            let hands_back = is_back
                && listed.1.iter().any(|standby| {
                    standby.role == IngestRole::Backup && Some(standby.session) == publisher
                });
            let group = self.newest_keyframe();
            // One that came during the silence repeats nothing that viewers have seen.
            let age_max = silence.min(keys.backup_after + TICK).max(KEYFRAME_AGE_MAX);
            let is_fresh = keyframe.age(group) < age_max && group != stale;
            if publisher.is_none() || is_silent || is_wanted || hands_back {
                match group.filter(|_| is_fresh) {
                    Some(group) => return Some((group, publisher.is_some())),
                    None => self.source.tracks().iter().for_each(|track| track.request_keyframe()),
                }
            }
        }
        None
    }

    fn newest_keyframe(&self) -> Option<GroupSeq> {
        let tracks = published_tracks(&self.source);
        let leader = tracks
            .iter()
            .find(|track| track.kind() == MediaKind::Video && track.config().is_some())
            .or(tracks.first())?;
        leader
            .newest()
            .filter(|group| group.header().independent && !group.is_empty())
            .map(|group| group.seq())
    }
}

/// Keeps the publisher's entry current, until it has left or given way to another.
async fn keep_listed(list: &Standbys, source: &Broadcast, session: &SessionRef) -> EndReason {
    let (stream, mut sent, mut watch) = (source.name(), Changed::new(), source.watch());
    let (mut was_listed, gives_way_after) = (false, StreamsOptions::default().takeover_after);
    while source.state() != BroadcastState::Ended {
        let _ = tokio::time::timeout(RETRY_INTERVAL, watch.changed()).await;
        let view = list.view();
        let is_silent = sent.age(position(source)) >= gives_way_after;
        let is_on_air = on_air(&view, stream) == Some(session.id);
        // A list that cannot be read does not say that the publisher has given way.
        let Ok(listed) = super::STANDBYS.get(&view, stream) else { continue };
        let entry = listed.into_iter().flatten().find(|standby| standby.session == session.id);
        let Some(entry) = entry else { if was_listed { break } else { continue } };
        was_listed = true;
        let update = |all: &mut Vec<Standby>| {
            for standby in all.iter_mut().filter(|standby| standby.session == session.id) {
                (standby.is_silent, standby.is_wanted) =
                    (is_silent, standby.is_wanted && !is_on_air && !is_silent);
            }
        };
        if (entry.is_silent != is_silent || entry.is_wanted && is_on_air)
            && let Err(error) = list.change(stream, update).await
        {
            tracing::debug!(%stream, %error, "cannot update the publishers that stand by yet");
        }
    }
    EndReason::Replaced
}
