//! Sends the entries that closed lots to their receivers, from the logs, until each has answered.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use headwater_media::StreamName;

use super::LogReader;
use crate::chain;
use crate::entry::Head;
use crate::hub::decisions::Committer;
use crate::outline::event_of;
use crate::rules::{Note, Unreported};

/// Rooms that are reported to one receiver at once. A room's closings go in their order.
const ROOMS_MAX: usize = 8;
/// The least time between two looks at what is unreported.
const INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Nothing signals a new configuration, or that the origin which was sending has died.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MIN: Duration = Duration::from_millis(500);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(8);

/// This origin's work for one receiver.
#[derive(Default)]
struct Sending {
    rooms: BTreeSet<String>,
    /// Rooms take turns, so that those which fail keep no others waiting.
    last_room: String,
    pause: Duration,
}

pub(crate) async fn run(committer: &Committer) {
    let mut changes = committer.replica.changes.subscribe();
    let mut sending = BTreeMap::<String, Sending>::new();
    let mut reports = FuturesUnordered::new();
    loop {
        changes.mark_unchanged();
        for (receiver, room, part) in next_reports(committer, &mut sending) {
            let pause = sending.get(&receiver).map_or(RETRY_PAUSE_MIN, |work| work.pause);
            reports.push(async move {
                let is_done = report(committer, &receiver, &room, part).await;
                if !is_done {
                    tokio::time::sleep(pause.max(RETRY_PAUSE_MIN)).await;
                }
                (receiver, room, is_done)
            });
        }
        let news = async {
            register(committer).await;
            tokio::time::sleep(INTERVAL_MIN).await;
            drop(tokio::time::timeout(POLL_INTERVAL, changes.changed()).await);
        };
        tokio::select! {
            () = news => {}
            Some((receiver, room, is_done)) = reports.next() => {
                let sending = sending.entry(receiver).or_default();
                sending.rooms.remove(&room);
                sending.pause = match is_done {
                    true => Duration::ZERO,
                    false => (sending.pause * 2).clamp(RETRY_PAUSE_MIN, RETRY_PAUSE_MAX),
                };
            }
        }
    }
}

/// Brings this origin's receivers in the replicated state up to date, once rooms are in use.
async fn register(committer: &Committer) {
    let is_in_use = committer.replica.rooms().extension().is_some();
    if is_in_use && committer.registration().is_some() {
        let committed = committer.commit(Vec::new(), Vec::new()).await.map(drop);
        if let Err(error) = committed.and(committer.catch_up().await) {
            tracing::debug!(%error, "cannot register the receivers of lot.closed yet");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

/// The reports that this origin should begin. Each receiver has one sender: the leader if that knows
/// it, and otherwise the first origin that does.
fn next_reports(
    committer: &Committer,
    sending: &mut BTreeMap<String, Sending>,
) -> Vec<(String, String, Unreported)> {
    let node = &committer.node;
    let candidates: Vec<_> = node.leader().into_iter().chain(node.origins()).collect();
    let rooms = committer.replica.rooms();
    let receivers = || rooms.receivers().into_iter().flat_map(|receivers| receivers.iter());
    sending.retain(|id, work| !work.rooms.is_empty() || receivers().any(|(known, _)| known == id));
    let mut due = Vec::new();
    for (id, receiver) in receivers() {
        if candidates.iter().find(|origin| receiver.origins.contains(origin)) != Some(&node.id()) {
            continue;
        }
        let work = sending.entry(id.clone()).or_default();
        let last = work.last_room.clone();
        let later =
            receiver.unreported.range::<String, _>((Bound::Excluded(&last), Bound::Unbounded));
        for (room, part) in later.chain(receiver.unreported.range::<String, _>(..=&last)) {
            if work.rooms.len() >= ROOMS_MAX {
                break;
            }
            if work.rooms.insert(room.clone()) {
                work.last_room.clone_from(room);
                due.push((id.clone(), room.clone(), *part));
            }
        }
    }
    due
}

/// Returns whether the receiver has all of `part`, and the cluster knows that.
async fn report(committer: &Committer, receiver: &str, room: &str, part: Unreported) -> bool {
    let until = send(committer, receiver, room, part).await;
    if until == part.from {
        return false;
    }
    let note = Note::Reported { receiver: receiver.to_owned(), room: room.to_owned(), until };
    let noted = async {
        committer.commit(Vec::new(), vec![note]).await?;
        committer.catch_up().await
    };
    let noted = noted.await.inspect_err(|error| {
        tracing::debug!(room, %error, "cannot note that lot.closed has arrived; it is sent again");
    });
    noted.is_ok() && until == part.until
}

/// Returns how far the receiver has got.
async fn send(committer: &Committer, receiver: &str, room: &str, part: Unreported) -> Head {
    let Ok(name) = StreamName::parse(room) else { return part.until };
    let node = &committer.node;
    let mut reached = part.from;
    let mut reader = LogReader::new(node, Some(&committer.replica), room, part.from, part.until);
    // A log that cannot be read is a fault of its own.
    while let Ok(Some(entries)) = reader.next().await {
        for line in chain::lines(&entries) {
            let closes = serde_json::from_slice(line).is_ok_and(|entry| event_of(&entry).is_some());
            if closes && !node.offer_closing(receiver, &name, &String::from_utf8_lossy(line)).await
            {
                return reached;
            }
            reached = reached.followed_by(line).unwrap_or(reached);
        }
    }
    reached
}
