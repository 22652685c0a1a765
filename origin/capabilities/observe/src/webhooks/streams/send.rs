//! Sends the outboxes' events until each receiver has them, those of one stream in their order.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream::{self, FuturesUnordered, StreamExt as _};
use headwater_context::meeting::ReceiverId;
use headwater_media::{StreamName, WallTime};
use serde_json::json;
use tokio::time::Instant;

use super::outbox::{Event, OUTBOXES, Outbox};
use super::{StreamEvents, lacks};
use crate::webhooks::FINISH_TIMEOUT;
use crate::webhooks::delivery::Receiver;

/// Nothing signals a new configuration, or that the origin which was sending has died.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const REQUESTS_MAX: usize = 8;
const ROUND_STREAMS_MAX: usize = 256;
/// A round ends after this many failures: its receiver is probably away.
const ROUND_FAILURES_MAX: usize = 8;
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

type Waiting = BTreeMap<StreamName, Vec<Event>>;

/// A receiver has one round at a time for new events, and one for those that have failed, so that an event
/// which it never takes delays no other stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Lane {
    New,
    Failed,
}

#[derive(Default)]
struct Sending {
    busy: HashSet<Lane>,
    /// With the time of their last attempt.
    failed: HashMap<StreamName, Instant>,
    pause: Duration,
}

/// For each stream that was tried, whether the receiver took all.
type Outcomes = Vec<(StreamName, bool)>;

impl Sending {
    /// The streams for the next round of an idle lane, those that have waited longest first.
    fn due(&self, lane: Lane, lacked: &BTreeSet<&StreamName>) -> Vec<StreamName> {
        let is_due = |stream: &&StreamName| match (lane, self.failed.get(*stream)) {
            (Lane::New, failed) => failed.is_none(),
            (Lane::Failed, failed) => failed.is_some_and(|at| at.elapsed() >= self.pause),
        };
        let mut due: Vec<_> = lacked.iter().copied().filter(is_due).cloned().collect();
        due.sort_by_key(|stream| self.failed.get(stream));
        due.truncate(ROUND_STREAMS_MAX);
        due
    }

    fn end_round(&mut self, lane: Lane, outcomes: Outcomes) {
        self.busy.remove(&lane);
        let has_taken_any = outcomes.iter().any(|(_, is_taken)| *is_taken);
        let longer = if lane == Lane::Failed { self.pause * 2 } else { self.pause };
        self.pause = if has_taken_any && lane == Lane::Failed { Duration::ZERO } else { longer };
        self.pause = self.pause.clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX);
        for (stream, is_taken) in outcomes {
            match is_taken {
                true => self.failed.remove(&stream),
                false => self.failed.insert(stream, Instant::now()),
            };
        }
    }
}

impl StreamEvents {
    pub(super) async fn send(&self) {
        let mut sending = HashMap::<ReceiverId, Sending>::new();
        let mut rounds = FuturesUnordered::new();
        loop {
            tokio::select! {
                _ = tokio::time::timeout(POLL_INTERVAL, self.has_written.notified()) => {}
                Some((id, lane, outcomes)) = rounds.next() => {
                    sending.entry(id).or_default().end_round(lane, outcomes);
                }
            }
            let (waiting, receivers) = (self.waiting(), self.webhooks.receivers.load_full());
            sending
                .retain(|id, it| !it.busy.is_empty() || receivers.iter().any(|to| to.id() == *id));
            for receiver in receivers.iter() {
                let sending = sending.entry(receiver.id()).or_default();
                let is_lacked = |(stream, events): &(&StreamName, &Vec<Event>)| {
                    events.iter().any(|event| lacks(receiver, stream, event))
                };
                let lacked: BTreeSet<_> = waiting.iter().filter(is_lacked).map(|it| it.0).collect();
                sending.failed.retain(|stream, _| lacked.contains(stream));
                for lane in [Lane::New, Lane::Failed] {
                    let due = sending.due(lane, &lacked);
                    if !due.is_empty() && sending.busy.insert(lane) {
                        let receiver = Arc::clone(receiver);
                        rounds.push(async move {
                            (receiver.id(), lane, self.run_round(&receiver, due).await)
                        });
                    }
                }
            }
        }
    }

