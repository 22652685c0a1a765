//! Plain lots and polls, by example and for any operations.

use std::collections::HashMap;

use proptest::prelude::*;
use serde_json::{Value, json};

use crate::rules::room::LOTS_MAX;
use crate::rules::{Action, Batch, Choice, LotTerms, Operation, Refusal, Rooms};
use crate::verify::verify;

fn operation(subject: &str, id: impl ToString, action: Action) -> Operation {
    Operation { room: "sale".into(), subject: subject.into(), id: id.to_string(), action }
}

fn bid(subject: &str, id: u64, amount: u64) -> Operation {
    operation(subject, id, Action::Bid { lot: "7".into(), amount, shown: None })
}

/// Opens at 1,000 and closes at 9,000, from 100 in steps of 10, with an extension of 2,000.
fn auction() -> Rooms {
    let (opens_at, closes_at) = (Some(1_000), Some(9_000));
    let terms = LotTerms {
        opens_at,
        closes_at,
        start: 100,
        increment: 10,
        extend_by_ms: 2_000,
        ..LotTerms::default()
    };
    let mut rooms = Rooms::default();
    rooms.apply(0, &[operation("", "put", Action::PutLot { lot: "7".into(), terms })]);
    rooms
}

fn decide(rooms: &mut Rooms, time: u64, operation: Operation) -> Result<u64, Refusal> {
    rooms.apply(time, &[operation]).0.receipts[0].outcome.map(|(seq, _)| seq)
}

fn lot(rooms: &Rooms) -> Value {
    rooms.room("sale").unwrap().describe()["lots"][0].clone()
}

#[test]
fn a_lot_opens_takes_rising_bids_is_extended_and_closes() {
    let rooms = &mut auction();
    assert_eq!(decide(rooms, 999, bid("a", 1, 100)), Err(Refusal::NotOpen));
    assert_eq!(decide(rooms, 1_000, bid("a", 2, 99)), Err(Refusal::TooLow { minimum: 100 }));
    assert_eq!(decide(rooms, 1_000, bid("a", 3, 100)), Ok(3), "after the lot's two entries");
    assert_eq!(decide(rooms, 2_000, bid("b", 3, 109)), Err(Refusal::TooLow { minimum: 110 }));
    assert_eq!(rooms.next_due(), Some(9_000));
    assert_eq!(decide(rooms, 8_999, bid("b", 4, 110)), Ok(4));
    assert_eq!(rooms.next_due(), Some(10_999));
    let (applied, _) = rooms.apply(10_999, &[bid("a", 5, 500)]);
    assert_eq!((applied.receipts[0].outcome, applied.closed.len()), (Err(Refusal::Closed), 1));
    assert_eq!((&lot(rooms)["leader"], &lot(rooms)["price"]), (&json!("b"), &json!(110)));
    assert_eq!(decide(rooms, 5, bid("a", 6, 500)), Err(Refusal::Closed), "time never goes back");
    assert_eq!(rooms.next_due(), None);
}

#[test]
fn a_lot_that_was_due_during_an_election_is_extended() {
    let rooms = &mut auction();
    rooms.apply(1_000, &[]);
    rooms.leader_changed();
    assert_eq!(rooms.next_due(), Some(0));
    assert!(decide(rooms, 9_500, bid("a", 1, 100)).is_ok());
    assert_eq!(rooms.next_due(), Some(11_500));
}

#[test]
fn new_terms_keep_the_bids_and_a_closed_lot_stays_closed() {
    let rooms = &mut auction();
    decide(rooms, 1_000, bid("a", 1, 200)).unwrap();
    let put = |id, closes_at| {
        let terms = LotTerms { closes_at, increment: 50, ..LotTerms::default() };
        operation("", id, Action::PutLot { lot: "7".into(), terms })
    };
    assert_eq!(decide(rooms, 2_000, put(1, Some(2_000))), Err(Refusal::InThePast));
    decide(rooms, 2_000, put(2, None)).unwrap();
    assert_eq!(decide(rooms, 50_000, bid("b", 1, 249)), Err(Refusal::TooLow { minimum: 250 }));
    decide(rooms, 50_000, operation("", 3, Action::CloseLot { lot: "7".into() })).unwrap();
    assert_eq!(decide(rooms, 50_000, put(4, None)), Err(Refusal::Closed));
}

