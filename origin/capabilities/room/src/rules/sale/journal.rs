//! The entries that one command adds to a sale's log. Their format never changes.
//!
//! Each has an `action`, and with its private members says all that is needed to repeat it. The
//! house's own bids have the action `answer`.

use serde_json::{Value, json};

use super::bidding::StandingBid;
use super::{Bid, Identity, LotCommand, Particulars, SaleLot, Terms};
use crate::catalogue::Listing;

/// An entry before it is chained.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Draft {
    pub(crate) public: Value,
    pub(crate) private: Option<Value>,
}

pub(crate) struct Journal<'a> {
    /// Of the last entry.
    pub(super) seq: u64,
    pub(super) time: u64,
    clerk: Option<&'a str>,
    pub(crate) drafts: Vec<Draft>,
}

/// The private members of a maximum's entry.
pub(crate) fn private_maximum(bid: &Bid, amount: u64) -> Value {
    json!({ "id": bid.id, "lot": bid.lot, "subject": bid.paddle, "amount": amount })
}

fn members_of_terms(terms: &Terms) -> Value {
    let premium = terms.premium.iter();
    let premium = premium.map(|band| json!({ "from": band.from, "percent": band.percent() }));
    json!({
        "kind": "sale", "title": terms.title, "currency": terms.currency,
        "increments": terms.increments, "extend_by": terms.extend_by_ms,
        "premium": premium.collect::<Value>(),
    })
}

impl<'a> Journal<'a> {
    /// For a command that follows entry `seq`.
    pub(crate) fn new(seq: u64, time: u64, clerk: Option<&'a str>) -> Self {
        Self { seq, time, clerk, drafts: Vec::new() }
    }

    pub(super) fn is_clerks(&self) -> bool {
        self.clerk.is_some()
    }

    fn write(&mut self, action: &str, mut public: Value, private: Option<Value>) -> u64 {
        public["action"] = action.into();
        if let Some(clerk) = self.clerk.filter(|_| action != "answer") {
            public["clerk"] = clerk.into();
        }
        self.drafts.push(Draft { public, private });
        self.seq += 1;
        self.seq
    }

    pub(super) fn terms(&mut self, terms: &Terms) -> u64 {
        self.write("terms", members_of_terms(terms), None)
    }

    /// It has all the terms, so that a sale can be replayed without those before it.
    pub(super) fn next_sale(&mut self, terms: &Terms, number: u32) -> u64 {
        let mut public = members_of_terms(terms);
        public["sale"] = number.into();
        self.write("next", public, None)
    }

    pub(super) fn listing(&mut self, listing: &Listing, position: usize) -> u64 {
        let public = json!({
            "kind": "listing", "position": position, "lot": listing.lot, "title": listing.title,
            "description": listing.description, "image": listing.image,
            "estimate_low": listing.estimate_low, "estimate_high": listing.estimate_high,
            "start": listing.start, "opens_at": listing.opens_at, "closes_at": listing.closes_at,
        });
        self.write("list", public, listing.reserve.map(|reserve| json!({ "reserve": reserve })))
    }

    pub(super) fn bidder(&mut self, paddle: &str, identity: &Identity) -> u64 {
        let Identity { subject, name, limit, issued } = identity;
        let private = json!({
            "paddle": paddle, "subject": subject, "name": name, "limit": limit, "issued": issued,
        });
        self.write("register", json!({ "kind": "bidder" }), Some(private))
    }

    pub(super) fn particulars(&mut self, paddle: &str, particulars: &Particulars) -> u64 {
        let Particulars { name, bid_limit } = particulars;
        let private = json!({ "paddle": paddle, "name": name, "bid_limit": bid_limit });
        self.write("enter", json!({ "kind": "bidder" }), Some(private))
    }

    pub(super) fn maximum(&mut self, bid: &Bid, amount: u64) -> u64 {
        self.write("max-bid", json!({ "kind": "max-bid" }), Some(private_maximum(bid, amount)))
    }

    pub(super) fn bid(&mut self, bid: &Bid, amount: u64, closes_at: Option<u64>) -> u64 {
        let public = json!({
            "kind": "bid", "id": bid.id, "subject": bid.paddle, "lot": bid.lot, "amount": amount,
            "source": bid.source, "shown": bid.shown, "closes_at": closes_at,
        });
        self.write("bid", public, None)
    }

    pub(super) fn answer(&mut self, listing: &Listing, bid: &StandingBid) {
        let public = json!({
            "kind": "bid", "subject": bid.paddle, "lot": listing.lot, "amount": bid.amount,
            "source": bid.source, "closes_at": listing.closes_at,
        });
        self.write("answer", public, None);
    }

    /// `maximum` is the entry of one that goes with the bids.
    pub(super) fn retraction(
        &mut self,
        lot: &str,
        bids: &[StandingBid],
        maximum: Option<u64>,
    ) -> u64 {
        let bids: Value = bids.iter().map(|bid| bid.seq).collect();
        let public = json!({ "kind": "retraction", "lot": lot, "bids": bids, "maximum": maximum });
        self.write("retract", public, None)
    }

    pub(super) fn retraction_of_maximum(&mut self, lot: &str, seq: u64) -> u64 {
        let public = json!({ "kind": "retraction", "maximum": seq });
        self.write("retract", public, Some(json!({ "lot": lot })))
    }

    /// The lot as a command has left it, before the house answers.
    pub(super) fn lot(&mut self, command: &LotCommand, lot: &SaleLot, terms: &Terms) -> u64 {
        let view = lot.view(terms);
        let mut public = json!({
            "kind": "lot", "lot": view.lot, "title": view.title, "currency": view.currency,
            "state": view.state, "outcome": view.outcome, "opens_at": view.opens_at,
            "closes_at": view.closes_at, "start": view.start, "price": view.price,
            "leader": view.leader, "source": view.source, "bid": view.bid, "bids": view.bids,
            "minimum": view.minimum, "reserve_met": view.reserve_met, "warning": view.warning,
            "premium": lot.premium, "sale": lot.sale,
        });
        let mut private = None;
        if let LotCommand::Edit(changes) = command {
            let mut changes = changes.describe();
            private = changes.remove("reserve").map(|reserve| json!({ "reserve": reserve }));
            public["changes"] = changes.into();
        }
        self.write(command.name(), public, private)
    }
}
