//! A sale, without I/O: its [`catalogue`] files, its rules and the [`Replay`] of its log.
//!
//! [`Sale::apply`] takes a [`Command`], and drafts the entries for it in a [`Journal`]. The caller
//! gives the time, and chains and keeps the entries.
//!
//! Internal to Headwater: only what the crate `headwater-room` re-exports is a stable API.
#![doc(hidden)]

pub mod catalogue;
mod refusal;
mod rules;
mod stored;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod update;

use serde::Serialize;
use serde_json::Value;

pub use self::refusal::{Refusal, SaleRefusal};
pub use self::rules::*;
pub use self::update::{reconcile, respell};

/// The highest amount or time: JavaScript's numbers hold it exactly.
pub const INTEGER_MAX: u64 = (1 << 53) - 1;

/// An entry or a message as JSON, with its members sorted by name.
#[must_use]
pub fn to_json(value: &impl Serialize) -> Value {
    // Only a map whose keys are not texts fails, and no entry or message has one.
    serde_json::to_value(value).unwrap_or_default()
}
