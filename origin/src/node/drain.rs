//! How a node leaves: its publishers and viewers go on elsewhere or are told of the end, then its
//! listeners, its sessions and its cluster end, all within `drain_timeout`.
//!
//! Not here: starting and running (`node`), what makes a node drain (`cli`).

#![allow(clippy::disallowed_methods, reason = "driver: a drain has a limit")]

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

use super::record::Written;
use crate::bridge::Bridge;
use crate::http::App;
use crate::ownership::StreamsHolder;

/// How long playlists that have ended are still served in a drain: a player of parts of 200 ms asks
/// several times within it.
const LAST_WORDS: Duration = Duration::from_millis(1_500);

/// Viewers by WebRTC go over to other nodes while they still watch here. How long one more is waited for
/// after the last has left; and in all, as a share of the time for the drain. Players ask every two seconds
/// whether they should go (`web/js/whep.js`), and connect before they leave.
const NEXT_VIEWER: Duration = Duration::from_secs(5);
const VIEWERS_SHARE: f32 = 0.6;
const VIEWERS_INTERVAL: Duration = Duration::from_millis(100);

/// How long another origin that is held for dead may take to show that it is not: one that stood still for
/// half a second is back within milliseconds.
const BACK_WITHIN: Duration = Duration::from_secs(1);

/// How long publishers may take to leave, and with them the last frames of their groups. Nodes that take a
/// stream from here have those only if they are not sent away before.
const PUBLISHERS_LEFT: Duration = Duration::from_millis(500);
const PUBLISHERS_INTERVAL: Duration = Duration::from_millis(10);

/// How long the nodes that take streams from this one may take to find another parent.
const CHILDREN_LEFT: Duration = Duration::from_secs(2);

/// What is kept back of `drain_timeout` for what comes after the listeners, if that much is left then.
const CLOSING: Duration = Duration::from_secs(3);
/// What each of that gets even where nothing is left.
const CLOSING_LEAST: Duration = Duration::from_millis(100);

/// How long the cluster may take to note the ends of this node's streams.
const NEWS_TIMEOUT: Duration = Duration::from_secs(1);

/// Balancers that send players here have noticed within this time that the node is not ready any more, if they look
/// once a second: until then it goes on answering.
const NOTICED_WITHIN: Duration = Duration::from_secs(3);
/// How long WebRTC workers may take to say goodbye to their sessions.
const SFU_STOP_TIMEOUT: Duration = Duration::from_secs(1);

/// A node that serves.
pub(super) struct Running {
    pub(super) app: Arc<App>,
    pub(super) holder: StreamsHolder,
    pub(super) bridge: Arc<Bridge>,
    /// Who serves playlists, if HTTP is on.
    pub(super) players: Option<HlsService>,
    /// What the data folder says of the node.
    pub(super) record: Option<Written>,
    /// The listeners.
    pub(super) tasks: TaskTracker,
    /// Has the listeners end when their connections have.
    pub(super) drain: CancellationToken,
    /// Has them end at once.
    pub(super) force: CancellationToken,
}

impl Running {
    /// Ends it within `drain_timeout`.
    pub(super) async fn drain(self) {
        let Self { app, holder, bridge, players, record, tasks, drain, force } = self;
        let (begun, limit) = (Instant::now(), app.config.values().general.drain_timeout);
        tracing::info!(limit_seconds = limit.as_secs_f32(), "draining");
        app.health.draining();
        app.streams.refuse_publishers();
        let go_on = others_take_over(&app.cluster, BACK_WITHIN.min(limit / 4)).await;
        if go_on {
            // The nodes to which they go take from here what is published here: it goes on until then.
            viewers_left(&app.sessions, limit.mul_f32(VIEWERS_SHARE)).await;
            if hls::viewers_in_all(&app.packager) > 0 {
                let noticed = NOTICED_WITHIN.min(limit / 3);
                tokio::time::sleep(noticed.saturating_sub(begun.elapsed())).await;
            }
        }
        app.streams.drain();
        publishers_left(&app.streams, PUBLISHERS_LEFT.min(limit / 4)).await;
        bridge.say_goodbye();
        let left = limit.saturating_sub(begun.elapsed());
        bridge.children_left(CHILDREN_LEFT.min(left / 2)).await;
        let watched = !app.streams.list().is_empty();
        if !go_on {
            app.streams.end_all();
        }
        if watched && !go_on {
            // Players that are between two requests come back for the playlist's end.
            tokio::time::sleep(LAST_WORDS.min(limit / 2)).await;
        }
        drain.cancel();
        if let Some(players) = players {
            players.close();
        }
        let sfu = app.sfu.swap(None);
        tasks.close();
        let left = || limit.saturating_sub(begun.elapsed());
        let for_tasks = left().saturating_sub(CLOSING).max(left() / 2);
        if tokio::time::timeout(for_tasks, tasks.wait()).await.is_err() {
            tracing::warn!("closing what did not end within drain_timeout");
            force.cancel();
            if tokio::time::timeout((left() / 2).max(CLOSING_LEAST), tasks.wait()).await.is_err() {
                tracing::warn!("some connections did not end in time");
            }
        }
        if let Some(sfu) = sfu.and_then(Arc::into_inner)
            && !sfu.shutdown(SFU_STOP_TIMEOUT.min(left().max(CLOSING_LEAST))).await
        {
            tracing::warn!("a WebRTC worker did not end in time");
        }
        if let Some(record) = record {
            record.remove();
        }
        // What the streams told last is in the log before it closes.
        if tokio::time::timeout(NEWS_TIMEOUT.min(left().max(CLOSING_LEAST)), app.streams.told())
            .await
            .is_err()
        {
            tracing::warn!("the cluster was not told of every stream's end");
        }
        app.cluster.shutdown().await;
        holder.clear();
        tracing::info!("ended");
    }
}

/// Whether another origin is there at which this node's publishers can go on: then their streams
/// wait for them, and viewers elsewhere are not told that they have ended.
async fn others_take_over(cluster: &Cluster, within: Duration) -> bool {
    let me = cluster.node();
    let others = |view: &View, state: Option<NodeState>| {
        view.nodes().any(|node| {
            let is_other = node.info.role == Role::Origin && node.info.id != me;
            is_other && state.is_none_or(|state| node.state() == state)
        })
    };
    let mut view = cluster.view();
    let there = view.wait_for(|view| others(view, Some(NodeState::Up)) || !others(view, None));
    let there = tokio::time::timeout(within, there).await;
    there.is_ok_and(|view| view.is_ok_and(|view| others(&view, None)))
}

/// Waits until nobody publishes here any more, up to `limit`.
async fn publishers_left(streams: &Streams, limit: Duration) {
    let left = async {
        while streams.has_publishers() {
            tokio::time::sleep(PUBLISHERS_INTERVAL).await;
        }
    };
    if tokio::time::timeout(limit, left).await.is_err() {
        tracing::debug!("some publishers take their time to leave");
    }
}

/// Waits until no viewer by WebRTC is left, up to `limit`, or none of those who are left seems to go.
async fn viewers_left(sessions: &Sessions, limit: Duration) {
    let count = || sessions.list().iter().filter(|one| one.info.protocol == "whep").count();
    let (begun, mut left) = (Instant::now(), count());
    let mut last = begun;
    while left > 0 && begun.elapsed() < limit && last.elapsed() < NEXT_VIEWER {
        tokio::time::sleep(VIEWERS_INTERVAL).await;
        let now = count();
        if now < left {
            last = Instant::now();
        }
        left = now;
    }
    if left > 0 {
        tracing::warn!(viewers = left, "some viewers did not go to another node by themselves");
    }
}
