//! `[[pull]]` and `[[push]]`: keeps a task running for each, and retries those that fail.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod api;
mod assign;
mod connection;
mod demand;
mod dial;
mod dormancy;
mod feed;
mod frames;
pub(crate) mod fuzz;
mod pull;
mod rtmp;
mod rtsp;
mod spread;
mod srt;
#[cfg(test)]
mod tests;
mod turn;
mod web;
mod webrtc;

use std::collections::hash_map::Entry;
use std::collections::{HashMap, HashSet};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::anyhow;
use async_trait::async_trait;
use futures_util::FutureExt as _;
use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_config::{List, Tree, When};
use headwater_context::calls::CallKind;
use headwater_context::stream_rules::{Rule, Rules};
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio_util::task::AbortOnDropHandle;

use self::connection::{Connection, Denied, Direction, Remote, State};
use self::dormancy::DormantMemory;
pub(crate) use self::web::download;
use crate::config::{Pull, Push};
use crate::remote_url::RemoteProtocol;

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
    type Section = Pull;
    type Streams = StreamName;
    const MEMBER: &'static str = "pulls";
    const SECTION: &'static str = "a [[pull]]";
    const IS_OPTIONAL: bool = true;

    fn all_of(config: &Tree) -> Vec<(StreamName, Self)> {
        let may_be_dormant = dormancy::applies(config);
        let rule = |pull: &Pull| {
            let waits_for_viewers = pull.enabled && (pull.when == When::Watched || may_be_dormant);
            Some((pull.stream.clone()?, Self { waits_for_viewers }))
        };
        config.list().iter().filter_map(rule).collect()
    }
}

type Tasks = Vec<(Arc<Connection>, AbortOnDropHandle<()>)>;
type ByStream = HashMap<StreamName, Vec<Arc<Connection>>>;

/// This node's sources and targets.
pub struct Sources {
    context: Arc<Context>,
    rules: Arc<Rules<PullRule>>,
    connections: Mutex<Arc<ByStream>>,
    always_pulled: AtomicUsize,
    dormant_memory: DormantMemory,
    /// When a stream that this node pulls on demand last had a viewer, at any node.
    watched: Mutex<HashMap<StreamName, Instant>>,
}

#[async_trait]
impl Capability for Sources {
    fn api(self: Arc<Self>, api: &mut Api) {
        api::add(self, api);
    }

    async fn run(self: Arc<Self>) {
        tokio::join!(self.report_viewers(), self.follow(), assign::run(&self.context));
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::SourceViewers, CallKind::ListRemotes, CallKind::MoveSource]
    }

    async fn answer_node(&self, from: NodeId, kind: CallKind, call: &[u8]) -> Vec<u8> {
        match kind {
            CallKind::MoveSource => self.answer_move(from, call),
            _ => self.answer(kind, call).await,
        }
    }

    async fn answer(&self, kind: CallKind, stream: &[u8]) -> Vec<u8> {
        if kind == CallKind::ListRemotes {
            return self.answer_list(stream);
        }
        self.note_viewers(stream);
        Vec::new()
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        let mut warnings = self.rules.entries().warnings(stream);
        for connection in self.connections().get(stream).into_iter().flatten() {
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
        Arc::new(Self {
            context: Arc::clone(context),
            rules: Arc::new(rules),
            connections: Mutex::default(),
            always_pulled: AtomicUsize::new(0),
            dormant_memory: DormantMemory::default(),
            watched: Mutex::default(),
        })
    }

    fn connections(&self) -> Arc<ByStream> {
        Arc::clone(&self.connections.lock())
    }

    /// Sources follow the configuration; targets also follow the streams that this node owns.
    async fn follow(self: &Arc<Self>) {
        let (mut reloads, mut streams) =
            (self.context.reloads.clone(), self.context.streams.watch());
        let (mut pulls, mut pushes, mut known) =
            (Tasks::new(), Tasks::new(), Arc::<Tree>::default());
        while self.context.may_own() {
            let config = Arc::clone(&reloads.borrow_and_update());
            if !Arc::ptr_eq(&config, &known) && config.list::<Pull>() != known.list::<Pull>() {
                self.always_pulled.store(dormancy::count(&config), Ordering::Relaxed);
                let sections = &config.list()[self.first_in_force::<Pull>(&config)..];
                self.run_only(&mut pulls, sections.iter().filter_map(Remote::source).collect());
            }
            let names = self.context.streams.names().0;
            let first_target = self.first_in_force::<Push>(&config);
            let targets = names.iter().flat_map(|stream| {
                config
                    .all_for(stream)
                    .into_iter()
                    .filter(|(position, _)| *position >= first_target)
                    .filter_map(|(_, rule)| Remote::target(rule, stream))
            });
            self.run_only(&mut pushes, targets.collect());
            known = config;
            tokio::select! {
                _ = reloads.changed() => {}
                _ = streams.changed() => {}
            }
        }
    }

    /// A relay connects to what its origin has lent it, and to nothing in its own file.
    fn first_in_force<T: List>(&self, config: &Tree) -> usize {
        match self.context.cluster.role() {
            Role::Origin => 0,
            Role::Relay => config.by_source::<T>().0.len(),
        }
    }

    /// Starts and stops tasks, so that each of `wanted` has one.
    fn run_only(self: &Arc<Self>, tasks: &mut Tasks, mut wanted: HashSet<Remote>) {
        let ended: Vec<_> =
            tasks.extract_if(.., |(known, _)| !wanted.remove(&known.remote)).collect();
        let mut connections = self.connections.lock();
        for (ended, _task) in ended {
            let stream = ended.remote.stream.clone();
            if let Entry::Occupied(mut of_stream) = Arc::make_mut(&mut connections).entry(stream) {
                of_stream.get_mut().retain(|known| !Arc::ptr_eq(known, &ended));
                if of_stream.get().is_empty() {
                    of_stream.remove();
                }
            }
        }
        for remote in wanted {
            let of_stream =
                Arc::make_mut(&mut connections).entry(remote.stream.clone()).or_default();
            let connection = of_stream.push_mut(Arc::new(Connection::new(remote)));
            let task = tokio::spawn(Arc::clone(self).keep_connected(Arc::clone(connection)));
            tasks.push((Arc::clone(connection), AbortOnDropHandle::new(task)));
        }
    }

    /// The number of sources that are pulled "always".
    fn always_pulled(&self) -> usize {
        self.always_pulled.load(Ordering::Relaxed)
    }

    async fn keep_connected(self: Arc<Self>, connection: Arc<Connection>) {
        let mut pause = RETRY_FIRST;
        loop {
            let started = Instant::now();
            let attempt = async {
                match connection.remote.direction {
                    Direction::Pull(when) => match self.wait_for_turn(&connection, when).await {
                        Some(turn) => self.pull(&connection, when, turn).await,
                        None => Ok(()),
                    },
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
}
