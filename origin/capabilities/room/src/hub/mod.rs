//! A node's rooms at work: takes clients' messages, passes them on, and feeds listeners.
//!
//! The [`Hub`] only joins its parts, each of which owns its state.

mod batcher;
mod calls;
mod clients;
mod decisions;
mod directory;
mod dispatch;
mod failure;
mod feeds;
mod listeners;
mod logs;
mod node;
mod polls;
mod sales;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use headwater_media::StreamName;
use serde_json::Value;

pub(crate) use self::calls::Call;
pub use self::clients::Client;
use self::clients::Intake;
pub(crate) use self::clients::{GUEST_PREFIX, Visitor};
pub(crate) use self::decisions::random_id;
use self::decisions::{Committer, Decisions, timekeeper};
#[doc(hidden)]
pub use self::directory::Summary;
use self::directory::{Description, Directory};
#[doc(hidden)]
pub use self::failure::{Failure, STILL_CHECKING};
use self::feeds::Feeds;
pub use self::listeners::Listener;
use self::listeners::Shares;
use self::logs::{Copies, Holdings, repair, reports, writer};
#[doc(hidden)]
pub use self::logs::{LogFault, LogReader, Missing};
pub use self::node::{Limits, Node, Settings};
#[doc(hidden)]
pub use self::node::{Placement, Vouched};
use self::polls::Polls;
use self::sales::Queries;
pub(crate) use self::sales::{Clerk, PAGE_LOTS_MAX, Query};
use crate::cursor::Cursor;
use crate::entry::Head;
use crate::host::Post;
use crate::message::Refused;
use crate::rules::{Action, Operation, Receipt};
use crate::{Export, Replica};

/// A node's rooms. One that is quiet takes no work.
pub struct Hub {
    node: Arc<dyn Node>,
    /// Takes clients' messages.
    pub(crate) intake: Intake,
    /// Has bids, votes and changes committed.
    pub(crate) decisions: Arc<Decisions>,
    /// Keeps each open room's recent messages, and passes them between nodes.
    pub(crate) feeds: Arc<Feeds>,
    /// Takes the votes of counted polls.
    polls: Arc<Polls>,
    /// Counts listeners against their limits.
    shares: Arc<Shares>,
    /// Reads sales.
    pub(crate) queries: Queries,
    /// Describes, lists and deletes rooms.
    pub(crate) directory: Directory,
    /// Reads logs.
    copies: Copies,
    /// `None` on a relay.
    origin: Option<Origin>,
}

/// The parts that only an origin has.
struct Origin {
    committer: Arc<Committer>,
    holdings: Holdings,
}

impl Origin {
    async fn run(&self, feeds: &Feeds) {
        let committer = &*self.committer;
        let Committer { node, replica, health, .. } = committer;
        let with_quorum = async {
            committer.catch_up_once().await;
            replica.first_use().await;
            tokio::join!(
                timekeeper::run(committer),
                repair::run(node, replica),
                reports::run(committer),
                self.holdings.run(),
                feeds.hosting.forward_entries(replica),
            );
        };
        tokio::join!(with_quorum, writer::run(replica), health.run());
    }
}

impl Hub {
    /// A hub for an origin, with its `replica`, or for a relay. Needs a tokio runtime, and [`Self::run`] to be polled.
    pub fn new(node: Arc<dyn Node>, replica: Option<Arc<Replica>>) -> Arc<Self> {
        let replica = replica.as_ref();
        let origin = replica.map(|replica| Origin {
            committer: Arc::new(Committer::new(&node, replica)),
            holdings: Holdings::new(&node, replica),
        });
        let committer = origin.as_ref().map(|origin| &origin.committer);
        let feeds = Arc::new(Feeds::new(&node, committer));
        let polls = Arc::new(Polls::new(&node, committer, &feeds));
        let decisions = Arc::new(Decisions::new(&node, committer, &polls));
        Arc::new(Self {
            intake: Intake::new(&node, &decisions, &feeds),
            decisions,
            feeds,
            polls,
            shares: Arc::new(Shares::new(&node)),
            queries: Queries::new(&node, replica),
            directory: Directory::new(&node, committer),
            copies: Copies::new(&node, replica),
            origin,
            node,
        })
    }

    fn origin(&self) -> Result<&Origin, Failure> {
        self.origin.as_ref().ok_or(Failure::IsRelay)
    }

    /// Runs the rooms until the future is dropped.
    pub async fn run(self: Arc<Self>) {
        let as_origin = async {
            if let Some(origin) = &self.origin {
                origin.run(&self.feeds).await;
            }
        };
        tokio::join!(Box::pin(as_origin), self.feeds.run(), Box::pin(self.polls.run()));
    }

    /// Milliseconds since 1970.
    #[must_use]
    pub fn now(&self) -> u64 {
        self.node.now()
    }

    /// Handles a message and returns its answer. `cursor` is what the client has received, if it listens.
    pub async fn handle(&self, client: &Client, message: &str, cursor: Option<Cursor>) -> Value {
        self.intake.handle(&client.clone().into(), message, cursor).await.to_json()
    }

