//! Sends what has changed in a sale: lots and terms to all, standings and the book sealed.

use headwater_sale::{Displaced, Sale, SaleLot};

use super::outlet::Outlet;
use crate::feed::{Effect, NOTICE_TOPIC, SALE_TOPIC, sale_lot_topic};
use crate::message::Notice;
use crate::rules::SaleRoom;

/// How much of a sale's state a host has sent.
#[derive(Default)]
pub(super) struct SaleProgress {
    /// All that the entries up to this one have changed. `None` before the first is read.
    seq: Option<u64>,
    /// The terms and the open lots too.
    is_introduced: bool,
}

impl SaleProgress {
    pub(super) fn after(seq: u64) -> Self {
        Self { seq: Some(seq), is_introduced: false }
    }

    /// Notes where a new host begins to read the log.
    pub(super) fn begin_after(&mut self, seq: u64) {
        self.seq.get_or_insert(seq);
    }

    /// Sends all that has changed up to entry `seq`, the room's last.
    pub(super) fn send(&mut self, outlet: &mut Outlet, room: &SaleRoom, seq: u64) {
        let since = self.seq.replace(seq).unwrap_or(seq);
        let is_first = !std::mem::replace(&mut self.is_introduced, true);
        if !is_first && since == seq {
            return;
        }
        // The cursors below tell which entry the state is of.
        outlet.feed.newest.seq = seq;
        send_lots(outlet, &room.sale, since, is_first);
        if room.sale.revision > since || is_first {
            outlet.send(Effect::State(SALE_TOPIC.to_owned()), &room.sale.view());
        }
        // The feed may have an earlier host's notice.
        let known_notice = if is_first { 0 } else { since };
        if room.sale.notice_revision() > known_notice {
            let notice = room.sale.notice();
            outlet.send(Effect::State(NOTICE_TOPIC.to_owned()), &Notice::FromClerk(&notice));
        }
        tell_displaced(outlet, room, since);
        send_standings(outlet, room, since);
    }
}

/// The lots that have changed since they were listed. A new host also sends those that are open, or
/// that the feed shows as open.
fn send_lots(outlet: &mut Outlet, sale: &Sale, since: u64, is_first: bool) {
    let is_news = |name: &str, lot: &SaleLot| {
        let is_known = || lot.is_open() || outlet.feed.shows_open(&sale_lot_topic(name));
        lot.revision > since.max(lot.listed) || is_first && is_known()
    };
    let mut lots: Vec<_> = sale.lots().filter(|(name, lot)| is_news(name, lot)).collect();
    lots.sort_by_key(|(_, lot)| lot.revision);
    for (name, lot) in lots {
        outlet.send(Effect::State(sale_lot_topic(name)), &lot.view(sale.terms()));
    }
}

/// Tells the accounts whose paddles have gone to others.
fn tell_displaced(outlet: &mut Outlet, SaleRoom { sale, secret, .. }: &SaleRoom, since: u64) {
    let recent = sale.displaced.iter().take_while(|displaced| displaced.seq > since);
    for Displaced { paddle, subject, .. } in recent {
        let has_it_back = sale.token_of(paddle).is_some_and(|token| token.subject == *subject);
        if !has_it_back {
            outlet.send_sealed(secret.of_bidder(paddle, subject.as_deref()), &Notice::PaddleTaken);
        }
    }
}

fn send_standings(outlet: &mut Outlet, SaleRoom { sale, secret, .. }: &SaleRoom, since: u64) {
    let changed = sale.lots().filter(|(_, lot)| lot.revision.max(lot.book_revision) > since);
    for (name, lot) in changed {
        for (paddle, _) in lot.parties.iter().filter(|(_, changed)| **changed > since) {
            let subject = sale.token_of(paddle).and_then(|token| token.subject.as_deref());
            let standing = lot.standing_of(paddle);
            outlet.send_sealed(secret.of_bidder(paddle, subject), &Notice::Standing(&standing));
        }
        if lot.book_revision > since {
            outlet.send_sealed(secret.of_clerks(), &Notice::Book { lot: name });
        }
    }
}
