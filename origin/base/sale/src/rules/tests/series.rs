//! One sale after another in a room.

use super::*;
use crate::{NextSale, Particulars};

fn next(ends: Option<u32>, drops_waiting: bool) -> Command {
    Command::Next(NextSale {
        title: Some("Summer".into()),
        ends,
        drops_waiting,
        keeps_bidders: false,
    })
}

#[test]
fn a_sale_ends_only_when_nothing_is_lost_unasked() {
    let room = &mut Saleroom::new(terms(), vec![listing("1"), listing("2")]);
    room.on_lot("1", LotCommand::Open).unwrap();
    assert_eq!(room.run(next(None, true)), Err("conflict"), "a lot is open");
    room.hammer("1").unwrap();
    assert_eq!(room.run(next(None, false)), Err("conflict"), "a lot waits");
    room.run(next(Some(1), true)).unwrap();
    assert_eq!(room.run(next(None, true)), Err("conflict"), "it was pressed twice");
    room.run(Command::List { lots: vec![listing("1")], updates: false }).unwrap();
    assert_eq!(room.run(next(Some(1), true)), Err("conflict"), "another clerk came first");
    assert_eq!(room.replayed(), Some(3));
}

#[test]
fn the_next_sale_has_its_own_lots_limits_currency_and_times() {
    let timed = Listing { opens_at: Some(BEGIN + 1_000), ..listing("2") };
    let room = &mut Saleroom::new(terms(), vec![listing("1"), timed]);
    let identity = Some(Identity { limit: Some(100), ..Identity::default() });
    for (number, currency) in [(1, "EUR"), (2, "GBP")] {
        room.run(Command::Terms(Terms { currency: currency.into(), ..terms() })).unwrap();
        room.on_lot("1", LotCommand::Open).unwrap();
        let whole_limit =
            Bid { identity: identity.clone(), ..bid("1", "ann", Source::Online, 100) };
        room.run(Command::Bid(whole_limit)).unwrap();
        room.hammer("1").unwrap();
        assert_eq!(room.entries.last().unwrap()["sale"], number);
        room.run(next(Some(number), true)).unwrap();
        let view = json!(room.sale.view());
        let expected = json!([number + 1, "Summer", currency, null, 0]);
        assert_eq!(members(&view, &["sale", "title", "currency", "current", "lots"]), expected);
        assert_eq!(room.sale.timers().count(), 0);
        room.run(Command::List { lots: vec![listing("1")], updates: false }).unwrap();
    }
    assert_eq!(room.replayed(), Some(4));
}

#[test]
fn what_clerks_have_entered_is_kept_on_request() {
    let room = &mut Saleroom::new(terms(), vec![listing("1")]);
    let particulars = Particulars { name: None, bid_limit: Some(0) };
    room.run(Command::Enter { paddle: "12".into(), particulars }).unwrap();
    for (keeps_bidders, refusal) in [(true, Some("over-limit")), (false, None)] {
        let next = NextSale { drops_waiting: true, keeps_bidders, ..NextSale::default() };
        room.run(Command::Next(next)).unwrap();
        room.run(Command::List { lots: vec![listing("1")], updates: false }).unwrap();
        assert_eq!(room.bid("1", "12", Source::Max, 100).err(), refusal);
        room.replayed();
    }
}
