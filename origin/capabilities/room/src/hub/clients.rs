//! Handles a client's message: its rights, its limits, the word filter, and the way to a decision.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use headwater_access::{RoomRights, client_network};
use headwater_media::StreamName;
use serde_json::{Value, json};

use super::batcher::Batcher;
use super::calls::{Call, ask_or};
use super::{Hub, Visitor, random_id, within};
use crate::catalogue::is_printable;
use crate::cursor::Cursor;
use crate::host::{Author, Post, Posted, count_reaction};
use crate::limits::RateLimit;
use crate::message::{Incoming, Offer, Refused, Request, TEXT_MAX, merge, text};
use crate::rules::sale::{Bid, Command, Source};
use crate::rules::{self, Action, INTEGER_MAX, Operation, SaleAction};

const FILTER_TIMEOUT: Duration = Duration::from_secs(2);
/// A subject is in every one of its entries.
const SUBJECT_BYTES_MAX: usize = 256;

/// Who sends a message.
#[derive(Clone, Debug)]
pub struct Client {
    /// The room that it is in.
    pub room: StreamName,
    /// The token's `sub`, or the user's or guest's name.
    pub subject: Option<String>,
    /// What it may do.
    pub rights: RoomRights,
    /// Its address; `None` for the node's own machine, which has no limit per address.
    pub address: Option<IpAddr>,
}

impl Client {
    /// Whose messages count together.
    fn key(&self) -> String {
        match (&self.subject, self.address) {
            (Some(subject), _) => format!("subject {subject}"),
            (None, address) => format!("address {:?}", address.map(client_network)),
        }
    }

    fn author(&self) -> Author {
        Author {
            subject: self.subject.clone(),
            key: self.key(),
            is_moderator: self.rights.moderate,
        }
    }

    fn check_subject(&self) -> Result<(), Refused> {
        if self.subject.as_ref().is_some_and(|subject| subject.len() > SUBJECT_BYTES_MAX) {
            return Err(Refused::new(
                "not-allowed",
                format!("a subject has at most {SUBJECT_BYTES_MAX} bytes"),
            ));
        }
        if self.subject.as_ref().is_some_and(|name| !name.is_empty() && !is_printable(name)) {
            return Err(Refused::new("not-allowed", "a subject or paddle must be printable"));
        }
        Ok(())
    }

    fn operation(&self, id: String, action: Action) -> Result<Operation, Refused> {
        let subject = self.subject.clone().filter(|it| !it.is_empty());
        let subject = subject.ok_or_else(|| {
            Refused::new("not-allowed", "bids and votes need a token with a subject (sub)")
        })?;
        Ok(Operation { room: self.room.to_string(), subject, id, action })
    }
}

/// Kinds of message that do not use up each other's limit.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Class {
    Durable,
    Text,
    Counted,
    Read,
}

#[derive(Default)]
pub(super) struct ClientLimits {
    subjects: RateLimit<(String, Class)>,
    addresses: RateLimit<IpAddr>,
}

impl Hub {
    /// Handles a message and returns its answer. `cursor` is what the client has received, if it listens.
    pub async fn handle(&self, client: &Client, message: &str, cursor: Option<Cursor>) -> Value {
        self.handle_as(&client.clone().into(), message, cursor).await
    }

    pub(crate) async fn handle_as(
        &self,
        visitor: &Visitor,
        message: &str,
        cursor: Option<Cursor>,
    ) -> Value {
        let client = &visitor.client;
        let Incoming { id, request } = Incoming::parse(message);
        let newest =
            || self.rooms.lock().get(&client.room).map(|room| room.state.lock().feed.newest);
        let before = cursor.or_else(newest).unwrap_or_default();
        let decided = match request {
            Ok(request) => self.decide(visitor, request).await,
            Err(refused) => Err(refused),
        };
        let decided = decided.unwrap_or_else(|refused| refused.describe());
        let result = decided["reason"].as_str().unwrap_or("accepted").to_owned();
        metrics::counter!("headwater_room_messages_total", "result" => result).increment(1);
        let mut answer = json!({ "cursor": before.to_string(), "time": self.now() });
        merge(&mut answer, id.map_or(Value::Null, |id| json!({ "id": id })));
        merge(&mut answer, decided);
        answer
    }