#[test]
fn a_subject_votes_once_and_not_while_it_is_banned() {
    let rooms = &mut Rooms::default();
    let vote = |subject, id: u64, choice| {
        operation(subject, id, Action::Vote { poll: "p".into(), choice })
    };
    let ban = |id: u64, banned| operation("", id, Action::Ban { subject: "b".into(), banned });
    let poll = Action::PutPoll {
        poll: "p".into(),
        question: "?".into(),
        choices: vec!["yes".into(), "no".into()],
    };
    decide(rooms, 0, operation("", 0, poll)).unwrap();
    assert_eq!(decide(rooms, 0, vote("a", 1, Choice::Index(2))), Err(Refusal::NoSuchChoice));
    decide(rooms, 0, vote("a", 2, Choice::Index(1))).unwrap();
    assert_eq!(decide(rooms, 0, vote("a", 3, Choice::Index(0))), Err(Refusal::AlreadyVoted));
    decide(rooms, 0, ban(1, true)).unwrap();
    assert_eq!(decide(rooms, 0, vote("b", 1, Choice::Index(0))), Err(Refusal::Banned));
    decide(rooms, 0, ban(2, false)).unwrap();
    decide(rooms, 0, vote("b", 2, Choice::Text("no".into()))).unwrap();
    assert_eq!(rooms.room("sale").unwrap().describe()["polls"][0]["votes"], json!([0, 2]));
}

proptest! {
    /// Few subjects and ids, so that most operations are repeats. One replica restarts from a snapshot at every step.
    #[test]
    fn any_bids_leave_a_log_that_keeps_the_rules(
        steps in prop::collection::vec((0..12_000_u64, any::<bool>(), prop::collection::vec((0..3_u8, 0..20_u64, (0..40_u64).prop_map(|it| it * 15)), 0..6)), 1..40),
    ) {
        let mut rooms = Rooms::default();
        let terms = LotTerms { closes_at: Some(9_000), start: 100, increment: 10, extend_by_ms: 2_000, ..LotTerms::default() };
        let (_, mut log) = rooms.apply(0, &[operation("", "put", Action::PutLot { lot: "7".into(), terms })]);
        let mut receipts = HashMap::new();
        for (time, has_election, bids) in steps {
            if has_election {
                rooms.leader_changed();
            }
            let batch: Vec<_> = bids.iter().map(|(subject, id, amount)| bid(&subject.to_string(), *id, *amount)).collect();
            let mut restarted: Rooms = postcard::from_bytes(&postcard::to_vec(&rooms).unwrap()).unwrap();
            let (applied, lines) = rooms.apply(time, &batch);
            prop_assert_eq!(&restarted.apply(time, &batch).1, &lines);
            for (operation, receipt) in batch.into_iter().zip(applied.receipts) {
                let Operation { subject, id, action, .. } = operation;
                let (asked, first) = receipts.entry((subject, id)).or_insert((action.clone(), receipt.clone()));
                let is_right = if *asked == action { *first == receipt } else { receipt.outcome == Err(Refusal::IdReused) };
                prop_assert!(is_right, "{first:?}, then {receipt:?}");
            }
            log.extend(lines);
        }
        let text: String = log.iter().map(|line| line.text.as_str()).collect();
        prop_assert_eq!(verify(text.as_bytes(), None).unwrap().hash, rooms.room("sale").unwrap().head.hash);
        let entries: Vec<Value> = text.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
        let bids: Vec<_> = entries.iter().filter(|entry| entry["kind"] == "bid").collect();
        let number = |entry: &Value, name: &str| entry[name].as_u64().unwrap();
        prop_assert_eq!(bids.len(), receipts.values().filter(|(_, receipt)| receipt.outcome.is_ok()).count());
        prop_assert!(bids.iter().all(|bid| number(bid, "amount") >= 100));
        prop_assert!(bids.windows(2).all(|pair| number(pair[1], "amount") >= number(pair[0], "amount") + 10));
        for pair in entries.windows(2) {
            prop_assert!(pair[0]["state"] != "closed" && number(&pair[0], "time") <= number(&pair[1], "time"));
            prop_assert!(pair[1]["kind"] != "bid" || number(&pair[1], "time") < number(&pair[0], "closes_at"));
        }
    }

    #[test]
    fn arbitrary_bytes_never_cause_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        crate::fuzz_target(&bytes);
    }
}

#[test]
fn a_lot_stays_closed_however_many_lots_follow_it() {
    let (mut rooms, mut ids) = (Rooms::default(), 0..);
    let mut decide = |action: Action| {
        let id = ids.next().unwrap();
        let batch = Batch {
            operations: vec![operation("a", id, action)],
            notes: Some(Vec::new()),
            has_newest_rules: false,
        };
        rooms.apply_batch(id, &batch).applied.receipts[0].outcome.map(drop)
    };
    let put = |lot: usize| Action::PutLot { lot: lot.to_string(), terms: LotTerms::default() };
    for lot in 0..LOTS_MAX + 10 {
        decide(put(lot)).unwrap();
        decide(Action::CloseLot { lot: lot.to_string() }).unwrap();
    }
    let bid = Action::Bid { lot: "0".into(), amount: 1, shown: None };
    assert_eq!([put(0), put(9), put(10), bid].map(&mut decide), [Err(Refusal::Closed); 4]);
    assert!(!rooms.room("sale").unwrap().lots.contains_key("0"));
}
