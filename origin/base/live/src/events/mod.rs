//! Events at a stream's owner: which are taken, how they wait, and which frames get them.

mod budget;
mod refusal;
mod schedule;
mod settings;
mod standing;
#[cfg(test)]
mod tests;

use headwater_media::WallTime;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use self::refusal::{EventRefusal, check};
pub(crate) use self::schedule::{Carrier, Lane, Schedule};
pub use self::settings::{Angle, EventLimits, EventSettings, SharedEventSettings};

/// The moment that an event belongs to.
#[derive(Clone, Copy, Debug)]
pub enum When {
    /// A capture time.
    Date(WallTime),
    /// A presentation time in microseconds.
    Time(i64),
    NextFrame,
}

/// Each has a budget of its own, so that a publisher's flood does not crowd out the score.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Source {
    Api,
    Publisher,
    ClosedCaptions,
}

/// An event that the stream's owner has taken.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
pub struct EventReceipt {
    /// Unique within the stream.
    pub id: u64,
    /// Its capture time, in milliseconds since 1970.
    pub at: i64,
    /// Whether its frame had already gone out, so that it goes with the next.
    pub late: bool,
}
