//! An entry of a room's log: one line of JSON that contains the hash of the entry before it.
//!
//! The format of a version never changes: every origin must write the same bytes.

use std::collections::BTreeMap;
use std::fmt;

use aws_lc_rs::digest::{SHA256, digest};
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The `v` of all entries but a sale's.
pub const VERSION: u64 = 1;
/// The `v` of a sale's entries, which may have private members.
pub(crate) const SALE_VERSION: u64 = 2;

/// An entry's members. With ASCII names and integers below 2^53, their JSON is that of RFC 8785.
pub(crate) type Members = BTreeMap<String, Value>;

/// A SHA-256. The first entry's `previous` is all zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hash(pub [u8; 32]);

impl Hash {
    pub(crate) fn of(bytes: &[u8]) -> Self {
        Self(digest(&SHA256, bytes).as_ref().try_into().unwrap_or_default())
    }

    /// Reads what `Display` writes.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let byte = |at: usize| u8::from_str_radix(text.get(2 * at..2 * at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..text.len() / 2).map(byte).collect();
        bytes?.try_into().ok().map(Self)
    }

    pub(crate) fn short(self) -> u64 {
        u64::from_be_bytes(self.0.first_chunk().copied().unwrap_or_default())
    }

    /// A key for a list of texts.
    pub(crate) fn key(texts: &[&str]) -> u128 {
        let Self(hash) = Self::of(Value::from(texts).to_string().as_bytes());
        u128::from_be_bytes(hash.first_chunk().copied().unwrap_or_default())
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(str::from_utf8(&crate::chain::digits(*self)).unwrap_or_default())
    }
}

/// The members of a JSON object.
pub(crate) fn members_of(object: Value) -> Members {
    match object {
        Value::Object(members) => members.into_iter().collect(),
        _ => Members::new(),
    }
}

pub(crate) fn canonical(members: &Members) -> String {
    // JSON values always serialize.
    serde_json::to_string(members).unwrap_or_default()
}

/// The end of a room's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The number of entries.
    pub seq: u64,
    /// The last entry's hash.
    pub hash: Hash,
    /// The log's size.
    pub bytes: u64,
}

impl Head {
    /// Chains an entry with the members of `body`, and returns its line.
    pub(crate) fn append(&mut self, room: &str, time: u64, body: Value) -> String {
        self.seq += 1;
        let mut members = members_of(body);
        members.entry("v".to_owned()).or_insert(VERSION.into());
        let common = [
            ("room", room.into()),
            ("seq", self.seq.into()),
            ("time", time.into()),
            ("previous", self.hash.to_string().into()),
        ];
        members.extend(common.map(|(name, value): (&str, Value)| (name.to_owned(), value)));
        self.hash = Hash::of(canonical(&members).as_bytes());
        members.insert("hash".to_owned(), self.hash.to_string().into());
        let line = canonical(&members) + "\n";
        self.bytes += line.len() as u64;
        line
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_fixed() {
        let body =
            serde_json::json!({ "kind": "bid", "subject": "Zoë \"\u{1f}\u{7f}", "amount": 5 });
        let line = Head::default().append("a/b", 7, body);
        let zeros = "0".repeat(64);
        let rest = format!(
            "\"kind\":\"bid\",\"previous\":\"{zeros}\",\"room\":\"a/b\",\"seq\":1,\
             \"subject\":\"Zoë \\\"\\u001f\u{7f}\",\"time\":7,\"v\":1}}"
        );
        let hash = Hash::of(format!("{{\"amount\":5,{rest}").as_bytes());
        assert_eq!(line, format!("{{\"amount\":5,\"hash\":\"{hash}\",{rest}\n"));
    }
}
