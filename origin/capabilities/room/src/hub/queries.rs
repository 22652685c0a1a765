//! Reads a sale, here or at an origin. An origin tells a relay a secret only for a client whose
//! credentials it has checked itself.

use std::time::Duration;

use axum::body::Bytes;
use headwater_media::StreamName;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::calls::{Call, NOT_UNDERSTOOD, ask};
use super::visitor::GUEST_PREFIX;
use super::{Hub, Vouched, within};
use crate::catalogue::Listing;
use crate::entry::{Hash, Members};
use crate::message::Refused;
use crate::rules::sale::{Identity, SaleLot, SaleLotView, Standing};
use crate::rules::{Refusal, Rooms, SaleRefusal, SaleRoom};
use crate::secret::Secret;

/// The most lots on a page.
pub(crate) const PAGE_LOTS_MAX: usize = 500;
const PAGE_BIDDERS_MAX: usize = 500;
/// Half of what the cluster's messages hold.
const PAGE_BYTES_MAX: usize = 512 << 10;
/// How long an origin may take to reach an entry that a listener has had.
const LAG_MAX: Duration = Duration::from_secs(2);

pub(super) type PublicAnswer = Result<(Hash, Bytes), Refused>;

/// A question about a sale. Each is answered in JSON. Add variants only at the end.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Query {
    Terms,
    /// Answered by a [`Page`].
    Lots {
        after: Option<String>,
        limit: usize,
        as_clerk: bool,
    },
    Lot {
        name: String,
        as_clerk: bool,
    },
    /// Answered by the reason against each listing, or null.
    Objections {
        lots: Vec<Listing>,
        updates: bool,
    },
    /// Answered by [`Confided`], as of entry `seq` or a later one.
    Confide {
        paddle: Option<String>,
        as_clerk: bool,
        seq: u64,
        /// What the listener's token says.
        identity: Identity,
    },
    /// Answered by the `private` of each entry, given as `seq` and `encrypted`.
    Unseal(Vec<(u64, String)>),
    /// Answered by some of the bidders whose paddles follow, and by none at the end.
    Bidders {
        after: String,
    },
    /// Answered by the room's [`EndedSale`](crate::rules::EndedSale)s.
    Ended,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Page<L> {
    pub(crate) lots: Vec<L>,
    /// `after` for the next page.
    pub(crate) next: Option<String>,
}

/// What a listener needs to follow its own part in a sale.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Confided {
    pub(super) seq: u64,
    pub(super) keys: Vec<Secret>,
    pub(super) standings: Vec<Standing>,
    /// The sale has yet to learn what the listener's token says.
    pub(super) is_unregistered: bool,
    pub(super) is_paddle_taken: bool,
}

impl Query {
    fn needs_clerk(&self) -> bool {
        match self {
            Self::Lots { as_clerk, .. } | Self::Lot { as_clerk, .. } => *as_clerk,
            Self::Unseal(_) | Self::Bidders { .. } => true,
            Self::Terms | Self::Ended | Self::Objections { .. } | Self::Confide { .. } => false,
        }
    }
}

fn unavailable(cause: impl std::fmt::Display) -> Refused {
    Refused::new(Refused::UNAVAILABLE, format!("the sale cannot be read now ({cause}): try again"))
}

fn json(answer: &impl Serialize) -> Result<String, Refused> {
    serde_json::to_string(answer).map_err(unavailable)
}

impl Hub {
    /// The caller has checked that its client may ask. A relay also needs that client's `proof`.
    pub(crate) async fn query<T: DeserializeOwned>(
        &self,
        room: &StreamName,
        query: &Query,
        proof: &[u8],
    ) -> Result<T, Refused> {
        serde_json::from_str(&self.query_text(room, query, proof).await?).map_err(unavailable)
    }

