//! `headwater room`: checks an exported log.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, ensure};
use clap::Subcommand;
use headwater_room::verify::{Audit, Receipted, Report, Verified};
use serde_json::{Value, json};

use super::print;

#[derive(Subcommand, Debug)]
pub(super) enum RoomCommand {
    /// Check a room's log; with its private members, also repeat its sale by the rules
    Verify {
        /// The log; - for standard input
        file: PathBuf,
        /// A receipt that must be in it: its JSON, its hash, or a file with one or a list of them
        #[arg(long)]
        receipt: Vec<String>,
        /// The keys from GET /rooms/-/keys, as JSON or a file; each receipt must be signed by one
        #[arg(long)]
        keys: Option<String>,
    },
}

pub(super) fn run(RoomCommand::Verify { file, receipt, keys }: RoomCommand) -> anyhow::Result<()> {
    let mut audit = Audit::default();
    audit.allows_withheld = true;
    for given in &receipt {
        audit.receipts.extend(read_receipts(given.trim())?);
    }
    audit.keys = keys.as_deref().map(read_keys).transpose()?;
    let log: Box<dyn BufRead> = match file == Path::new("-") {
        true => Box::new(std::io::stdin().lock()),
        false => Box::new(BufReader::new(
            File::open(&file).with_context(|| format!("cannot read {}", file.display()))?,
        )),
    };
    let report = audit.run(log).with_context(|| file.display().to_string())?;
    print(&(describe(&audit, &report).join("\n") + "\n"))
}

fn describe(audit: &Audit, report: &Report) -> Vec<String> {
    let Report { chain: Verified { entries, hash, .. }, withheld, sealed, .. } = report;
    let mut lines =
        vec![format!("the log is intact: {entries} entries, the last with hash {hash}")];
    let signed = if audit.keys.is_some() { ", and its signature is right" } else { "" };
    for Receipted { seq, content, retracted, .. } in &report.receipts {
        lines.push(format!("the receipt is entry {seq}{signed}"));
        lines.extend(content.iter().map(|content| format!("  it is {content}")));
        let retraction = |(seq, clerk): &(u64, String)| match clerk.as_str() {
            "" => format!("  its bidder has cancelled it, in entry {seq}"),
            clerk => format!("  the clerk {clerk:?} has retracted it, in entry {seq}"),
        };
        lines.extend(retracted.iter().map(retraction));
    }
    if *withheld > 0 {
        lines.push(format!("{withheld} entries are withheld, as votes and bans are from bidders"));
    }
    if let Some(lots) = report.replayed_lots {
        lines.push(format!("the sale follows the rules: {lots} lots were replayed"));
    } else if *sealed > 0 {
        lines.push(format!(
            "{sealed} entries are sealed, so the rules were not replayed: that needs log?private=1"
        ));
    }
    lines
}

/// JSON, or the name of a file with it.
fn read_json(given: &str, what: &str) -> anyhow::Result<Value> {
    let text = match given.starts_with(['{', '[']) {
        true => given.to_owned(),
        false => std::fs::read_to_string(given)
            .with_context(|| format!("cannot read the {what} {given}"))?,
    };
    serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .with_context(|| format!("the {what} is not JSON"))
}

fn read_keys(given: &str) -> anyhow::Result<Value> {
    let keys = read_json(given.trim(), "key set")?;
    ensure!(keys["keys"].is_array(), "the key set has no `keys`: get it from /rooms/-/keys");
    Ok(keys)
}

fn read_receipts(given: &str) -> anyhow::Result<Vec<Value>> {
    if given.len() == 64 && given.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(vec![json!({ "hash": given.to_ascii_lowercase() })]);
    }
    let receipts = match read_json(given, "receipt")? {
        Value::Array(receipts) => receipts,
        receipt => vec![receipt],
    };
    ensure!(!receipts.is_empty(), "the list of receipts is empty");
    ensure!(
        receipts.iter().all(|receipt| receipt["hash"].is_string()),
        "the receipt has no hash: only what was accepted is in the log"
    );
    Ok(receipts)
}
