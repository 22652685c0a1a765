//! Per-rendition queues of blocking requests, answered in batches: each response is rendered once
//! and written to one connection after another.
//!
//! Waking a task per request to render its own response costs three times as much as the write, and
//! follow-up requests would compete with the rest of the batch.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use dashmap::{DashMap, Entry};
use http::StatusCode;
use tokio::sync::watch;

use super::audience;
use super::counters::Counters;
use super::http1::serialize;
use super::path::Route;
use super::readiness::is_active;
use super::reply::{self, Reply};
use super::shared_writer::SharedWriter;
use super::wait::{RECHECK_INTERVAL, WaitSlots};
use crate::packager::snapshot::{Find, Reload, Snapshot};
use crate::packager::{Encoding, Flavour, Rendition, StreamRenditions, Version};

/// Maximum time a batch runs without yielding. Yielding lets follow-up requests in, which would
/// double the latency of the last responses. Far below the delay that SRT and RTMP ingest tolerate.
const YIELD_AFTER: Duration = Duration::from_millis(20);
/// Responses between two clock reads.
const CLOCK_READ_INTERVAL: usize = 32;
/// Queue growth after which departed waiters are pruned.
const PRUNE_GROWTH: usize = 1_024;

/// What a request waits for.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Want {
    /// A blocking playlist reload.
    Playlist { msn: u64, part: Option<u64>, skip: bool, encoding: Encoding },
    /// A part from a preload hint.
    Part { msn: u64, part: u64 },
}

struct Waiter {
    want: Want,
    writer: Weak<SharedWriter>,
    ticket: u64,
}

impl Waiter {
    fn is_pending(&self) -> bool {
        self.writer.upgrade().is_some_and(|writer| writer.is_waiting(self.ticket))
    }
}

/// The requests that wait for one rendition.
struct WaitQueue {
    stream: Arc<StreamRenditions>,
    rendition: Arc<Rendition>,
    waiters: Vec<Waiter>,
    /// Length of `waiters` after the last pruning.
    pruned: usize,
}

/// All wait queues of a node. `[limits] hls_waiting` limits their total length.
pub(super) struct WaitQueues {
    /// Keyed by the rendition's address, which is not reused while the queue holds its `Arc`.
    queues: DashMap<usize, WaitQueue>,
    waiting: Arc<WaitSlots>,
    counters: Arc<Counters>,
}

impl WaitQueues {
    pub(super) fn new(waiting: Arc<WaitSlots>, counters: Arc<Counters>) -> Arc<Self> {
        Arc::new(Self { queues: DashMap::new(), waiting, counters })
    }

    /// Queues a request. Returns false if there is nothing to wait for or no free slot.
    pub(super) fn enqueue(
        self: &Arc<Self>,
        stream: &Arc<StreamRenditions>,
        rendition: &Arc<Rendition>,
        want: Want,
        writer: &Arc<SharedWriter>,
    ) -> bool {
        // Most requested parts exist already: check before taking the lock.
        if !must_wait(rendition.version().snapshot(), want) {
            return false;
        }
        let key = Arc::as_ptr(rendition).addr();
        // A version published after the check below cannot miss this waiter: the queue's task takes
        // the waiters under the same lock.
        let entry = self.queues.entry(key);
        let changes = matches!(entry, Entry::Vacant(_)).then(|| rendition.changes());
        if self.waiting.is_closed() || !must_wait(rendition.version().snapshot(), want) {
            return false;
        }
        let Some(slot) = self.waiting.try_acquire() else { return false };
        if let Some(changes) = changes {
            tokio::spawn(Arc::clone(self).run_queue(key, changes));
        }
        let mut queue = entry.or_insert_with(|| {
            let (stream, rendition) = (Arc::clone(stream), Arc::clone(rendition));
            WaitQueue { stream, rendition, waiters: Vec::new(), pruned: 0 }
        });
        let ticket = writer.begin_wait(Box::new(slot));
        queue.waiters.push(Waiter { want, writer: Arc::downgrade(writer), ticket });
        if queue.waiters.len() > 2 * queue.pruned + PRUNE_GROWTH {
            queue.waiters.retain(Waiter::is_pending);
            queue.pruned = queue.waiters.len();
        }
        true
    }

    /// Answers a queue on every new version, until the queue is empty.
    async fn run_queue(self: Arc<Self>, key: usize, mut changes: watch::Receiver<u64>) {
        loop {
            // The channel cannot close: the queue holds the rendition, which holds the sender.
            let _ = tokio::time::timeout(RECHECK_INTERVAL, changes.changed()).await;
            let Some(mut batch) = self.next_batch(key) else { return };
            batch.run(self.waiting.is_closed()).await;
            batch.count(&self.counters);
            if let Some(mut queue) = self.queues.get_mut(&key) {
                queue.waiters.append(&mut batch.still_waiting);
            }
        }
    }

    /// Takes a queue's waiters, or removes the queue if it has none.
    fn next_batch(&self, key: usize) -> Option<Batch> {
        let Entry::Occupied(mut entry) = self.queues.entry(key) else { return None };
        let queue = entry.get_mut();
        queue.waiters.retain(|waiter| waiter.writer.strong_count() > 0);
        if queue.waiters.is_empty() {
            entry.remove();
            return None;
        }
        queue.pruned = queue.waiters.len();
        let waiters = std::mem::take(&mut queue.waiters);
        Some(Batch::new(queue, waiters))
    }
}

