//! A sale in a room, driven as the cluster drives it.

mod bidders;
mod examples;
mod model;
mod proof;
mod properties;
mod series;

use serde_json::{Value, json};

use super::{Band, Bid, Command, Identity, Increments, LotCommand, Sale, Source, Terms};
use crate::catalogue::Listing;
use crate::entry::Members;
use crate::rules::{Action, Batch, Note, Operation, Receipt, Request, Rooms, SaleAction};
use crate::secret::Secret;
use crate::verify::Audit;

pub(crate) const ROOM: &str = "sale";
pub(crate) const BEGIN: u64 = 1_800_000_000_000;

/// Steps of 10, and of 50 from 500.
pub(crate) fn terms() -> Terms {
    let increments = Increments(vec![Band { from: 0, step: 10 }, Band { from: 500, step: 50 }]);
    Terms { currency: "EUR".into(), increments, ..Terms::default() }
}

/// It starts at 100.
pub(crate) fn listing(lot: &str) -> Listing {
    Listing { lot: lot.into(), title: format!("Lot {lot}"), start: Some(100), ..Listing::default() }
}

pub(crate) fn bid(lot: &str, paddle: &str, source: Source, amount: u64) -> Bid {
    let (id, lot, paddle) = ("1".to_owned(), lot.to_owned(), paddle.to_owned());
    let identity = (source == Source::Online).then(Identity::default);
    Bid { id, lot, paddle, amount: Some(amount), source, shown: None, currency: None, identity }
}

fn members(view: &Value, names: &[&str]) -> Value {
    names.iter().map(|name| view[name].clone()).collect()
}

#[derive(Clone)]
struct Saleroom {
    rooms: Rooms,
    /// The time of the next batch.
    time: u64,
    log: String,
    operations: u64,
}

impl Saleroom {
    fn empty() -> Self {
        Self { rooms: Rooms::default(), time: BEGIN, log: String::new(), operations: 0 }
    }

    fn new(terms: Terms, lots: Vec<Listing>) -> Self {
        let mut room = Self::empty();
        room.begin(terms, lots);
        room
    }

    fn begin(&mut self, terms: Terms, lots: Vec<Listing>) {
        let (request, secret) = (Request::Command(Command::Terms(terms)), Some(Secret::default()));
        let action = SaleAction { clerk: Some("Cleo".into()), request, secret };
        self.perform("", Action::Sale(Box::new(action))).outcome.unwrap();
        self.run(Command::List { lots, updates: false }).unwrap();
    }

    fn commit(&mut self, operations: Vec<Operation>, notes: Vec<Note>) -> Vec<Receipt> {
        let effects = self.rooms.apply_batch(self.time, &Batch { operations, notes: Some(notes) });
        self.log.extend(effects.lines.into_iter().map(|(_, line)| line.text));
        effects.applied.receipts
    }

    fn perform(&mut self, subject: &str, action: Action) -> Receipt {
        self.operations += 1;
        let (room, subject, id) = (ROOM.into(), subject.into(), self.operations.to_string());
        self.commit(vec![Operation { room, subject, id, action }], Vec::new()).remove(0)
    }

    /// Returns the `seq` of the command's entry, or the refusal's reason.
    fn run(&mut self, command: Command) -> Result<u64, &'static str> {
        let is_bidders = matches!(
            &command,
            Command::Bid(Bid { identity: Some(_), .. }) | Command::Register { .. }
        );
        let action =
            SaleAction::action((!is_bidders).then(|| "Cleo".into()), Request::Command(command));
        self.perform("", action).outcome.map(|(seq, _)| seq).map_err(|refusal| refusal.reason())
    }

    fn on_lot(&mut self, lot: &str, command: LotCommand) -> Result<u64, &'static str> {
        self.run(Command::Lot(lot.into(), command))
    }

    fn bid(
        &mut self,
        lot: &str,
        paddle: &str,
        source: Source,
        amount: u64,
    ) -> Result<u64, &'static str> {
        self.run(Command::Bid(bid(lot, paddle, source, amount)))
    }

    fn sale(&self) -> &Sale {
        &self.rooms.sale(ROOM).unwrap().sale
    }

    /// As a clerk sees it.
    fn lot(&self, name: &str) -> Value {
        json!(self.sale().view_for_clerk(self.sale().lot(name).unwrap()))
    }

    /// The log's entries, each with its `private`.
    fn entries(&self) -> Vec<Members> {
        let secret = self.rooms.sale(ROOM).unwrap().secret;
        let read = |line| {
            let mut entry: Members = serde_json::from_str(line).unwrap();
            let encrypted = entry.get("encrypted").and_then(Value::as_str);
            let private = encrypted.and_then(|text| secret.unseal(entry["seq"].as_u64()?, text));
            entry.extend(private.map(|private| ("private".to_owned(), private)));
            entry
        };
        self.log.lines().map(read).collect()
    }

    fn hammer(&mut self, lot: &str) -> Result<u64, &'static str> {
        self.on_lot(lot, LotCommand::Close { seen: self.lot(lot)["bid"].as_u64(), buyer: None })
    }

    /// The number of lots that `room verify` replays, to the room's own state.
    fn replayed(&self) -> Option<usize> {
        let report = Audit::default().run(self.private_log().as_bytes()).unwrap();
        assert_eq!(report.replay.sale(), Some(self.sale()));
        report.replayed_lots
    }

    fn private_log(&self) -> String {
        self.entries().iter().map(|entry| format!("{}\n", json!(entry))).collect()
    }
}
