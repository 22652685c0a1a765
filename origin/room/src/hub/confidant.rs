//! Gives one listener the sealed messages that are meant for it.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use tokio_util::task::AbortOnDropHandle;

use super::queries::{Confided, Query};
use super::{Hub, Visitor};
use crate::cursor::{Cursor, Position};
use crate::feed::{Feed, Message, SALE_TOPIC};
use crate::message::merge;
use crate::sealed;
use crate::secret::Secret;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) struct Confidant {
    visitor: Arc<Visitor>,
    phase: Phase,
}

enum Phase {
    /// The room has no sale, or the listener has just started over.
    Idle,
    /// An origin is being asked. Messages after the position are looked at again afterwards.
    Asking(Position, AbortOnDropHandle<Confided>),
    /// The listener has its standings as of entry `seq`, and these keys with their tags.
    Informed { seq: u64, keys: Vec<(String, Secret)> },
}

impl Confidant {
    /// `None` if no message can be meant for the visitor.
    pub(super) fn of(visitor: &Visitor) -> Option<Box<Self>> {
        let new = || Box::new(Self { visitor: Arc::new(visitor.clone()), phase: Phase::Idle });
        (visitor.is_clerk || visitor.paddle().is_some()).then(new)
    }

    pub(super) fn start_over(&mut self) {
        self.phase = Phase::Idle;
    }

    /// Asks for the keys and standings, once the room has a sale.
    pub(super) fn attend(&mut self, hub: &Arc<Hub>, feed: &Feed) {
        if matches!(self.phase, Phase::Idle) && feed.state_of(SALE_TOPIC).is_some() {
            let asking = ask(Arc::clone(hub), Arc::clone(&self.visitor), feed.newest.seq);
            self.phase =
                Phase::Asking(feed.newest.position, AbortOnDropHandle::new(tokio::spawn(asking)));
        }
    }

    /// Waits for the origin's answer, for ever if none is due. Cancel-safe.
    pub(super) async fn answer(&mut self) -> (Position, Confided) {
        let Phase::Asking(position, asking) = &mut self.phase else {
            return std::future::pending().await;
        };
        // The task ends without an answer only when the node stops.
        let (position, confided) = (*position, asking.await.unwrap_or_default());
        let keys = confided.keys.iter().map(|key| (key.tag(), *key)).collect();
        self.phase = Phase::Informed { seq: confided.seq, keys };
        (position, confided)
    }

    /// The standings of an answer, and what has followed them up to the listener's cursor.
    pub(super) fn catch_up(
        &self,
        (asked_at, confided): (Position, Confided),
        feed: &Feed,
        cursor: Cursor,
        now: u64,
    ) -> Vec<(Cursor, String)> {
        let standings = confided.standings.iter().map(|standing| {
            let mut message = standing.describe();
            merge(&mut message, json!({ "cursor": cursor.to_string(), "time": now }));
            (cursor, message.to_string())
        });
        let later = feed.after(asked_at, usize::MAX);
        let passed = later.iter().take_while(|message| message.cursor.position <= cursor.position);
        let missed = passed.filter_map(|message| {
            let mut text: serde_json::Value = serde_json::from_str(&self.open(message)?).ok()?;
            // A client resumes from the last cursor that it got.
            text["cursor"] = cursor.to_string().into();
            Some((cursor, text.to_string()))
        });
        standings.chain(missed).collect()
    }

    /// What a sealed message says, if it is news for this listener.
    pub(super) fn open(&self, message: &Message) -> Option<String> {
        let Phase::Informed { seq, keys } = &self.phase else { return None };
        let addressee = sealed::addressee(message)?;
        let (_, key) = keys.iter().find(|(tag, _)| tag == addressee)?;
        let text = sealed::open(*key, message)?;
        (message.cursor.seq > *seq || !text.contains(r#""kind":"standing""#)).then_some(text)
    }
}

async fn ask(hub: Arc<Hub>, visitor: Arc<Visitor>, seq: u64) -> Confided {
    let paddle = visitor.paddle().map(str::to_owned);
    let query = Query::Confide { paddle, as_clerk: visitor.is_clerk, seq };
    let mut pause = RETRY_PAUSE_MIN;
    loop {
        match hub.query(&visitor.client.room, &query, &visitor.proof).await {
            Ok(confided) => return confided,
            Err(error) => tracing::debug!(%error, "cannot get a listener's standings yet"),
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
    }
}
