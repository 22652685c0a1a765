//! A sale by itself, driven as a room drives it.

mod bidders;
mod examples;
mod model;
mod promises;
mod properties;
mod replays;
mod sale_day;
mod series;
mod timed_properties;

use serde_json::{Value, json};

use crate::catalogue::Listing;
use crate::testing::steps::Step;
use crate::testing::{BEGIN, bid, listing, members, terms};
use crate::{
    Bid, Command, Identity, Journal, LotCommand, Replay, ReplayError, Sale, Source, Terms,
};

struct Saleroom {
    sale: Sale,
    /// Each with its `private`.
    entries: Vec<Value>,
    time: u64,
    has_newest_rules: bool,
}

impl Saleroom {
    /// By the first rules.
    fn new(terms: Terms, lots: Vec<Listing>) -> Self {
        Self::with(false, terms, lots)
    }

    fn newest(terms: Terms, lots: Vec<Listing>) -> Self {
        Self::with(true, terms, lots)
    }

    fn with(has_newest_rules: bool, terms: Terms, lots: Vec<Listing>) -> Self {
        let mut room =
            Self { sale: Sale::default(), entries: Vec::new(), time: BEGIN, has_newest_rules };
        room.run(Command::Terms(terms)).unwrap();
        room.run(Command::List { lots, updates: false }).unwrap();
        room
    }

    fn last_seq(&self) -> u64 {
        self.entries.len() as u64
    }

    /// Returns the `seq` of the command's entry, or the refusal's reason.
    fn run(&mut self, command: Command) -> Result<u64, &'static str> {
        use LotCommand::{End, Extend, Start};
        let has_no_clerk = matches!(
            &command,
            Command::Bid(Bid { identity: Some(_), .. })
                | Command::Register { .. }
                | Command::CancelMaximum(_)
                | Command::Lot(_, Start | End | Extend(_))
        );
        let journal = Journal::new(self.last_seq(), self.time, (!has_no_clerk).then_some("Cleo"));
        let mut journal = journal.with_newest_rules(self.has_newest_rules);
        let accepted = self.sale.apply(&command, &mut journal);
        for draft in journal.drafts {
            let mut entry = draft.public;
            entry["seq"] = json!(self.last_seq() + 1);
            entry["time"] = json!(self.time);
            if let Some(private) = draft.private {
                entry["private"] = private;
            }
            self.entries.push(entry);
        }
        accepted.map(|accepted| accepted.seq).map_err(|refusal| refusal.reason())
    }

    fn command_for(&self, step: &Step) -> Command {
        step.command(&self.sale, self.last_seq())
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

    fn hammer(&mut self, lot: &str) -> Result<u64, &'static str> {
        self.on_lot(lot, LotCommand::Close { seen: self.lot(lot)["bid"].as_u64(), buyer: None })
    }

    /// As a clerk sees it.
    fn lot(&self, name: &str) -> Value {
        json!(self.sale.view_for_clerk(self.sale.lot(name).unwrap()))
    }

    /// The entries without their private members, one on a line.
    fn public_log(&self) -> String {
        let public = |entry: &Value| {
            let mut members = entry.as_object().unwrap().clone();
            members.remove("private");
            format!("{}\n", json!(members))
        };
        self.entries.iter().map(public).collect()
    }

    /// The number of lots that a replay finds, on its way to this very state.
    fn replayed(&self) -> Option<usize> {
        let replay = replayed(Replay::default(), &self.entries).unwrap();
        assert!(replay.is_complete());
        assert_eq!(replay.sale(), Some(&self.sale));
        replay.lots()
    }
}

fn replayed(mut replay: Replay, entries: &[Value]) -> Result<Replay, ReplayError> {
    for entry in entries {
        replay.take_line(entry.to_string().as_bytes())?;
    }
    Ok(replay)
}
