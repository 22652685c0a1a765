//! Reads a sale, here or at an origin. An origin tells a relay a secret only for a client whose
//! credentials it has checked itself.

use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use futures_util::future::join_all;
use headwater_media::StreamName;
use serde::de::DeserializeOwned;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::query::{PAGE_LOTS_MAX, Page, Query, unavailable};
use super::shared_reads::SharedReads;
use crate::entry::Hash;
use crate::hub::batcher::{Batcher, Lane, size_of};
use crate::hub::calls::{Call, ask};
use crate::hub::failure::within;
use crate::hub::{Failure, GUEST_PREFIX, Node, Vouched};
use crate::message::{Denial, Refused};
use crate::outline::Outline;
use crate::rules::{EndedSale, Refusal, SaleRefusal};
use crate::{Replica, chain};

/// How long an origin may take to reach an entry that a listener has had.
const LAG_MAX: Duration = Duration::from_secs(2);
/// Reads of catalogues that are under way. They share a connection with the node's bids.
const PUBLIC_CALLS_MAX: usize = 8;
const CONFIDENCES_MAX: usize = 600;
/// Half of what the cluster's messages hold.
const ANSWERS_BYTES_MAX: usize = 512 << 10;

/// A relay's query about a room, with its client's proof.
type Asked = (StreamName, Query, Vec<u8>);

/// JSON, with its digest.
type PublicAnswer = Result<(Hash, Bytes), Refused>;

pub(crate) struct Queries {
    node: Arc<dyn Node>,
    /// `None` on a relay.
    replica: Option<Arc<Replica>>,
    /// By room and query.
    public_reads: SharedReads<(StreamName, Vec<u8>), PublicAnswer>,
    public_calls: Semaphore,
    /// On a relay: the questions that each bidder of a crowd asks once.
    confidences: Batcher<Asked, Option<Result<String, Refused>>>,
}

impl Queries {
    pub(crate) fn new(node: &Arc<dyn Node>, replica: Option<&Arc<Replica>>) -> Self {
        let caller = Arc::clone(node);
        let ask_together = move |all| ask_together(Arc::clone(&caller), all);
        Self {
            node: Arc::clone(node),
            replica: replica.cloned(),
            public_reads: SharedReads::default(),
            public_calls: Semaphore::new(PUBLIC_CALLS_MAX),
            confidences: Batcher::start(Lane::for_crowds(CONFIDENCES_MAX), ask_together),
        }
    }

    /// The caller has checked that its client may ask. A relay also needs that client's `proof`.
    pub(crate) async fn ask<T: DeserializeOwned>(
        &self,
        room: &StreamName,
        query: &Query,
        proof: &[u8],
    ) -> Result<T, Refused> {
        serde_json::from_str(&self.ask_for_text(room, query, proof).await?).map_err(unavailable)
    }

    /// What every listener gets for a query.
    pub(crate) async fn ask_public(&self, room: &StreamName, query: &Query) -> PublicAnswer {
        let key = (room.clone(), postcard::to_vec(query).map_err(unavailable)?);
        let read = async {
            let _call = self.public_calls.acquire().await;
            let text = self.ask_for_text(room, query, &[]).await?;
            Ok((Hash::of(text.as_bytes()), Bytes::from(text)))
        };
        self.public_reads.get(key, read).await
    }

    async fn ask_for_text(
        &self,
        room: &StreamName,
        query: &Query,
        proof: &[u8],
    ) -> Result<String, Refused> {
        if self.replica.is_some() {
            return self.answer_here(room, query).await;
        }
        if matches!(query, Query::Confide { .. }) {
            let asked = (room.clone(), query.clone(), proof.to_vec());
            let bytes = size_of(&asked);
            let answer = self.confidences.push(room.as_str(), asked, bytes).await;
            if let Some(answer) = answer.map_err(unavailable)? {
                return answer;
            }
        }
        let call = Call::Sale { room: room.clone(), query: query.clone(), proof: proof.to_vec() };
        match ask(&*self.node, None, &call).await {
            Err(Failure::NotUnderstood) => Err(Refusal::from(SaleRefusal::NoSale).into()),
            answer => answer.map_err(unavailable)?,
        }
    }

    /// All lots of a sale, in the catalogue's order. With a clerk's proof, they have their secrets.
    pub(crate) async fn all_lots<L: DeserializeOwned>(
        &self,
        room: &StreamName,
        clerks_proof: Option<&[u8]>,
    ) -> Result<Vec<L>, Refused> {
        let mut lots = Vec::new();
        let mut after = None;
        loop {
            let query =
                Query::Lots { after, limit: PAGE_LOTS_MAX, as_clerk: clerks_proof.is_some() };
            let page: Page<L> = self.ask(room, &query, clerks_proof.unwrap_or_default()).await?;
            lots.extend(page.lots);
            after = page.next;
            if after.is_none() {
                return Ok(lots);
            }
        }
    }

