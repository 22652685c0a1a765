//! Repeats a sale from its log, and holds each entry against the one that the rules write.

use std::collections::{BTreeMap, VecDeque};

use serde::Deserialize as _;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::entry::{
    BidEntry, EnteredBidder, Entry, LotAction, LotEntry, LotOfMaximum, PrivateCancellation,
    PrivateMaximum, Registration, Replacement, Reserve, Retraction,
};
use super::{
    Bid, Cancellation, Command, Draft, Journal, LotCommand, LotOutcome, NextSale, Rules, Sale,
    Source,
};
use crate::Refusal;
use crate::catalogue::Changes;

/// The members that the log adds to a draft.
const CHAINED: [&str; 7] = ["v", "room", "seq", "time", "previous", "sealed", "encrypted"];

type Members = BTreeMap<String, Value>;

/// How an entry breaks the rules.
#[derive(Debug, thiserror::Error)]
pub enum ReplayError {
    #[error(transparent)]
    NotJson(#[from] serde_json::Error),
    #[error("no command of a sale writes it")]
    NoCommand,
    /// A later sale's first entry must have its terms.
    #[error("it has no terms")]
    LacksTerms,
    #[error("the sale has no terms yet")]
    BeforeTerms,
    #[error("it follows the rules of version {0}: check it with a newer headwater")]
    UnknownRules(u32),
    #[error("the rules refuse it: {0}")]
    Refused(#[from] Refusal),
    /// With the public members that the rules write.
    #[error("the rules give {0} in its place")]
    Differs(Value),
}

/// A sale that is made anew from the entries of its log.
#[derive(Debug, Default)]
pub struct Replay {
    sale: Option<Sale>,
    /// The entries that the last command has yet to show.
    expected: VecDeque<Draft>,
    /// The lots of the sales that have ended.
    earlier_lots: usize,
    /// The log may begin with a later sale than the room's first.
    may_begin_later: bool,
}

impl Replay {
    /// For one sale's part of a log.
    #[must_use]
    pub fn from_any_sale() -> Self {
        Self { may_begin_later: true, ..Self::default() }
    }

    #[must_use]
    pub fn into_sale(self) -> Option<Sale> {
        self.sale
    }

    /// The last one; `None` until the log has had terms.
    #[must_use]
    pub fn sale(&self) -> Option<&Sale> {
        self.sale.as_ref()
    }

    /// The number of lots in all its sales; `None` until the log has had terms.
    #[must_use]
    pub fn lots(&self) -> Option<usize> {
        Some(self.earlier_lots + self.sale.as_ref()?.lots.len())
    }

    /// Whether the log may end here.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.expected.is_empty()
    }

    /// Like [`Self::take`], for a line of a clerk's export whose chain is checked.
    pub fn take_line(&mut self, line: &[u8]) -> Result<(), ReplayError> {
        let mut entry: Members = serde_json::from_slice(line)?;
        entry.remove("hash");
        let private = entry.remove("private");
        self.take(&entry, private.as_ref())
    }

    /// Takes the next entry, without its `hash` and `private`.
    pub fn take(&mut self, entry: &Members, private: Option<&Value>) -> Result<(), ReplayError> {
        let found = draft_of(entry, private);
        if self.expected.is_empty() {
            if !self.is_of_sale(entry) {
                return Ok(());
            }
            self.repeat(entry, &found)?;
        }
        match self.expected.pop_front() {
            Some(expected) if expected != found => Err(ReplayError::Differs(expected.public)),
            _ => Ok(()),
        }
    }

    /// Polls, bans and the lots from before the sale are not.
    fn is_of_sale(&self, entry: &Members) -> bool {
        let named = entry.get("lot").and_then(Value::as_str);
        let lot = named.and_then(|name| self.sale.as_ref()?.lot(name));
        entry.contains_key("action") || lot.is_some()
    }

    /// Applies the command that has written an entry, and expects all that it writes.
    fn repeat(&mut self, members: &Members, found: &Draft) -> Result<(), ReplayError> {
        let number = |name: &str| members.get(name).and_then(Value::as_u64).unwrap_or(0);
        let mut entry = Entry::deserialize(&found.public).map_err(|_| ReplayError::NoCommand)?;
        let rules = match entry.rules() {
            None => Rules::First,
            Some(number) if number == Rules::Second.number() => Rules::Second,
            Some(number) => return Err(ReplayError::UnknownRules(number)),
        };
        if let Entry::Next { sale, terms } = entry {
            self.earlier_lots = self.lots().unwrap_or(0);
            if self.sale.is_none() && self.may_begin_later {
                let earlier = sale.checked_sub(1).ok_or(ReplayError::LacksTerms)?;
                let terms = terms.into_terms().ok_or(ReplayError::LacksTerms)?;
                self.sale = Some(Sale::following(earlier, terms, rules, number("seq")));
                return Ok(());
            }
            entry = Entry::Next { sale, terms };
        }
        let command = command_of(entry, found.private.as_ref()).ok_or(ReplayError::NoCommand)?;
        let sale = match command {
            Command::Terms(_) => self.sale.get_or_insert_default(),
            _ => self.sale.as_mut().ok_or(ReplayError::BeforeTerms)?,
        };
        let clerk = members.get("clerk").and_then(Value::as_str);
        let journal = Journal::new(number("seq").saturating_sub(1), number("time"), clerk);
        // A sale moves to other rules only with an entry that names them.
        let mut journal = journal.with_newest_rules(rules == Rules::NEWEST);
        sale.apply(&command, &mut journal)?;
        self.expected = journal.drafts.into();
        Ok(())
    }
}

/// An entry without what the log has added to it.
fn draft_of(entry: &Members, private: Option<&Value>) -> Draft {
    let mut public = entry.clone();
    public.retain(|name, _| !CHAINED.contains(&name.as_str()));
    let mut private = private.cloned();
    if let Some(Value::Object(members)) = &mut private {
        members.remove("salt");
    }
    Draft { public: Value::from_iter(public), private }
}

fn read<T: DeserializeOwned>(private: Option<&Value>) -> Option<T> {
    T::deserialize(private?).ok()
}

/// The command that has written an entry.
fn command_of(entry: Entry, private: Option<&Value>) -> Option<Command> {
    Some(match entry {
        Entry::Terms(terms) => Command::Terms(terms.into_terms()?),
        Entry::Next { terms, .. } => {
            let title = terms.into_terms()?.title;
            // Bidders that it keeps have entries of their own.
            Command::Next(NextSale { title, drops_waiting: true, ..NextSale::default() })
        }
        Entry::List(listed) => {
            let reserve = read(private).and_then(|Reserve { reserve }| reserve);
            let position = listed.position;
            Command::ListAt(Box::new(listed.into_listing(reserve)), position)
        }
        Entry::Register => {
            let Registration { paddle, identity } = read(private)?;
            Command::Register { paddle, identity }
        }
        Entry::Enter => {
            let EnteredBidder { paddle, particulars } = read(private)?;
            Command::Enter { paddle, particulars }
        }
        Entry::MaxBid => {
            let PrivateMaximum { id, lot, subject, amount } = read(private)?;
            let source = Source::Max;
            Command::Bid(Bid { amount: Some(amount), ..bid_of(id, lot, subject, source) })
        }
        Entry::Bid(BidEntry { id, subject, lot, amount, source, shown, .. }) => {
            Command::Bid(Bid { amount: Some(amount), shown, ..bid_of(id, lot, subject, source) })
        }
        Entry::Replace(Replacement { lot, bids: [seq], id, subject, source }) => {
            Command::Replace { seq, bid: bid_of(id, lot, subject, source) }
        }
        Entry::CancelMax { .. } => {
            let PrivateCancellation { id, lot, subject } = read(private)?;
            Command::CancelMaximum(Cancellation { id, lot, paddle: subject, identity: None })
        }
        Entry::Rules { .. } => Command::AdoptRules,
        Entry::Notice(notice) => Command::Notice(notice),
        Entry::Answer(_) => return None,
        Entry::Retract(Retraction::Round { lot, bids, .. }) => {
            Command::Lot(lot, LotCommand::Retract(*bids.first()?))
        }
        Entry::Retract(Retraction::Maximum { maximum }) => {
            let LotOfMaximum { lot } = read(private)?;
            Command::Lot(lot, LotCommand::Retract(maximum))
        }
        Entry::Lot(entry) => Command::Lot(entry.lot.clone(), lot_command_of(*entry, private)?),
    })
}

fn bid_of(id: String, lot: String, paddle: String, source: Source) -> Bid {
    Bid { id, lot, paddle, amount: None, source, shown: None, currency: None, identity: None }
}

fn lot_command_of(entry: LotEntry, private: Option<&Value>) -> Option<LotCommand> {
    Some(match entry.action {
        LotAction::Edit => {
            let changes = Changes::read(&entry.changes?.into()).ok()?;
            let reserve = read(private).map(|Reserve { reserve }| reserve);
            LotCommand::Edit(Box::new(Changes { reserve, ..changes }))
        }
        LotAction::Open => LotCommand::Open,
        LotAction::Ask => LotCommand::Ask(entry.minimum),
        LotAction::Warn => LotCommand::Warn,
        LotAction::Close if entry.outcome == Some(LotOutcome::Sold) && !entry.reserve_met => {
            LotCommand::SellBelowReserve { seen: entry.bid, buyer: entry.leader }
        }
        LotAction::Close => LotCommand::Close { seen: entry.bid, buyer: entry.leader },
        LotAction::Pass => LotCommand::Pass { seen: None },
        LotAction::Reopen => LotCommand::Reopen,
        LotAction::Withdraw => LotCommand::Withdraw,
        LotAction::Start => LotCommand::Start,
        LotAction::End => LotCommand::End,
        LotAction::Extend => LotCommand::Extend(entry.closes_at?),
        LotAction::Suspend => LotCommand::Suspend,
        LotAction::Step => LotCommand::Step { ask: entry.ask, step: entry.step },
        LotAction::Wait => LotCommand::Wait,
        LotAction::Countdown => LotCommand::Countdown(entry.duration?),
        // A retraction has an entry of another kind.
        LotAction::Retract => return None,
    })
}
