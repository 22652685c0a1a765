//! `[[pull]]` and `[[push]]`: keeps a task running for each, and retries those that fail.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod connection;
mod dial;
mod dormancy;
mod feed;
mod frames;
mod pull;
mod rtmp;
mod rtsp;
mod srt;
#[cfg(test)]
mod tests;
mod web;
mod webrtc;

use std::collections::HashMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use async_trait::async_trait;
use futures_util::FutureExt as _;
use headwater_cluster::command::Role;
use headwater_config::{Tree, When, matches_any};
use headwater_context::stream_rules::{Rule, Rules};
use headwater_context::{Capability, Context};
use headwater_http::Problem;
use headwater_http::api::{Api, Call, Json};
use headwater_media::StreamName;
use headwater_tls::Fingerprint;
use http::Method;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio_util::task::AbortOnDropHandle;

use self::connection::{Connection, Denied, Direction, Remote, SourceView, State};
use crate::config::{Pull, Push};
use crate::remote_url::RemoteProtocol;

/// Starts the calls between nodes that say that a stream has viewers.
const CALL_PREFIX: u8 = b'S';

/// For connecting, and for a connection on which nothing moves.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(5);
/// See [`Denied`].
const RETRY_DENIED_MAX: Duration = Duration::from_secs(30);

fn longer_pause(pause: Duration, error: &anyhow::Error) -> Duration {
    match error.is::<Denied>() {
        true if pause < RETRY_MAX => RETRY_MAX,
        true => RETRY_DENIED_MAX,
        false => (pause * 2).min(RETRY_MAX),
    }
}

/// What every node must know of a `[[pull]]`.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PullRule {
    /// It connects or wakes for its first viewer, who therefore waits longer at any node.
    waits_for_viewers: bool,
}

impl Rule for PullRule {
    type Streams = StreamName;
    const MEMBER: &'static str = "pulls";
    const SECTION: &'static str = "a [[pull]]";
    const IS_OPTIONAL: bool = true;

    fn all_of(config: &Tree) -> Vec<(StreamName, Self)> {
        let may_be_dormant = dormancy::applies(config);
        let rule = |pull: &Pull| {
            let waits_for_viewers = pull.when == When::Watched || may_be_dormant;
            Some((pull.stream.clone()?, Self { waits_for_viewers }))
        };
        config.list().iter().filter_map(rule).collect()
    }
}

#[derive(Serialize, JsonSchema)]
struct SourceList {
    sources: Vec<SourceView>,
}

/// This node's sources and targets.
pub struct Sources {
    context: Arc<Context>,
    rules: Arc<Rules<PullRule>>,
    connections: Mutex<Vec<Arc<Connection>>>,
    /// When a stream that this node pulls on demand last had a viewer, at any node.
    watched: Mutex<HashMap<StreamName, Instant>>,
}

#[async_trait]
impl Capability for Sources {
    fn api(self: Arc<Self>, api: &mut Api) {
        let summary = "This node's sources and targets";
        api.with(self).add((Method::GET, "/api/v1/sources"), "listSources", summary, Self::list);
    }

    async fn run(self: Arc<Self>) {
        tokio::join!(self.report_viewers(), self.follow());
    }

    fn call_prefixes(&self) -> &'static [u8] {
        &[CALL_PREFIX]
    }

    async fn answer(&self, _: u8, stream: &[u8]) -> Vec<u8> {
        self.note_viewers(stream);
        Vec::new()
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        let mut warnings = self.rules.entries().warnings(stream);
        for connection in
            self.connections.lock().iter().filter(|known| known.remote.stream == *stream)
        {
            let Remote { direction, url, .. } = &connection.remote;
            let role = if *direction == Direction::Push { "target" } else { "source" };
            warnings
                .extend(connection.notes().iter().map(|note| format!("the {role} {url}: {note}")));
        }
        warnings
    }
}

impl Sources {
    pub fn new(context: &Arc<Context>, rules: Rules<PullRule>) -> Arc<Self> {
        let (connections, watched) = Default::default();
        Arc::new(Self {
            context: Arc::clone(context),
            rules: Arc::new(rules),
            connections,
            watched,
        })
    }

