//! Ids and names of nodes and regions.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

pub use headwater_media::handover::UnixMillis as WallTime;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// Maximum length of a node or region name, in bytes.
pub const NAME_BYTES_MAX: usize = 64;

/// A node's id, assigned when it joins and never reused.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl From<u64> for NodeId {
    fn from(id: u64) -> Self {
        Self(id)
    }
}

impl FromStr for NodeId {
    type Err = std::num::ParseIntError;
    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse().map(Self)
    }
}

/// A node's start counter, stored in its data folder. It distinguishes the claims and messages of
/// an earlier process from those of the current one.
#[derive(
    Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Default, Serialize, Deserialize,
)]
pub struct Incarnation(pub u64);

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// An invalid node or region name.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{0:?} is not allowed: use 1 to {NAME_BYTES_MAX} characters of A-Z a-z 0-9 . _ -")]
pub struct NameError(String);

fn check_name(text: &str) -> Result<(), NameError> {
    let allowed = |c: u8| c.is_ascii_alphanumeric() || matches!(c, b'.' | b'_' | b'-');
    if text.is_empty() || text.len() > NAME_BYTES_MAX || !text.bytes().all(allowed) {
        return Err(NameError(text.chars().take(80).collect()));
    }
    Ok(())
}

macro_rules! name {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name(Arc<str>);

        impl $name {
            /// Validates `text`.
            ///
            /// # Errors
            /// The text is empty, too long or has an invalid character.
            pub fn parse(text: &str) -> Result<Self, NameError> {
                check_name(text)?;
                Ok(Self(text.into()))
            }

            /// The name as text.
            #[must_use]
            pub fn as_str(&self) -> &str {
                &self.0
            }
        }

        impl TryFrom<String> for $name {
            type Error = NameError;
            fn try_from(text: String) -> Result<Self, NameError> {
                Self::parse(&text)
            }
        }

        impl From<$name> for String {
            fn from(name: $name) -> Self {
                name.0.as_ref().to_owned()
            }
        }

        impl FromStr for $name {
            type Err = NameError;
            fn from_str(text: &str) -> Result<Self, NameError> {
                Self::parse(text)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Debug::fmt(&self.0, f)
            }
        }
    };
}

name! {
    /// A node's display name, such as `origin-1`. It has no effect on behaviour.
    NodeName
}
name! {
    /// A node's region, such as `eu-west`. Nodes in one region have low latency between them.
    Region
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_also_validated_when_decoded() {
        for good in ["a", "origin-1", "eu.west_2", &"a".repeat(64)] {
            assert!(NodeName::parse(good).is_ok(), "{good}");
        }
        for bad in ["", "a b", "ä", "a/b", "a\n", &"a".repeat(65)] {
            assert!(Region::parse(bad).is_err(), "{bad}");
            let wire = postcard::to_vec(bad).unwrap();
            assert!(postcard::from_bytes::<Region>(&wire).is_err(), "{bad}");
        }
        let name = NodeName::parse("origin-1").unwrap();
        let wire = postcard::to_vec(&name).unwrap();
        assert_eq!(postcard::from_bytes::<NodeName>(&wire).unwrap(), name);
    }
}
