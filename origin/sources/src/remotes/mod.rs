//! `[[pull]]` and `[[push]]`: keeps a task running for each, and retries those that fail.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use crate::config::{Pull, Push};
use async_trait::async_trait;
use headwater_config::Tree;
use headwater_config::When;
use headwater_config::matches_any;
use headwater_context::Capability;
use headwater_context::Context;
use headwater_context::stream_rules::{Rule, Rules};
use headwater_http::Problem;
use headwater_http::api::{Api, Call, Json};
use http::Method;
mod ffmpeg;
mod pull;
mod rtsp;
mod webrtc;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_access::Secret;
use headwater_cluster::command::Role;
use headwater_media::StreamName;
use parking_lot::Mutex;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tokio_util::task::AbortOnDropHandle;

use crate::remote_url::{RemoteProtocol, RemoteUrl};

/// Starts the calls between nodes that say that a stream has viewers.
const CALL_PREFIX: u8 = b'S';

/// For connecting, and for a connection on which nothing moves.
const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(30);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Pull(When),
    Push,
}

/// A source or a target of one stream.
#[derive(Clone, PartialEq)]
struct Remote {
    stream: StreamName,
    direction: Direction,
    url: RemoteUrl,
    token: Option<Secret>,
}

/// A remote and how it is doing.
struct Connection {
    remote: Remote,
    /// The state, and the cause of the last failure until it connects again.
    status: Mutex<(&'static str, Option<String>)>,
}

impl Connection {
    fn direction(&self) -> &'static str {
        if self.remote.direction == Direction::Push { "push" } else { "pull" }
    }

    fn connected(&self) {
        if std::mem::replace(&mut *self.status.lock(), ("connected", None)).0 != "connected" {
            tracing::info!(stream = %self.remote.stream, url = %self.remote.url, direction = self.direction(), "connected");
        }
    }

    fn failed(&self, error: &anyhow::Error) {
        let (problem, direction) =
            (self.remote.url.redact(&format!("{error:#}")), self.direction());
        metrics::counter!("headwater_source_failures_total", "direction" => direction).increment(1);
        if std::mem::replace(&mut *self.status.lock(), ("failed", Some(problem.clone()))).1.as_ref()
            != Some(&problem)
        {
            tracing::warn!(stream = %self.remote.stream, url = %self.remote.url, direction, problem, "a connection has failed and is retried");
        }
    }
}

/// What every node must know of a `[[pull]]`.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct PullRule {
    waits_for_viewers: bool,
}

impl Rule for PullRule {
    type Streams = StreamName;
    const MEMBER: &'static str = "pulls";
    const SECTION: &'static str = "a [[pull]]";
    const IS_OPTIONAL: bool = true;

    fn all_of(config: &Tree) -> Vec<(StreamName, Self)> {
        let rule = |pull: &Pull| {
            Some((pull.stream.clone()?, Self { waits_for_viewers: pull.when == When::Watched }))
        };
        config.list().iter().filter_map(rule).collect()
    }
}

/// A source or a target.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Source")]
struct SourceView {
    stream: String,
    #[schemars(extend("enum" = ["pull", "push"]))]
    direction: &'static str,
    /// Without credentials, path and query.
    url: String,
    #[schemars(extend("enum" = ["idle", "connecting", "connected", "failed"]))]
    state: &'static str,
    /// The cause of the last failure, until it connects again.
    problem: Option<String>,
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
        self.rules.entries().warnings(stream)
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
                    let connection =
                        Arc::new(Connection { remote, status: Mutex::new(("idle", None)) });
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
                    })
                })
        });
        pulls.chain(pushes).collect()
    }

    async fn keep_connected(self: Arc<Self>, connection: Arc<Connection>) {
        let mut pause = RETRY_FIRST;
        loop {
            let started = Instant::now();
            let result = match connection.remote.direction {
                Direction::Pull(when) => self.pull(&connection, when).await,
                Direction::Push => self.push(&connection).await,
            };
            let has_worked =
                connection.status.lock().0 == "connected" && started.elapsed() > TIMEOUT;
            pause = if has_worked { RETRY_FIRST } else { (pause * 2).min(RETRY_MAX) };
            match result {
                Ok(()) => (*connection.status.lock(), pause) = (("idle", None), RETRY_FIRST),
                Err(error) => connection.failed(&error),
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
        connection.status.lock().0 = "connecting";
        match connection.remote.url.protocol() {
            RemoteProtocol::Srt | RemoteProtocol::Rtmp => {
                ffmpeg::push(self, connection, broadcast).await
            }
            _ => Box::pin(webrtc::push(self, connection, &broadcast)).await,
        }
    }

    async fn list(self: Arc<Self>, _: Call) -> Result<Json<SourceList>, Problem> {
        let describe = |connection: &Arc<Connection>| {
            let (Remote { stream, url, .. }, (state, problem)) =
                (&connection.remote, connection.status.lock().clone());
            SourceView {
                stream: stream.to_string(),
                direction: connection.direction(),
                url: url.to_string(),
                state,
                problem,
            }
        };
        Ok(Json(SourceList { sources: self.connections.lock().iter().map(describe).collect() }))
    }
}