    /// The events that this origin has to send.
    pub(super) fn waiting(&self) -> Waiting {
        let view = self.cluster.view().borrow().clone();
        let is_own = |(stream, outbox): &(StreamName, Outbox)| {
            !outbox.events.is_empty() && self.is_in_charge(&view, stream, outbox)
        };
        let own = OUTBOXES.readable(&view).into_iter().filter(is_own);
        own.map(|(stream, outbox)| (stream, outbox.events)).collect()
    }

    async fn run_round(&self, receiver: &Receiver, streams: Vec<StreamName>) -> Outcomes {
        // Another origin may have sent later events while this one was cut off.
        if self.cluster.linearizable().await.is_err() {
            return streams.into_iter().map(|stream| (stream, false)).collect();
        }
        let (mut waiting, failures) = (self.waiting(), &AtomicUsize::new(0));
        let offer = |stream: StreamName| {
            let events = waiting.remove(&stream).unwrap_or_default();
            async move {
                let (ids, has_all) = self.offer(receiver, &stream, &events).await;
                failures.fetch_add(usize::from(!has_all), Ordering::Relaxed);
                (stream, ids, has_all)
            }
        };
        let is_worth_it = |_: &_| ready(failures.load(Ordering::Relaxed) < ROUND_FAILURES_MAX);
        let offers = stream::iter(streams).take_while(is_worth_it).map(offer);
        let offered: Vec<_> = offers.buffer_unordered(REQUESTS_MAX).collect().await;
        let outcomes =
            offered.iter().map(|(stream, _, has_all)| (stream.clone(), *has_all)).collect();
        let taken = offered.into_iter().filter(|(_, ids, _)| !ids.is_empty());
        self.settle(&receiver.id(), taken.map(|(stream, ids, _)| (stream, ids)).collect()).await;
        outcomes
    }

    /// Returns the ids of the events that the receiver has taken, and whether it has all now.
    async fn offer(
        &self,
        receiver: &Receiver,
        stream: &StreamName,
        events: &[Event],
    ) -> (Vec<String>, bool) {
        let mut ids = Vec::new();
        for event in events {
            if !lacks(receiver, stream, event) {
                continue;
            }
            if receiver.attempt(body_of(stream, event)).await.is_err() {
                return (ids, false);
            }
            ids.push(event.id.clone());
        }
        (ids, true)
    }

    /// Offers what this origin would send next, once it has left its cluster. Nothing notes that, so these
    /// events come again.
    pub(crate) async fn finish(&self) {
        let mut waiting = self.waiting();
        for change in std::mem::take(&mut *self.unwritten.lock()) {
            waiting.entry(change.stream).or_default().push(change.event);
        }
        let (waiting, receivers) = (&waiting, self.webhooks.receivers.load_full());
        let offer_all = async |receiver: Arc<Receiver>| {
            let mut offers = FuturesUnordered::new();
            for (stream, events) in waiting {
                offers.push(self.offer(&receiver, stream, events));
                if offers.len() >= REQUESTS_MAX {
                    offers.next().await;
                }
            }
            offers.count().await
        };
        let offers: Vec<_> = receivers.iter().cloned().map(offer_all).collect();
        if tokio::time::timeout(FINISH_TIMEOUT, join_all(offers)).await.is_err() {
            tracing::warn!("the node stops before all receivers know that its streams have ended");
        }
    }
}

pub(super) fn body_of(stream: &StreamName, event: &Event) -> Bytes {
    let body = json!({
        "id": event.id, "event": event.name(), "time": WallTime(event.micros).to_rfc3339_millis(),
        "node": event.node, "stream": stream.as_str(), "session": null,
    });
    body.to_string().into()
}
