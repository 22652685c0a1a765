//! Repeats a sale from its log, and holds each entry against the one that the rules write.

use std::collections::VecDeque;

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::{Bid, Command, Draft, Journal, LotCommand, NextSale, PremiumBand, Sale, Source, Terms};
use crate::catalogue::Changes;
use crate::entry::Members;

/// The members that the log adds to a draft.
const CHAINED: [&str; 7] = ["v", "room", "seq", "time", "previous", "sealed", "encrypted"];

#[derive(Debug, Default)]
pub(crate) struct Replay {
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
    pub(crate) fn from_any_sale() -> Self {
        Self { may_begin_later: true, ..Self::default() }
    }

    pub(crate) fn into_sale(self) -> Option<Sale> {
        self.sale
    }

    /// The number of lots in all its sales; `None` until the log has had terms.
    pub(crate) fn lots(&self) -> Option<usize> {
        Some(self.earlier_lots + self.sale.as_ref()?.lots.len())
    }

    /// Like [`Self::take`], for a line of a clerk's export whose chain is checked.
    pub(crate) fn take_line(&mut self, line: &[u8]) -> Result<(), String> {
        let mut entry: Members = serde_json::from_slice(line).map_err(|error| error.to_string())?;
        entry.remove("hash");
        let private = entry.remove("private");
        self.take(&entry, private.as_ref())
    }

    /// The last one; `None` until the log has had terms.
    pub(crate) fn sale(&self) -> Option<&Sale> {
        self.sale.as_ref()
    }

    /// Whether the log may end here.
    pub(crate) fn is_complete(&self) -> bool {
        self.expected.is_empty()
    }

    /// Takes the next entry, without its `hash` and `private`. An error says how it breaks the rules.
    pub(crate) fn take(&mut self, entry: &Members, private: Option<&Value>) -> Result<(), String> {
        let mut public = entry.clone();
        public.retain(|name, _| !CHAINED.contains(&name.as_str()));
        let mut private = private.cloned();
        private
            .iter_mut()
            .filter_map(Value::as_object_mut)
            .for_each(|own| drop(own.remove("salt")));
        let found = Draft { public: Value::from_iter(public), private };
        if self.expected.is_empty() {
            if !self.is_of_sale(&found.public) {
                return Ok(());
            }
            self.repeat(entry, &found)?;
        }
        match self.expected.pop_front() {
            Some(expected) if expected != found => {
                Err(format!("the rules give {} in its place", expected.public))
            }
            _ => Ok(()),
        }
    }

    /// Polls, bans and the lots from before the sale are not.
    fn is_of_sale(&self, entry: &Value) -> bool {
        let lot = entry["lot"].as_str().zip(self.sale.as_ref());
        entry.get("action").is_some() || lot.is_some_and(|(name, sale)| sale.lot(name).is_some())
    }

    fn repeat(&mut self, entry: &Members, found: &Draft) -> Result<(), String> {
        let mut members = found.public.clone();
        crate::message::merge(&mut members, found.private.clone().unwrap_or_default());
        let command = command_in(&members).ok_or("no command of a sale writes it")?;
        let number = |name: &str| entry.get(name).and_then(Value::as_u64).unwrap_or(0);
        if matches!(command, Command::Next(_)) {
            self.earlier_lots = self.lots().unwrap_or(0);
            if self.sale.is_none() && self.may_begin_later {
                let earlier = read::<u32>(&members["sale"]).and_then(|own| own.checked_sub(1));
                let (earlier, terms) = earlier.zip(terms_in(&members)).ok_or("it has no terms")?;
                self.sale = Some(Sale::following(earlier, terms, number("seq")));
                return Ok(());
            }
        }
        let sale = match (&mut self.sale, &command) {
            (sale, Command::Terms(_)) => sale.get_or_insert_default(),
            (sale, _) => sale.as_mut().ok_or("the sale has no terms yet")?,
        };
        let (last, clerk) = (number("seq").saturating_sub(1), found.public["clerk"].as_str());
        let mut journal = Journal::new(last, number("time"), clerk);
        sale.apply(&command, &mut journal).map_err(|why| format!("the rules refuse it: {why}"))?;
        self.expected = journal.drafts.into();
        Ok(())
    }
}

fn read<T: DeserializeOwned>(value: &Value) -> Option<T> {
    T::deserialize(value).ok()
}

/// The command that has written an entry with these public and private members.
fn command_in(entry: &Value) -> Option<Command> {
    let command = match entry["action"].as_str()? {
        "terms" => return terms_in(entry).map(Command::Terms),
        "list" => return Some(Command::ListAt(read(entry)?, read(&entry["position"])?)),
        "register" => {
            let (paddle, identity) = (read(&entry["paddle"])?, read(entry)?);
            return Some(Command::Register { paddle, identity });
        }
        "enter" => {
            let (paddle, particulars) = (read(&entry["paddle"])?, read(entry)?);
            return Some(Command::Enter { paddle, particulars });
        }
        "next" => {
            let title = read(&entry["title"])?;
            // Bidders that it keeps have entries of their own.
            let next = NextSale { title, drops_waiting: true, ..NextSale::default() };
            return Some(Command::Next(next));
        }
        "bid" => return bid_in(entry, read(&entry["source"])?),
        "max-bid" => return bid_in(entry, Source::Max),
        "edit" => {
            let mut changes = entry["changes"].as_object()?.clone();
            changes.extend(entry.get("reserve").map(|reserve| ("reserve".into(), reserve.clone())));
            LotCommand::Edit(Changes::read(&changes.into()).ok()?)
        }
        "open" => LotCommand::Open,
        "ask" => LotCommand::Ask(read(&entry["minimum"])?),
        "warn" => LotCommand::Warn,
        "close" => LotCommand::Close { seen: read(&entry["bid"])?, buyer: read(&entry["leader"])? },
        "pass" => LotCommand::Pass { seen: None },
        "reopen" => LotCommand::Reopen,
        "withdraw" => LotCommand::Withdraw,
        "retract" => LotCommand::Retract(read(&entry["bids"][0]).or(read(&entry["maximum"]))?),
        "start" => LotCommand::Start,
        "end" => LotCommand::End,
        "extend" => LotCommand::Extend(read(&entry["closes_at"])?),
        "suspend" => LotCommand::Suspend,
        _ => return None,
    };
    Some(Command::Lot(read(&entry["lot"])?, command))
}

fn terms_in(entry: &Value) -> Option<Terms> {
    let band = |band: &Value| PremiumBand::new(band["from"].as_u64()?, band["percent"].as_f64()?);
    Some(Terms {
        title: read(&entry["title"])?,
        currency: read(&entry["currency"])?,
        increments: read(&entry["increments"])?,
        extend_by_ms: read(&entry["extend_by"])?,
        premium: entry["premium"].as_array()?.iter().map(band).collect::<Option<_>>()?,
    })
}

fn bid_in(entry: &Value, source: Source) -> Option<Command> {
    Some(Command::Bid(Bid {
        id: read(&entry["id"])?,
        lot: read(&entry["lot"])?,
        paddle: read(&entry["subject"])?,
        amount: Some(read(&entry["amount"])?),
        source,
        shown: read(&entry["shown"])?,
        currency: None,
        identity: None,
    }))
}
