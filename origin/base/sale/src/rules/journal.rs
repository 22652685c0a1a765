//! Drafts the entries that one command adds to a sale's log.

use serde::Serialize;
use serde_json::Value;

use super::bidding::StandingBid;
use super::entry::{
    AnswerEntry, BidEntry, EnteredBidder, Entry, ListingEntry, LotEntry, LotOfMaximum,
    PrivateCancellation, PrivateMaximum, Registration, Replacement, Reserve, Retraction,
    TermsEntry,
};
use super::{
    Bid, Cancellation, FLOOR, Identity, LotCommand, Notice, Particulars, Rules, SaleLot, Terms,
};
use crate::catalogue::{Changes, Listing};
use crate::to_json;

/// An entry before it is chained: two JSON objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Draft {
    pub public: Value,
    /// For clerks only.
    pub private: Option<Value>,
}

/// All public members of a draft.
#[derive(Serialize)]
struct Public<'a> {
    kind: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    clerk: Option<&'a str>,
    #[serde(flatten)]
    entry: Entry,
}

/// When and by whom a command is given, and what it has written. Each method that drafts an entry
/// returns that entry's `seq`.
#[derive(Clone)]
pub struct Journal<'a> {
    /// Of the last entry.
    pub(super) seq: u64,
    pub(super) time: u64,
    clerk: Option<&'a str>,
    /// All origins know the newest rules.
    pub(super) has_newest_rules: bool,
    pub drafts: Vec<Draft>,
    /// The lot and the paddle of each bidder who has been outbid.
    pub outbid: Vec<(String, String)>,
}

impl<'a> Journal<'a> {
    /// For a command that follows entry `seq`. That of a bidder or of the clock has no `clerk`.
    #[must_use]
    pub fn new(seq: u64, time: u64, clerk: Option<&'a str>) -> Self {
        Self { seq, time, clerk, has_newest_rules: false, drafts: Vec::new(), outbid: Vec::new() }
    }

    /// Says whether all origins know the newest rules, so that the sale may move to them.
    #[must_use]
    pub fn with_newest_rules(self, has_newest_rules: bool) -> Self {
        Self { has_newest_rules, ..self }
    }

    pub(super) fn note_outbid(&mut self, lot: &str, paddle: &str) {
        if paddle != FLOOR {
            self.outbid.push((lot.to_owned(), paddle.to_owned()));
        }
    }

    pub(super) fn is_clerks(&self) -> bool {
        self.clerk.is_some()
    }

    fn write(&mut self, entry: Entry, private: Option<Value>) -> u64 {
        let is_by_the_house = matches!(entry, Entry::Answer(_));
        let clerk = if is_by_the_house { None } else { self.clerk };
        let public = to_json(&Public { kind: entry.kind(), clerk, entry });
        self.drafts.push(Draft { public, private });
        self.seq += 1;
        self.seq
    }

    pub(super) fn terms(&mut self, terms: &Terms, rules: Rules) -> u64 {
        self.write(Entry::Terms(TermsEntry::of(terms, rules)), None)
    }

    pub(super) fn next_sale(&mut self, terms: &Terms, rules: Rules, number: u32) -> u64 {
        self.write(Entry::Next { sale: number, terms: TermsEntry::of(terms, rules) }, None)
    }

    pub(super) fn rules(&mut self, rules: Rules) -> u64 {
        self.write(Entry::Rules { rules: rules.number() }, None)
    }

    pub(super) fn notice(&mut self, notice: &Notice) -> u64 {
        self.write(Entry::Notice(notice.clone()), None)
    }

    pub(super) fn listing(&mut self, listing: &Listing, position: usize) -> u64 {
        let private = listing.reserve.map(|reserve| to_json(&Reserve { reserve: Some(reserve) }));
        self.write(Entry::List(ListingEntry::of(listing.clone(), position)), private)
    }

    pub(super) fn bidder(&mut self, paddle: &str, identity: &Identity) -> u64 {
        let private = Registration { paddle: paddle.to_owned(), identity: identity.clone() };
        self.write(Entry::Register, Some(to_json(&private)))
    }

    pub(super) fn particulars(&mut self, paddle: &str, particulars: &Particulars) -> u64 {
        let private = EnteredBidder { paddle: paddle.to_owned(), particulars: particulars.clone() };
        self.write(Entry::Enter, Some(to_json(&private)))
    }

    pub(super) fn maximum(&mut self, bid: &Bid, amount: u64) -> u64 {
        self.write(Entry::MaxBid, Some(to_json(&PrivateMaximum::of(bid, amount))))
    }

    pub(super) fn bid(&mut self, bid: &Bid, amount: u64, closes_at: Option<u64>) -> u64 {
        let entry = BidEntry {
            id: bid.id.clone(),
            subject: bid.paddle.clone(),
            lot: bid.lot.clone(),
            amount,
            source: bid.source,
            shown: bid.shown,
            closes_at,
        };
        self.write(Entry::Bid(entry), None)
    }

    pub(super) fn answer(&mut self, listing: &Listing, bid: &StandingBid) -> u64 {
        let entry = AnswerEntry {
            subject: bid.paddle.clone(),
            lot: listing.lot.clone(),
            amount: bid.amount,
            source: bid.source,
            closes_at: listing.closes_at,
        };
        self.write(Entry::Answer(entry), None)
    }

    /// `maximum` is the entry of one that goes with the bids.
    pub(super) fn retraction(
        &mut self,
        lot: &str,
        bids: &[StandingBid],
        maximum: Option<u64>,
    ) -> u64 {
        let bids = bids.iter().map(|bid| bid.seq).collect();
        self.write(Entry::Retract(Retraction::Round { lot: lot.to_owned(), bids, maximum }), None)
    }

    pub(super) fn retraction_of_maximum(&mut self, lot: &str, maximum: u64) -> u64 {
        let private = LotOfMaximum { lot: lot.to_owned() };
        self.write(Entry::Retract(Retraction::Maximum { maximum }), Some(to_json(&private)))
    }

    pub(super) fn cancellation(&mut self, cancellation: &Cancellation, maximum: u64) -> u64 {
        let private = PrivateCancellation::of(cancellation);
        self.write(Entry::CancelMax { maximum }, Some(to_json(&private)))
    }

    /// The retraction of entry `seq`, whose place `bid` takes.
    pub(super) fn replacement(&mut self, bid: &Bid, seq: u64) -> u64 {
        let entry = Replacement {
            lot: bid.lot.clone(),
            bids: [seq],
            id: bid.id.clone(),
            subject: bid.paddle.clone(),
            source: bid.source,
        };
        self.write(Entry::Replace(entry), None)
    }

    pub(super) fn lot(
        &mut self,
        command: &LotCommand,
        lot: &SaleLot,
        terms: &Terms,
        rules: Rules,
    ) -> u64 {
        let mut entry = LotEntry::of(command, lot, terms, rules);
        let mut private = None;
        if let LotCommand::Edit(changes) = command {
            entry.changes = Some(Changes { reserve: None, ..Changes::clone(changes) }.describe());
            private = changes.reserve.map(|reserve| to_json(&Reserve { reserve }));
        }
        self.write(Entry::Lot(Box::new(entry)), private)
    }
}