    async fn decide(&self, visitor: &Visitor, request: Request) -> Result<Value, Refused> {
        let client = &visitor.client;
        self.admit(client, &request)?;
        let accepted = json!({ "kind": "receipt", "accepted": true });
        let operation = match request {
            Request::Ping => return Ok(json!({ "kind": "pong" })),
            Request::Bid(offer) => {
                client.operation(offer.id.clone(), self.bid_of(visitor, offer)?)?
            }
            Request::Vote { id, poll, choice } => {
                client.operation(id, Action::Vote { poll, choice })?
            }
            Request::Text { id, text, is_question } => {
                let text = self.filtered(client, text, is_question).await?;
                let (cursor, time) = self
                    .post(
                        &client.room,
                        Post::Text { author: client.author(), id, text, is_question },
                    )
                    .await?;
                return Ok(
                    json!({ "kind": "receipt", "accepted": true, "message": cursor.to_string(), "time": time }),
                );
            }
            Request::Upvote(question) => {
                return self
                    .post(&client.room, Post::Upvote { author: client.author(), question })
                    .await
                    .map(|_| accepted);
            }
            Request::Reaction(name) => {
                count_reaction(&mut self.open(&client.room)?.state.lock().reactions, name, 1);
                self.counting.lock().insert(client.room.clone());
                return Ok(accepted);
            }
        };
        Ok(self.submit(operation).await?.describe(&client.room))
    }

    fn bid_of(&self, visitor: &Visitor, offer: Offer) -> Result<Action, Refused> {
        let (Offer { id, lot, amount, is_maximum, shown, currency }, client) =
            (offer, &visitor.client);
        if amount == 0 {
            return Err(Refused::new("too-low", "a bid must be above 0"));
        }
        let sent = || self.node.live_edge(&client.room).unwrap_or_else(|| self.now());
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
        Ok(SaleAction::action(None, rules::Request::Command(Command::Bid(bid))))
    }

    /// Tells the room's sale what a bidder's token says. The inner error is final.
    pub(super) async fn register(&self, visitor: &Visitor) -> Result<Result<(), Refused>, Refused> {
        let Visitor { client, identity, .. } = visitor;
        let paddle = client.subject.clone().unwrap_or_default();
        let request =
            rules::Request::Command(Command::Register { paddle, identity: identity.clone() });
        let operation = client.operation(random_id()?, SaleAction::action(None, request));
        let operation = match client.check_subject().and(operation) {
            Ok(operation) => operation,
            Err(refused) => return Ok(Err(refused)),
        };
        self.admit_read(client)?;
        Ok(self.submit(operation).await?.receipt.outcome.map(drop).map_err(Refused::from))
    }

    /// Checks the client's rights and limits.
    fn admit(&self, client: &Client, request: &Request) -> Result<(), Refused> {
        let RoomRights { chat, bid, .. } = client.rights;
        let (class, is_allowed, right) = match request {
            Request::Ping => return Ok(()),
            Request::Bid(_) => (Class::Durable, bid, "bid"),
            Request::Vote { .. } => (Class::Durable, chat || bid, "chat"),
            Request::Text { .. } => (Class::Text, chat, "chat"),
            Request::Upvote(_) | Request::Reaction(_) => (Class::Counted, chat || bid, "chat"),
        };
        if !is_allowed {
            return Err(Refused::new(
                "not-allowed",
                format!("this needs a token with \"{right}\" in its room claim"),
            ));
        }
        client.check_subject()?;
        self.keep_rates(client, Some(class))
    }

    /// Counts a request for a sale's catalogue or log. Anonymous clients may share an address.
    pub(crate) fn admit_read(&self, client: &Client) -> Result<(), Refused> {
        self.keep_rates(client, client.subject.as_ref().map(|_| Class::Read))
    }

