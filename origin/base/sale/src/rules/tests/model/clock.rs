//! The model's times: when lots open and close, and what moves that.

use std::collections::BTreeMap;

use super::{Coverage, Model, Phase, Reasons, applying};
use crate::catalogue::Listing;
use crate::{Command, LotCommand};

/// The end of a pause moves the lots that would close sooner than this.
const GRACE_MS: u64 = 5 * 60_000;

#[derive(Clone, Debug, Default)]
pub(crate) struct Times {
    /// As planned.
    pub(crate) opens_at: Option<u64>,
    pub(crate) closes_at: Option<u64>,
    pub(crate) countdown: Option<u64>,
    group: Option<String>,
    /// When its last bid came, or a retraction last started its countdown.
    bid_at: Option<u64>,
}

#[derive(Clone, Debug)]
pub(crate) struct TimedModel {
    pub(crate) sale: Model,
    pub(crate) times: BTreeMap<String, Times>,
    pub(crate) coverage: Coverage,
    paused_at: u64,
}

impl TimedModel {
    pub(crate) fn new(sale: Model, lots: &[Listing]) -> Self {
        let times = lots.iter().map(|lot| {
            let Listing { lot, opens_at, closes_at, extend_group: group, .. } = lot.clone();
            (lot, Times { opens_at, closes_at, group, ..Times::default() })
        });
        Self { sale, times: times.collect(), coverage: Coverage::new(), paused_at: 0 }
    }

    /// When the clock next acts on a lot, and how.
    pub(crate) fn timer(&self, name: &str) -> Option<(u64, LotCommand)> {
        let (lot, times) = (&self.sale.lots[name], &self.times[name]);
        if self.sale.is_paused || lot.is_closed() {
            return None;
        }
        match lot.phase {
            Phase::Waiting => Some((times.opens_at?, LotCommand::Start)),
            _ => Some((times.closes_at?, LotCommand::End)),
        }
    }

    pub(crate) fn apply(&mut self, command: &Command, seq: u64, now: u64) -> Result<(), Reasons> {
        let before = self.sale.clone();
        self.sale.apply(&self.by_hand(command, now)?, seq)?;
        match command {
            Command::Lot(name, command) => {
                let was_waiting = before.lots[name].phase == Phase::Waiting;
                self.on_lot(name, command, was_waiting, now);
            }
            Command::Notice(notice) if notice.paused && !before.is_paused => self.paused_at = now,
            Command::Notice(notice) if !notice.paused && before.is_paused => self.resume(now),
            _ => {}
        }
        for (name, earlier) in &before.lots {
            let leading = |lot: &super::Lot| lot.bids.last().map(|bid| bid.seq);
            let (was, is) = (leading(earlier), leading(&self.sale.lots[name]));
            let times = self.times.get_mut(name).unwrap();
            if let Some(duration) = times.countdown.filter(|_| is != was) {
                times.closes_at = times.closes_at.max(Some(now + duration));
                times.bid_at = Some(now);
                self.coverage.insert(if is > was {
                    "a bid starts a countdown again"
                } else {
                    "a retraction starts a countdown again"
                });
            }
            if is > was {
                times.bid_at = Some(now);
                self.extend(name, now);
            }
        }
        Ok(())
    }

    /// A clerk's command that does to the bidding what one of the clock's does.
    fn by_hand(&self, command: &Command, now: u64) -> Result<Command, Reasons> {
        let Command::Lot(name, timed @ (LotCommand::Start | LotCommand::End)) = command else {
            return Ok(command.clone());
        };
        if !self.timer(name).is_some_and(|(due, next)| due <= now && next == *timed) {
            return Err(vec!["conflict", "paused", "closed"]);
        }
        let lot = &self.sale.lots[name];
        let command = match (timed, lot.bids.last()) {
            (LotCommand::Start, _) => LotCommand::Open,
            (_, Some(leading)) => LotCommand::Close { seen: Some(leading.seq), buyer: None },
            (_, None) => LotCommand::Pass { seen: None },
        };
        Ok(Command::Lot(name.clone(), command))
    }

    fn on_lot(&mut self, name: &str, command: &LotCommand, was_waiting: bool, now: u64) {
        let times = self.times.get_mut(name).unwrap();
        let had_countdown = times.countdown.is_some();
        match command {
            LotCommand::Countdown(duration) => {
                (times.countdown, times.closes_at) = (Some(*duration), Some(now + duration));
            }
            LotCommand::Edit(changes) => {
                if let Some(closes_at) = changes.closes_at.filter(|end| *end != times.closes_at) {
                    let promised =
                        times.bid_at.map_or(0, |time| time + self.sale.rules.terms.extend_by_ms);
                    times.closes_at = closes_at.map(|end| end.max(promised));
                    times.countdown = None;
                    self.coverage.extend(applying(&[(had_countdown, "an edit ends a countdown")]));
                }
            }
            LotCommand::Open if was_waiting => {
                times.closes_at = times.closes_at.filter(|end| *end > now);
            }
            LotCommand::Wait => {
                times.opens_at = times.opens_at.filter(|planned| *planned > now);
                times.closes_at = times.closes_at.filter(|_| !had_countdown);
                times.countdown = None;
                self.coverage.extend(applying(&[
                    (times.opens_at.is_some(), "a planned opening returns"),
                    (had_countdown, "a lot with a countdown is put back"),
                ]));
            }
            LotCommand::End if had_countdown => {
                self.coverage.insert("a countdown closes a lot");
            }
            _ => {}
        }
        if self.sale.lots[name].is_closed() {
            (times.countdown, times.closes_at) = (None, None);
        }
    }

    /// Lot `name` has a new bid.
    fn extend(&mut self, name: &str, now: u64) {
        let group = self.times[name].group.clone();
        let earliest = now + self.sale.rules.terms.extend_by_ms;
        for (other, times) in &mut self.times {
            let is_in_group = group.is_some() && times.group == group;
            let is_open = self.sale.lots[other].phase == Phase::Open;
            let is_ending = times.closes_at.is_some_and(|end| now < end && end < earliest);
            let is_own = other == name && times.countdown.is_none();
            if (is_own || is_in_group) && is_open && is_ending {
                times.closes_at = Some(earliest);
                self.coverage.insert(if other == name {
                    "a bid extends its lot"
                } else {
                    "a bid extends its group"
                });
            }
        }
    }

    fn resume(&mut self, now: u64) {
        let length = now - self.paused_at;
        let mut timed: Vec<_> = self.times.iter_mut().collect();
        timed.sort_by_key(|(_, times)| times.closes_at);
        let mut latest_moved = 0;
        for (name, times) in timed {
            let Some(end) = times.closes_at.filter(|end| *end > self.paused_at) else { continue };
            let is_near = end < now + GRACE_MS;
            if !is_near && end > latest_moved {
                self.coverage.insert("a pause leaves a later lot alone");
                continue;
            }
            latest_moved = end + length;
            times.closes_at = Some(latest_moved);
            if self.sale.lots[name].phase == Phase::Waiting {
                times.opens_at = times.opens_at.map(|start| start + length);
            }
            self.coverage.extend(applying(&[
                (end <= now, "a lot's end passes in a pause"),
                (!is_near, "a pause moves a lot to keep the order"),
            ]));
        }
    }
}
