//! WHEP viewers: a few threads, with a task and a socket per viewer. Nothing is decoded; the WebRTC
//! engine does NACK, RTX, PLI and TWCC.
#![allow(clippy::disallowed_methods, reason = "driver: threads, waits")]

mod frames;
mod viewer;

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context as _;
use tokio::runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::LocalSet;

use super::{Crowd, Signalling, Target};
use crate::counters::{Counters, add};
use crate::histogram::Histogram;
use crate::http::{self, Http};
use crate::rtc::Engine;

/// How often a thread publishes its counts.
const FLUSH: Duration = Duration::from_millis(200);
/// Maximum concurrent handshakes per thread: more would time each other out.
const JOINING_MAX: usize = 64;

/// Misbehaviour of viewers.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Behaviour {
    /// Share of received RTP packets that are dropped, 0 to 1.
    pub drop: f64,
    /// Whether viewers stop reading and sending once connected.
    pub dead: bool,
}

/// A crowd of WHEP viewers.
pub struct WhepCrowd {
    counters: Arc<Counters>,
    target: Target,
    /// Local address for reaching each server.
    locals: Vec<SocketAddr>,
    threads: Vec<Thread>,
    joined: usize,
    left: usize,
}

struct Thread {
    commands: mpsc::UnboundedSender<Command>,
    handle: JoinHandle<()>,
}

enum Command {
    /// View the stream at one of these endpoints, in order of preference.
    Join(Vec<Endpoint>),
    /// End this thread's oldest viewer.
    Leave,
}

/// An endpoint of a stream.
#[derive(Debug, Clone)]
pub(super) struct Endpoint {
    /// Its WHEP endpoint, or Janus' equivalent.
    url: String,
    signalling: Signalling,
    /// The base URL of the server.
    server: String,
    /// Local address for reaching the server.
    local: SocketAddr,
}

/// State shared by the viewers of a thread.
pub(super) struct Shared {
    http: Http,
    engine: Engine,
    behaviour: Behaviour,
    frame_interval_us: u64,
    tally: Tally,
    counters: Arc<Counters>,
    joining: tokio::sync::Semaphore,
}

/// Counts of a thread since it last published them.
#[derive(Default)]
pub(super) struct Tally {
    frames: Cell<u64>,
    packets: Cell<u64>,
    bytes: Cell<u64>,
    dropped: Cell<u64>,
    latency: RefCell<Histogram>,
}

impl Tally {
    fn flush(&self, counters: &Counters) {
        add(&counters.frames, self.frames.take());
        add(&counters.packets, self.packets.take());
        add(&counters.bytes, self.bytes.take());
        add(&counters.dropped, self.dropped.take());
        counters.latencies(&self.latency.take());
    }
}

fn count(cell: &Cell<u64>, by: u64) {
    cell.set(cell.get() + by);
}

impl WhepCrowd {
    /// Starts the threads; no viewer has joined yet.
    ///
    /// # Errors
    /// A server has no address, or threads cannot be started.
    pub async fn start(
        target: &Target,
        behaviour: Behaviour,
        threads: usize,
        counters: Arc<Counters>,
    ) -> anyhow::Result<Self> {
        let mut locals = Vec::new();
        for server in &target.servers {
            locals.push(http::local_address(server).await?);
        }
        let engine = Engine::new()?;
        let mut started = Vec::new();
        for number in 0..threads.max(1) {
            let (commands, inbox) = mpsc::unbounded_channel();
            let (target, engine, counters) =
                (target.clone(), engine.clone(), Arc::clone(&counters));
            let work = move || {
                let shared = Shared {
                    http: Http::new(target.token.clone()),
                    engine,
                    behaviour,
                    frame_interval_us: target.frame_interval_us,
                    tally: Tally::default(),
                    counters,
                    joining: tokio::sync::Semaphore::new(JOINING_MAX),
                };
                serve(Rc::new(shared), inbox);
            };
            let thread = std::thread::Builder::new().name(format!("whep-{number}"));
            let handle = thread.spawn(work).context("cannot start a thread")?;
            started.push(Thread { commands, handle });
        }
        let target = target.clone();
        Ok(Self { counters, target, locals, threads: started, joined: 0, left: 0 })
    }

    /// The endpoints for the viewer with this number, in order of preference.
    fn endpoints(&self, viewer: usize) -> Vec<Endpoint> {
        let paths = &self.target.paths;
        let Some(path) = paths.get(viewer % paths.len().max(1)) else { return Vec::new() };
        let mut endpoints: Vec<_> = (self.target.servers.iter().zip(&self.locals))
            .map(|(server, local)| Endpoint {
                url: Target::url(server, path),
                signalling: self.target.signalling,
                server: server.clone(),
                local: *local,
            })
            .collect();
        endpoints.rotate_left(self.target.home(viewer));
        endpoints
    }
}

impl Crowd for WhepCrowd {
    fn side(&self) -> &Arc<Counters> {
        &self.counters
    }

    fn join(&mut self, count: usize) {
        for _ in 0..count {
            if let Some(thread) = self.threads.get(self.joined % self.threads.len().max(1)) {
                // The thread ends only after its channel is closed.
                let _ = thread.commands.send(Command::Join(self.endpoints(self.joined)));
            }
            self.joined += 1;
        }
    }

    fn leave(&mut self, count: usize) {
        for _ in 0..count.min(self.joined - self.left) {
            if let Some(thread) = self.threads.get(self.left % self.threads.len().max(1)) {
                let _ = thread.commands.send(Command::Leave);
            }
            self.left += 1;
        }
    }

    fn stop(&mut self) {
        for Thread { commands, handle } in self.threads.drain(..) {
            drop(commands);
            // A panic in the thread has already been printed.
            let _ = handle.join();
        }
    }
}

/// Main function of a thread: adds and removes viewers until its channel closes, then removes all.
fn serve(shared: Rc<Shared>, mut inbox: mpsc::UnboundedReceiver<Command>) {
    let Ok(runtime) = runtime::Builder::new_current_thread().enable_all().build() else {
        shared.counters.fail("cannot start a thread's event loop");
        return;
    };
    let local = LocalSet::new();
    local.block_on(&runtime, async move {
        let mut viewers: VecDeque<(watch::Sender<bool>, tokio::task::JoinHandle<()>)> =
            VecDeque::new();
        let mut flush = tokio::time::interval(FLUSH);
        loop {
            tokio::select! {
                command = inbox.recv() => match command {
                    Some(Command::Join(endpoints)) => {
                        let (leave, left) = watch::channel(false);
                        let viewer = viewer::run(Rc::clone(&shared), endpoints, left);
                        viewers.push_back((leave, tokio::task::spawn_local(viewer)));
                    }
                    Some(Command::Leave) => {
                        if let Some((leave, _)) = viewers.pop_front() {
                            let _ = leave.send(true);
                        }
                    }
                    None => break,
                },
                _ = flush.tick() => {
                    shared.tally.flush(&shared.counters);
                    viewers.retain(|(_, task)| !task.is_finished());
                }
            }
        }
        for (leave, _) in &viewers {
            let _ = leave.send(true);
        }
        for (_, task) in viewers {
            let _ = task.await;
        }
        shared.tally.flush(&shared.counters);
    });
}