    async fn follow(self: &Arc<Self>) {
        let (mut config, mut streams) =
            (self.context.reloads.clone(), self.context.streams.watch());
        let mut tasks: Vec<(Arc<Connection>, AbortOnDropHandle<()>)> = Vec::new();
        while self.context.cluster.role() == Role::Origin {
            let wanted = self.remotes(&config.borrow_and_update());
            tasks.retain(|(known, _)| wanted.contains(&known.remote));
            for remote in wanted {
                if !tasks.iter().any(|(known, _)| known.remote == remote) {
                    let connection = Arc::new(Connection::new(remote));
                    let task =
                        tokio::spawn(Arc::clone(self).keep_connected(Arc::clone(&connection)));
                    tasks.push((connection, AbortOnDropHandle::new(task)));
                }
            }
            *self.connections.lock() =
                tasks.iter().map(|(connection, _)| Arc::clone(connection)).collect();
            tokio::select! {
                _ = config.changed() => {}
                _ = streams.changed() => {}
            }
        }
    }

    /// The sources, and the targets of the streams that this node owns.
    fn remotes(&self, config: &Tree) -> Vec<Remote> {
        let pulls = config.list::<Pull>().iter().filter_map(|rule| {
            Some(Remote {
                stream: rule.stream.clone()?,
                direction: Direction::Pull(rule.when),
                url: rule.from.clone()?,
                token: rule.token.clone(),
                fingerprint: rule.fingerprint.as_deref().and_then(Fingerprint::parse),
            })
        });
        let pushes = config.list::<Push>().iter().flat_map(|rule| {
            self.context
                .streams
                .names()
                .0
                .into_iter()
                .filter(|name| matches_any(&rule.streams, name))
                .filter_map(|stream| {
                    Some(Remote {
                        url: rule.to.as_ref()?.for_stream(&stream),
                        stream,
                        direction: Direction::Push,
                        token: rule.token.clone(),
                        fingerprint: rule.fingerprint.as_deref().and_then(Fingerprint::parse),
                    })
                })
        });
        pulls.chain(pushes).collect()
    }

    async fn keep_connected(self: Arc<Self>, connection: Arc<Connection>) {
        let mut pause = RETRY_FIRST;
        loop {
            let started = Instant::now();
            let attempt = async {
                match connection.remote.direction {
                    Direction::Pull(when) => self.pull(&connection, when).await,
                    Direction::Push => self.push(&connection).await,
                }
            };
            let result = AssertUnwindSafe(attempt).catch_unwind().await;
            let result = result
                .unwrap_or_else(|_| Err(anyhow!("an internal error, which the log describes")));
            let has_worked = connection.state() == State::Connected && started.elapsed() > TIMEOUT;
            match result {
                Ok(()) => {
                    connection.ended();
                    pause = RETRY_FIRST;
                }
                Err(error) => {
                    pause = if has_worked { RETRY_FIRST } else { longer_pause(pause, &error) };
                    connection.failed(dial::in_words(&error));
                }
            }
            tokio::time::sleep(pause).await;
        }
    }

    async fn push(&self, connection: &Connection) -> anyhow::Result<()> {
        let Some((broadcast, _)) = self.context.streams.owned(&connection.remote.stream) else {
            return Ok(());
        };
        // The target would give up on a connection without media.
        if self.context.streams.silence(broadcast.name()).is_none_or(|silence| silence > TIMEOUT)
            || broadcast.tracks().iter().all(|track| track.config().is_none())
        {
            return Ok(());
        }
        connection.set_state(State::Connecting);
        match connection.remote.url.protocol() {
            RemoteProtocol::Srt => Box::pin(srt::push(self, connection, broadcast)).await,
            RemoteProtocol::Rtmp => Box::pin(rtmp::push(self, connection, broadcast)).await,
            _ => Box::pin(webrtc::push(self, connection, broadcast)).await,
        }
    }

    async fn list(self: Arc<Self>, _: Call) -> Result<Json<SourceList>, Problem> {
        let config = self.context.config();
        let describe = |connection: &Arc<Connection>| {
            let Remote { stream, direction, url, .. } = &connection.remote;
            let is_target = |rule: &Push| {
                matches_any(&rule.streams, stream)
                    && rule.to.as_ref().is_some_and(|to| to.for_stream(stream) == *url)
            };
            let at = match direction {
                Direction::Push => config.list::<Push>().iter().position(is_target),
                Direction::Pull(_) => config
                    .list::<Pull>()
                    .iter()
                    .position(|rule| rule.stream.as_ref() == Some(stream)),
            };
            connection.describe(at.unwrap_or(0) + 1, || self.missing_tracks(stream))
        };
        Ok(Json(SourceList { sources: self.connections.lock().iter().map(describe).collect() }))
    }
}
