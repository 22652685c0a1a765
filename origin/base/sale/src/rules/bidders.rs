//! Who bids in a sale: what tokens and clerks have said of each paddle, and what it has committed.

use std::collections::BTreeSet;
use std::ops::Bound;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::{FLOOR, Identity, Journal, LotOutcome, Particulars, Sale, SaleRefusal};
use crate::Refusal;

/// Beyond it a paddle becomes known only by a bid.
const BIDDERS_MAX: usize = 100_000;
/// The longest number that is looked for with leading zeros.
const PADDLE_DIGITS_MAX: usize = 12;
/// Those that a host has not told by then learn it when they next connect or bid.
const DISPLACED_MAX: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bidder {
    /// `None` while only clerks have named the paddle.
    pub(super) token: Option<Identity>,
    /// Its token's holder has bid, so that no other account can take the paddle.
    pub(super) has_bid: bool,
    /// It overrules the token.
    pub(super) entered: Particulars,
    /// Those in which it has taken part.
    pub(super) lots: BTreeSet<String>,
}

/// An account whose paddle has gone to another's newer token.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Displaced {
    pub paddle: String,
    pub subject: Option<String>,
    pub seq: u64,
}

/// A bidder, as clerks see it. Amounts are in minor units, without the premium.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "Bidder")]
pub struct BidderView {
    pub paddle: String,
    /// The `sub` of its token, unless that is the paddle.
    subject: Option<String>,
    /// The one that a clerk has entered, or else its token's.
    name: Option<String>,
    /// The one that a clerk has entered, or else its token's.
    bid_limit: Option<u64>,
    /// Its won lots, leading bids and unbeaten maximums.
    committed: u64,
    /// The number of lots that it has won.
    won: usize,
    /// What its token says. Null until a token with this paddle is seen.
    token: Option<Particulars>,
    /// What a clerk has entered.
    entered: Particulars,
}

impl Bidder {
    pub(super) fn name(&self) -> Option<&String> {
        self.entered.name.as_ref().or_else(|| self.token.as_ref()?.name.as_ref())
    }

    pub(super) fn limit(&self) -> Option<u64> {
        self.entered.bid_limit.or_else(|| self.token.as_ref()?.limit)
    }
}

impl Sale {
    /// The token that counts for a paddle.
    pub fn token_of(&self, paddle: &str) -> Option<&Identity> {
        self.bidders.get(paddle)?.token.as_ref()
    }