    /// The JSON that every listener gets for a query, and its digest.
    pub(crate) async fn query_public(&self, room: &StreamName, query: &Query) -> PublicAnswer {
        let key = (room.clone(), postcard::to_stdvec(query).map_err(unavailable)?);
        let read = async {
            let text = self.query_text(room, query, &[]).await?;
            Ok((Hash::of(text.as_bytes()), Bytes::from(text)))
        };
        self.public_reads.get(key, read).await
    }

    async fn query_text(
        &self,
        room: &StreamName,
        query: &Query,
        proof: &[u8],
    ) -> Result<String, Refused> {
        if self.committer.is_some() {
            return self.query_here(room, query).await;
        }
        let call = Call::Sale { room: room.clone(), query: query.clone(), proof: proof.to_vec() };
        match ask(&*self.node, None, &call).await {
            Err(error) if error == NOT_UNDERSTOOD => Err(Refusal::from(SaleRefusal::NoSale).into()),
            answer => answer.map_err(unavailable)?,
        }
    }

    /// All lots of a sale, in the catalogue's order.
    pub(crate) async fn all_lots<L: DeserializeOwned>(
        &self,
        room: &StreamName,
        as_clerk: bool,
        proof: &[u8],
    ) -> Result<Vec<L>, Refused> {
        let (mut lots, mut after) = (Vec::new(), None);
        loop {
            let query = Query::Lots { after, limit: PAGE_LOTS_MAX, as_clerk };
            let page: Page<L> = self.query(room, &query, proof).await?;
            lots.extend(page.lots);
            after = page.next;
            if after.is_none() {
                return Ok(lots);
            }
        }
    }

    pub(super) async fn query_for_relay(
        &self,
        room: &StreamName,
        mut query: Query,
        proof: &[u8],
    ) -> Result<String, Refused> {
        if query.needs_clerk() || matches!(query, Query::Confide { .. }) {
            let vouched = self.node.vouch(room, proof).await.map_err(unavailable)?;
            let Vouched { paddle: proven, subject, is_clerk } = vouched;
            if query.needs_clerk() && !is_clerk {
                let detail = "a relay gets a sale's secrets only for a token with the right \
                              `clerk` or `admin`: send one, or ask an origin";
                return Err(Refused::new("not-allowed", detail));
            }
            if let Query::Confide { paddle, as_clerk, identity, .. } = &mut query {
                // Anybody may take a guest's name.
                paddle.take_if(|asked| {
                    !asked.starts_with(GUEST_PREFIX) && Some(&*asked) != proven.as_ref()
                });
                identity.subject = subject.filter(|_| *paddle == proven);
                *as_clerk &= is_clerk;
            }
        }
        self.query_here(room, &query).await
    }

    async fn query_here(&self, name: &StreamName, query: &Query) -> Result<String, Refused> {
        let replica = &self.committer().map_err(unavailable)?.replica;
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
        let answer = answer(&replica.rooms(), name.as_str(), query, self.now())?;
        match answer {
            Answer::Json(text) => Ok(text),
            Answer::Page(lots, has_more) => page(&lots, has_more),
        }
    }
}

enum Answer {
    Json(String),
    /// With whether further lots follow. It is written out once the rooms are unlocked.
    Page(Vec<SaleLotView>, bool),
}

