//! What a replay says of a log that no sale has written.

use super::*;
use crate::NextSale;

/// Terms, a listing, a maximum, the opening, the house's bid, the hammer and the next sale.
fn entries() -> Vec<Value> {
    let mut room = Saleroom::new(terms(), vec![listing("1")]);
    room.bid("1", "ann", Source::Max, 200).unwrap();
    room.on_lot("1", LotCommand::Open).unwrap();
    room.hammer("1").unwrap();
    room.run(Command::Next(NextSale::default())).unwrap();
    room.entries
}

fn error_after(change: impl FnOnce(&mut Vec<Value>)) -> ReplayError {
    let mut entries = entries();
    change(&mut entries);
    replayed(Replay::default(), &entries).unwrap_err()
}

#[test]
fn each_kind_of_forgery_is_named() {
    use ReplayError::*;
    assert!(matches!(error_after(|log| log[1] = json!([])), NotJson(_)));
    assert!(matches!(error_after(|log| log[3]["action"] = json!("sell")), NoCommand));
    assert!(matches!(error_after(|log| log[2]["private"] = json!({})), NoCommand));
    assert!(matches!(error_after(|log| log[5] = log[4].clone()), NoCommand));
    assert!(matches!(error_after(|log| drop(log.remove(0))), BeforeTerms));
    assert!(matches!(error_after(|log| log[2]["private"]["amount"] = json!(5)), Refused(_)));
    assert!(matches!(error_after(|log| log[4]["amount"] = json!(200)), Differs(_)));
    assert!(matches!(error_after(|log| log[5]["more"] = json!(1)), Differs(_)));
}

#[test]
fn a_later_sale_is_replayed_from_its_own_first_entry() {
    let mut first = entries().split_off(6);
    assert_eq!(replayed(Replay::from_any_sale(), &first).unwrap().sale().unwrap().number(), 2);
    assert!(matches!(replayed(Replay::default(), &first), Err(ReplayError::BeforeTerms)));
    first[0]["sale"] = json!(0);
    assert!(matches!(replayed(Replay::from_any_sale(), &first), Err(ReplayError::LacksTerms)));
}
