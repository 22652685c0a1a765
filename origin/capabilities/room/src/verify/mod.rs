//! Checks an exported log.

mod audit;

use std::io::BufRead;

use serde_json::Value;

pub use self::audit::{Audit, Receipted, Report};
use crate::entry::Hash;

/// What is wrong with a log.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// An entry is wrong.
    #[error("line {line}: {what}")]
    Entry {
        /// From 1.
        line: u64,
        /// What is wrong with it.
        what: String,
    },
    /// There is no entry.
    #[error("the log is empty")]
    Empty,
    /// The chain is intact, but no entry has the receipt's hash.
    #[error(
        "the receipt is not among the {0} entries: the log was cut short or written anew, or is another room's"
    )]
    NoReceipt(u64),
    /// An entry has the receipt's hash, but says something else.
    #[error("line {line}: the receipt's `{member}` differs from its entry's")]
    OtherReceipt {
        /// The entry's line.
        line: u64,
        /// The member that differs.
        member: &'static str,
    },
    /// The log cannot be read.
    #[error(transparent)]
    Read(#[from] std::io::Error),
    /// There are keys, and a receipt has no signature.
    #[error("the receipt has no `signature`")]
    Unsigned,
    /// A receipt's signature is not by one of the keys, or is for another entry.
    #[error(
        "the receipt's signature is wrong: it was changed, or these are another cluster's keys"
    )]
    WrongSignature,
    /// One of several receipts has a fault.
    #[error("receipt {number} of the list: {fault}")]
    AmongReceipts {
        /// From 1.
        number: usize,
        /// What is wrong with it.
        fault: Box<Fault>,
    },
}

/// An intact log.
#[derive(Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Verified {
    /// The number of entries.
    pub entries: u64,
    /// The last entry's hash.
    pub hash: Hash,
    /// The `seq` of the receipt's entry.
    pub receipt: Option<u64>,
}

/// Checks the chain of hashes, and that `receipt`, an object with at least a `hash`, is in it.
///
/// # Errors
/// The first fault.
pub fn verify(log: impl BufRead, receipt: Option<&Value>) -> Result<Verified, Fault> {
    let audit = Audit { receipts: receipt.into_iter().cloned().collect(), ..Audit::default() };
    let Report { chain, receipts, .. } = audit.run(log)?;
    Ok(Verified { receipt: receipts.first().map(|receipt| receipt.seq), ..chain })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::entry::Head;

    fn log() -> Vec<String> {
        let mut head = Head::default();
        (1..=3)
            .map(|n| {
                head.append("a", n, json!({ "kind": "bid", "amount": n * 10, "subject": "Zoë" }))
            })
            .collect()
    }

    #[test]
    fn every_change_of_one_byte_is_found_with_its_line() {
        let log = log().concat().into_bytes();
        for (at, flipped) in
            (0..log.len() - 1).flat_map(|at| [1, 0x20, 0x80].map(|bits| (at, bits)))
        {
            let mut changed = log.clone();
            changed[at] ^= flipped;
            let expected = 1 + log[..at].iter().filter(|byte| **byte == b'\n').count() as u64;
            let fault = verify(&changed[..], None).unwrap_err();
            assert!(
                matches!(fault, Fault::Entry { line, .. } if line == expected),
                "byte {at}: {fault}"
            );
        }
    }

    #[test]
    fn missing_and_reordered_entries_are_found_and_a_short_log_by_its_receipt() {
        let log = log();
        let check = |order: &[usize], receipt: Option<&Value>| {
            let text: String = order.iter().map(|at| log[*at].as_str()).collect();
            verify(text.as_bytes(), receipt).map(|it| it.receipt).map_err(|fault| fault.to_string())
        };
        let mut receipt: Value = serde_json::from_str(&log[2]).unwrap();
        assert_eq!(check(&[0, 1, 2], Some(&receipt)), Ok(Some(3)));
        assert!(check(&[0, 2], None).unwrap_err().starts_with("line 2: entry 2 is missing"));
        assert!(check(&[1, 0, 2], None).unwrap_err().starts_with("line 1"));
        assert!(check(&[0, 1], Some(&receipt)).unwrap_err().contains("cut short"));
        assert_eq!(check(&[], None).unwrap_err(), "the log is empty");
        receipt["amount"] = json!(31);
        assert!(check(&[0, 1, 2], Some(&receipt)).unwrap_err().contains("`amount`"));
    }

    #[test]
    fn a_log_that_an_editor_saved_is_intact() {
        let saved = format!("\u{feff}{}\r\n", log().concat().replace('\n', "\r\n"));
        assert_eq!(verify(saved.as_bytes(), None).unwrap().entries, 3);
    }
}