fn answer(rooms: &Rooms, name: &str, query: &Query, now: u64) -> Result<Answer, Refused> {
    let room = rooms.sale(name).ok_or(Refusal::from(SaleRefusal::NoSale))?;
    let SaleRoom { sale, secret, .. } = room;
    let text = match query {
        Query::Terms => json(&sale.view()),
        Query::Lots { after, limit, as_clerk } => {
            let unknown = || Refused::invalid("`after` must be the `next` of the page before");
            let mut rest = sale.lots_after(after.as_deref()).ok_or_else(unknown)?;
            let first = rest.by_ref().take((*limit).clamp(1, PAGE_LOTS_MAX));
            let lots = first.map(|lot| view(room, lot, *as_clerk)).collect();
            return Ok(Answer::Page(lots, rest.next().is_some()));
        }
        Query::Lot { name, as_clerk } => {
            json(&view(room, sale.lot(name).ok_or(Refusal::NotFound)?, *as_clerk))
        }
        Query::Objections { lots, updates } => {
            let against = |listing: &Listing| match rooms.has_plain_lot(name, &listing.lot) {
                true => Some(SaleRefusal::LotExists { index: 0 }),
                false => sale.objection((0, listing), *updates, now),
            };
            json(&lots.iter().map(against).collect::<Vec<_>>())
        }
        Query::Confide { paddle, as_clerk, identity, .. } => {
            let mut confided = Confided { seq: rooms.head(name).seq, ..Confided::default() };
            confided.keys.extend(as_clerk.then(|| secret.of_clerks()));
            if let Some(paddle) = paddle {
                confided.keys.push(secret.of_bidder(paddle, identity.subject.as_deref()));
                let holder = sale.token_of(paddle);
                if holder.is_none_or(|holder| holder.subject == identity.subject) {
                    confided.standings = sale.standings_of(paddle);
                }
                confided.is_unregistered = sale.is_news(paddle, identity);
                confided.is_paddle_taken = sale.token_that_counts(paddle, identity).is_err();
            }
            json(&confided)
        }
        Query::Bidders { after } => {
            let mut bidders = sale.bidders_after(after).take(PAGE_BIDDERS_MAX);
            let (mut texts, mut bytes) = (Vec::new(), 0);
            while let Some(bidder) = bidders.next().filter(|_| bytes < PAGE_BYTES_MAX) {
                bytes += texts.push_mut(json(&bidder)?).len();
            }
            Ok(format!("[{}]", texts.join(",")))
        }
        Query::Ended => json(&room.ended),
        Query::Unseal(entries) => {
            let unseal = |(seq, encrypted): &(u64, String)| secret.unseal(*seq, encrypted);
            let privates: Option<Vec<_>> = entries.iter().map(unseal).collect();
            json(&privates.ok_or_else(|| unavailable("the room was replaced meanwhile"))?)
        }
    };
    text.map(Answer::Json)
}

fn view(room: &SaleRoom, lot: &SaleLot, as_clerk: bool) -> SaleLotView {
    if as_clerk { room.sale.view_for_clerk(lot) } else { lot.view(room.sale.terms()) }
}

/// The JSON of a [`Page`] with as many of the lots as fit.
fn page(lots: &[SaleLotView], has_more: bool) -> Result<String, Refused> {
    let (mut texts, mut bytes) = (Vec::new(), 0);
    while let Some(lot) = lots.get(texts.len()).filter(|_| bytes < PAGE_BYTES_MAX) {
        bytes += texts.push_mut(json(lot)?).len();
    }
    let last = lots[..texts.len()].last().filter(|_| has_more || texts.len() < lots.len());
    let next = json(&last.map(|lot| &lot.lot))?;
    Ok(format!(r#"{{"lots":[{}],"next":{next}}}"#, texts.join(",")))
}

impl Hub {
    /// Whole entries of a log, each with its `private` if it has one.
    pub(crate) async fn with_private(
        &self,
        room: &StreamName,
        entries: &[u8],
        proof: &[u8],
    ) -> Result<Vec<u8>, Refused> {
        let sealed_part = |line: &[u8]| {
            memchr::memmem::find(line, b"\"encrypted\":\"")?;
            let entry: Members = serde_json::from_slice(line).ok()?;
            Some((entry.get("seq")?.as_u64()?, entry.get("encrypted")?.as_str()?.to_owned()))
        };
        let lines: Vec<_> =
            crate::chain::lines(entries).map(|line| (line, sealed_part(line))).collect();
        let sealed: Vec<_> = lines.iter().filter_map(|(_, sealed)| sealed.clone()).collect();
        let privates: Vec<Value> = match sealed.is_empty() {
            true => Vec::new(),
            false => self.query(room, &Query::Unseal(sealed), proof).await?,
        };
        let (mut privates, mut text) = (privates.into_iter(), Vec::new());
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
}
