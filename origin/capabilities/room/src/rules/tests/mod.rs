//! The rules of a room, driven as the cluster drives them. A sale's own rules have their tests in
//! `headwater-sale`.

mod plain;
mod proof;
mod properties;
mod sales;
mod timed;
mod wrong_time;

use headwater_sale::catalogue::Listing;
use headwater_sale::testing::steps::Step;
use headwater_sale::testing::{BEGIN, bid, listing, members, terms};
use headwater_sale::{Bid, Command, Identity, LotCommand, Sale, Source, Terms};
use serde_json::{Value, json};

use super::{Action, Batch, Note, Operation, Receipt, Rooms, SaleAction, SaleRequest};
use crate::entry::Members;
use crate::secret::Secret;
use crate::verify::Audit;

const ROOM: &str = "sale";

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
        let (request, secret) =
            (SaleRequest::Command(Command::Terms(terms)), Some(Secret::default()));
        let action = SaleAction { clerk: Some("Cleo".into()), request, secret };
        self.perform("", Action::Sale(Box::new(action))).outcome.unwrap();
        self.run(Command::List { lots, updates: false }).unwrap();
    }

    fn commit(&mut self, operations: Vec<Operation>, notes: Vec<Note>) -> Vec<Receipt> {
        let effects = self.rooms.apply_batch(
            self.time,
            &Batch { operations, notes: Some(notes), has_newest_rules: true },
        );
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
            SaleAction::action((!is_bidders).then(|| "Cleo".into()), SaleRequest::Command(command));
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

    fn command_for(&self, step: &Step) -> Command {
        step.command(self.sale(), self.rooms.head(ROOM).seq)
    }

    /// The names of the lots, as the catalogue has them.
    fn order(&self) -> Vec<String> {
        let lots = self.sale().lots_after(None).unwrap();
        lots.map(|lot| lot.view(self.sale().terms()).lot).collect()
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