    /// Without a class, only the address is limited.
    fn keep_rates(&self, client: &Client, class: Option<Class>) -> Result<(), Refused> {
        let (settings, now, mut limits) = (self.node.settings(), self.now(), self.limits.lock());
        // The address first: a guest chooses its subjects, and each takes memory.
        if client.address.is_some_and(|it| {
            !limits.addresses.take(client_network(it), settings.address_rate, now)
        }) {
            return Err(Refused::new(
                "too-many",
                "too many messages from this address ([rooms] address_rate): slow down",
            ));
        }
        let take = |class| limits.subjects.take((client.key(), class), settings.subject_rate, now);
        if class.map(take) == Some(false) {
            return Err(Refused::new(
                "too-many",
                "too many messages from this subject ([rooms] subject_rate): slow down",
            ));
        }
        Ok(())
    }

    /// The text as the operator's filter wants it.
    async fn filtered(
        &self,
        client: &Client,
        original: String,
        is_question: bool,
    ) -> Result<String, Refused> {
        let Some(url) = self.node.settings().filter else { return Ok(original) };
        let kind = if is_question { "question" } else { "chat" };
        let question = json!({ "room": client.room.as_str(), "subject": client.subject, "kind": kind, "text": original });
        let asked = async {
            let _slot = self.filter_requests.acquire().await;
            self.node.post(&url, question.to_string().into_bytes()).await
        };
        let failed = |cause| {
            Refused::new(
                "filter-failed",
                format!("the operator's filter has failed ({cause}): try again"),
            )
        };
        match within(FILTER_TIMEOUT, asked).await.map_err(failed)? {
            (200..=299, body) => match serde_json::from_slice::<Value>(&body)
                .ok()
                .as_ref()
                .and_then(|it| it.get("text"))
            {
                Some(replacement) => {
                    text(replacement, "text", TEXT_MAX).map_err(|error| failed(error.detail))
                }
                None => Ok(original),
            },
            (400..=499, _) => {
                Err(Refused::new("filtered", "the operator's filter has refused this text"))
            }
            (status, _) => Err(failed(format!("status {status}"))),
        }
    }

    /// Deletes a chat message or a question for all listeners.
    ///
    /// # Errors
    /// There is no such message, or the room's host does not answer.
    pub async fn delete(&self, room: &StreamName, message: Cursor) -> Result<(), Refused> {
        self.post(room, Post::Delete(message)).await.map(drop)
    }

    /// Starts a replay for the room's listeners.
    pub(crate) async fn replay(
        &self,
        room: &StreamName,
        replay: crate::host::Replay,
    ) -> Result<(), Refused> {
        let Some(host) = self.host_of(room).filter(|host| *host != self.node.id()) else {
            return self.post(room, Post::Replay(replay)).await.map(drop);
        };
        // Not in a batch, all of which an older host would refuse.
        let call = Call::PostHere(vec![(room.clone(), Post::Replay(replay))]);
        let posted: Vec<Posted> = super::calls::ask(&*self.node, Some(host), &call)
            .await
            .map_err(Refused::unavailable)?;
        posted.into_iter().try_for_each(|posted| posted.map(drop))
    }

    /// Passes a post to the room's host.
    pub(super) async fn post(&self, room: &StreamName, post: Post) -> Posted {
        let host = self.host_of(room).ok_or_else(|| Refused::unavailable("no origin is ready"))?;
        if host == self.node.id() {
            return self.post_here(room, post).await;
        }
        let start = || {
            let node = Arc::clone(&self.node);
            Batcher::start(move |posts: Vec<_>| {
                let node = Arc::clone(&node);
                async move {
                    ask_or(&*node, Some(host), &Call::PostHere(posts.clone()), Call::Post(posts))
                        .await
                }
            })
        };
        let posted = self.posts.lock().entry(host).or_insert_with(start).push((room.clone(), post));
        posted.await?
    }
}
