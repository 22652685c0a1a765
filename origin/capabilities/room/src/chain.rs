//! Checks the exact bytes of a log against its chain of hashes, without parsing JSON.
//!
//! A quote inside a JSON text is escaped, so the patterns here match only an entry's own members.

use aws_lc_rs::digest::{Context, SHA256};
use memchr::memmem;

use crate::entry::{Hash, Head};

const HASH: &[u8] = b"\"hash\":\"";
const PREVIOUS: &[u8] = b"\"previous\":\"";
const DIGITS: usize = 64;

/// The hash of a line with its newline, if that is the one which the line states.
pub(crate) fn hash_of(line: &[u8]) -> Option<Hash> {
    let (before, member) = line.split_at(memmem::find(line, HASH)?);
    let (stated, after) = member[HASH.len()..].split_at_checked(DIGITS)?;
    let mut context = Context::new(&SHA256);
    context.update(before);
    context.update(after.strip_prefix(b"\",")?.strip_suffix(b"\n")?);
    let hash = Hash(context.finish().as_ref().try_into().ok()?);
    (stated == digits(hash)).then_some(hash)
}

pub(crate) fn digits(Hash(bytes): Hash) -> [u8; DIGITS] {
    let nibble = |at: usize| (bytes[at / 2] >> (4 - at % 2 * 4)) & 15;
    std::array::from_fn(|at| b"0123456789abcdef"[usize::from(nibble(at))])
}

impl Head {
    /// The end of the log with `line` appended, if that is an intact entry which follows this end.
    pub(crate) fn followed_by(self, line: &[u8]) -> Option<Self> {
        let hash = hash_of(line)?;
        let previous = &line[memmem::find(line, PREVIOUS)? + PREVIOUS.len()..];
        let next = Self { seq: self.seq + 1, hash, bytes: self.bytes + line.len() as u64 };
        previous.starts_with(&digits(self.hash)).then_some(next)
    }

    /// Follows the entries at the start of `bytes` for as long as they can lead to `until`.
    pub(crate) fn follow(mut self, bytes: &[u8], until: Self) -> Self {
        for line in lines(bytes) {
            match self.followed_by(line) {
                Some(next) if next.bytes < until.bytes || next == until => self = next,
                _ => break,
            }
        }
        self
    }
}

/// The complete lines, each with its newline.
pub(crate) fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    memchr::memchr_iter(b'\n', bytes)
        .map(move |end| &bytes[std::mem::replace(&mut start, end + 1)..=end])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn log(subject: &str) -> (Vec<u8>, Head) {
        let mut head = Head::default();
        let bodies = [
            json!({ "kind": "slow-mode", "interval": 1 }),
            json!({ "kind": "bid", "amount": 5, "currency": subject, "id": subject }),
            json!({ "kind": "ban", "banned": true, "subject": subject }),
        ];
        let text: String = bodies.into_iter().map(|body| head.append("a", 7, body)).collect();
        (text.into_bytes(), head)
    }

    #[test]
    fn texts_that_look_like_members_do_not_mislead() {
        let (log, head) = log(&format!("\",\"hash\":\"{0}\",\"previous\":\"{0}\n", "0".repeat(64)));
        assert_eq!(Head::default().follow(&log, head), head);
    }

    #[test]
    fn every_change_of_one_byte_stops_before_its_line() {
        let (log, head) = log("Zoë");
        for (at, bits) in (0..log.len()).flat_map(|at| [1, 0x20, 0x80].map(|bits| (at, bits))) {
            let mut changed = log.clone();
            changed[at] ^= bits;
            let intact = lines(&log[..at]).count() as u64;
            assert_eq!(Head::default().follow(&changed, head).seq, intact, "byte {at}");
        }
    }

    #[test]
    fn another_log_never_reaches_the_head() {
        let ((other, _), (_, head)) = (log("Ann"), log("Bob"));
        assert_eq!(Head::default().follow(&other, head).seq, 2);
    }
}
