//! A thread with clients that request one playlist, and the crowd of `--waiting`, which keeps
//! requests open to show how much memory each takes.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

use super::driver_thread::DriverThread;
use super::h1::Command;
use super::pollers::{Pace, Pollers};
use super::probe;
use super::target::{Server, Servers};
use crate::counters::Counters;
use crate::view::{Crowd, Target};

/// Maximum time for a response: longer than any server blocks a reload.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// Descriptors that a process needs beside its connections.
const SPARE_DESCRIPTORS: u64 = 64;

/// A thread with clients that request one playlist; dropping it ends the thread.
pub struct PollerThread {
    counters: Arc<Counters>,
    thread: Option<DriverThread<Pollers>>,
}

impl PollerThread {
    /// Starts a thread for clients of the playlist at `path`; none has joined yet.
    ///
    /// # Errors
    /// The thread or its epoll cannot be created.
    pub fn start(
        server: Server,
        path: Arc<str>,
        pace: Pace,
        kind: &'static str,
    ) -> anyhow::Result<Self> {
        let counters = Arc::new(Counters::new(kind));
        let pollers = Pollers::new(path, pace, Arc::clone(&counters));
        let (name, began) = (kind.to_owned(), Instant::now());
        let thread = DriverThread::h1(name, pollers, server.into(), ANSWER_TIMEOUT, began)?;
        Ok(Self { counters, thread: Some(thread) })
    }

    /// Runs `command` on the thread's clients.
    pub fn tell(&self, command: Command<Pollers>) {
        if let Some(thread) = &self.thread {
            thread.send(command);
        }
    }

    /// Ends the thread. Returns its clients, unless it failed.
    pub fn end(&mut self) -> Option<Pollers> {
        self.thread.take()?.end()
    }
}

impl Drop for PollerThread {
    fn drop(&mut self) {
        self.end();
    }
}

impl Crowd for PollerThread {
    fn side(&self) -> &Arc<Counters> {
        &self.counters
    }

    fn join(&mut self, count: usize) {
        self.tell(Box::new(move |pollers, now, actions| pollers.join(now, count, actions)));
    }

    /// All stay, since their open requests are what is measured.
    fn leave(&mut self, _: usize) {}

    fn stop(&mut self) {
        self.end();
    }
}

/// Clients that each keep a request open for the segment after the current one: it waits for at
/// least a whole segment.
///
/// # Errors
/// The stream does not exist.
pub fn waiting(target: &Target) -> anyhow::Result<PollerThread> {
    allow_connections(0)?;
    let (servers, paths) = Servers::of(target, true)?;
    let (server, path) = (servers.get(0), paths.first().context("there is no stream")?);
    let (path, _) = probe::media_playlist(server, path)?;
    PollerThread::start(server.clone(), path, Pace::Segment, "hls-waiting")
}

/// Raises this process's limit on open files as far as allowed.
///
/// # Errors
/// `connections` exceed the limit.
pub fn allow_connections(connections: u64) -> anyhow::Result<()> {
    let limit = getrlimit(Resource::Nofile);
    setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
    let wanted = connections.saturating_add(SPARE_DESCRIPTORS);
    match limit.maximum {
        Some(maximum) if maximum < wanted => bail!(
            "{connections} connections need {wanted} descriptors, and the system allows {maximum}: \
             raise the limit (ulimit -Hn), or run several load generators"
        ),
        _ => Ok(()),
    }
}
