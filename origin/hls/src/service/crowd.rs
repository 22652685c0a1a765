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
use http::StatusCode;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::audience;
use super::meter::Meter;
use super::path::Route;
use super::renditions::goes_on;
use super::reply::{self, Reply};
use super::wait::{LOOK_AGAIN, Waiting};
use crate::packager::snapshot::{Find, Reload, Snapshot};
use crate::packager::{Encoding, Flavour, Rendition, StreamRenditions, Version};
use crate::service::Seat;
use crate::service::http1::whole;

/// Maximum time a batch runs without yielding. Yielding lets follow-up requests in, which would
/// double the latency of the last responses. Far below the delay that SRT and RTMP ingest tolerate.
const HOLD: Duration = Duration::from_millis(20);
/// Responses between two clock reads.
const ANSWERS_A_LOOK: usize = 32;
/// Queue growth after which departed waiters are pruned.
const PRUNE: usize = 1_024;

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
    seat: Weak<Seat>,
    ticket: u64,
}

impl Waiter {
    fn is_there(&self) -> bool {
        self.seat.upgrade().is_some_and(|seat| seat.waits(self.ticket))
    }
}

/// The requests that wait for one rendition.
struct Crowd {
    stream: Arc<StreamRenditions>,
    rendition: Arc<Rendition>,
    waiters: Vec<Waiter>,
    /// Length of `waiters` after the last pruning.
    pruned: usize,
}

/// All wait queues of a node. `[limits] hls_waiting` limits their total length.
pub(super) struct Crowds {
    /// Keyed by the rendition's address, which is not reused while the queue holds its `Arc`.
    crowds: Mutex<HashMap<usize, Crowd>>,
    waiting: Arc<Waiting>,
    meter: Arc<Meter>,
}

impl Crowds {
    pub(super) fn new(waiting: Arc<Waiting>, meter: Arc<Meter>) -> Arc<Self> {
        Arc::new(Self { crowds: Mutex::default(), waiting, meter })
    }

    /// Queues a request. Returns false if there is nothing to wait for or no free slot.
    pub(super) fn join(
        self: &Arc<Self>,
        stream: &Arc<StreamRenditions>,
        rendition: &Arc<Rendition>,
        want: Want,
        seat: &Arc<Seat>,
    ) -> bool {
        // Most requested parts exist already: check before taking the lock.
        if !waits(rendition.version().snapshot(), want) {
            return false;
        }
        let key = Arc::as_ptr(rendition).addr();
        // A version published after the check below cannot miss this waiter: the queue's task takes
        // the waiters under the same lock.
        let mut crowds = self.crowds.lock();
        let changes = (!crowds.contains_key(&key)).then(|| rendition.changes());
        if self.waiting.is_closed() || !waits(rendition.version().snapshot(), want) {
            return false;
        }
        let Some(place) = self.waiting.enter() else { return false };
        if let Some(changes) = changes {
            tokio::spawn(Arc::clone(self).attend(key, changes));
        }
        let crowd = crowds.entry(key).or_insert_with(|| {
            let (stream, rendition) = (Arc::clone(stream), Arc::clone(rendition));
            Crowd { stream, rendition, waiters: Vec::new(), pruned: 0 }
        });
        let ticket = seat.take(Box::new(place));
        crowd.waiters.push(Waiter { want, seat: Arc::downgrade(seat), ticket });
        if crowd.waiters.len() > 2 * crowd.pruned + PRUNE {
            crowd.waiters.retain(Waiter::is_there);
            crowd.pruned = crowd.waiters.len();
        }
        true
    }

    /// Answers a queue on every new version, until the queue is empty.
    async fn attend(self: Arc<Self>, key: usize, mut changes: watch::Receiver<u64>) {
        loop {
            // The channel cannot close: the queue holds the rendition, which holds the sender.
            let _ = tokio::time::timeout(LOOK_AGAIN, changes.changed()).await;
            let mut burst = {
                let mut crowds = self.crowds.lock();
                let Some(crowd) = crowds.get_mut(&key) else { return };
                crowd.waiters.retain(|waiter| waiter.seat.strong_count() > 0);
                if crowd.waiters.is_empty() {
                    crowds.remove(&key);
                    return;
                }
                crowd.pruned = crowd.waiters.len();
                let waiters = std::mem::take(&mut crowd.waiters);
                Burst::new(crowd, waiters)
            };
            burst.run(self.waiting.is_closed()).await;
            burst.count(&self.meter);
            if let Some(crowd) = self.crowds.lock().get_mut(&key) {
                crowd.waiters.append(&mut burst.left);
            }
        }
    }
}

