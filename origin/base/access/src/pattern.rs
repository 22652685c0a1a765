//! Glob patterns for stream names.

use std::fmt;

use headwater_media::StreamName;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};

/// Maximum pattern length, well above the longest stream name.
const BYTES_MAX: usize = 1_024;

/// A glob for stream names: `*` matches any characters except `/`, `**` any at all. The whole name
/// must match: `auction/*` matches `auction/lot-7`, `auction/**` also `auction/a/b`.
#[derive(Clone, PartialEq, Eq, Hash, Serialize)]
pub struct StreamGlob(String);

/// An invalid pattern would match nothing, so its rule would be lost.
impl<'de> Deserialize<'de> for StreamGlob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(&text).ok_or_else(|| D::Error::custom("invalid pattern for stream names"))
    }
}

impl StreamGlob {
    /// Parses a pattern; `None` if it is invalid.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let allowed = |c: char| c.is_ascii_alphanumeric() || "._~-/*".contains(c);
        let valid = (1..=BYTES_MAX).contains(&text.len()) && text.chars().all(allowed);
        let segments = !text.split('/').any(str::is_empty);
        (valid && segments && !text.contains("***")).then(|| Self(text.to_owned()))
    }

    /// The pattern's text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether `name` matches.
    #[must_use]
    pub fn matches(&self, name: &StreamName) -> bool {
        glob_matches(self.0.as_bytes(), name.as_str().as_bytes())
    }

    /// Whether it matches whatever `other` does, judged by names that no literal would match.
    #[doc(hidden)]
    #[must_use]
    pub fn covers(&self, other: &Self) -> bool {
        let Some((start, _)) = self.0.split_once('*') else { return self == other };
        other.0.starts_with(start)
            && ["q7z", "x3j/k9v"].into_iter().all(|deep| {
                let example = other.0.replace("**", deep).replace('*', "w5y");
                StreamName::parse(&example).is_ok_and(|name| self.matches(&name))
            })
    }
}

/// A backtracking point: a wildcard and the pattern after it.
#[derive(Clone, Copy)]
struct Wildcard<'a> {
    deep: bool,
    pattern: &'a [u8],
    /// The part of the name that the wildcard has not consumed.
    name: &'a [u8],
}

/// Matches with limited backtracking: on a mismatch the latest wildcard consumes one more byte; if
/// it cannot, the latest `**` before it does.
fn glob_matches<'a>(mut pattern: &'a [u8], mut name: &'a [u8]) -> bool {
    let (mut shallow, mut deep): (Option<Wildcard<'a>>, Option<Wildcard<'a>>) = (None, None);
    loop {
        match (pattern, name) {
            ([b'*', b'*', rest @ ..], _) => {
                (shallow, deep) = (None, Some(Wildcard { deep: true, pattern: rest, name }));
                pattern = rest;
                continue;
            }
            ([b'*', rest @ ..], _) => {
                shallow = Some(Wildcard { deep: false, pattern: rest, name });
                pattern = rest;
                continue;
            }
            ([], []) => return true,
            ([wanted, rest @ ..], [byte, tail @ ..]) if wanted == byte => {
                (pattern, name) = (rest, tail);
                continue;
            }
            _ => {}
        }
        let more = |wildcard: Wildcard<'a>| match wildcard.name {
            [byte, tail @ ..] if wildcard.deep || *byte != b'/' => {
                Some(Wildcard { name: tail, ..wildcard })
            }
            _ => None,
        };
        shallow = shallow.and_then(more);
        if shallow.is_none() {
            deep = deep.and_then(more);
        }
        let Some(wildcard) = shallow.or(deep) else { return false };
        (pattern, name) = (wildcard.pattern, wildcard.name);
    }
}

impl fmt::Debug for StreamGlob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

impl fmt::Display for StreamGlob {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_star_stays_in_its_segment_and_two_do_not() {
        let matches = |glob: &str, name: &str| {
            StreamGlob::parse(glob).unwrap().matches(&StreamName::parse(name).unwrap())
        };
        for (glob, name) in [
            ("a", "a"),
            ("*", "lot-7"),
            ("auction/*", "auction/lot-7"),
            ("auction/lot-*", "auction/lot-"),
            ("*/lot-*-x", "a/lot-7-y-x"),
            ("**", "a/b/c"),
            ("a/**", "a/b/c"),
            ("**/c", "a/b/c"),
            ("**/*.x", "a/b.x/c.x"),
            ("**a*b", "a/ab/aab"),
            ("*/**/*", "a/b/c/d"),
        ] {
            assert!(matches(glob, name), "{glob} {name}");
        }
        for (glob, name) in [
            ("a", "b"),
            ("a", "ab"),
            ("*", "a/b"),
            ("auction/*", "auction"),
            ("auction/*", "auction/a/b"),
            ("**/c", "c"),
            ("**a*b", "a/ab/c"),
            ("*a", "b/a"),
        ] {
            assert!(!matches(glob, name), "{glob} {name}");
        }
    }

    #[test]
    fn patterns_that_cannot_match_any_name_are_rejected() {
        for bad in ["", "/a", "a/", "a//b", "a b", "***", "ä", "a?"] {
            assert!(StreamGlob::parse(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn a_pathological_pattern_does_not_backtrack_exponentially() {
        let glob = StreamGlob::parse(&"*a".repeat(30)).unwrap();
        assert!(!glob.matches(&StreamName::parse(&"a".repeat(29)).unwrap()));
        let glob = StreamGlob::parse(&"**a*a".repeat(20)).unwrap();
        let name = format!("{}b", "aaaaaaaa/".repeat(7) + "aaaaaaa");
        assert!(!glob.matches(&StreamName::parse(&name).unwrap()));
    }
}
