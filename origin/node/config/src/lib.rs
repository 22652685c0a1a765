//! The configuration: one [`Tree`] of sections, read from a TOML file, flags and `HEADWATER_*`
//! variables. The node's own sections are here; each capability adds its own by a [`Schema`].
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod access;
mod access_values;
mod check;
mod cluster;
mod confusables;
mod findings;
mod header;
pub mod json;
mod key;
mod media_values;
mod mistakes;
mod node;
mod page_origin;
mod placeholders;
mod read;
mod reference;
mod rendition_values;
mod secrets;
pub mod section;
mod stored;
mod streams;
mod tables;
#[cfg(test)]
mod tests;
mod tree;
mod units;
mod value;

pub use access_values::{AcmeChallenge, Country, Domain, HttpUrl};
pub use cluster::{BaseUrl, HostPort};
pub use findings::{Findings, Listener, nth};
pub use header::Header;
pub use node::*;
pub use page_origin::PageOrigin;
pub use read::{ConfigError, ConfigErrors, FlagValue, Origin, Reader, Sources};
pub use reference::reference;
pub use rendition_values::{EncoderName, When};
pub use section::{KeyDoc, List, Section, SetError, Traits, View};
pub use stored::{Entry, file_id};
pub use streams::{Selection, matches_any, require_streams};
pub use tables::AnyList;
pub use tree::{Schema, Tree};
pub use value::{
    BitRate, ByteSize, HIDDEN, HlsAudio, Input, Item, LogFilter, LogFormat, NodeRole, Passphrase,
    SecondPublisher, Value, all_interfaces, ms, quoted, quoted_list, secs,
};
