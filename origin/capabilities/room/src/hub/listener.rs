//! One client's view of a room's feed.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use headwater_access::client_network;
use headwater_media::StreamName;
use serde_json::json;
use tokio::sync::watch;

use super::confidant::Confidant;
use super::{Client, Hub, OpenRoom, Visitor, count_refusal};
use crate::cursor::Cursor;
use crate::feed::Message;
use crate::message::Refused;
use crate::sealed;

/// About as much as is written to a client at once.
const BATCH_BYTES_MAX: usize = 32 << 10;

/// An introduction of more messages begins with a sale's terms and current lot, which then come twice.
const PREVIEW_FROM: usize = 100;

/// Receives a room's messages. It holds no queue: one that falls out of the history gets a `gap`.
pub struct Listener {
    hub: Arc<Hub>,
    room: Arc<OpenRoom>,
    changes: watch::Receiver<()>,
    /// `None` until the listener has had its introduction.
    cursor: Option<Cursor>,
    /// Whose shares it counts against.
    holders: Vec<Holder>,
    confidant: Option<Box<Confidant>>,
}

/// Somebody who has a share of a node's listeners.
#[derive(Clone, PartialEq, Eq, Hash)]
enum Holder {
    Everybody,
    Subject(String),
    Network(IpAddr),
}

#[derive(Default)]
pub(super) struct ListenerCounts(HashMap<Holder, usize>);

impl Hub {
    /// Listens from `after`, or else from the current state and some history.
    ///
    /// # Errors
    /// This node has too many listeners or rooms.
    pub fn listen(
        self: &Arc<Self>,
        room: &StreamName,
        after: Option<Cursor>,
    ) -> Result<Listener, Refused> {
        self.listen_within(room, after, vec![Holder::Everybody])
    }

    /// Like [`Self::listen`], within the shares of the client's subject and address. The node's own
    /// machine may take all.
    ///
    /// # Errors
    /// This node or this client has too many listeners, or the node too many rooms.
    pub fn listen_as(
        self: &Arc<Self>,
        client: &Client,
        after: Option<Cursor>,
    ) -> Result<Listener, Refused> {
        self.listen_for(&client.clone().into(), after)
    }

    pub(crate) fn listen_for(
        self: &Arc<Self>,
        visitor: &Visitor,
        after: Option<Cursor>,
    ) -> Result<Listener, Refused> {
        let (client, mut holders) = (&visitor.client, vec![Holder::Everybody]);
        if let Some(address) = client.address {
            holders.extend(client.subject.clone().map(Holder::Subject));
            holders.push(Holder::Network(client_network(address)));
        }
        let mut listener = self.listen_within(&client.room, after, holders)?;
        listener.serve(visitor);
        Ok(listener)
    }

    fn listen_within(
        self: &Arc<Self>,
        room: &StreamName,
        after: Option<Cursor>,
        holders: Vec<Holder>,
    ) -> Result<Listener, Refused> {
        let counts = &mut self.listeners.lock().0;
        for holder in &holders {
            self.check_share(holder, counts.get(holder).copied().unwrap_or(0))?;
        }
        let room = self.open(room)?;
        holders.iter().for_each(|holder| *counts.entry(holder.clone()).or_default() += 1);
        metrics::gauge!("headwater_room_listeners").increment(1);
        let cursor = after.filter(|after| *after != Cursor::default());
        Ok(Listener {
            hub: Arc::clone(self),
            changes: room.changes.subscribe(),
            room,
            cursor,
            holders,
            confidant: None,
        })
    }

    fn check_share(&self, holder: &Holder, held: usize) -> Result<(), Refused> {
        let (all, limits) = (self.node.settings().listeners_max, self.node.limits());
        let (share, limit, detail) = match holder {
            Holder::Everybody => {
                (all, "listeners", "this node has reached [rooms] listeners: use another")
            }
            Holder::Subject(_) => (
                limits.subject_listeners.min(all / 4).max(1),
                "subject_listeners",
                "this subject has too many room connections ([rooms] subject_listeners): close some",
            ),
            Holder::Network(_) => (
                (all.saturating_mul(limits.address_share) / 100).max(1),
                "address_share",
                "this address has too many room connections ([rooms] address_share). If it is a \
                 proxy, list it in [auth] proxies",
            ),
        };
        if held >= share {
            count_refusal(limit);
            return Err(Refused::new("too-many", detail));
        }
        Ok(())
    }
}

