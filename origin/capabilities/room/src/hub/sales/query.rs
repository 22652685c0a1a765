//! The questions about a sale, and their answers from the replicated state.

use std::fmt::Display;

use headwater_sale::catalogue::Listing;
use headwater_sale::{Commission, Identity, Purchase, Sale, SaleLot, SaleLotView, Standing};
use serde::{Deserialize, Serialize};

use crate::hub::Failure;
use crate::message::Refused;
use crate::rules::{Refusal, Rooms, SaleRefusal, SaleRoom};
use crate::secret::Secret;

/// The most lots on a page.
pub(crate) const PAGE_LOTS_MAX: usize = 500;
const PAGE_BIDDERS_MAX: usize = 500;
/// Half of what the cluster's messages hold.
const PAGE_BYTES_MAX: usize = 512 << 10;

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
    /// Answered by a [`Trial`](headwater_sale::Trial) for each.
    TryOut(Vec<Commission>),
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Page<L> {
    pub(crate) lots: Vec<L>,
    /// `after` for the next page.
    pub(crate) next: Option<String>,
}

/// What a listener needs to follow its own part in a sale.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Confided {
    pub(crate) seq: u64,
    pub(crate) keys: Vec<Secret>,
    pub(crate) standings: Vec<Standing>,
    /// The sale has yet to learn what the listener's token says.
    pub(crate) is_unregistered: bool,
    pub(crate) is_paddle_taken: bool,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) purchases: Vec<Purchase>,
}

/// An answer that is taken from the rooms while they are locked.
pub(super) enum Found {
    Json(String),
    /// Written out once the rooms are unlocked.
    Page {
        lots: Vec<SaleLotView>,
        has_more: bool,
    },
}

impl Found {
    pub(super) fn into_json(self) -> Result<String, Refused> {
        let (lots, has_more) = match self {
            Self::Json(text) => return Ok(text),
            Self::Page { lots, has_more } => (lots, has_more),
        };
        let texts = fitting(lots.iter())?;
        let is_last_page = !has_more && texts.len() == lots.len();
        let last = lots[..texts.len()].last().filter(|_| !is_last_page);
        let next = json(&last.map(|lot| &lot.lot))?;
        Ok(format!(r#"{{"lots":[{}],"next":{next}}}"#, texts.join(",")))
    }
}

impl Query {
    pub(super) fn needs_clerk(&self) -> bool {
        match self {
            Self::Lots { as_clerk, .. } | Self::Lot { as_clerk, .. } => *as_clerk,
            Self::Unseal(_) | Self::Bidders { .. } | Self::TryOut(_) => true,
            Self::Terms | Self::Ended | Self::Objections { .. } | Self::Confide { .. } => false,
        }
    }

    /// Answers it for the room `name`. The caller has checked who may ask.
    pub(super) fn answer(&self, rooms: &Rooms, name: &str, now: u64) -> Result<Found, Refused> {
        let room = rooms.sale(name).ok_or(Refusal::from(SaleRefusal::NoSale))?;
        let SaleRoom { sale, secret, .. } = room;
        let text = match self {
            Self::Terms => json(&sale.view()),
            Self::Lots { after, limit, as_clerk } => {
                let unknown = || Refused::invalid("`after` must be the `next` of the page before");
                let mut rest = sale.lots_after(after.as_deref()).ok_or_else(unknown)?;
                let first = rest.by_ref().take((*limit).clamp(1, PAGE_LOTS_MAX));
                let lots = first.map(|lot| view(sale, lot, *as_clerk)).collect();
                return Ok(Found::Page { lots, has_more: rest.next().is_some() });
            }
            Self::Lot { name, as_clerk } => {
                json(&view(sale, sale.lot(name).ok_or(Refusal::NotFound)?, *as_clerk))
            }
            Self::Objections { lots, updates } => {
                let against = |listing: &Listing| match rooms.has_plain_lot(name, &listing.lot) {
                    true => Some(SaleRefusal::LotExists { index: 0 }),
                    false => sale.objection(0, listing, *updates, now),
                };
                json(&lots.iter().map(against).collect::<Vec<_>>())
            }
            Self::Confide { paddle, as_clerk, identity, .. } => {
                let mut confided = Confided { seq: rooms.head(name).seq, ..Confided::default() };
                if *as_clerk {
                    confided.keys.push(secret.of_clerks());
                }
                if let Some(paddle) = paddle {
                    confided.add_bidder(room, paddle, identity);
                }
                json(&confided)
            }
            Self::Bidders { after } => {
                let texts = fitting(sale.bidders_after(after).take(PAGE_BIDDERS_MAX))?;
                Ok(format!("[{}]", texts.join(",")))
            }
            Self::Ended => json(&room.ended),
            Self::TryOut(rows) => {
                let mut trials = sale.try_out(rows, rooms.head(name).seq, now);
                let bans = &rooms.room(name).ok_or(Refusal::NotFound)?.bans;
                for (row, trial) in rows.iter().zip(&mut trials) {
                    if room.is_typed_paddle_banned(&row.paddle, bans) {
                        trial.refusal = Some(Refusal::Banned);
                    }
                }
                json(&trials)
            }
            Self::Unseal(entries) => {
                let unseal = |(seq, encrypted): &(u64, String)| secret.unseal(*seq, encrypted);
                let privates: Option<Vec<_>> = entries.iter().map(unseal).collect();
                json(&privates.ok_or_else(|| unavailable(Failure::RoomReplaced))?)
            }
        };
        text.map(Found::Json)
    }
}

impl Confided {
    fn add_bidder(&mut self, room: &SaleRoom, paddle: &str, identity: &Identity) {
        let SaleRoom { sale, secret, .. } = room;
        self.keys.push(secret.of_bidder(paddle, identity.subject.as_deref()));
        if sale.token_of(paddle).is_none_or(|holder| holder.subject == identity.subject) {
            self.standings = sale.standings_of(paddle);
        }
        self.purchases = sale.purchases_of(paddle, identity.subject.as_deref());
        self.is_unregistered = sale.is_news(paddle, identity);
        self.is_paddle_taken = sale.token_that_counts(paddle, identity).is_err();
    }
}

pub(super) fn unavailable(cause: impl Display) -> Refused {
    Refused::unreadable(format_args!("the sale cannot be read now ({cause}): try again"))
}

fn json(answer: &impl Serialize) -> Result<String, Refused> {
    serde_json::to_string(answer).map_err(unavailable)
}

/// The JSON of as many of the items as fit on a page.
fn fitting(items: impl Iterator<Item = impl Serialize>) -> Result<Vec<String>, Refused> {
    let mut texts = Vec::new();
    let mut bytes = 0;
    for item in items {
        let text = json(&item)?;
        bytes += text.len();
        texts.push(text);
        if bytes >= PAGE_BYTES_MAX {
            break;
        }
    }
    Ok(texts)
}

fn view(sale: &Sale, lot: &SaleLot, as_clerk: bool) -> SaleLotView {
    if as_clerk { sale.view_for_clerk(lot) } else { lot.view(sale.terms()) }
}
