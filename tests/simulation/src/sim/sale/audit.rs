//! What was promised during the day, held against the disks at its end.

use std::collections::BTreeSet;
use std::ops::Range;

use headwater_room::file_of;
use headwater_room::rules::{Action, LotTerms, Operation, Rooms};
use headwater_room::verify::verify;
use serde_json::Value;

use super::people::{BID_ROOMS, TIMED_ROOM};
use super::{Saleroom, Tally};
use headwater_cluster::id::NodeId;

/// Messages that were under way when an outage began still arrive.
const IN_FLIGHT_MS: u64 = 100;
/// A shorter outage may pass for a slow commit.
const OUTAGE_MIN_MS: u64 = 1_200;

#[derive(Default)]
pub(super) struct Books {
    /// The room and the hash of each accepted bid.
    pub(super) receipts: Vec<(&'static str, String)>,
    /// The hashes of the closings that the receiver has.
    pub(super) closings: BTreeSet<String>,
    pub(super) is_receiver_down: bool,
    /// When no majority was running.
    pub(super) outages: Vec<Range<u64>>,
    /// The origin on whose disk an earlier cluster has left a log.
    heir: Option<NodeId>,
    pub(super) operator_waits_for: &'static str,
    pub(super) tally: Tally,
}

impl Books {
    /// Returns whether the receiver answers.
    pub(super) fn receive(&mut self, entry: &str) -> bool {
        if !self.is_receiver_down {
            self.closings.insert(hash_of(&serde_json::from_str(entry).unwrap()));
        }
        !self.is_receiver_down
    }
}

fn hash_of(entry: &Value) -> String {
    entry["hash"].as_str().unwrap_or_default().to_owned()
}

fn earlier_log() -> Vec<u8> {
    let put = |lot: u64| Operation {
        room: BID_ROOMS[0].into(),
        subject: String::new(),
        id: lot.to_string(),
        action: Action::PutLot { lot: lot.to_string(), terms: LotTerms::default() },
    };
    let (_, lines) = Rooms::default().apply(1, &[put(1), put(2), put(3)]);
    lines.into_iter().flat_map(|line| line.text.into_bytes()).collect()
}

pub(super) fn is_earlier(log: &[u8]) -> bool {
    log == earlier_log()
}

pub(super) fn is_intact(log: &[u8]) -> bool {
    verify(log, None).is_ok()
}

impl Saleroom {
    pub(super) fn leave_earlier_log(&self, id: NodeId) {
        self.origins.lock()[&id].files.edit(&file_of(BID_ROOMS[0]), |log| *log = earlier_log());
        self.books.lock().heir = Some(id);
    }
}

/// Whether every origin runs, is ready, reports no fault and has no damage. Any one may then be lost.
pub(super) fn is_all_well(sale: &Saleroom) -> bool {
    let is_well = |id| {
        let files = sale.origins.lock()[&id].files.clone();
        sale.is_ready(id)
            && sale.hub(id).is_some_and(|hub| hub.faults().is_empty())
            && BID_ROOMS.iter().all(|room| is_intact(&files.durable(&file_of(room))))
    };
    sale.ids().into_iter().all(is_well)
}

pub(super) fn check(sale: &Saleroom) -> Result<(), String> {
    let (origins, books) = (sale.origins.lock(), sale.books.lock());
    let copies_of =
        |room| origins.iter().map(move |(id, it)| (*id, it.files.durable(&file_of(room))));
    for room in [BID_ROOMS[0], BID_ROOMS[1], TIMED_ROOM] {
        let (_, log) = copies_of(room).max_by_key(|(_, log)| (is_intact(log), log.len())).unwrap();
        let lines = log.split(|byte| *byte == b'\n');
        let entries: Vec<Value> =
            lines.filter_map(|line| serde_json::from_slice(line).ok()).collect();
        check_receipts(room, &entries, &books)?;
        check_lots(&entries, &books)?;
        for (id, copy) in copies_of(room) {
            if copy != log || !log.is_empty() && !is_intact(&copy) {
                return Err(format!("the log of {room} is damaged or short at origin {id}"));
            }
        }
    }
    let heir = books.heir.and_then(|id| origins.get(&id));
    if heir.is_some_and(|heir| !heir.files.files().values().any(|log| is_earlier(log))) {
        return Err("the earlier log was overwritten".into());
    }
    drop((origins, books));
    match sale.ids().into_iter().find_map(|id| sale.hub(id)?.faults().pop()) {
        Some((id, fault)) => Err(format!("origin {id} still has a fault: {fault}")),
        None => Ok(()),
    }
}

fn check_receipts(room: &str, entries: &[Value], books: &Books) -> Result<(), String> {
    let bids: Vec<_> = entries.iter().filter(|entry| entry["kind"] == "bid").map(hash_of).collect();
    let receipts: Vec<_> = books.receipts.iter().filter(|(of, _)| *of == room).collect();
    if let Some((_, hash)) = receipts.iter().find(|(_, hash)| !bids.contains(hash)) {
        return Err(format!("no origin has the acknowledged bid {hash} of {room} in its log"));
    }
    match bids.len() == receipts.len() {
        true => Ok(()),
        false => Err(format!("{room} has {} bids for {} receipts", bids.len(), receipts.len())),
    }
}

fn check_lots(entries: &[Value], books: &Books) -> Result<(), String> {
    let closings = || entries.iter().filter(|entry| entry["state"] == "closed");
    for closing in closings() {
        let end = closing["closes_at"].as_u64().unwrap();
        let mut outages = books.outages.iter().filter(|it| it.end - it.start >= OUTAGE_MIN_MS);
        if let Some(outage) = outages.find(|it| (it.start + IN_FLIGHT_MS..it.end).contains(&end)) {
            return Err(format!("a lot closed while nobody could bid, in {outage:?}: {closing}"));
        }
    }
    if let Some(closing) = closings().find(|entry| !books.closings.contains(&hash_of(entry))) {
        return Err(format!("the closing of lot {} never reached its receiver", closing["lot"]));
    }
    let mut timed =
        entries.iter().filter(|entry| entry["kind"] == "lot" && entry["closes_at"].is_u64());
    match timed.find(|entry| closings().all(|closing| closing["lot"] != entry["lot"])) {
        Some(entry) => Err(format!("lot {} never closes", entry["lot"])),
        None => Ok(()),
    }
}
