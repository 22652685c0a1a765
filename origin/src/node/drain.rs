//! Graceful shutdown within `drain_timeout`: moves publishers and viewers to other nodes or ends
//! their streams, then stops the listeners, the sessions and the cluster.

#![allow(clippy::disallowed_methods, reason = "driver: a drain has a deadline")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::{NodeState, Role};
use headwater_cluster::view::View;
use headwater_hls::service as hls;
use headwater_hls::service::HlsService;
use headwater_live::sessions::Sessions;
use headwater_live::streams::Streams;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::record::RecordFile;
use crate::app::App;
use crate::ownership::StreamsHolder;

/// How long ended playlists are still served: a player reloads several times.
const ENDED_PLAYLIST_LINGER: Duration = Duration::from_millis(1_500);

/// WHEP viewers connect to another node before they leave this one; they check every two seconds
/// whether to move (`web/sdk/webrtc.js`). Waiting ends when none has left for this long, or after this
/// share of `drain_timeout`.
const NEXT_VIEWER_TIMEOUT: Duration = Duration::from_secs(5);
const VIEWERS_SHARE: f32 = 0.6;
const VIEWERS_INTERVAL: Duration = Duration::from_millis(100);

/// Maximum wait for another origin that is marked down to come back: one that stalled for half a
/// second returns within milliseconds.
const ORIGIN_RETURN_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum wait for publishers to leave and finish their groups. Children only receive those last
/// frames if they are sent away afterwards.
const PUBLISHERS_TIMEOUT: Duration = Duration::from_millis(500);
const PUBLISHERS_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum wait for children to find another parent.
const CHILDREN_TIMEOUT: Duration = Duration::from_secs(2);

/// Part of `drain_timeout` reserved for the steps after the listeners, if that much remains.
const CLOSE_RESERVE: Duration = Duration::from_secs(3);
/// Minimum time for each of those steps.
const CLOSE_STEP_MIN: Duration = Duration::from_millis(100);

/// Maximum wait for the cluster to record the end of this node's streams.
const UPDATES_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the node keeps serving after it reports not ready, so that a load balancer that checks
/// once a second notices.
const LOAD_BALANCER_DELAY: Duration = Duration::from_secs(3);
/// Maximum time for the WebRTC workers to close their sessions.
const SFU_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// A running node.
pub(super) struct Running {
    pub(super) app: Arc<App>,
    pub(super) holder: StreamsHolder,
    /// The HLS service, if HTTP is enabled.
    pub(super) players: Option<HlsService>,
    /// The node's record in the data folder.
    pub(super) record: Option<RecordFile>,
    /// The listeners.
    pub(super) tasks: TaskTracker,
    /// Stops the listeners once their connections have ended.
    pub(super) drain: CancellationToken,
    /// Stops the listeners immediately.
    pub(super) force: CancellationToken,
}

impl Running {
    /// Shuts the node down within `drain_timeout`.
    pub(super) async fn drain(self) {
        let Self { app, holder, players, record, tasks, drain, force } = self;
        let (started, limit) = (Instant::now(), app.config.tree().general.drain_timeout);
        tracing::info!(limit_seconds = limit.as_secs_f32(), "draining");
        app.health.draining();
        app.streams.refuse_publishers();
        let hand_over = has_other_origin(&app.cluster, ORIGIN_RETURN_TIMEOUT.min(limit / 4)).await;
        if hand_over {
            // The viewers' new nodes pull from this one, so publishing continues until they have
            // moved.
            wait_for_viewers(&app.sessions, limit.mul_f32(VIEWERS_SHARE)).await;
            if hls::viewers_in_all(&app.packager) > 0 {
                let delay = LOAD_BALANCER_DELAY.min(limit / 3);
                tokio::time::sleep(delay.saturating_sub(started.elapsed())).await;
            }
        }
        app.streams.drain();
        wait_for_publishers(&app.streams, PUBLISHERS_TIMEOUT.min(limit / 4)).await;
        app.bridge.send_goaway();
        let left = limit.saturating_sub(started.elapsed());
        app.bridge.wait_for_children(CHILDREN_TIMEOUT.min(left / 2)).await;
        let watched = !app.streams.list().is_empty();
        if !hand_over {
            app.streams.end_all();
        }
        if watched && !hand_over {
            // Let players that are between two requests fetch the end of the playlist.
            tokio::time::sleep(ENDED_PLAYLIST_LINGER.min(limit / 2)).await;
        }
        drain.cancel();
        if let Some(players) = players {
            players.close();
        }
        let sfu = app.sfu.swap(None);
        tasks.close();
        let left = || limit.saturating_sub(started.elapsed());
        let for_tasks = left().saturating_sub(CLOSE_RESERVE).max(left() / 2);
        if tokio::time::timeout(for_tasks, tasks.wait()).await.is_err() {
            tracing::warn!("closing connections that outlasted drain_timeout");
            force.cancel();
            if tokio::time::timeout((left() / 2).max(CLOSE_STEP_MIN), tasks.wait()).await.is_err() {
                tracing::warn!("some connections did not end in time");
            }
        }
        if let Some(sfu) = sfu.and_then(Arc::into_inner)
            && !sfu.shutdown(SFU_STOP_TIMEOUT.min(left().max(CLOSE_STEP_MIN))).await
        {
            tracing::warn!("a WebRTC worker did not end in time");
        }
        if let Some(record) = record {
            record.remove();
        }
        // Commit the last stream updates before the Raft log closes.
        let for_updates = UPDATES_TIMEOUT.min(left().max(CLOSE_STEP_MIN));
        if tokio::time::timeout(for_updates, app.streams.flush_updates()).await.is_err() {
            tracing::warn!("not every stream's end was reported to the cluster");
        }
        app.cluster.shutdown().await;
        holder.clear();
        tracing::info!("ended");
    }
}

/// Whether another origin can take this node's publishers. If so, their streams wait for them
/// instead of ending.
async fn has_other_origin(cluster: &Cluster, within: Duration) -> bool {
    let me = cluster.node();
    let others = |view: &View, state: Option<NodeState>| {
        view.nodes().any(|node| {
            let is_other = node.info.role == Role::Origin && node.info.id != me;
            is_other && state.is_none_or(|state| node.state() == state)
        })
    };
    let mut view = cluster.changes();
    let there = view.wait_for(|view| others(view, Some(NodeState::Up)) || !others(view, None));
    let there = tokio::time::timeout(within, there).await;
    there.is_ok_and(|view| view.is_ok_and(|view| others(&view, None)))
}

/// Waits up to `limit` until all publishers have left.
async fn wait_for_publishers(streams: &Streams, limit: Duration) {
    let left = async {
        while streams.has_publishers() {
            tokio::time::sleep(PUBLISHERS_INTERVAL).await;
        }
    };
    if tokio::time::timeout(limit, left).await.is_err() {
        tracing::debug!("some publishers did not leave in time");
    }
}

/// Waits up to `limit` until all WHEP viewers have left, or the rest do not seem to be leaving.
async fn wait_for_viewers(sessions: &Sessions, limit: Duration) {
    let count = || sessions.list().iter().filter(|one| one.info.protocol == "whep").count();
    let (started, mut left) = (Instant::now(), count());
    let mut last = started;
    while left > 0 && started.elapsed() < limit && last.elapsed() < NEXT_VIEWER_TIMEOUT {
        tokio::time::sleep(VIEWERS_INTERVAL).await;
        let now = count();
        if now < left {
            last = Instant::now();
        }
        left = now;
    }
    if left > 0 {
        tracing::warn!(viewers = left, "some viewers did not move to another node");
    }
}
