//! What the cluster keeps of a stream for its webhooks: whether it was last called started, and the events
//! that a receiver still lacks. The format is stored, as JSON in shared values.

use std::collections::BTreeSet;

use headwater_context::meeting::ReceiverId;
use headwater_context::shared_map::{Shard, SharedMap, Unreadable};
use headwater_media::StreamName;
use serde::{Deserialize, Serialize};

pub(super) static OUTBOXES: SharedMap<Outbox> = SharedMap::new("stream-events/");

/// Those of an encoder that fails as fast as the default reconnect window allows, for ten minutes.
const EVENTS_MAX: usize = 128;
/// Below the cluster's limit for a shared value.
const SHARD_BYTES_MAX: usize = 60 << 10;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Outbox {
    /// The origin that sends the events while it runs.
    pub(super) node: u64,
    /// Whether the newest event, sent or not, is `stream.started`.
    pub(super) is_on: bool,
    /// Oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) events: Vec<Event>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Event {
    pub(super) id: String,
    pub(super) is_start: bool,
    /// When it happened, since 1970.
    pub(super) micros: i64,
    pub(super) node: u64,
    /// The receivers that have it.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) taken_by: BTreeSet<ReceiverId>,
}

impl Event {
    pub(super) fn name(&self) -> &'static str {
        if self.is_start { "stream.started" } else { "stream.ended" }
    }
}

/// Adds an event unless it repeats the newest. Either way, its node sends from now on. Returns how many
/// older ones had to go.
pub(super) fn add(outbox: &mut Option<Outbox>, event: &Event) -> usize {
    let (node, is_on) = (event.node, event.is_start);
    let outbox = outbox.get_or_insert(Outbox { node, is_on: !is_on, events: Vec::new() });
    outbox.node = node;
    if std::mem::replace(&mut outbox.is_on, is_on) != is_on {
        outbox.events.push(event.clone());
    }
    // A start and its end go together, so that the rest still alternates.
    let excess = if outbox.events.len() > EVENTS_MAX { 1..3 } else { 0..0 };
    outbox.events.drain(excess).count()
}

/// Notes that `receiver` has the events with these ids, and forgets those that nobody lacks.
pub(super) fn settle(
    outbox: &mut Option<Outbox>,
    (receiver, ids): (&str, &[String]),
    is_lacked: impl Fn(&Event) -> bool,
) {
    let Some(Outbox { events, .. }) = outbox else { return };
    for event in events.iter_mut().filter(|event| ids.contains(&event.id)) {
        event.taken_by.insert(receiver.to_owned());
    }
    events.retain(is_lacked);
    forget_if_idle(outbox);
}

fn forget_if_idle(outbox: &mut Option<Outbox>) {
    outbox.take_if(|outbox| !outbox.is_on && outbox.events.is_empty());
}

/// Drops the oldest events of a shard that is too large, and returns how many.
pub(super) fn make_room(shard: &mut Shard<Outbox>) -> Result<usize, Unreadable> {
    if shard.bytes() <= SHARD_BYTES_MAX {
        return Ok(0);
    }
    let mut by_age = Vec::<(i64, StreamName)>::new();
    for (stream, outbox) in shard.readable() {
        by_age.extend(outbox.events.iter().map(|event| (event.micros, stream.clone())));
    }
    by_age.sort();
    let mut dropped = 0;
    for (_, stream) in by_age {
        if shard.bytes() <= SHARD_BYTES_MAX {
            break;
        }
        shard.change(&stream, |outbox| {
            dropped += outbox.as_mut().map_or(0, |outbox| outbox.events.drain(..1).count());
            forget_if_idle(outbox);
        })?;
    }
    Ok(dropped)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::name;

    fn event(number: i64) -> Event {
        let (id, is_start) = (number.to_string(), number % 2 == 0);
        Event { id, is_start, micros: number, node: 1, taken_by: BTreeSet::new() }
    }

    fn ids(outbox: Option<&Outbox>) -> Vec<&str> {
        outbox.iter().flat_map(|outbox| &outbox.events).map(|event| event.id.as_str()).collect()
    }

    #[test]
    fn the_stored_format_stays() {
        let mut outbox = None;
        add(&mut outbox, &event(0));
        settle(&mut outbox, ("shop", &["0".into()]), |_| true);
        let stored = r#"{"node":1,"is_on":true,"events":[{"id":"0","is_start":true,"micros":0,"node":1,"taken_by":["shop"]}]}"#;
        assert_eq!(serde_json::to_string(&outbox).unwrap(), stored);
    }

    #[test]
    fn a_failover_changes_the_sender_and_adds_no_event() {
        let mut outbox = None;
        add(&mut outbox, &event(0));
        add(&mut outbox, &Event { node: 2, ..event(2) });
        assert_eq!(ids(outbox.as_ref()), ["0"]);
        assert_eq!(outbox.unwrap().node, 2);
    }

    #[test]
    fn an_outbox_stays_until_the_stream_has_ended_and_all_receivers_know() {
        let mut outbox = None;
        let mut take = |number: i64, receiver| {
            add(&mut outbox, &event(number));
            settle(&mut outbox, (receiver, &[number.to_string()]), |it| it.taken_by.len() < 2);
            outbox.as_ref().map(|outbox| outbox.events.len())
        };
        let lengths = [take(0, "shop"), take(0, "billing"), take(1, "shop"), take(1, "billing")];
        assert_eq!(lengths, [Some(1), Some(0), Some(1), None]);
    }

    #[test]
    fn beyond_the_limit_old_shows_go_whole() {
        let mut outbox = None;
        let dropped: usize = (0..200).map(|number| add(&mut outbox, &event(number))).sum();
        let events = outbox.unwrap().events;
        assert_eq!((dropped, events.len()), (200 - EVENTS_MAX, EVENTS_MAX));
        assert!(events.windows(2).all(|pair| pair[0].is_start != pair[1].is_start));
        assert_eq!(events.last(), Some(&event(199)));
    }

    #[test]
    fn a_full_shard_loses_its_oldest_events() {
        let mut shard = Shard::<Outbox>::read("test/0", None).unwrap();
        for number in 0..2_000 {
            let stream = name(&format!("show-{}", number / 2));
            shard.change(&stream, |outbox| add(outbox, &event(number))).unwrap();
        }
        let dropped = make_room(&mut shard).unwrap();
        assert!(shard.bytes() <= SHARD_BYTES_MAX);
        let events = shard.readable().into_iter().flat_map(|(_, outbox)| outbox.events);
        assert_eq!(events.map(|event| event.micros).min(), Some(dropped as i64));
    }
}