    /// Which counts for a paddle: the token that is shown, or a newer one of the same account.
    pub fn token_that_counts<'a>(
        &'a self,
        paddle: &str,
        shown: &'a Identity,
    ) -> Result<&'a Identity, SaleRefusal> {
        let Some(Bidder { token: Some(known), has_bid, .. }) = self.bidders.get(paddle) else {
            return Ok(shown);
        };
        let is_older = shown.issued < known.issued;
        if shown.subject != known.subject && (is_older || *has_bid) {
            return Err(SaleRefusal::PaddleTaken);
        }
        Ok(if is_older { known } else { shown })
    }

    /// Whether a token counts for its paddle, and says something that the sale does not know.
    pub fn is_news(&self, paddle: &str, shown: &Identity) -> bool {
        let nothing = Identity::default();
        let known = self.token_of(paddle).unwrap_or(&nothing);
        self.token_that_counts(paddle, shown).is_ok_and(|token| !token.says_the_same_as(known))
    }

    /// For an unknown number: the known paddle that differs from it only in leading zeros.
    fn other_spelling(&self, paddle: &str) -> Option<(&String, &Bidder)> {
        let is_number = paddle.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number || self.bidders.contains_key(paddle) {
            return None;
        }
        let digits = paddle.trim_start_matches('0');
        let spelled = |width: usize| self.bidders.get_key_value(&format!("{digits:0>width$}"));
        (digits.len()..=PADDLE_DIGITS_MAX).find_map(spelled)
    }

    /// The paddle that a clerk means: 12 for the bidder who has 012.
    pub fn paddle_meant(&self, typed: &str) -> String {
        self.other_spelling(typed).map_or(typed, |(known, _)| known).to_owned()
    }

    /// The spelling under which clerks have had a token's paddle so far, if that is another.
    pub(super) fn clerks_spelling(&self, paddle: &str) -> Option<String> {
        let (known, bidder) = self.other_spelling(paddle)?;
        bidder.token.is_none().then(|| known.clone())
    }

    /// Gives a token's paddle all that clerks have done under another spelling, as of entry `seq`.
    pub(super) fn adopt(&mut self, paddle: &str, seq: u64) {
        let Some(old) = self.clerks_spelling(paddle) else { return };
        let Some(bidder) = self.bidders.remove(&old) else { return };
        for name in &bidder.lots {
            let Some(lot) = self.lots.get_mut(name) else { continue };
            if lot.leader() == Some(&old) {
                lot.revision = seq;
            }
            lot.bidding.rename(&old, paddle);
            lot.parties.remove(&old);
            lot.parties.insert(paddle.to_owned(), seq);
            lot.book_revision = seq;
        }
        self.bidders.insert(paddle.to_owned(), bidder);
    }

    pub(super) fn check_new_bidder(&self, paddle: &str) -> Result<(), Refusal> {
        if paddle == FLOOR {
            return Err(SaleRefusal::ReservedPaddle.into());
        }
        let is_full = self.bidders.len() >= BIDDERS_MAX && !self.bidders.contains_key(paddle);
        if is_full { Err(Refusal::Full) } else { Ok(()) }
    }

    /// Takes what a bidder's token says.
    pub(super) fn register(
        &mut self,
        paddle: &str,
        identity: &Identity,
        journal: &mut Journal,
    ) -> u64 {
        let seq = journal.bidder(paddle, identity);
        self.adopt(paddle, seq);
        let before = self.token_of(paddle).map(|known| known.subject.clone());
        if before.as_ref() != Some(&identity.subject) {
            let displaced = |subject| Displaced { paddle: paddle.to_owned(), subject, seq };
            before.map(displaced).into_iter().for_each(|one| self.displaced.push_front(one));
            self.displaced.truncate(DISPLACED_MAX);
            // The new account has yet to get the paddle's standings.
            let lots = self.bidders.get(paddle).map(|bidder| bidder.lots.clone());
            lots.iter().flatten().for_each(|name| self.involve(name, paddle, seq));
        }
        self.change_bidder(paddle, seq, |bidder| bidder.token = Some(identity.clone()));
        seq
    }

    /// Takes what a clerk says of a bidder.
    pub(super) fn enter(
        &mut self,
        paddle: &str,
        particulars: &Particulars,
        journal: &mut Journal,
    ) -> u64 {
        let seq = journal.particulars(paddle, particulars);
        self.change_bidder(paddle, seq, |bidder| bidder.entered = particulars.clone());
        seq
    }

    fn change_bidder(&mut self, paddle: &str, seq: u64, change: impl FnOnce(&mut Bidder)) {
        let bidder = self.bidders.entry(paddle.to_owned()).or_default();
        change(bidder);
        // The clerks' view of a lot has its bidders' names.
        for name in &bidder.lots {
            self.lots.get_mut(name).into_iter().for_each(|lot| lot.book_revision = seq);
        }
    }

    /// Notes that entry `seq` has changed a paddle's standing on a lot.
    pub(super) fn involve(&mut self, name: &str, paddle: &str, seq: u64) {
        let Some(lot) = self.lots.get_mut(name).filter(|_| paddle != FLOOR) else { return };
        if let Some(changed) = lot.parties.get_mut(paddle) {
            *changed = seq;
            return;
        }
        lot.parties.insert(paddle.to_owned(), seq);
        self.bidders.entry(paddle.to_owned()).or_default().lots.insert(name.to_owned());
        self.parties += 1;
    }

    /// The most that a paddle has to pay as things stand, for all lots but `except`.
    pub(super) fn commitment_of(&self, paddle: &str, except: Option<&str>) -> u64 {
        let names = self.bidders.get(paddle).into_iter().flat_map(|bidder| &bidder.lots);
        let lots = names.filter(|name| Some(name.as_str()) != except);
        let lots = lots.filter_map(|name| self.lots.get(name));
        lots.map(|lot| lot.commitment_of(paddle)).fold(0, u64::saturating_add)
    }

    /// Whether a retraction, a corrected buyer or a lower limit has taken a paddle past its limit.
    pub(super) fn is_over_limit(&self, paddle: &str) -> bool {
        let limit = self.bidders.get(paddle).and_then(Bidder::limit);
        limit.is_some_and(|limit| self.commitment_of(paddle, None) > limit)
    }

    /// By paddle, as texts are sorted.
    pub fn bidders_after(&self, after: &str) -> impl Iterator<Item = BidderView> {
        let later = self.bidders.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        later.map(|(paddle, bidder)| self.view_of_bidder(paddle, bidder))
    }

    fn view_of_bidder(&self, paddle: &str, bidder: &Bidder) -> BidderView {
        let lots = bidder.lots.iter().filter_map(|name| self.lots.get(name));
        let sold = lots.filter(|lot| lot.outcome == Some(LotOutcome::Sold));
        let token = bidder.token.as_ref();
        BidderView {
            paddle: paddle.to_owned(),
            subject: token.and_then(|token| token.subject.clone()),
            name: bidder.name().cloned(),
            bid_limit: bidder.limit(),
            committed: self.commitment_of(paddle, None),
            won: sold.filter(|lot| lot.leader() == Some(paddle)).count(),
            token: token
                .map(|token| Particulars { name: token.name.clone(), bid_limit: token.limit }),
            entered: bidder.entered.clone(),
        }
    }
}
