//! Checks a log's chain, its receipts and their signatures, and repeats its sale by the rules.

use std::collections::HashMap;
use std::io::BufRead;

use headwater_sale::{Replay, ReplayError};
use serde_json::Value;

use super::{Fault, Verified};
use crate::entry::{Hash, Members, SALE_VERSION, VERSION, canonical};
use crate::secret::is_sealed_in;
use crate::signature::statement_in;

/// What a receipt and its entry must agree on.
const COMPARED: [&str; 5] = ["room", "seq", "id", "lot", "amount"];

/// What to hold against a log.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Audit {
    /// Objects with at least a `hash`. Each must be in the log.
    pub receipts: Vec<Value>,
    /// A JWK set. Each receipt must be signed by one of its keys.
    pub keys: Option<Value>,
    /// Accepts the bidders' log, which has only the hashes of some votes and bans.
    pub allows_withheld: bool,
}

/// What an audit has found in an intact log.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// Its length and its last hash.
    pub chain: Verified,
    /// What it says of each receipt.
    pub receipts: Vec<Receipted>,
    /// Votes and bans of which it has only the hashes.
    pub withheld: u64,
    /// Entries whose `private` it lacks.
    pub sealed: u64,
    /// The number of lots of its sales, if it has any and all that is needed to repeat them.
    pub replayed_lots: Option<usize>,
    pub(crate) replay: Replay,
    /// The number of the sale that the last entry is of, unless that is the first.
    later_sale: Option<u64>,
}

/// A receipt's entry.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Receipted {
    /// Its place in the log.
    pub seq: u64,
    /// For a bid or a maximum of a sale: its kind, lot and amount, in words.
    pub content: Option<String>,
    /// The entry that has retracted it, and that entry's clerk: empty if the bidder has cancelled it.
    pub retracted: Option<(u64, String)>,
}

/// What is wrong with a line.
#[derive(Debug, thiserror::Error)]
enum LineFault {
    #[error("not a JSON object ({0})")]
    NotJson(#[from] serde_json::Error),
    #[error("the entry has no `hash`")]
    NoHash,
    #[error("its `hash` is no SHA-256")]
    MalformedHash,
    #[error("entry {seq} was changed: its content has the hash {hash}, not {stated}")]
    Changed { seq: u64, hash: Hash, stated: Value },
    #[error("the entry has version {0}, and this program reads up to {SALE_VERSION}")]
    UnknownVersion(Value),
    #[error("entry {seq} is missing: found entry {found}")]
    Missing { seq: u64, found: Value },
    #[error("entry {0} does not follow the one before: either was replaced")]
    Unchained(u64),
    #[error("the `private` of entry {0} was changed: it is not what was sealed")]
    PrivateChanged(u64),
    #[error("entry {0} is withheld, which no entry of a sale may be")]
    WithheldInSale(u64),
    #[error("entry {seq} breaks the rules of the sale: {cause}")]
    BreaksRules { seq: u64, cause: ReplayError },
    #[error("the log was cut short: the rules give a further bid for a maximum")]
    CutShort,
}

impl LineFault {
    fn at(self, line: u64) -> Fault {
        Fault::Entry { line, what: self.to_string() }
    }
}

/// An entry without its `hash`, and its `private` apart.
struct Entry {
    members: Members,
    private: Option<Value>,
}

impl Audit {
    /// # Errors
    /// The first fault.
    pub fn run(&self, log: impl BufRead) -> Result<Report, Fault> {
        for (index, receipt) in self.receipts.iter().enumerate() {
            self.check_signature(receipt).map_err(|fault| self.blame(index, fault))?;
        }
        let mut wanted = HashMap::<_, Vec<_>>::new();
        for (index, receipt) in self.receipts.iter().enumerate() {
            wanted.entry(receipt["hash"].as_str().unwrap_or_default()).or_default().push(index);
        }
        let mut report = Report {
            receipts: vec![Receipted::default(); self.receipts.len()],
            ..Report::default()
        };
        let mut last_line = 0;
        for (line, bytes) in (1..).zip(log.split(b'\n')) {
            let bytes = bytes?;
            // Editors add a byte order mark, carriage returns and empty lines.
            let bytes = bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes).trim_ascii();
            if bytes.is_empty() {
                continue;
            }
            let entry = report.take(bytes, self.allows_withheld).map_err(|fault| fault.at(line))?;
            for index in wanted.remove(&*report.chain.hash.to_string()).unwrap_or_default() {
                if let Some(member) = entry.difference_from(&self.receipts[index]) {
                    return Err(self.blame(index, Fault::OtherReceipt { line, member }));
                }
                let (seq, content) = (report.chain.entries, entry.content(&self.receipts[index]));
                let in_sale = report.later_sale.map(|number| format!(" in sale {number}"));
                let content = content.map(|content| content + &in_sale.unwrap_or_default());
                report.receipts[index] = Receipted { seq, content, retracted: None };
            }
            report.note_retraction(&entry.members);
            last_line = line;
        }
        match (report.chain.entries, wanted.values().flatten().min()) {
            (0, _) => return Err(Fault::Empty),
            (entries, Some(index)) => return Err(self.blame(*index, Fault::NoReceipt(entries))),
            _ => {}
        }
        if report.sealed == 0 && !report.replay.is_complete() {
            return Err(LineFault::CutShort.at(last_line));
        }
        report.replayed_lots = report.replay.lots().filter(|_| report.sealed == 0);
        Ok(report)
    }

