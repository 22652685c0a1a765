//! Writes starts, ends and deliveries to the outboxes, many in one change.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use headwater_access::signing::random_text;
use headwater_context::shared_map::{ChangeError, Shard, Unreadable};
use headwater_live::fallback::is_fallback;
use headwater_media::StreamName;

use super::outbox::{self, Event, OUTBOXES, Outbox};
use super::{StreamEvents, lacks, send};
use crate::webhooks::delivery;

/// More than a start and an end of every stream that an origin can have.
const UNWRITTEN_MAX: usize = 32_768;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Leaves time to apply the stored settings after a start, and to correct a receiver.
const FORGET_INTERVAL: Duration = Duration::from_secs(60);
const ID_BYTES: usize = 12;

#[derive(Clone)]
pub(super) struct Change {
    pub(super) stream: StreamName,
    pub(super) event: Event,
    /// Without an outbox the show's end was sent already.
    needs_outbox: bool,
}

impl Change {
    pub(super) fn start(stream: StreamName, event: Event) -> Self {
        Self { stream, event: Event { is_start: true, ..event }, needs_outbox: false }
    }

    pub(super) fn end(stream: StreamName, event: Event) -> Self {
        Self { stream, event, needs_outbox: false }
    }

    pub(super) fn end_if_on(stream: StreamName, event: Event) -> Self {
        Self { stream, event, needs_outbox: true }
    }
}

impl StreamEvents {
    /// Queues a change for the cluster.
    pub(super) fn note(&self, stream: &StreamName, change: fn(StreamName, Event) -> Change) {
        let (micros, node) = (self.webhooks.clock.now().micros(), self.cluster.node().0);
        let id = random_text(ID_BYTES).unwrap_or_else(|_| format!("{node}-{micros}-{stream}"));
        let event = Event { id, is_start: false, micros, node, taken_by: BTreeSet::new() };
        let mut unwritten = self.unwritten.lock();
        if unwritten.len() >= UNWRITTEN_MAX {
            return delivery::count_dropped(1);
        }
        unwritten.push_back(change(stream.clone(), event));
        self.has_changes.notify_one();
    }

    pub(super) async fn write(&self) {
        loop {
            let Some((stream, changes)) = self.next_changes() else {
                self.has_changes.notified().await;
                continue;
            };
            let apply = |shard: &mut Shard<Outbox>| self.apply(shard, &changes);
            match OUTBOXES.change_shard(&self.cluster, &stream, apply).await {
                Ok(dropped) => delivery::count_dropped(dropped),
                Err(error) if error.is_temporary() => {
                    tracing::debug!(%error, "cannot keep a stream's webhook event yet");
                    tokio::time::sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(error) => self.send_unkept(&changes, &error),
            }
            let written: BTreeSet<_> = changes.iter().map(|change| &change.event.id).collect();
            self.unwritten.lock().retain(|change| !written.contains(&change.event.id));
            self.has_written.notify_one();
        }
    }

    /// The oldest change's stream, and all changes to its shard.
    fn next_changes(&self) -> Option<(StreamName, Vec<Change>)> {
        let unwritten = self.unwritten.lock();
        let stream = unwritten.front()?.stream.clone();
        let shard = OUTBOXES.shard_name(&stream);
        let changes = unwritten.iter().filter(|it| OUTBOXES.shard_name(&it.stream) == shard);
        Some((stream, changes.cloned().collect()))
    }

    /// Returns how many events had to go.
    fn apply(&self, shard: &mut Shard<Outbox>, changes: &[Change]) -> Result<usize, Unreadable> {
        let mut dropped = 0;
        for Change { stream, event, needs_outbox } in changes {
            shard.change(stream, |outbox| {
                if *needs_outbox && outbox.is_none() {
                    return;
                }
                dropped += outbox::add(outbox, event);
                // The other origin may have noted its start before this end.
                if !event.is_start && self.has_publisher_elsewhere(stream) {
                    let id = format!("{}-again", event.id);
                    dropped += outbox::add(outbox, &Event { id, is_start: true, ..event.clone() });
                }
            })?;
        }
        Ok(dropped + outbox::make_room(shard)?)
    }

    fn has_publisher_elsewhere(&self, stream: &StreamName) -> bool {
        let view = self.cluster.view().borrow().clone();
        let record = view.stream(stream).filter(|record| record.owner().is_some());
        record.is_some_and(|record| !self.is_own(record) && !is_fallback(record.session))
    }

    fn send_unkept(&self, changes: &[Change], error: &ChangeError) {
        tracing::warn!(%error, "cannot keep a stream's webhook event; a restart can lose it");
        for Change { stream, event, .. } in changes {
            let body = send::body_of(stream, event);
            let receivers = self.webhooks.receivers.load();
            let wanting = receivers.iter().filter(|receiver| lacks(receiver, stream, event));
            wanting.for_each(|receiver| receiver.queue(stream.as_str(), body.clone()));
        }
    }

    /// Notes which events of each stream `receiver` has now, and forgets those that nobody lacks. What
    /// cannot be noted is sent again.
    pub(super) async fn settle(&self, receiver: &str, taken: Vec<(StreamName, Vec<String>)>) {
        let mut by_shard = BTreeMap::<_, Vec<_>>::new();
        for (stream, ids) in taken {
            by_shard.entry(OUTBOXES.shard_name(&stream)).or_default().push((stream, ids));
        }
        for taken in by_shard.into_values() {
            let Some((first, _)) = taken.first() else { continue };
            let settle_all = |shard: &mut Shard<Outbox>| {
                for (stream, ids) in &taken {
                    let is_lacked = |event: &Event| self.is_lacked(stream, event);
                    shard.change(stream, |it| outbox::settle(it, (receiver, ids), is_lacked))?;
                }
                outbox::make_room(shard)
            };
            match OUTBOXES.change_shard(&self.cluster, first, settle_all).await {
                Ok(dropped) => delivery::count_dropped(dropped),
                Err(error) => {
                    tracing::debug!(%error, "cannot note that a webhook event has arrived");
                    return tokio::time::sleep(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Drops the events whose receivers were removed.
    pub(super) async fn forget_unwanted(&self) {
        loop {
            tokio::time::sleep(FORGET_INTERVAL).await;
            let mut waiting = self.waiting();
            waiting.retain(|stream, events| events.iter().any(|it| !self.is_lacked(stream, it)));
            self.settle("", waiting.into_keys().map(|stream| (stream, Vec::new())).collect()).await;
        }
    }

    fn is_lacked(&self, stream: &StreamName, event: &Event) -> bool {
        self.webhooks.receivers.load().iter().any(|receiver| lacks(receiver, stream, event))
    }
}
