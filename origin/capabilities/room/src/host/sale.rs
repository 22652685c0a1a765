//! What a host sends about a sale: its bids, and the state of whatever has changed.

use serde_json::{Value, json};

use super::Host;
use crate::entry::Head;
use crate::feed::{Effect, Feed, SALE_TOPIC, sale_lot_topic};
use crate::rules::SaleRoom;
use crate::rules::sale::{Displaced, SaleLot, paddle_taken};
use crate::sealed;
use crate::secret::Secret;

/// How much of a sale's state a host has sent.
#[derive(Clone, Copy, Default)]
pub(super) struct SaleProgress {
    /// All that the entries up to this one have changed. `None` before the first is read.
    pub(super) seq: Option<u64>,
    /// The terms and the open lots too.
    pub(super) is_introduced: bool,
}

impl Host {
    /// Sends an entry that a sale has written, if listeners get it as it is.
    pub(super) fn send_sale_entry(&mut self, feed: &mut Feed, entry: Value, now: u64) {
        let is_public = entry.get("sealed").is_none();
        if is_public && matches!(entry["kind"].as_str(), Some("bid" | "retraction")) {
            let is_repeat = entry["seq"].as_u64() <= Some(feed.newest.seq);
            self.send(feed, if is_repeat { Effect::Passing } else { Effect::History }, entry, now);
        }
    }

    /// Sends the lots, terms and standings that have changed, once all entries up to `head` are sent.
    pub(crate) fn send_sale(&mut self, feed: &mut Feed, room: &SaleRoom, head: Head, now: u64) {
        let SaleProgress { seq, is_introduced } = self.sale;
        let since = seq.unwrap_or(head.seq);
        let is_sent = is_introduced && since == head.seq;
        if is_sent || self.offset != Some(head.bytes) || head.seq < feed.newest.seq {
            return;
        }
        self.sale = SaleProgress { seq: Some(head.seq), is_introduced: true };
        // The cursors below tell which entry the state is of.
        feed.newest.seq = head.seq;

        let SaleRoom { sale, secret, .. } = room;
        let is_news = |name: &str, lot: &SaleLot| {
            let is_known = || lot.is_open() || feed.shows_open(&sale_lot_topic(name));
            lot.revision > since.max(lot.listed) || !is_introduced && is_known()
        };
        let mut lots: Vec<_> = sale.lots().filter(|(name, lot)| is_news(name, lot)).collect();
        lots.sort_by_key(|(_, lot)| lot.revision);
        for (name, lot) in lots {
            self.send(
                feed,
                Effect::State(sale_lot_topic(name)),
                json!(lot.view(sale.terms())),
                now,
            );
        }
        if sale.revision > since || !is_introduced {
            self.send(feed, Effect::State(SALE_TOPIC.to_owned()), json!(sale.view()), now);
        }
        for Displaced { paddle, subject, .. } in
            sale.displaced.iter().take_while(|displaced| displaced.seq > since)
        {
            let has_it_back = sale.token_of(paddle).is_some_and(|token| token.subject == *subject);
            if !has_it_back {
                let key = secret.of_bidder(paddle, subject.as_deref());
                self.send_sealed(feed, key, &paddle_taken(), now);
            }
        }
        for (name, lot) in
            sale.lots().filter(|(_, lot)| lot.revision.max(lot.book_revision) > since)
        {
            for (paddle, _) in lot.parties.iter().filter(|(_, changed)| **changed > since) {
                let subject = sale.token_of(paddle).and_then(|token| token.subject.as_deref());
                self.send_sealed(
                    feed,
                    secret.of_bidder(paddle, subject),
                    &lot.standing_of(paddle).describe(),
                    now,
                );
            }
            if lot.book_revision > since {
                self.send_sealed(
                    feed,
                    secret.of_clerks(),
                    &json!({ "kind": "book", "lot": name }),
                    now,
                );
            }
        }
    }

    fn send_sealed(&mut self, feed: &mut Feed, key: Secret, message: &Value, now: u64) {
        let body = sealed::envelope(key, self.next_cursor(feed).position, message);
        self.send(feed, Effect::Passing, body, now);
    }
}