/// Whether a request for `want` must wait.
fn waits(snapshot: &Snapshot, want: Want) -> bool {
    if !snapshot.is_ready() || snapshot.unsupported.is_some() {
        return false;
    }
    match want {
        Want::Playlist { msn, part, .. } => matches!(snapshot.reload(msn, part), Reload::Wait),
        Want::Part { msn, part } => matches!(snapshot.part(msn, part), Find::Wait),
    }
}

/// The outcome shared by all identical requests in a batch.
enum Answer {
    /// Keep waiting.
    Wait,
    /// Fall back to `HlsService::reply`.
    Ordinary,
    /// A serialized response, its body length, and the number of clients it was sent to.
    Whole { text: Bytes, body: u64, given: u64 },
}

/// One version of a rendition, being sent to the requests that wait for it.
struct Burst {
    stream: Arc<StreamRenditions>,
    rendition: Arc<Rendition>,
    version: Arc<Version>,
    waiters: Vec<Waiter>,
    answers: Vec<Answer>,
    by_want: HashMap<Want, usize>,
    /// Requests that keep waiting.
    left: Vec<Waiter>,
}

impl Burst {
    fn new(crowd: &Crowd, waiters: Vec<Waiter>) -> Self {
        Self {
            stream: Arc::clone(&crowd.stream),
            rendition: Arc::clone(&crowd.rendition),
            version: crowd.rendition.version(),
            waiters,
            answers: Vec::new(),
            by_want: HashMap::new(),
            left: Vec::new(),
        }
    }

    /// Answers every request that this version satisfies. During shutdown (`closed`), the others
    /// fall back to the regular handler.
    async fn run(&mut self, closed: bool) {
        let mut begun = Instant::now();
        let (mut now, mut last) = (begun, None);
        for (count, waiter) in std::mem::take(&mut self.waiters).into_iter().enumerate() {
            if count % ANSWERS_A_LOOK == ANSWERS_A_LOOK - 1 {
                now = Instant::now();
                if now.saturating_duration_since(begun) > HOLD {
                    tokio::task::yield_now().await;
                    now = Instant::now();
                    begun = now;
                }
            }
            // Nearly all requests are identical, so skip the map lookup for repeats.
            let at = match last {
                Some((want, at)) if want == waiter.want => at,
                _ => self.find(waiter.want),
            };
            last = Some((waiter.want, at));
            let Some(seat) = waiter.seat.upgrade() else { continue };
            match self.answers.get_mut(at) {
                Some(Answer::Whole { text, given, .. }) => {
                    *given += u64::from(seat.give(waiter.ticket, text, now));
                }
                Some(Answer::Wait) if !closed => self.left.push(waiter),
                Some(Answer::Wait | Answer::Ordinary) | None => seat.release(waiter.ticket),
            }
        }
    }

    /// The index in `answers` for `want`, rendering the response on first use.
    fn find(&mut self, want: Want) -> usize {
        if let Some(at) = self.by_want.get(&want) {
            return *at;
        }
        let answer = self.answer(want);
        self.answers.push(answer);
        let at = self.answers.len() - 1;
        self.by_want.insert(want, at);
        at
    }

    fn answer(&self, want: Want) -> Answer {
        let snapshot = self.version.snapshot();
        if waits(snapshot, want) {
            // The regular handler produces the error for a rendition that has stopped.
            let comes = matches!(want, Want::Part { .. }) || goes_on(&self.stream, &self.rendition);
            return if comes { Answer::Wait } else { Answer::Ordinary };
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
                let (text, body) = (whole(&reply), reply.body().rope().len());
                Answer::Whole { text, body, given: 0 }
            }
            None => Answer::Ordinary,
        }
    }

    fn playlist(&self, flavour: Flavour, encoding: Encoding) -> Option<Reply> {
        let siblings = || self.stream.siblings(self.rendition.name());
        let (text, encoding) = self.version.playlist(flavour, encoding, siblings)?;
        Some(reply::blocking(text, encoding, self.version.snapshot()))
    }

    fn count(&self, meter: &Meter) {
        for (want, at) in &self.by_want {
            let Some(Answer::Whole { body, given, .. }) = self.answers.get(*at) else { continue };
            let route = match want {
                Want::Playlist { msn, part, .. } => {
                    let (asked, snapshot) = ((Some(*msn), *part), self.version.snapshot());
                    audience::note(&self.stream, &self.rendition, asked, snapshot, *given);
                    Route::Playlist
                }
                Want::Part { .. } => Route::Part,
            };
            meter.count_many(route, StatusCode::OK, *body, *given);
        }
    }
}
