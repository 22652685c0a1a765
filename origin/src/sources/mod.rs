//! `[[pull]]` and `[[push]]`: keeps a task running for each, and retries those that fail.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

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
use headwater_tls::HttpsClient;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio_util::task::AbortOnDropHandle;

use crate::config::{Config, RemoteProtocol, RemoteUrl, When, matches_any};
use crate::http::App;
use crate::stream_rules::StreamRules;

/// Starts the calls between nodes that say that a stream has viewers.
pub(crate) const CALL_PREFIX: u8 = b'S';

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

pub(crate) struct Sources {
    app: Arc<App>,
    rules: Arc<StreamRules>,
    client: HttpsClient,
    connections: Mutex<Vec<Arc<Connection>>>,
    /// When a stream that this node pulls on demand last had a viewer, at any node.
    watched: Mutex<HashMap<StreamName, Instant>>,
}

impl Sources {
    pub(crate) fn new(app: Arc<App>, rules: Arc<StreamRules>, client: HttpsClient) -> Arc<Self> {
        Arc::new(Self {
            app,
            rules,
            client,
            connections: Mutex::default(),
            watched: Mutex::default(),
        })
    }

    pub(crate) async fn run(self: Arc<Self>) {
        tokio::join!(self.report_viewers(), self.follow());
    }

    async fn follow(self: &Arc<Self>) {
        let (mut config, mut streams) = (self.rules.config(), self.app.streams.watch());
        let mut tasks: Vec<(Arc<Connection>, AbortOnDropHandle<()>)> = Vec::new();
        while self.app.cluster.role() == Role::Origin {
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
    fn remotes(&self, config: &Config) -> Vec<Remote> {
        let pulls = config.extended().pull.iter().filter_map(|rule| {
            Some(Remote {
                stream: rule.stream.clone()?,
                direction: Direction::Pull(rule.when),
                url: rule.from.clone()?,
                token: rule.token.clone(),
            })
        });
        let pushes = config.extended().push.iter().flat_map(|rule| {
            self.app
                .streams
                .names()
                .0
                .into_iter()
                .filter(|it| matches_any(&rule.streams, it))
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
        let Some((broadcast, _)) = self.app.streams.owned(&connection.remote.stream) else {
            return Ok(());
        };
        // The target would give up on a connection without media.
        if self.app.streams.silence(broadcast.name()).is_none_or(|it| it > TIMEOUT)
            || broadcast.tracks().iter().all(|it| it.config().is_none())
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

    /// This node's sources and targets, for the API.
    pub(crate) fn describe(&self) -> Value {
        let describe = |it: &Arc<Connection>| {
            let (state, problem) = it.status.lock().clone();
            json!({ "stream": it.remote.stream, "direction": it.direction(), "url": it.remote.url.to_string(), "state": state, "problem": problem })
        };
        self.connections.lock().iter().map(describe).collect()
    }
}
