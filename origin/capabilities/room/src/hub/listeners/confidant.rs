//! One listener's own part in a sale: its registration, and the sealed messages that are meant for it.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::task::AbortOnDropHandle;

use crate::cursor::{Cursor, Position};
use crate::feed::{Feed, Message, SALE_TOPIC};
use crate::hub::sales::Confided;
use crate::hub::{Hub, Query, Visitor};
use crate::message::{Notice, Refused, stamped};
use crate::sealed;
use crate::secret::Secret;

const RETRY_PAUSE_MIN: Duration = Duration::from_millis(250);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) struct Confidant {
    visitor: Arc<Visitor>,
    phase: Phase,
    /// The `first_seq` of the sale that the phase is about.
    sale: u64,
    registering: Option<AbortOnDropHandle<()>>,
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
        let new = || {
            let visitor = Arc::new(visitor.clone());
            Box::new(Self { visitor, phase: Phase::Idle, sale: 0, registering: None })
        };
        (visitor.is_clerk || visitor.paddle().is_some()).then(new)
    }

    pub(super) fn start_over(&mut self) {
        self.phase = Phase::Idle;
    }

    /// Asks for the keys and standings, once the room has a sale, and again for each further one.
    pub(super) fn attend(&mut self, hub: &Arc<Hub>, feed: &Feed) {
        if std::mem::replace(&mut self.sale, feed.sale_first_seq) != feed.sale_first_seq {
            self.start_over();
        }
        if matches!(self.phase, Phase::Idle) && feed.state_of(SALE_TOPIC).is_some() {
            let asking = ask(Arc::clone(hub), Arc::clone(&self.visitor), feed.newest.seq);
            self.phase =
                Phase::Asking(feed.newest.position, AbortOnDropHandle::new(tokio::spawn(asking)));
        }
    }

    /// Waits for the origin's answer, for ever if none is due. Cancel-safe.
    pub(super) async fn answer(&mut self, hub: &Arc<Hub>) -> (Position, Confided) {
        let Phase::Asking(position, asking) = &mut self.phase else {
            return std::future::pending().await;
        };
        // The task ends without an answer only when the node stops.
        let confided = asking.await.unwrap_or_default();
        let position = *position;
        let keys = confided.keys.iter().map(|key| (key.tag(), *key)).collect();
        self.phase = Phase::Informed { seq: confided.seq, keys };
        if confided.is_unregistered && self.visitor.has_particulars() {
            let registering = register(Arc::clone(hub), Arc::clone(&self.visitor));
            self.registering = Some(AbortOnDropHandle::new(tokio::spawn(registering)));
        }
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
        let mut notices: Vec<_> = confided.standings.iter().map(Notice::Standing).collect();
        notices.extend(confided.purchases.iter().map(Notice::Purchase));
        if confided.is_paddle_taken {
            notices.push(Notice::PaddleTaken);
        }
        let standings = notices.iter().map(|notice| notice.at(cursor, now));
        let later = feed.after(asked_at, usize::MAX);
        let passed = later.iter().take_while(|message| message.cursor.position <= cursor.position);
        // A client resumes from the last cursor that it got, so all get the listener's.
        let missed = passed.filter_map(|message| self.open(message, cursor));
        standings.chain(missed).map(|text| (cursor, text)).collect()
    }

    /// What a sealed message says, with `cursor`, if it is news for this listener.
    pub(super) fn open(&self, message: &Message, cursor: Cursor) -> Option<String> {
        let Phase::Informed { seq, keys } = &self.phase else { return None };
        let addressee = sealed::addressee(message)?;
        let (_, key) = keys.iter().find(|(tag, _)| tag == addressee)?;
        let (carried, time) = sealed::open(*key, message)?;
        // The standings up to `seq` came from the origin; what clerks are told did not.
        let is_news = message.cursor.seq > *seq || carried["kind"] == "book";
        is_news.then(|| stamped(carried, cursor, time))
    }
}

async fn ask(hub: Arc<Hub>, visitor: Arc<Visitor>, seq: u64) -> Confided {
    let paddle = visitor.paddle().map(str::to_owned);
    let identity = visitor.identity.clone();
    let query = Query::Confide { paddle, as_clerk: visitor.is_clerk, seq, identity };
    let ask = || hub.queries.ask(&visitor.client.room, &query, &visitor.proof);
    until_answered("get a listener's standings", ask).await
}

/// Tells the sale a bidder's name and limit, which then also hold for the clerk's bids.
async fn register(hub: Arc<Hub>, visitor: Arc<Visitor>) {
    if let Err(error) = until_answered("register a bidder", || hub.intake.register(&visitor)).await
    {
        tracing::debug!(%error, "a sale does not register a bidder");
    }
}

async fn until_answered<T, F>(what: &str, ask: impl Fn() -> F) -> T
where
    F: Future<Output = Result<T, Refused>>,
{
    let mut pause = RETRY_PAUSE_MIN;
    loop {
        match ask().await {
            Ok(answer) => return answer,
            Err(error) => tracing::debug!(%error, "cannot {what} yet"),
        }
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(RETRY_PAUSE_MAX);
    }
}
