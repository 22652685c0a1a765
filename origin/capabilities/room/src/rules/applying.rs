//! Applies one committed batch: its notes, then the passing of time, then its operations in order.

use std::collections::BTreeSet;
use std::sync::Arc;

use headwater_sale::{Command, Draft};

use super::effects::{Log, Written};
use super::engine::{self, Engine};
use super::extension::Extension;
use super::schedule::Schedule;
use super::{
    Action, Batch, Effects, INTEGER_MAX, Note, Operation, Receipt, Refusal, Rooms, SaleAction,
    SaleRefusal, SaleRequest, SaleRoom, set_back, timing,
};
use crate::entry::Hash;

const ROOMS_MAX: usize = 100_000;

type Decision = Result<Written, Refusal>;

/// A batch that is being applied.
pub(super) struct Applying<'a> {
    state: &'a mut Rooms,
    effects: Effects,
}

impl Applying<'_> {
    /// `time` is the leader's stamp.
    pub(super) fn batch(state: &mut Rooms, time: u64, batch: &Batch) -> Effects {
        if batch.has_newest_rules {
            set_back::follow(state, time);
        }
        state.time = state.time.max(time.min(INTEGER_MAX));
        if batch.notes.is_some() && state.extension.is_none() {
            state.extension = Some(Extension::default());
            state.schedule = Schedule::default();
        }
        state.has_newest_rules |= batch.has_newest_rules;
        timing::prepare_schedule(state);
        let effects = Effects {
            has_older_format: state.extension.is_none(),
            has_newest_rules: state.has_newest_rules,
            ..Effects::default()
        };
        let mut applying = Applying { state, effects };
        let notes = batch.notes.as_deref().unwrap_or_default();
        for note in notes {
            applying.take_note(note);
        }
        timing::pass_time(applying.state, notes, &mut applying.effects);
        for operation in &batch.operations {
            let receipt = applying.receipt_for(operation);
            applying.effects.applied.receipts.push(receipt);
        }
        applying.finish()
    }

    /// Takes the notes that are not about time.
    fn take_note(&mut self, note: &Note) {
        let Some(Extension { receivers, .. }) = &mut self.state.extension else { return };
        match note {
            Note::Receivers { origin, ids, members } => receivers.register(*origin, ids, members),
            Note::Reported { receiver, room, until } => receivers.advance(receiver, room, *until),
            Note::Delete { room, head } => {
                if self.state.room(room).is_some_and(|known| known.head == *head) {
                    self.state.delete(room);
                    self.effects.deleted.push(room.clone());
                }
            }
            Note::Counting { room, poll, next } => self.state.counted.begin_term(room, poll, *next),
            Note::Confirmed { .. } | Note::Interrupted | Note::Blocked(_) => {}
        }
    }

    fn finish(self) -> Effects {
        let Self { state, effects } = self;
        let changed: BTreeSet<_> = effects.lines.iter().map(|(_, line)| &line.room).collect();
        for room in changed {
            timing::reschedule(state, room);
            state.catalogue_sizes.update(room, state.sales.get(room).map(Arc::as_ref));
        }
        if let Some(Extension { receivers, .. }) = &mut state.extension {
            for (room, closing) in &effects.closings {
                receivers.add(room, *closing);
            }
        }
        effects
    }

    /// Decides an operation. A repeat gets the receipt of the first time.
    fn receipt_for(&mut self, operation: &Operation) -> Receipt {
        let Operation { room, subject, id, action } = operation;
        let time = self.state.time;
        let key = Hash::key(&[room, subject, id]);
        let asked = action.fingerprint();
        let deleted_at = self.state.deleted_at(room).unwrap_or(0);
        let given_at = |receipt: &Receipt| self.state.set_back.steady_at_receipt(key, receipt.time);
        match self.state.receipts.get(key).filter(|(_, receipt)| given_at(receipt) >= deleted_at) {
            Some((first, receipt)) if *first == asked => return receipt.clone(),
            Some(_) => return Receipt { time, outcome: Err(Refusal::IdReused), bid: None },
            None => {}
        }
        let decision = self.decide(operation);
        let outcome = decision.map(|written| (written.seq, written.hash));
        let bid = bid_in(action, decision.ok().and_then(|written| written.amount));
        let receipt = Receipt { time, outcome, bid };
        // The operator's repeat must reach the host that counts now.
        if matches!(action, Action::PollResult { .. }) && outcome.is_err() {
            return receipt;
        }
        let keeps_recent = self.state.has_newest_rules;
        for displaced in self.state.receipts.insert(key, (asked, receipt.clone()), keeps_recent) {
            self.state.set_back.forget_receipt(displaced);
        }
        receipt
    }

    fn decide(&mut self, operation: &Operation) -> Decision {
        match engine::choose(self.state, operation)? {
            Engine::Room(operation) => self.decide_in_room(&operation),
            Engine::Sale(action) => self.decide_sale_action(&operation.room, action),
            Engine::SaleFromPlain(command) => self.run_command(&operation.room, &command, None),
        }
    }

    /// The operator's first action makes the room.
    fn decide_in_room(&mut self, operation: &Operation) -> Decision {
        let is_new = self.state.room(&operation.room).is_none();
        match operation.action {
            Action::Bid { .. } | Action::Vote { .. } if is_new => return Err(Refusal::NotOpen),
            Action::CloseLot { .. } | Action::ClosePoll { .. } | Action::PollResult { .. }
                if is_new =>
            {
                return Err(Refusal::NotFound);
            }
            _ => self.check_slot_for(&operation.room)?,
        }
        let decision = self.perform(operation);
        // Before notes, a refusal left an empty room behind.
        if is_new && decision.is_err() && self.state.extension.is_some() {
            self.state.rooms.remove(&operation.room);
        }
        decision
    }

    fn check_slot_for(&self, room: &str) -> Result<(), Refusal> {
        let rooms = &self.state.rooms;
        let has_slot = rooms.len() < ROOMS_MAX || rooms.contains_key(room);
        if has_slot { Ok(()) } else { Err(Refusal::Full) }
    }

    fn perform(&mut self, operation: &Operation) -> Decision {
        let Rooms { rooms, sales, extension, counted, time, .. } = self.state;
        let name = &operation.room;
        let room = Arc::make_mut(rooms.entry(name.clone()).or_default());
        let seq = room.head.seq + 1;
        let mut entry = match extension {
            _ if counted.concerns(operation) => counted.perform(room, operation, *time)?,
            Some(extension) => extension.perform(room, operation, *time)?,
            None => room.perform(operation, *time)?,
        };
        let members = if let Some(sale) = sales.get(name)
            && let Some(personal) = entry.take_personal()
        {
            let public = self.effects.members_of(entry);
            sale.seal(Draft { public, private: Some(personal) }, seq)
        } else {
            self.effects.members_of(entry)
        };
        let effects = &mut self.effects;
        Ok(Log { room: name, head: &mut room.head, time: *time, effects }.append(members))
    }

    fn decide_sale_action(&mut self, name: &str, action: &SaleAction) -> Decision {
        if let Some(secret) = action.secret
            && self.state.sale(name).is_none()
        {
            self.check_slot_for(name)?;
            self.state.rooms.entry(name.to_owned()).or_default();
            self.state.sales.insert(name.to_owned(), Arc::new(SaleRoom::new(secret)));
        }
        let time = self.state.time;
        let clerk = action.clerk.as_deref();
        let sale = self.state.sales.get_mut(name).ok_or(SaleRefusal::NoSale)?;
        let uploads = &mut Arc::make_mut(sale).uploads;
        uploads.drop_expired(time);
        match &action.request {
            SaleRequest::Command(command) => self.run_command(name, command, clerk),
            SaleRequest::Upload { upload, offset, lots } => {
                uploads.add(upload, *offset, lots, time)?;
                Ok(Written::at(self.state.head(name)))
            }
            SaleRequest::ListUpload { upload, count, updates, .. } => {
                let lots = uploads.take(upload, *count)?;
                self.run_command(name, &Command::List { lots, updates: *updates }, clerk)
            }
            // Decoding unpacks it.
            SaleRequest::Named(_) => Err(SaleRefusal::UploadLost.into()),
        }
    }

    /// Checks what only the room knows, its plain lots and its bans, and then asks the sale.
    fn run_command(&mut self, name: &str, command: &Command, clerk: Option<&str>) -> Decision {
        if let Command::List { lots, .. } = command
            && let Some(index) =
                lots.iter().position(|new| self.state.has_plain_lot(name, &new.lot))
        {
            return Err(SaleRefusal::LotExists { index: index as u32 }.into());
        }
        let room = Arc::make_mut(self.state.rooms.get_mut(name).ok_or(SaleRefusal::NoSale)?);
        let sale = Arc::make_mut(self.state.sales.get_mut(name).ok_or(SaleRefusal::NoSale)?);
        if sale.is_banned(command, clerk.is_some(), &room.bans) {
            return Err(Refusal::Banned);
        }
        let effects = &mut self.effects;
        let mut log = Log { room: name, head: &mut room.head, time: self.state.time, effects };
        sale.run(command, clerk, &mut log)
    }
}

/// The lot and the amount for a bid's receipt. `counted` is the amount with which a sale counts it.
fn bid_in(action: &Action, counted: Option<u64>) -> Option<(String, u64)> {
    if let Action::Bid { lot, amount, .. } = action {
        return Some((lot.clone(), *amount));
    }
    let bid = action.sale_bid()?;
    Some((bid.lot.clone(), counted.or(bid.amount)?))
}
