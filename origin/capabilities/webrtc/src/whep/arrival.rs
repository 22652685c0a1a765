//! A player's wait for its stream, and for that stream's tracks.

use std::time::Duration;

use futures_util::future::{join_all, select_all};
use headwater_http::{Problem, errors};
use headwater_live::clock::Clock;
use headwater_media::{Broadcast, BroadcastState, StreamName, Track};

use crate::sessions::WaitingSlot;
use crate::signalling::Request;

/// Maximum wait for a new stream's first track, and for the other tracks after the first.
pub(super) const TRACKS_WAIT: Duration = Duration::from_secs(3);
/// The others get at least this long while a relay receives old tracks one after another.
const TRACKS_WAIT_MIN: Duration = Duration::from_millis(300);
/// Maximum wait for a source that is asleep, or has just connected: it begins at its next keyframe.
const SOURCE_KEYFRAME_WAIT: Duration = Duration::from_secs(12);

/// A player that has found its stream, whose tracks may not have started.
pub(super) struct Arrival<'a> {
    request: &'a Request,
    stream: &'a StreamName,
    broadcast: Broadcast,
    /// No track had started when the player came.
    was_pending: bool,
    /// The time that the stream's source gets to start for this player; zero if it needs none.
    source_wait: Duration,
    /// Maximum wait for the stream.
    wait: Duration,
}

impl<'a> Arrival<'a> {
    /// Waits for the stream for up to `wait`, or longer if its source starts on demand.
    pub(super) async fn find(
        request: &'a Request,
        stream: &'a StreamName,
        wait: Duration,
    ) -> Result<Self, Problem> {
        let streams = &request.context.streams;
        let mut found = streams.find(stream);
        let was_pending = !found.as_ref().is_some_and(has_started);
        let source_wait = if was_pending { streams.demand(stream) } else { Duration::ZERO };
        let wait = wait.max(source_wait);
        if found.is_none() && !wait.is_zero() {
            let _slot = waiting_slot(request)?;
            found = streams.wait(stream, wait).await;
        }
        request.not_draining()?;
        let broadcast = found.ok_or_else(|| match streams.is_published_elsewhere(stream) {
            true if request.context.cluster.origin_version().is_none() => {
                errors::without_origin(stream)
            }
            true => errors::not_relayed_yet(stream),
            false => errors::no_such_stream(stream),
        })?;
        Ok(Self { request, stream, broadcast, was_pending, source_wait, wait })
    }

    /// Wakes the stream, and returns it once its tracks have started or the wait is over.
    pub(super) async fn with_tracks(self) -> Result<Broadcast, Problem> {
        self.broadcast.note_use();
        self.wait_for_start().await?;
        if self.broadcast.tracks().is_empty() {
            return Err(self.why_no_tracks());
        }
        Ok(self.broadcast)
    }

    async fn wait_for_start(&self) -> Result<(), Problem> {
        let context = &self.request.context;
        let is_on_demand = !self.source_wait.is_zero();
        let timeout = self.wait.max(if is_on_demand { SOURCE_KEYFRAME_WAIT } else { TRACKS_WAIT });
        let may_wait_long = timeout > TRACKS_WAIT && !has_started(&self.broadcast);
        let _slot = may_wait_long.then(|| waiting_slot(self.request)).transpose()?;
        let is_arriving = self.was_pending || context.streams.is_newly_pulled(self.stream);
        let wait_min = if is_arriving { TRACKS_WAIT_MIN } else { Duration::ZERO };
        tokio::select! {
            () = wait_for_tracks(&self.broadcast, context.clock, wait_min, timeout) => {}
            () = self.keep_source(), if is_on_demand => {}
        }
        Ok(())
    }

    /// Repeats the demand for the source, and never returns.
    async fn keep_source(&self) {
        loop {
            tokio::time::sleep(self.source_wait / 2).await;
            self.request.context.streams.demand(self.stream);
        }
    }

