//! Properties of a sale whose clock moves: countdowns, groups and pauses against the model.

use std::cell::RefCell;

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::TestCaseResult;
use proptest::{collection, option};
use serde_json::json;

use super::Saleroom;
use super::model::clock::TimedModel;
use super::model::{Coverage, Model, Phase, Version};
use super::properties::{assert_reached, compare, run_checked};
use crate::catalogue::{Changes, Listing};
use crate::testing::steps::{Act, Amount, Entry, Sender, Step};
use crate::testing::{BEGIN, check, listing, members, terms};
use crate::{Command, FLOOR, LotCommand, Source, Terms};

const LOTS: [&str; 4] = ["1", "2", "3", "4"];

/// All times are multiples of it, so that they often coincide.
const TICK_MS: u64 = 20_000;

#[derive(Clone, Debug)]
enum Event {
    Act(Act),
    /// The clerk sets the lot's end this many ticks ahead, or takes it away.
    End(Option<u64>),
}

fn event() -> impl Strategy<Value = Event> {
    let plain = |command| Act::Plain(Box::new(command));
    let commission = Act::Bid("ann", Source::Max, Some(Amount::Steps(3)), Sender::Clerk);
    let act = prop_oneof![
        8 => Just(Act::Bid(FLOOR, Source::Floor, None, Sender::Clerk)),
        2 => Just(commission),
        3 => Just(Act::Retract(Entry::Leading)),
        4 => (1..6_u64).prop_map(move |ticks| plain(LotCommand::Countdown(ticks * TICK_MS))),
        4 => prop::bool::weighted(0.4).prop_map(Act::Pause),
        5 => Just(plain(LotCommand::Open)),
        3 => Just(plain(LotCommand::Wait)),
        2 => Just(plain(LotCommand::Reopen)),
        1 => Just(Act::Close(Entry::Leading, None)),
    ];
    prop_oneof![14 => act.prop_map(Event::Act), 1 => option::of(1..20_u64).prop_map(Event::End)]
}

fn timed_catalogue() -> impl Strategy<Value = Vec<Listing>> {
    let time = |ticks| BEGIN + ticks * TICK_MS;
    let lot = |name| {
        let group = select(vec![Some("cattle"), Some("cattle"), Some("sheep"), None]);
        let times =
            (option::weighted(0.9, select(vec![1, 1, 2, 4, 6])), option::weighted(0.9, 7..32_u64));
        (times, group).prop_map(move |((start, end), group)| Listing {
            opens_at: start.map(time),
            closes_at: end.map(time),
            extend_group: group.map(Into::into),
            ..listing(name)
        })
    };
    Vec::from(LOTS.map(lot))
}

fn take(room: &mut Saleroom, model: &mut TimedModel, command: &Command) -> TestCaseResult {
    let outcome = run_checked(room, command);
    let expected = model.apply(command, outcome.unwrap_or(room.last_seq() + 1), room.time);
    let agrees = match (outcome, &expected) {
        (Err(reason), Err(reasons)) => reasons.contains(&reason),
        _ => outcome.is_ok() && expected.is_ok(),
    };
    prop_assert!(agrees, "{command:?}: expected {expected:?}, found {outcome:?}");
    Ok(())
}

/// Does what the sale's timers ask for, as a room does.
fn pass_time(room: &mut Saleroom, model: &mut TimedModel, ticks: u64) -> TestCaseResult {
    for _ in 0..ticks {
        room.time += TICK_MS;
        for name in LOTS {
            if let Some((_, command)) = model.timer(name).filter(|(due, _)| *due <= room.time) {
                take(room, model, &Command::Lot(name.into(), command))?;
            }
        }
    }
    Ok(())
}

fn compare_times(room: &Saleroom, model: &TimedModel) -> TestCaseResult {
    for name in LOTS {
        let (found, times) = (room.lot(name), &model.times[name]);
        let phase = model.sale.lots[name].phase;
        prop_assert_eq!(&found["countdown"], &json!(times.countdown), "lot {}", name);
        if phase == Phase::Open {
            prop_assert_eq!(&found["closes_at"], &json!(times.closes_at), "lot {}", name);
        } else if phase == Phase::Waiting {
            let expected = json!([times.opens_at, times.closes_at]);
            prop_assert_eq!(members(&found, &["opens_at", "closes_at"]), expected, "lot {}", name);
        }
        let timer = room.sale.timers().find(|(lot, _)| *lot == name);
        let expected = model.timer(name).map(|(due, _)| due);
        prop_assert_eq!(timer.map(|(_, timer)| timer.due), expected, "timer of lot {}", name);
    }
    Ok(())
}

#[test]
fn lots_open_and_close_when_the_model_says() {
    let coverage = RefCell::new(Coverage::new());
    let events = collection::vec((select(vec![0, 0, 1, 1, 2]), select(&LOTS[..]), event()), 0..45);
    check(160, (timed_catalogue(), 0..9_u64, events), |(lots, extension, events)| {
        let terms = Terms { extend_by_ms: extension * TICK_MS, ..terms() };
        let mut model = TimedModel::new(Model::new(terms.clone(), Version::Second, &lots), &lots);
        let mut room = Saleroom::newest(terms, lots);
        for (ticks, name, event) in events {
            pass_time(&mut room, &mut model, ticks)?;
            if model.sale.is_paused {
                for early in [LotCommand::Start, LotCommand::End] {
                    prop_assert!(
                        run_checked(&mut room, &Command::Lot(name.into(), early)).is_err()
                    );
                }
            }
            let command = match event {
                Event::Act(act) => room.command_for(&Step(name, act)),
                Event::End(_) if model.sale.lots[name].phase != Phase::Open => continue,
                Event::End(ticks) => {
                    let closes_at = Some(ticks.map(|ticks| room.time + ticks * TICK_MS));
                    let changes = Changes { closes_at, ..Changes::default() };
                    Command::Lot(name.into(), LotCommand::Edit(Box::new(changes)))
                }
            };
            take(&mut room, &mut model, &command)?;
            compare_times(&room, &model)?;
        }
        LOTS.iter().try_for_each(|name| compare(&room, &model.sale, name))?;
        prop_assert!(room.replayed().is_some());
        coverage.borrow_mut().extend(model.coverage);
        Ok(())
    });
    let situations = [
        "a bid extends its lot",
        "a bid extends its group",
        "a bid starts a countdown again",
        "a retraction starts a countdown again",
        "a countdown closes a lot",
        "an edit ends a countdown",
        "a lot with a countdown is put back",
        "a planned opening returns",
        "a lot's end passes in a pause",
        "a pause moves a lot to keep the order",
        "a pause leaves a later lot alone",
    ];
    assert_reached(coverage, &situations);
}
