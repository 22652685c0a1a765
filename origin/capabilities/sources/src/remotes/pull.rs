//! Pulls a source once, by whichever protocol, and claims its stream.

use std::net::SocketAddr;

use headwater_cluster::command::NodeState;
use headwater_config::When;
use headwater_live::ingest::{Publisher, PushError};
use headwater_live::layers;
use headwater_live::sessions::{Role, SessionHandle, SessionInfo};
use headwater_live::streams::PublishError;
use headwater_media::{StreamName, Track};

use super::turn::Turn;
use super::{Connection, Direction, Sources, State, dial, dormancy, rtmp, rtsp, srt, web, webrtc};
use crate::redundancy::{on_air, published_tracks};
use crate::remote_url::RemoteProtocol;

/// A track whose newest frame is this old has stopped.
const STOPPED_MICROS: i64 = 5_000_000;

impl Sources {
    /// Pulls until the source fails, or this node has no reason to go on.
    pub(super) async fn pull(
        &self,
        connection: &Connection,
        when: When,
        turn: Turn,
    ) -> anyhow::Result<()> {
        let stream = &connection.remote.stream;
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
        let result = tokio::select! {
            result = pull => result,
            () = self.drained(stream), if !srt::is_dialled(&connection.remote.url) => Ok(()),
            () = connection.moved.notified() => Ok(()),
            () = self.unwatched(stream), if when != When::Always => Ok(()),
            () = dormancy::follow_use(self, connection), if when == When::Always => Ok(()),
        };
        if turn == Turn::Move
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
}
