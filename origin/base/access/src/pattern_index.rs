//! Finds the few patterns, among thousands, that may match a stream's name.

use headwater_media::StreamName;

/// FNV-1a, which gives the hash of every prefix of a name in one pass.
const HASH_START: u64 = 0xcbf2_9ce4_8422_2325;

fn hash_on(hash: u64, byte: u8) -> u64 {
    (hash ^ u64::from(byte)).wrapping_mul(0x100_0000_01b3)
}

/// Positions in a list, sorted by the hash of a pattern's text before its first wildcard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PatternIndex {
    exact: Vec<(u64, usize)>,
    prefixes: Vec<(u64, usize)>,
}

impl PatternIndex {
    /// From patterns or names, each with the position of what has it.
    pub fn new<'a>(patterns: impl Iterator<Item = (usize, &'a str)>) -> Self {
        let mut index = Self::default();
        for (position, pattern) in patterns {
            let (list, text) = match pattern.split_once('*') {
                Some((prefix, _)) => (&mut index.prefixes, prefix),
                None => (&mut index.exact, pattern),
            };
            list.push((text.bytes().fold(HASH_START, hash_on), position));
        }
        index.exact.sort_unstable();
        index.prefixes.sort_unstable();
        index
    }

    /// The positions that match, and some that do not, in any order and perhaps twice.
    pub fn candidates(&self, name: &StreamName) -> impl Iterator<Item = usize> {
        let bytes = name.as_str().bytes();
        let whole = bytes.clone().fold(HASH_START, hash_on);
        let prefixes = bytes.scan(HASH_START, |hash, byte| {
            *hash = hash_on(*hash, byte);
            Some(*hash)
        });
        let by_prefix = prefixes.chain([HASH_START]).flat_map(|hash| at(&self.prefixes, hash));
        at(&self.exact, whole).chain(by_prefix)
    }
}

fn at(sorted: &[(u64, usize)], hash: u64) -> impl Iterator<Item = usize> {
    let from = sorted.iter().skip(sorted.partition_point(|(other, _)| *other < hash));
    from.take_while(move |(other, _)| *other == hash).map(|(_, position)| *position)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StreamGlob;

    #[test]
    fn it_finds_every_match_and_few_others() {
        let mut patterns = Vec::from(["**", "*/7", "cam/7*", "c*m/**", "cam"].map(String::from));
        patterns.extend((0..5_000).flat_map(|n| [format!("cam/{n}"), format!("shop-{n}/*")]));
        let index = PatternIndex::new(patterns.iter().map(String::as_str).enumerate());
        for name in ["cam", "cam/7", "cam/4999", "shop-12/door", "other"] {
            let name = StreamName::parse(name).unwrap();
            let found: Vec<_> = index.candidates(&name).collect();
            assert!(found.len() <= 5, "{name}: {found:?}");
            for (position, pattern) in patterns.iter().enumerate() {
                let matches = StreamGlob::parse(pattern).unwrap().matches(&name);
                assert!(!matches || found.contains(&position), "{name}: {pattern}");
            }
        }
    }
}