impl Listener {
    /// From now on it gets the sealed messages for `visitor`, whose standings come first.
    pub(crate) fn serve(&mut self, visitor: &Visitor) {
        self.confidant = Confidant::of(visitor);
    }

    /// What it has received so far.
    #[must_use]
    pub fn cursor(&self) -> Cursor {
        self.cursor.unwrap_or_default()
    }

    /// Waits for the next messages, and returns each with its cursor. Cancel-safe.
    pub async fn next(&mut self) -> Vec<(Cursor, String)> {
        loop {
            self.changes.mark_unchanged();
            let messages = self.take();
            if !messages.is_empty() {
                return messages;
            }
            if self.is_up_to_date() {
                let standings = self.wait().await;
                if !standings.is_empty() {
                    return standings;
                }
            }
        }
    }

    /// Waits for a change of the feed, or for the standings that an origin was asked for.
    async fn wait(&mut self) -> Vec<(Cursor, String)> {
        let cursor = self.cursor();
        // The room, and so the sender, lives as long as this listener.
        let changed = self.changes.changed();
        let Some(confidant) = &mut self.confidant else {
            drop(changed.await);
            return Vec::new();
        };
        tokio::select! {
            biased;
            answer = confidant.answer(&self.hub) => {
                confidant.catch_up(answer, &self.room.state.lock().feed, cursor, self.hub.now())
            }
            _ = changed => Vec::new(),
        }
    }

    fn is_up_to_date(&self) -> bool {
        let state = self.room.state.lock();
        !state.is_ready || self.cursor().position >= state.feed.newest.position
    }

    fn take(&mut self) -> Vec<(Cursor, String)> {
        let state = self.room.state.lock();
        let feed = &state.feed;
        if !state.is_ready {
            return Vec::new();
        }
        if let Some(confidant) = &mut self.confidant {
            if self.cursor.is_some_and(|cursor| cursor.position < feed.evicted) {
                confidant.start_over();
            }
            confidant.attend(&self.hub, feed);
        }
        let copy = |message: &Arc<Message>| (message.cursor, message.text.clone());
        let mark = |kind, cursor: Cursor| {
            (
                cursor,
                json!({ "kind": kind, "cursor": cursor.to_string(), "time": self.hub.now() })
                    .to_string(),
            )
        };
        let Some(cursor) = self.cursor.as_mut().filter(|cursor| cursor.position >= feed.evicted)
        else {
            let gap = self.cursor.map(|_| mark("gap", Cursor::default()));
            metrics::counter!("headwater_room_gaps_total").increment(gap.is_some().into());
            let newest = Cursor { position: feed.newest.position.max(feed.evicted), ..feed.newest };
            // A new host may have sent entries again.
            let mut seen = std::collections::HashSet::new();
            let is_new = |message: &&Arc<Message>| match message.is_entry {
                true => seen.insert(message.cursor.seq),
                false => !message.is_deletion(),
            };
            let introduction = feed.introduction();
            // Out of their order, so nobody may resume from these.
            let preview = (introduction.len() > PREVIEW_FROM).then(|| feed.current_of_sale());
            let preview = preview.into_iter().flatten();
            let messages = gap
                .into_iter()
                .chain(preview.map(|message| (Cursor::default(), message.text.clone())))
                .chain(introduction.iter().filter(is_new).map(copy))
                .chain([mark("synced", newest)])
                .collect();
            self.cursor = Some(newest);
            return messages;
        };
        let batch = feed.after(cursor.position, BATCH_BYTES_MAX);
        if batch.is_empty() {
            // What was here has been deleted.
            cursor.position = cursor.position.max(feed.newest.position);
        }
        drop(state);
        let is_new = |message: &&Arc<Message>| {
            let is_repeat = message.is_entry && message.cursor.seq <= cursor.seq;
            *cursor = Cursor {
                position: message.cursor.position,
                seq: cursor.seq.max(message.cursor.seq),
            };
            !is_repeat
        };
        let readable = |message: &Arc<Message>| match sealed::addressee(message) {
            Some(_) => Some((message.cursor, self.confidant.as_ref()?.open(message)?)),
            None => Some(copy(message)),
        };
        batch.iter().filter(is_new).filter_map(readable).collect()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        self.room.state.lock().used_at = self.hub.now();
        let counts = &mut self.hub.listeners.lock().0;
        for holder in &self.holders {
            match counts.get_mut(holder) {
                Some(count @ 2..) => *count -= 1,
                _ => drop(counts.remove(holder)),
            }
        }
        metrics::gauge!("headwater_room_listeners").decrement(1);
    }
}
