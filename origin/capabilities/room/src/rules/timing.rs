//! Opens, extends and closes lots as time passes, and tells the leader when that is next due.
//!
//! A batch is stamped before it is committed, so its time does not show that anybody could bid. While
//! a lot that can be extended nears its end, the leader therefore commits one batch after another,
//! and confirms each in the next. The lot closes once a time after its end is confirmed. If the
//! confirmations break off, it is extended.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use headwater_sale::{Command, LotCommand, Moment, Timer};

use super::effects::Log;
use super::{Effects, Note, Room, Rooms, SaleRoom, set_back};

/// The leader's batches begin this long before an outage would extend a lot. A lot that is created
/// later than that gets as long for their start.
const LEAD_MS: u64 = 2_000;
/// Added to an extension, so that the batches which end an outage share one entry.
const MARGIN_MS: u64 = 1_000;

/// What the leader must do about time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Agenda {
    /// From when it commits batches without a break.
    pub(crate) from: u64,
    /// The next time at which a lot opens or closes.
    pub(crate) due: u64,
}

/// A room's plain lots and those of its sale that open or close by time.
pub(super) fn timers<'a>(
    state: &'a Rooms,
    room: &str,
) -> impl Iterator<Item = (&'a String, Timer)> + use<'a> {
    let plain = state.room(room).into_iter().flat_map(|room| &room.lots);
    let plain = plain.filter_map(|(name, lot)| Some((name, lot.timer()?)));
    let of_sale = state.sale(room).into_iter().flat_map(|room| room.sale.timers());
    plain.chain(of_sale)
}

/// `None` if no lot opens or closes by time.
pub(crate) fn agenda(state: &mut Rooms, now: u64) -> Option<Agenda> {
    prepare_schedule(state);
    let (from, _) = state.schedule.iter().next()?;
    if state.leader_changed {
        return Some(Agenda { from: 0, due: 0 });
    }
    let mut due = u64::MAX;
    for (time, room) in state.schedule.iter() {
        if time > now {
            due = due.min(time);
            break;
        }
        let is_held = held_rooms(state).is_some_and(|held| held.contains(room));
        for (_, timer) in timers(state, room) {
            let stays_open = is_held && timer.is_open && timer.movable_end.is_some();
            if !stays_open {
                due = due.min(timer.due);
            }
        }
    }
    Some(Agenda { from, due })
}

/// The rooms that the leader last reported as blocked.
pub(crate) fn held_rooms(state: &Rooms) -> Option<&BTreeSet<String>> {
    state.extension.as_ref().map(|extension| &extension.clock.held)
}

/// The rooms with a lot that is due, or that an outage would extend.
pub(crate) fn attended(state: &Rooms, now: u64) -> impl Iterator<Item = &String> {
    state.schedule.iter().take_while(move |(from, _)| *from <= now).map(|(_, room)| room)
}

/// Whether the leader's batches watch over a lot at `now`.
fn is_watched(timer: Timer, now: u64) -> bool {
    timer.extendable_from().is_some_and(|from| from <= now + LEAD_MS)
}

/// The end of each lot that the leader's batches watch over, by room and lot.
pub(crate) fn watched_ends(state: &Rooms, now: u64) -> BTreeMap<(String, String), u64> {
    let mut ends = BTreeMap::new();
    for room in attended(state, now) {
        for (name, timer) in timers(state, room) {
            if let Some(end) = timer.movable_end
                && is_watched(timer, now)
            {
                ends.insert((room.clone(), name.clone()), end);
            }
        }
    }
    ends
}

/// Builds the schedule, which no snapshot has.
pub(super) fn prepare_schedule(state: &mut Rooms) {
    if state.schedule.is_built {
        return;
    }
    state.schedule.is_built = true;
    for room in state.timed.clone() {
        reschedule(state, &room);
    }
}

/// Notes when a room next needs attention.
pub(super) fn reschedule(state: &mut Rooms, room: &str) {
    let attention = |(_, timer): (_, Timer)| match timer.extendable_from() {
        Some(from) if state.extension.is_some() => timer.due.min(from.saturating_sub(LEAD_MS)),
        _ => timer.due,
    };
    let time = timers(state, room).map(attention).min();
    state.schedule.set(room, time);
    match time {
        Some(_) => state.timed.insert(room.to_owned()),
        None => state.timed.remove(room),
    };
}

/// For a state from a backup: lots that have ended since stay open without an end. They may have
/// had later bids, so closing them would name a second winner. Returns each with its room.
pub(crate) fn suspend_overdue(
    state: &mut Rooms,
    now: u64,
    effects: &mut Effects,
) -> Vec<(String, String)> {
    let mut suspended = Vec::new();
    if state.has_newest_rules {
        set_back::follow(state, now);
    }
    let time = state.time.max(now);
    for name in state.timed.clone() {
        let Some(room) = state.rooms.get_mut(&name).map(Arc::make_mut) else { continue };
        let mut log = Log { room: &name, head: &mut room.head, time, effects };
        for (lot_name, lot) in &mut room.lots {
            if lot.suspend(now) {
                log.append_entry(lot.entry(lot_name));
                suspended.push((name.clone(), lot_name.clone()));
            }
        }
        if let Some(sale) = state.sales.get_mut(&name).map(Arc::make_mut) {
            for lot in sale.sale.overdue(now) {
                sale.run_due(&Command::Lot(lot.clone(), LotCommand::Suspend), &mut log);
                suspended.push((name.clone(), lot));
            }
        }
        reschedule(state, &name);
    }
    if !suspended.is_empty() {
        state.time = time;
    }
    suspended
}

/// Brings the lots up to the batch's time.
pub(super) fn pass_time(state: &mut Rooms, notes: &[Note], effects: &mut Effects) {
    let time = state.time;
    let follows_election = std::mem::take(&mut state.leader_changed);
    let was_set_back = state.steady_time() > time;
    let outages = match &mut state.extension {
        Some(extension) => extension.clock.take(notes, time, was_set_back),
        None => Default::default(),
    };
    let clock = state.extension.as_ref().map(|extension| &extension.clock);
    let is_due = |(from, _): &(u64, &String)| *from <= time || follows_election;
    let attended: Vec<_> = state.schedule.iter().take_while(is_due).collect();
    for (_, name) in attended.iter().copied() {
        let Some(room) = state.rooms.get_mut(name).map(Arc::make_mut) else { continue };
        let mut moment = Moment { time, confirmed: time, outage_margin: None };
        if let Some(clock) = clock {
            moment.confirmed = clock.confirmed;
        }
        if clock.is_some_and(|clock| clock.holds(name)) {
            moment.confirmed = 0;
        } else if follows_election {
            moment.outage_margin = Some(0);
        } else if outages.concern(name) {
            moment.outage_margin = Some(MARGIN_MS);
        }
        advance(name, room, state.sales.get_mut(name).map(Arc::make_mut), moment, effects);
    }
    let is_watching = attended
        .into_iter()
        .flat_map(|(_, name)| timers(state, name))
        .any(|(_, timer)| is_watched(timer, time));
    if !is_watching && let Some(extension) = &mut state.extension {
        extension.clock.trust_until(time + LEAD_MS);
    }
}

/// Brings one room's lots up to a moment.
fn advance(
    name: &str,
    room: &mut Room,
    sale: Option<&mut SaleRoom>,
    moment: Moment,
    effects: &mut Effects,
) {
    let Moment { time, confirmed, outage_margin } = moment;
    let mut log = Log { room: name, head: &mut room.head, time, effects };
    for (lot_name, lot) in &mut room.lots {
        let is_extended = outage_margin.is_some_and(|margin| lot.extend(time, margin));
        let has_moved_on = lot.advance(time, confirmed);
        if is_extended || has_moved_on {
            log.append_entry(lot.entry(lot_name));
        }
    }
    if let Some(sale) = sale {
        for command in sale.sale.due_commands(moment) {
            sale.run_due(&command, &mut log);
        }
    }
}