    fn why_no_tracks(&self) -> Problem {
        if let Some(why) = self.broadcast.left_out() {
            return errors::unsupported_codecs(&why);
        }
        let snapshot = self.request.context.streams.snapshot(self.stream);
        let warnings = snapshot.map(|snapshot| snapshot.warnings).unwrap_or_default();
        errors::nothing_to_play(self.stream, &warnings)
    }
}

fn has_started(broadcast: &Broadcast) -> bool {
    broadcast.tracks().iter().any(Track::is_ready)
}

fn waiting_slot(request: &Request) -> Result<WaitingSlot<'_>, Problem> {
    let context = &request.context;
    let share = context.sessions.client_share(&context.access);
    request.service.sessions.wait(request.client().ip(), &share)
}

/// Waits up to `timeout` for all tracks to start, so that their codecs are known. An announced but
/// silent track delays players only until [`TRACKS_WAIT`] after the first track started, and then
/// by `wait_min`.
async fn wait_for_tracks(
    broadcast: &Broadcast,
    clock: Clock,
    wait_min: Duration,
    timeout: Duration,
) {
    let mut changes = broadcast.watch();
    let started = async {
        loop {
            let tracks = broadcast.tracks();
            let all = join_all(tracks.iter().map(Track::ready));
            let late = async {
                let _ = select_all(tracks.iter().map(|track| Box::pin(track.ready()))).await;
                let left = TRACKS_WAIT.saturating_sub(age(&tracks, clock));
                tokio::time::sleep(left.max(wait_min)).await;
            };
            if !tracks.is_empty() {
                tokio::select! {
                    _ = all => {}
                    () = late => return,
                }
            }
            // A relay adds a stream's tracks one by one.
            if broadcast.tracks().len() > tracks.len() {
                continue;
            }
            if !tracks.is_empty() || broadcast.state() == BroadcastState::Ended {
                return;
            }
            if !changes.changed().await {
                return;
            }
        }
    };
    // Tracks that have not started by then are left out of the answer.
    let _ = tokio::time::timeout(timeout, started).await;
}

/// Time since the capture of the oldest buffered frame; zero if there is none.
fn age(tracks: &[Track], clock: Clock) -> Duration {
    let oldest_of = |track: &Track| {
        let window = track.window();
        let group = window.iter().find(|group| !group.is_hollow())?;
        Some(group.header().wall)
    };
    let oldest = tracks.iter().filter_map(oldest_of).min();
    let micros = oldest.map_or(0, |wall| clock.now().micros_since(wall));
    Duration::from_micros(u64::try_from(micros).unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use headwater_media::{MediaKind, TrackName};

    use super::*;
    use crate::whep::testing::{broadcast, header, opus};

    #[tokio::test(start_paused = true)]
    async fn a_track_that_stays_silent_does_not_hold_up_the_players_of_a_running_stream() {
        let clock = Clock::start();
        let broadcast = broadcast();
        let mut audio = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
        let _silent = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
        let header = header(opus(), clock.now().plus_micros(-10_000_000));
        audio.begin_group(header).unwrap();
        let started = wait_for_tracks(&broadcast, clock, Duration::ZERO, Duration::from_secs(60));
        tokio::time::timeout(TRACKS_WAIT_MIN / 2, started).await.unwrap();
    }

    #[tokio::test]
    async fn a_relays_first_viewer_waits_for_old_tracks_that_arrive_one_after_another() {
        let clock = Clock::start();
        let broadcast = broadcast();
        let [mut first, mut second] = ["audio", "audio-2"].map(|name| {
            broadcast.add_track(TrackName::parse(name).unwrap(), MediaKind::Audio).unwrap()
        });
        let header = header(opus(), clock.now().plus_micros(-10_000_000));
        first.begin_group(header.clone()).unwrap();
        let arrive = async {
            tokio::time::sleep(TRACKS_WAIT_MIN / 10).await;
            second.begin_group(header).unwrap();
            std::future::pending::<()>().await;
        };
        tokio::select! {
            biased;
            () = arrive => {}
            () = wait_for_tracks(&broadcast, clock, TRACKS_WAIT_MIN, Duration::from_secs(60)) => {}
        }
        assert!(broadcast.tracks().iter().all(Track::is_ready));
    }
}
