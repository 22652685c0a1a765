//! What the node tells its streams about events and angles.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;
use headwater_media::event::Event;
use parking_lot::RwLock;

/// No other lock is taken while this one is held.
pub type SharedEventSettings = Arc<RwLock<EventSettings>>;

#[derive(Default)]
pub struct EventSettings {
    pub limits: EventLimits,
    /// The name of a running node that does not know events.
    pub older_node: Option<String>,
    pub angles: HashMap<StreamName, Angle>,
    /// The state of other origins' streams, with which this one goes on if it takes one over.
    pub copied_state: HashMap<StreamName, Vec<Event>>,
}

/// `[events]`, for each stream.
#[derive(Clone, Copy, Debug)]
pub struct EventLimits {
    /// Events and payload bytes per second.
    pub rate: u32,
    pub byte_rate: u64,
    pub waiting: u32,
    pub from_publishers: bool,
}

impl Default for EventLimits {
    fn default() -> Self {
        Self { rate: 100, byte_rate: 62_500, waiting: 1_000, from_publishers: true }
    }
}

/// How a stream is put on one clock with other cameras.
#[derive(Clone, Copy, Debug, Default)]
pub struct Angle {
    /// How long after their capture its frames arrive.
    pub offset: Duration,
    pub uses_encoder_clock: bool,
    /// The least target latency at which a player has the same moment from all cameras.
    pub latency: Duration,
}