    /// Newest first.
    pub(crate) async fn ended_sales(&self, room: &StreamName) -> Result<Vec<EndedSale>, Refused> {
        self.ask(room, &Query::Ended, &[]).await
    }

    /// Whole entries of a log, each with its `private` if it has one.
    pub(crate) async fn with_private(
        &self,
        room: &StreamName,
        entries: &[u8],
        proof: &[u8],
    ) -> Result<Vec<u8>, Refused> {
        let lines: Vec<_> = chain::lines(entries).map(|line| (line, encrypted_in(line))).collect();
        let sealed: Vec<_> = lines.iter().filter_map(|(_, sealed)| sealed.clone()).collect();
        let privates: Vec<Value> = match sealed.is_empty() {
            true => Vec::new(),
            false => self.ask(room, &Query::Unseal(sealed), proof).await?,
        };
        let mut privates = privates.into_iter();
        let mut text = Vec::new();
        for (line, sealed) in lines {
            match sealed.and_then(|_| line.strip_suffix(b"}\n").zip(privates.next())) {
                Some((members, private)) => {
                    text.extend_from_slice(members);
                    text.extend(format!(",\"private\":{private}}}\n").bytes());
                }
                None => text.extend_from_slice(line),
            }
        }
        Ok(text)
    }

    /// Answers a relay with no more than its client's credentials allow.
    pub(crate) async fn answer_relay(
        &self,
        room: &StreamName,
        mut query: Query,
        proof: &[u8],
    ) -> Result<String, Refused> {
        if query.needs_clerk() || matches!(query, Query::Confide { .. }) {
            let vouched = self.node.vouch(room, proof).await.map_err(unavailable)?;
            limit_to(vouched, &mut query)?;
        }
        self.answer_here(room, &query).await
    }

    /// Like [`Self::answer_relay`] for each. The relay asks alone for those that do not fit.
    pub(crate) async fn answer_relays_batch(
        &self,
        all: Vec<Asked>,
    ) -> Vec<Option<Result<String, Refused>>> {
        let answer = |(room, query, proof): Asked| async move {
            self.answer_relay(&room, query, &proof).await
        };
        let mut bytes = 0;
        let if_it_fits = |answer| {
            let size = size_of(&answer);
            (bytes + size <= ANSWERS_BYTES_MAX).then(|| bytes += size).map(|()| answer)
        };
        join_all(all.into_iter().map(answer)).await.into_iter().map(if_it_fits).collect()
    }

    async fn answer_here(&self, name: &StreamName, query: &Query) -> Result<String, Refused> {
        let replica = self.replica.as_ref().ok_or_else(|| unavailable(Failure::IsRelay))?;
        if let Query::Confide { seq, .. } = query {
            // Thousands may ask at once, and need no quorum.
            let mut changes = replica.changes.subscribe();
            let is_behind = || replica.rooms().head(name.as_str()).seq < *seq;
            let reached = async {
                while is_behind() && changes.changed().await.is_ok() {}
                Ok(())
            };
            within(LAG_MAX, reached).await.map_err(unavailable)?;
        } else {
            self.node.catch_up().await.map_err(unavailable)?;
        }
        // A dry run must be refused as the upload would be.
        if matches!(query, Query::Objections { .. }) {
            let limits = self.node.limits();
            limits.admit_catalogue(replica.rooms().catalogue_bytes())?;
        }
        let found = query.answer(&replica.rooms(), name.as_str(), self.node.now())?;
        found.into_json()
    }
}

/// An older origin is asked for each alone.
async fn ask_together(
    node: Arc<dyn Node>,
    all: Vec<Asked>,
) -> Result<Vec<Option<Result<String, Refused>>>, Failure> {
    let count = all.len();
    match ask(&*node, None, &Call::Sales(all)).await {
        Err(Failure::NotUnderstood) => Ok(vec![None; count]),
        answers => answers,
    }
}

/// Refuses a query, or takes out of it what the client has not proven.
fn limit_to(vouched: Vouched, query: &mut Query) -> Result<(), Denial> {
    let Vouched { paddle: proven, subject, is_clerk } = vouched;
    if query.needs_clerk() && !is_clerk {
        return Err(Denial::NoClerkAtRelay);
    }
    if let Query::Confide { paddle, as_clerk, identity, .. } = query {
        // Anybody may take a guest's name.
        paddle
            .take_if(|asked| !asked.starts_with(GUEST_PREFIX) && Some(&*asked) != proven.as_ref());
        identity.subject = subject.filter(|_| *paddle == proven);
        *as_clerk &= is_clerk;
    }
    Ok(())
}

/// The `seq` and the `encrypted` of an entry that has private members.
fn encrypted_in(line: &[u8]) -> Option<(u64, String)> {
    memchr::memmem::find(line, b"\"encrypted\":\"")?;
    let entry: Value = serde_json::from_slice(line).ok()?;
    let outline = Outline::of(&entry);
    Some((outline.seq, outline.encrypted?.to_owned()))
}
