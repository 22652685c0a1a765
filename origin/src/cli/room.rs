//! `headwater room`: checks an exported log.

use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use clap::Subcommand;
use headwater_room::verify::{Verified, verify};
use serde_json::{Value, json};

use super::print;

#[derive(Subcommand, Debug)]
pub(super) enum RoomCommand {
    /// Check a log from GET /api/v1/rooms/STREAM/-/log
    Verify {
        /// The log; - for standard input
        file: PathBuf,
        /// A receipt that must be in it: its JSON, a file with that, or its hash
        #[arg(long)]
        receipt: Option<String>,
    },
}

pub(super) fn run(RoomCommand::Verify { file, receipt }: RoomCommand) -> anyhow::Result<()> {
    let receipt = receipt.as_deref().map(read_receipt).transpose()?;
    let log: Box<dyn BufRead> = match file == Path::new("-") {
        true => Box::new(std::io::stdin().lock()),
        false => Box::new(BufReader::new(
            File::open(&file).with_context(|| format!("cannot read {}", file.display()))?,
        )),
    };
    let Verified { entries, hash, receipt, .. } =
        verify(log, receipt.as_ref()).with_context(|| file.display().to_string())?;
    let receipt = receipt.map(|seq| format!("the receipt is entry {seq}\n")).unwrap_or_default();
    print(&format!("the log is intact: {entries} entries, the last with hash {hash}\n{receipt}"))
}

fn read_receipt(given: &str) -> anyhow::Result<Value> {
    let given = given.trim();
    if given.len() == 64 && given.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Ok(json!({ "hash": given.to_ascii_lowercase() }));
    }
    let text = match given.starts_with('{') {
        true => given.to_owned(),
        false => std::fs::read_to_string(given)
            .with_context(|| format!("cannot read the receipt {given}"))?,
    };
    let receipt: Value = serde_json::from_str(text.trim_start_matches('\u{feff}'))
        .context("the receipt is not JSON")?;
    anyhow::ensure!(
        receipt["hash"].is_string(),
        "the receipt has no hash: only what was accepted is in the log"
    );
    Ok(receipt)
}