    /// Answers another node's call.
    pub async fn answer(&self, call: &[u8]) -> Vec<u8> {
        let answer = dispatch::answer(self, call).await;
        answer.unwrap_or_else(|failure| calls::encode::<()>(Err(failure)))
    }

    /// Listens from `after`, or else from the current state and some history.
    ///
    /// # Errors
    /// This node has too many listeners or rooms.
    pub fn listen(
        self: &Arc<Self>,
        room: &StreamName,
        after: Option<Cursor>,
    ) -> Result<Listener, Refused> {
        Ok(Listener::anonymous(self, room, after)?)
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
        Ok(Listener::for_visitor(self, &client.clone().into(), after)?)
    }

    /// Commits one of the operator's actions, or one on behalf of `subject`.
    ///
    /// # Errors
    /// The outcome is unknown.
    pub async fn perform(
        &self,
        room: &StreamName,
        subject: &str,
        action: Action,
    ) -> Result<Receipt, Refused> {
        let operation = Operation {
            room: room.to_string(),
            subject: subject.to_owned(),
            id: random_id()?,
            action,
        };
        Ok(self.decisions.submit(operation).await?.receipt)
    }

    /// Deletes a chat message or a question for all listeners.
    ///
    /// # Errors
    /// There is no such message, or the room's host does not answer.
    pub async fn delete(&self, room: &StreamName, message: Cursor) -> Result<(), Refused> {
        self.feeds.posts.send(room, Post::Delete(message)).await.map(drop).map_err(Refused::from)
    }

    /// Deletes a room that has no open lot, with its log, on every origin. Without `force`, every
    /// receiver must have the room's closings.
    ///
    /// # Errors
    /// There is no such room, it is in use, or the outcome is unknown.
    pub async fn delete_room(&self, room: &StreamName, force: bool) -> Result<(), Refused> {
        self.directory.delete(room, force).await
    }

    /// A room's current state, and the size of its log.
    ///
    /// # Errors
    /// No origin with a quorum answers.
    pub async fn describe(&self, room: &StreamName) -> Result<(Value, u64), String> {
        let described = self.directory.describe(room).await;
        let Description { mut state, log_bytes } = described.map_err(|why| why.to_string())?;
        self.polls.add_sums(room, &mut state).await.map_err(|why| why.to_string())?;
        if state.get("sale").is_some()
            && let Some(lots) = state["lots"].as_array_mut()
        {
            let of_sale = self.queries.all_lots(room, None).await;
            lots.append(&mut of_sale.map_err(|refused| refused.detail)?);
        }
        Ok((state, log_bytes))
    }

    /// Some of a room's log from `offset`, at least a byte, from any origin that has it. Its chain is
    /// not checked.
    ///
    /// # Errors
    /// None has.
    pub async fn read_log(&self, room: &str, offset: u64) -> Result<Vec<u8>, String> {
        self.copies.read_any(room, offset).await.map_err(|failure| failure.to_string())
    }

    /// Reads a room's whole log as it is now, checked against its chain.
    pub(crate) async fn export_log(&self, room: &StreamName) -> Result<LogReader, Failure> {
        let description = self.directory.describe(room).await?;
        self.copies.check_not_lost(room.as_str())?;
        Ok(self.log_until(room.as_str(), description.head().ok_or(Failure::NoHead)?))
    }

    /// Reads a room's log up to `head`, checked against its chain.
    #[doc(hidden)]
    #[must_use]
    pub fn log_until(&self, room: &str, head: Head) -> LogReader {
        self.copies.reader(room, Head::default(), head)
    }

    /// On an origin with a quorum: all rooms as they are now.
    #[doc(hidden)]
    pub async fn export(&self) -> Result<Export, Failure> {
        let committer = &self.origin()?.committer;
        committer.catch_up().await?;
        Ok(Export::of(committer.replica.rooms().clone()))
    }

    /// On an origin: whether the room that `exported` has under this name was deleted since.
    #[doc(hidden)]
    #[must_use]
    pub fn was_deleted(&self, room: &str, exported: &Export) -> bool {
        let Some(origin) = &self.origin else { return false };
        let rooms = origin.committer.replica.rooms();
        rooms.room(room).is_none() || rooms.deleted_at(room) > Some(exported.steady_time())
    }

    /// The rooms with entries that no other origin that is up has in an intact file. With `force`, one
    /// that does not answer counts as having none.
    ///
    /// # Errors
    /// That is not known yet: ask again.
    pub async fn rooms_lost_without(
        &self,
        leaving: u64,
        force: bool,
    ) -> Result<Vec<String>, String> {
        let lost = async { self.origin()?.holdings.lost_without(leaving, force).await };
        lost.await.map_err(|failure| failure.to_string())
    }

    /// What is wrong with the origins' logs, as far as this origin knows: each origin's id, and a
    /// description with the remedy.
    #[must_use]
    pub fn faults(&self) -> Vec<(u64, String)> {
        self.origin.as_ref().map_or_else(Vec::new, |origin| origin.committer.health.faults())
    }
}

fn count_refusal(limit: &'static str) {
    metrics::counter!("headwater_room_limited_total", "limit" => limit).increment(1);
}