    /// Names the receipt, if there are several.
    fn blame(&self, index: usize, fault: Fault) -> Fault {
        match self.receipts.len() {
            1 => fault,
            _ => Fault::AmongReceipts { number: index + 1, fault: Box::new(fault) },
        }
    }

    fn check_signature(&self, receipt: &Value) -> Result<(), Fault> {
        let Some(keys) = &self.keys else { return Ok(()) };
        let signature = receipt["signature"].as_str().ok_or(Fault::Unsigned)?;
        let stated = statement_in(signature, keys).ok_or(Fault::WrongSignature)?;
        let is_stated = |name: &str| receipt.get(name).is_none_or(|value| *value == stated[name]);
        ["room", "seq", "hash"]
            .into_iter()
            .all(is_stated)
            .then_some(())
            .ok_or(Fault::WrongSignature)
    }
}

impl Report {
    fn note_retraction(&mut self, entry: &Members) {
        if entry.get("kind").is_none_or(|kind| kind != "retraction") {
            return;
        }
        let bids = entry.get("bids").and_then(Value::as_array).into_iter().flatten();
        let clerk = entry.get("clerk").and_then(Value::as_str).unwrap_or_default();
        for seq in bids.chain(entry.get("maximum")) {
            for receipt in self.receipts.iter_mut().filter(|receipt| *seq == receipt.seq) {
                receipt.retracted = Some((self.chain.entries, clerk.to_owned()));
            }
        }
    }

    /// Takes the next line.
    fn take(&mut self, line: &[u8], allows_withheld: bool) -> Result<Entry, LineFault> {
        let mut members: Members = serde_json::from_slice(line)?;
        let stated = members.remove("hash").ok_or(LineFault::NoHash)?;
        let seq = self.chain.entries + 1;
        let private = members.contains_key("sealed").then(|| members.remove("private")).flatten();
        let is_withheld = allows_withheld && members.keys().eq(["previous", "seq"]);
        let hash = match is_withheld {
            true => stated.as_str().and_then(Hash::parse).ok_or(LineFault::MalformedHash)?,
            false => Hash::of(canonical(&members).as_bytes()),
        };
        let member = |name: &str| members.get(name).unwrap_or(&Value::Null);
        if stated != hash.to_string() {
            return Err(LineFault::Changed { seq, hash, stated });
        }
        if !is_withheld && ![VERSION, SALE_VERSION].iter().any(|known| member("v") == known) {
            return Err(LineFault::UnknownVersion(member("v").clone()));
        }
        if *member("seq") != seq {
            return Err(LineFault::Missing { seq, found: member("seq").clone() });
        }
        if *member("previous") != self.chain.hash.to_string() {
            return Err(LineFault::Unchained(seq));
        }
        if private.as_ref().is_some_and(|private| !is_sealed_in(private, &members)) {
            return Err(LineFault::PrivateChanged(seq));
        }
        // A sale seals its votes and bans, so this could only hide something else.
        if is_withheld && self.replay.sale().is_some() {
            return Err(LineFault::WithheldInSale(seq));
        }
        self.chain.entries = seq;
        self.chain.hash = hash;
        if member("action") == "next" {
            self.later_sale = member("sale").as_u64();
        }
        self.withheld += u64::from(is_withheld);
        self.sealed += u64::from(members.contains_key("sealed") && private.is_none());
        if self.sealed == 0 {
            let replayed = self.replay.take(&members, private.as_ref());
            replayed.map_err(|cause| LineFault::BreaksRules { seq, cause })?;
        }
        Ok(Entry { members, private })
    }
}

impl Entry {
    /// What a sale's entry says, with the help of a receipt that agrees with it.
    fn content(&self, receipt: &Value) -> Option<String> {
        let kind = match self.members.get("action")?.as_str()? {
            "bid" => "bid",
            "max-bid" => "maximum",
            _ => return None,
        };
        let private = self.private.as_ref().unwrap_or(&receipt["private"]);
        let member = |name| self.members.get(name).or_else(|| private.get(name));
        let (amount, lot, paddle) = (member("amount")?, member("lot")?, member("subject")?);
        Some(format!("a {kind} of {amount} minor units on lot {lot} by {paddle}"))
    }

    /// The first member in which a receipt says something else.
    fn difference_from(&self, receipt: &Value) -> Option<&'static str> {
        let disclosed = receipt.get("private").filter(|private| !private.is_null());
        if disclosed.is_some_and(|private| !is_sealed_in(private, &self.members)) {
            return Some("private");
        }
        let private = disclosed.or(self.private.as_ref());
        // Nothing but the place of a vote can be checked in the bidders' log.
        let is_vote = match self.members.get("kind") {
            Some(kind) => {
                kind == "vote" && self.members.contains_key("sealed") && private.is_none()
            }
            None => true,
        };
        // A receipt repeats an id that was sent as a number, and the entry has its text.
        let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        let differs = |name: &&str| {
            let own = self.members.get(*name).or_else(|| private?.get(name));
            let is_hidden = own.is_none() && is_vote && matches!(*name, "room" | "id");
            !is_hidden && receipt.get(name).is_some_and(|given| Some(text(given)) != own.map(text))
        };
        COMPARED.into_iter().find(differs)
    }
}
