//! Decides when this node pulls a source: while the stream has no other publisher, and viewers if it needs them.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use headwater_config::When;
use headwater_context::calls::CallKind;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::{OptionFuture, join_all};
use headwater_cluster::command::NodeState;
use headwater_cluster::id::NodeId;
use headwater_live::ingest::{Publisher, PushError};
use headwater_live::layers;
use headwater_live::sessions::{Role, SessionHandle, SessionInfo};
use headwater_live::streams::PublishError;
use headwater_media::{StreamName, Track};
use tokio::sync::mpsc;

use super::{
    Connection, Direction, PullRule, Sources, State, dial, dormancy, rtmp, rtsp, spread, srt, web,
    webrtc,
};
use crate::redundancy::{on_air, published_tracks};
use crate::remote_url::RemoteProtocol;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How much longer each origin waits than the one before it, which may be unable to reach the source.
const TURN: Duration = Duration::from_secs(5);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// How long a source stays connected after its last viewer.
const LINGER: Duration = Duration::from_secs(10);
/// A track whose newest frame is this old has stopped.
const STOPPED_MICROS: i64 = 5_000_000;
/// Streams whose first viewers wait to be reported.
const DEMANDS_MAX: usize = 256;

impl Sources {
    /// Waits for this node's turn, and pulls once.
    pub(super) async fn pull(&self, connection: &Connection, when: When) -> anyhow::Result<()> {
        let stream = &connection.remote.stream;
        let is_wanted = || {
            when == When::Always
                || self.watched.lock().get(stream).is_some_and(|at| at.elapsed() < LINGER)
        };
        let (mut since, mut views) = (Instant::now(), self.context.cluster.changes());
        let (began, has_let_go) = (since, connection.has_let_go.swap(false, Ordering::Relaxed));
        let turn = |rank| match has_let_go && began.elapsed() < TURN {
            true => spread::TAKE_AGAIN_AFTER,
            false => TURN * rank,
        };
        let (mut misplaced_since, mut is_moving) = (None, false);
        loop {
            let is_on_air = on_air(&views.borrow_and_update(), stream).is_some();
            if !is_wanted() || self.context.streams.is_draining() || is_on_air {
                connection.set_state(State::Idle);
                // There may be thousands of idle sources, so they do not poll.
                if is_wanted() {
                    tokio::time::sleep(CHECK_INTERVAL).await;
                    let misplaced =
                        self.misplaced(connection).filter(|_| !self.context.streams.is_draining());
                    misplaced_since =
                        misplaced.map(|_| misplaced_since.unwrap_or_else(Instant::now));
                    let due = misplaced_since.map(|since| since + spread::settling_time(stream));
                    if due.is_some_and(|due| due <= Instant::now()) {
                        *connection.tried.lock() = misplaced;
                        is_moving = self.ask_to_move(stream, false).await;
                        if is_moving {
                            break;
                        }
                    } else if is_on_air {
                        let settled =
                            OptionFuture::from(due.map(|due| tokio::time::sleep_until(due.into())));
                        tokio::select! {
                            changed = views.changed() => if changed.is_err() { return Ok(()) },
                            Some(()) = settled => {}
                        }
                    }
                } else {
                    connection.demand.notified().await;
                }
                since = Instant::now();
            } else if self.rank(stream).is_some_and(|rank| since.elapsed() >= turn(rank)) {
                break;
            } else {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
        connection.set_state(State::Connecting);
        let pull = async {
            match connection.remote.url.protocol() {
                RemoteProtocol::Rtsp => Box::pin(rtsp::pull(self, connection)).await,
                RemoteProtocol::Whep => Box::pin(webrtc::pull(self, connection)).await,
                RemoteProtocol::Srt => Box::pin(srt::pull(self, connection)).await,
                RemoteProtocol::Rtmp => Box::pin(rtmp::pull(self, connection)).await,
                RemoteProtocol::Http | RemoteProtocol::Whip => {
                    Box::pin(web::pull(self, connection)).await
                }
            }
        };
        let unwatched = async {
            while is_wanted() {
                tokio::time::sleep(REPORT_INTERVAL).await;
            }
        };
        let result = tokio::select! {
            result = pull => result,
            () = self.drained(stream), if !srt::is_dialled(&connection.remote.url) => Ok(()),
            () = connection.moved.notified() => Ok(()),
            () = unwatched, if when != When::Always => Ok(()),
            () = dormancy::follow_use(self, connection), if when == When::Always => Ok(()),
        };
        if is_moving
            && connection.state() != State::Connected
            && let Err(error) = &result
        {
            let problem = dial::in_words(error);
            tracing::info!(%stream, problem, "this origin cannot take a source over, so it stays");
            return Ok(());
        }
        let has_yielded = |error: &anyhow::Error| {
            error.downcast_ref::<PublishError>().is_some_and(PublishError::is_busy)
                || matches!(error.downcast_ref(), Some(PushError::Ended(_)))
        };
        result.or_else(|error| if has_yielded(&error) { Ok(()) } else { Err(error) })
    }

    /// Waits until this node drains, and another origin can take the source over.
    async fn drained(&self, stream: &StreamName) {
        let (node, mut views) = (self.context.cluster.node(), self.context.cluster.changes());
        loop {
            let state = views.borrow_and_update().node(node).map(|record| record.state());
            if state == Some(NodeState::Draining) && !self.pullers(stream).is_empty() {
                tracing::info!(%stream, "this node drains, and leaves the source to another origin");
                return;
            }
            if views.changed().await.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }

    /// Claims the stream for a source that has begun to send.
    pub(super) async fn claim(
        &self,
        connection: &Connection,
    ) -> anyhow::Result<(Publisher, SessionHandle)> {
        let stream = &connection.remote.stream;
        let info = SessionInfo {
            role: Role::Publisher,
            protocol: "pull",
            stream: stream.clone(),
            peer: SocketAddr::from(([0; 4], 0)),
        };
        let session = self.context.sessions.open(info)?;
        let on_air = on_air(&self.context.cluster.view().borrow(), stream);
        if on_air.is_some() && on_air == *connection.tried.lock() {
            self.take_over(stream).await;
        }
        let mut publisher = self.context.streams.publish(stream, &session).await?;
        if connection.remote.direction == Direction::Pull(When::Watched) {
            publisher.wait_long_for_video();
        } else if let Some((broadcast, _)) = self.context.streams.owned(stream) {
            connection.usage.lock().begin(broadcast, self);
        }
        connection.connected();
        Ok((publisher, session))
    }

    /// Which of a pulled stream's tracks are not playing, and why.
    pub(super) fn missing_tracks(&self, stream: &StreamName) -> Vec<String> {
        let Some(snapshot) = self.context.streams.snapshot(stream) else { return Vec::new() };
        let (tracks, now) = (published_tracks(&snapshot.broadcast), self.context.clock.now());
        let describe = |track: &Track| match layers::newest(track) {
            None => Some(format!("the {} has not started", track.name())),
            Some(at) if now.micros_since(at) > STOPPED_MICROS => {
                Some(format!("the {} has stopped", track.name()))
            }
            Some(_) => None,
        };
        let mut missing: Vec<_> = tracks.iter().filter_map(describe).collect();
        if tracks.is_empty() {
            missing.push("no track has started".into());
        }
        // They have the cause, and also say what is left out.
        match missing.is_empty() {
            true => missing.extend(snapshot.broadcast.left_out().map(|why| why.to_string())),
            false => missing.extend(snapshot.warnings),
        }
        missing
    }

    /// Takes a report that a stream has viewers.
    pub(super) fn note_viewers(&self, stream: &[u8]) {
        let Some(stream) =
            str::from_utf8(stream).ok().and_then(|name| StreamName::parse(name).ok())
        else {
            return;
        };
        let mut watched = self.watched.lock();
        watched.retain(|_, at| at.elapsed() < LINGER);
        watched.insert(stream.clone(), Instant::now());
        for connection in self.connections().get(&stream).into_iter().flatten() {
            connection.demand.notify_one();
        }
    }

    /// Tells the origins of this node's viewers of streams that are pulled on demand.
    pub(super) async fn report_viewers(&self) {
        let (sender, mut demands) = mpsc::channel(DEMANDS_MAX);
        let rules = Arc::clone(&self.rules);
        let is_on_demand = move |stream: &StreamName| {
            // A rule that cannot be read may wait for viewers.
            rules
                .entries()
                .of(stream)
                .any(|(_, rule)| rule != &Ok(PullRule { waits_for_viewers: false }))
        };
        // A full queue is no loss: it has the stream already, or the viewer asks again.
        let check = is_on_demand.clone();
        self.context.streams.observe_demand(move |stream| {
            check(stream) && (sender.try_send(stream.clone()).is_ok() || !sender.is_closed())
        });
        let (mut streams, mut due, mut reported) =
            (self.context.streams.watch(), Instant::now(), BTreeSet::new());
        loop {
            let mut names: Vec<_> = self
                .context
                .streams
                .list()
                .iter()
                .map(|broadcast| broadcast.name().clone())
                .filter(&is_on_demand)
                .collect();
            tokio::select! {
                Some(stream) = demands.recv() => names = vec![stream],
                _ = streams.changed() => continue,
                () = tokio::time::sleep_until(due.into()), if !names.is_empty() => {
                    names.retain(|name| self.context.sessions.viewers(name) + headwater_hls::service::viewers(&self.context.packager, name) > 0);
                }
            }
            if Instant::now() >= due {
                (due, reported) = (Instant::now() + REPORT_INTERVAL, BTreeSet::new());
            }
            names.retain(|stream| reported.insert(stream.clone()));
            let calls = names.iter().flat_map(|stream| {
                self.pullers(stream).into_iter().map(move |node| self.report(node, stream))
            });
            let _ =
                tokio::time::timeout(REPORT_INTERVAL, join_all(calls.collect::<Vec<_>>())).await;
        }
    }

    async fn report(&self, node: NodeId, stream: &StreamName) {
        let name = stream.as_str().as_bytes();
        if node == self.context.cluster.node() {
            self.note_viewers(name);
        } else if let Err(error) =
            self.context.cluster.call_node(node, CallKind::SourceViewers.with_body(name)).await
        {
            tracing::debug!(%stream, error, "cannot tell an origin of a stream's viewers");
        }
    }
}