/// Whether a request for `want` must wait.
fn must_wait(snapshot: &Snapshot, want: Want) -> bool {
    if !snapshot.is_ready() || snapshot.unsupported.is_some() {
        return false;
    }
    match want {
        Want::Playlist { msn, part, .. } => matches!(snapshot.reload(msn, part), Reload::Wait),
        Want::Part { msn, part } => matches!(snapshot.part(msn, part), Find::Wait),
    }
}

/// The outcome shared by all identical requests in a batch.
enum Outcome {
    /// Keep waiting.
    Wait,
    /// Fall back to `HlsService::reply`.
    Fallback,
    /// A serialized response, its body length, and the number of clients it was sent to.
    Response { text: Bytes, body: u64, sent: u64 },
}

/// One version of a rendition, being sent to the requests that wait for it.
struct Batch {
    stream: Arc<StreamRenditions>,
    rendition: Arc<Rendition>,
    version: Arc<Version>,
    waiters: Vec<Waiter>,
    outcomes: Vec<Outcome>,
    by_want: HashMap<Want, usize>,
    /// Requests that keep waiting.
    still_waiting: Vec<Waiter>,
}

impl Batch {
    fn new(queue: &WaitQueue, waiters: Vec<Waiter>) -> Self {
        Self {
            stream: Arc::clone(&queue.stream),
            rendition: Arc::clone(&queue.rendition),
            version: queue.rendition.version(),
            waiters,
            outcomes: Vec::new(),
            by_want: HashMap::new(),
            still_waiting: Vec::new(),
        }
    }

    /// Answers every request that this version satisfies. During shutdown (`closed`), the others
    /// fall back to the regular handler.
    async fn run(&mut self, closed: bool) {
        let mut started = Instant::now();
        let (mut now, mut last) = (started, None);
        for (count, waiter) in std::mem::take(&mut self.waiters).into_iter().enumerate() {
            if count % CLOCK_READ_INTERVAL == CLOCK_READ_INTERVAL - 1 {
                now = Instant::now();
                if now.saturating_duration_since(started) > YIELD_AFTER {
                    tokio::task::yield_now().await;
                    now = Instant::now();
                    started = now;
                }
            }
            // Nearly all requests are identical, so skip the map lookup for repeats.
            let at = match last {
                Some((want, at)) if want == waiter.want => at,
                _ => self.outcome_index(waiter.want),
            };
            last = Some((waiter.want, at));
            let Some(writer) = waiter.writer.upgrade() else { continue };
            match self.outcomes.get_mut(at) {
                Some(Outcome::Response { text, sent, .. }) => {
                    *sent += u64::from(writer.send(waiter.ticket, text, now));
                }
                Some(Outcome::Wait) if !closed => self.still_waiting.push(waiter),
                Some(Outcome::Wait | Outcome::Fallback) | None => writer.fall_back(waiter.ticket),
            }
        }
    }

    /// The index in `outcomes` for `want`, rendering the response on first use.
    fn outcome_index(&mut self, want: Want) -> usize {
        if let Some(at) = self.by_want.get(&want) {
            return *at;
        }
        let outcome = self.render(want);
        self.outcomes.push(outcome);
        let at = self.outcomes.len() - 1;
        self.by_want.insert(want, at);
        at
    }

    fn render(&self, want: Want) -> Outcome {
        let snapshot = self.version.snapshot();
        if must_wait(snapshot, want) {
            // The regular handler produces the error for a rendition that has stopped.
            let expected =
                matches!(want, Want::Part { .. }) || is_active(&self.stream, &self.rendition);
            return if expected { Outcome::Wait } else { Outcome::Fallback };
        }
        let reply = match want {
            Want::Playlist { msn, part, skip, encoding } => match snapshot.reload(msn, part) {
                Reload::Now if snapshot.is_ready() => {
                    let flavour = if skip { Flavour::Delta } else { Flavour::Full };
                    self.playlist(flavour, encoding)
                }
                _ => None,
            },
            Want::Part { msn, part } => match snapshot.part(msn, part) {
                Find::Found(found) => {
                    let name = format!("{}.{}", found.seq, found.index);
                    Some(reply::media(
                        &found.data,
                        &name,
                        self.rendition.kind(),
                        &Default::default(),
                    ))
                }
                Find::Wait | Find::Gone => None,
            },
        };
        match reply {
            Some(reply) => {
                let (text, body) = (serialize(&reply), reply.body().rope().len());
                Outcome::Response { text, body, sent: 0 }
            }
            None => Outcome::Fallback,
        }
    }

    fn playlist(&self, flavour: Flavour, encoding: Encoding) -> Option<Reply> {
        let surroundings = || self.stream.surroundings(self.rendition.name());
        let (text, encoding) = self.version.media_playlist(flavour, encoding, surroundings)?;
        Some(reply::blocking(text, encoding, self.version.snapshot()))
    }

    fn count(&self, counters: &Counters) {
        for (want, at) in &self.by_want {
            let Some(Outcome::Response { body, sent, .. }) = self.outcomes.get(*at) else {
                continue;
            };
            let route = match want {
                Want::Playlist { msn, part, .. } => {
                    let (asked, snapshot) = ((Some(*msn), *part), self.version.snapshot());
                    audience::record(&self.stream, &self.rendition, asked, snapshot, *sent);
                    Route::Playlist
                }
                Want::Part { .. } => Route::Part,
            };
            counters.count_many(route, StatusCode::OK, *body, *sent);
        }
    }
}
