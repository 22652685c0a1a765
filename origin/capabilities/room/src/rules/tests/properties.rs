//! Properties of any sale in its room: through encryption, snapshots, elections and outages.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::PathBuf;

use headwater_sale::testing::check;
use headwater_sale::testing::steps::{self, Act, Amount, PADDLES, Sender, catalogue, steps};
use proptest::prelude::*;
use proptest::test_runner::TestCaseResult;
use proptest::{collection, option};

use super::*;
use crate::replica::{Export, Replica};

fn check_replay(room: &Saleroom) -> TestCaseResult {
    let report = Audit::default().run(room.private_log().as_bytes());
    let report = report.map_err(|fault| TestCaseError::fail(fault.to_string()))?;
    prop_assert_eq!(report.replay.sale(), Some(room.sale()));
    Ok(())
}

/// The rooms of an origin that has started from a snapshot of these.
fn restored(rooms: &Rooms) -> Rooms {
    // It touches no file before it is flushed.
    let replica = Replica::new(PathBuf::new());
    replica.restore(&Export::of(rooms.clone()).encode()).unwrap();
    replica.rooms().clone()
}

#[test]
fn replaying_the_log_gives_the_state() {
    check(40, (catalogue(), steps()), |(lots, steps)| {
        let mut room = Saleroom::new(terms(), lots);
        for step in steps {
            room.run(room.command_for(&step)).ok();
        }
        check_replay(&room)
    });
}

/// What happens to the cluster before a step of a timed sale.
#[derive(Clone, Copy, Debug)]
enum Interval {
    Confirmed,
    Outage,
    Election,
}

fn wait(room: &mut Saleroom, duration_ms: u64, interval: Interval) {
    room.time += duration_ms;
    let mut notes = vec![Note::Confirmed { at: room.time, until: room.time + 1_000 }];
    match interval {
        Interval::Confirmed => {}
        Interval::Outage => notes.push(Note::Interrupted),
        Interval::Election => room.rooms.leader_changed(),
    }
    room.commit(Vec::new(), notes);
}

#[test]
fn a_timed_sale_is_the_same_after_a_replay_and_after_a_snapshot() {
    let interval = prop_oneof![
        10 => Just(Interval::Confirmed),
        1 => Just(Interval::Outage),
        1 => Just(Interval::Election),
    ];
    let timed =
        collection::vec((0..900_u64, interval, prop::bool::weighted(0.2), steps::step()), 0..50);
    let coverage = RefCell::new(BTreeSet::new());
    check(
        30,
        (catalogue(), option::weighted(0.8, 1..3_000_u64), timed),
        |(mut lots, extension, timed)| {
            for (place, lot) in (1..).zip(&mut lots) {
                (lot.opens_at, lot.closes_at) =
                    (Some(BEGIN + place * 900), Some(BEGIN + place * 5_000));
            }
            let terms = Terms { extend_by_ms: extension.unwrap_or(0), ..terms() };
            let mut room = Saleroom::new(terms, lots);
            let mut twin = room.clone();
            for (duration_ms, interval, restarts, step) in timed {
                if restarts {
                    twin.rooms = restored(&twin.rooms);
                }
                wait(&mut room, duration_ms, interval);
                wait(&mut twin, duration_ms, interval);
                let command = room.command_for(&step);
                prop_assert_eq!(twin.run(command.clone()), room.run(command));
                prop_assert_eq!(twin.rooms.next_due(), room.rooms.next_due());
            }
            prop_assert_eq!((twin.sale(), &twin.log), (room.sale(), &room.log));
            let has_action = |action: &&str| room.log.contains(&format!(r#""action":"{action}""#));
            coverage.borrow_mut().extend(["start", "extend", "end"].into_iter().filter(has_action));
            check_replay(&room)
        },
    );
    assert_eq!(coverage.into_inner(), ["start", "extend", "end"].into());
}

#[test]
fn a_refused_command_changes_nothing_and_writes_nothing() {
    check(40, (catalogue(), steps()), |(lots, steps)| {
        let mut room = Saleroom::new(terms(), lots);
        for step in steps {
            let (before, head) = (room.rooms.sales().clone(), room.rooms.head(ROOM));
            let length = room.log.len();
            if room.run(room.command_for(&step)).is_err() {
                prop_assert_eq!(room.rooms.sales(), &before);
                prop_assert_eq!((room.rooms.head(ROOM), room.log.len()), (head, length));
            }
        }
        Ok(())
    });
}

/// All that others learn of a sale in which Zed leaves `maximum`, and lot 2 has `reserve`.
fn public_record(
    lots: &[Listing],
    steps: &[Option<Step>],
    maximum: u64,
    reserve: u64,
) -> Vec<String> {
    let mut lots = lots.to_vec();
    lots[1].reserve = Some(reserve);
    let mut room = Saleroom::new(terms(), lots);
    let secret = Act::Bid("zed", Source::Max, Some(Amount::Exactly(maximum)), Sender::Clerk);
    let mut record = Vec::new();
    for step in steps {
        let step = step.clone().unwrap_or_else(|| Step("1", secret.clone()));
        let mut command = room.command_for(&step);
        // Nobody guesses the secret.
        if let Command::Bid(bid) = &mut command
            && bid.paddle != "zed"
        {
            bid.amount = bid.amount.filter(|amount| *amount != maximum);
        }
        record.push(format!("{:?}", room.run(command)));
        let sale = room.sale();
        record.extend(sale.lot(step.0).map(|lot| json!(lot.view(sale.terms())).to_string()));
        record.push(format!("{:?}", PADDLES.map(|paddle| sale.standings_of(paddle))));
    }
    record.push(json!(room.sale().view()).to_string());
    for line in room.log.lines() {
        let mut entry: Value = serde_json::from_str(line).unwrap();
        for opaque in ["hash", "previous", "sealed", "encrypted"] {
            entry[opaque] = json!(entry[opaque].as_str().map(str::len));
        }
        record.push(entry.to_string());
    }
    record
}

#[test]
fn nothing_public_depends_on_a_maximum_or_reserve_that_the_bidding_has_not_reached() {
    let steps = collection::vec(option::weighted(0.9, steps::step()), 0..50);
    check(40, (catalogue(), steps), |(lots, steps)| {
        let one = public_record(&lots, &steps, 60_000, 70_001);
        let other = public_record(&lots, &steps, 900_000, 8_000_000);
        prop_assert_eq!(one.len(), other.len());
        for (one, other) in one.iter().zip(&other) {
            prop_assert_eq!(one, other);
        }
        Ok(())
    });
}
