//! Takes a client's message: checks it, and passes it to the cluster's log or to the room's host.

mod client;
mod filter;
mod gate;
mod visitor;

use std::sync::Arc;

use headwater_sale::{Bid, Cancellation, Command, Source};

pub use self::client::Client;
use self::filter::WordFilter;
use self::gate::Gate;
pub(crate) use self::visitor::{GUEST_PREFIX, Visitor};
use super::Node;
use super::decisions::{Decisions, random_id};
use super::feeds::Feeds;
use crate::cursor::Cursor;
use crate::host::Post;
use crate::message::{Answer, Declined, Denial, Incoming, Offer, Refused, Request, Verdict, Wait};
use crate::rules::{Action, INTEGER_MAX, SaleAction, SaleRequest};

pub(crate) struct Intake {
    node: Arc<dyn Node>,
    pub(crate) gate: Gate,
    filter: WordFilter,
    decisions: Arc<Decisions>,
    feeds: Arc<Feeds>,
}

impl Intake {
    pub(super) fn new(
        node: &Arc<dyn Node>,
        decisions: &Arc<Decisions>,
        feeds: &Arc<Feeds>,
    ) -> Self {
        Self {
            node: Arc::clone(node),
            gate: Gate::new(node),
            filter: WordFilter::new(node),
            decisions: Arc::clone(decisions),
            feeds: Arc::clone(feeds),
        }
    }

    /// Handles a message. `cursor` is what the client has received, if it listens.
    pub(crate) async fn handle(
        &self,
        visitor: &Visitor,
        message: &str,
        cursor: Option<Cursor>,
    ) -> Answer {
        let Incoming { id, request } = Incoming::parse(message);
        let cursor = cursor.unwrap_or_else(|| self.feeds.rooms.newest_in(&visitor.client.room));
        let verdict = match request {
            Ok(request) => self.take(visitor, request).await.unwrap_or_else(Verdict::Refused),
            Err(refused) => Verdict::Refused(refused.into()),
        };
        let result = verdict.reason().unwrap_or("accepted").to_owned();
        metrics::counter!("headwater_room_messages_total", "result" => result).increment(1);
        Answer { id, cursor, time: self.node.now(), verdict }
    }

    async fn take(&self, visitor: &Visitor, request: Request) -> Result<Verdict, Declined> {
        let client = &visitor.client;
        let room = &client.room;
        self.gate.admit(client, &request)?;
        match request {
            Request::Ping => Ok(Verdict::Pong),
            Request::Bid(offer) => {
                let id = offer.id.clone();
                self.submit(client, id, self.action_for(visitor, offer)?).await
            }
            Request::CancelMaximum { id, lot } => {
                let paddle = client.subject.clone().unwrap_or_default();
                let identity = Some(visitor.identity.clone());
                let cancellation = Cancellation { id: id.clone(), lot, paddle, identity };
                let request = SaleRequest::Command(Command::CancelMaximum(cancellation));
                self.submit(client, id, SaleAction::action(None, request)).await
            }
            Request::Vote { id, poll, choice } => {
                self.submit(client, id, Action::Vote { poll, choice }).await
            }
            Request::Text { id, text, is_question } => {
                self.say(client, id, text, is_question).await
            }
            Request::Upvote(question) => {
                let post = Post::Upvote { author: client.author(), question };
                self.feeds.posts.send(room, post).await?;
                Ok(Verdict::Counted)
            }
            Request::Reaction(name) => {
                self.feeds.rooms.count_reaction(room, name)?;
                Ok(Verdict::Counted)
            }
        }
    }

    async fn say(
        &self,
        client: &Client,
        id: String,
        text: String,
        is_question: bool,
    ) -> Result<Verdict, Declined> {
        let Feeds { chat_shares, posts, .. } = &*self.feeds;
        if !client.rights.moderate {
            chat_shares.admit(&client.room)?;
        }
        let text = self.filter.apply(client, text, is_question).await?;
        let post = Post::Text { author: client.author(), id, text, is_question };
        let posted = posts.send(&client.room, post).await;
        if let Err(Declined { wait: Some(Wait::ChatRate(_)), .. }) = posted {
            chat_shares.note_refusal(&client.room);
        }
        let (message, time) = posted?;
        Ok(Verdict::Posted { message, time })
    }

    async fn submit(
        &self,
        client: &Client,
        id: String,
        action: Action,
    ) -> Result<Verdict, Declined> {
        let signed = self.decisions.submit(client.operation(id, action)?).await?;
        Ok(Verdict::Decided { room: client.room.clone(), signed })
    }

    /// A bid goes in the form that every release knows, unless it says more than that can hold: a
    /// maximum, a currency, or a token's name or limit. Either form may be for a lot of a sale.
    fn action_for(&self, visitor: &Visitor, offer: Offer) -> Result<Action, Denial> {
        let Offer { id, lot, amount, is_maximum, shown, currency } = offer;
        let client = &visitor.client;
        if amount == 0 {
            return Err(Denial::BidOfZero);
        }
        // The bidder cannot have seen a frame that this node has not sent.
        let sent = || self.node.live_edge(&client.room).unwrap_or_else(|| self.node.now());
        let shown = shown.map(|shown| shown.min(sent()).min(INTEGER_MAX));
        if !is_maximum && currency.is_none() && !visitor.has_particulars() {
            return Ok(Action::Bid { lot, amount, shown });
        }
        let bid = Bid {
            id,
            lot,
            paddle: client.subject.clone().unwrap_or_default(),
            amount: Some(amount),
            source: if is_maximum { Source::Max } else { Source::Online },
            shown,
            currency,
            identity: Some(visitor.identity.clone()),
        };
        Ok(SaleAction::action(None, SaleRequest::Command(Command::Bid(bid))))
    }

    /// Tells the room's sale what a bidder's token says. The inner error is final.
    pub(super) async fn register(&self, visitor: &Visitor) -> Result<Result<(), Refused>, Refused> {
        let Visitor { client, identity, .. } = visitor;
        let paddle = client.subject.clone().unwrap_or_default();
        let command = Command::Register { paddle, identity: identity.clone() };
        let action = SaleAction::action(None, SaleRequest::Command(command));
        let operation = match client.check_subject().and(client.operation(random_id()?, action)) {
            Ok(operation) => operation,
            Err(denial) => return Ok(Err(denial.into())),
        };
        self.gate.admit_read(client)?;
        let signed = self.decisions.submit(operation).await?;
        Ok(signed.outcome().map(drop))
    }
}
