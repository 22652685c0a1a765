//! Old names of renamed items.

use bytes::Bytes;

use crate::meter::{Meter, Totals};
use crate::process;
use crate::report::Viewers;
use crate::source::AccessUnit;
use crate::view::hls::client;

/// Renamed to `counters`.
#[deprecated(note = "use `counters`")]
pub mod live {
    pub use crate::counters::*;

    /// Renamed to `Counters`.
    #[deprecated(note = "use `counters::Counters`")]
    pub type Side = Counters;
}

/// Renamed to `view::hls::pollers`.
#[deprecated(note = "use `pollers`")]
pub mod askers {
    pub use crate::view::hls::pollers::*;

    /// Renamed to `Pollers`.
    #[deprecated(note = "use `pollers::Pollers`")]
    pub type Askers = Pollers;
}

/// Renamed to `view::hls::poller_thread`.
#[deprecated(note = "use `poller_thread`")]
pub mod fleet {
    pub use crate::view::hls::poller_thread::*;

    /// Renamed to `PollerThread`.
    #[deprecated(note = "use `poller_thread::PollerThread`")]
    pub type Fleet = PollerThread;
}

/// Renamed to `Process`.
#[deprecated(note = "use `Process`")]
pub type Watched = process::Process;

/// Renamed to `Action`.
#[deprecated(note = "use `Action`")]
pub use crate::view::hls::client::Action as Ask;

/// Renamed to `Actions`.
#[deprecated(note = "use `Actions`")]
pub type Asks<T> = client::Actions<T>;

/// Renamed to `UnitIndex`.
#[deprecated(note = "use `UnitIndex`")]
pub use crate::view::hls::timeline::UnitIndex as Place;

/// Renamed to `Timestamp`.
#[deprecated(note = "use `Timestamp`")]
pub use crate::view::hls::units::Timestamp as At;

/// Renamed to `MediaTime`.
#[deprecated(note = "use `MediaTime`")]
pub use crate::view::hls::units::MediaTime as Media;

impl Meter {
    /// Renamed to `on_request`.
    #[deprecated(note = "use `on_request`")]
    pub fn on_ask(&mut self, now_us: u64) {
        self.on_request(now_us);
    }
}

impl Viewers {
    /// Renamed to `set_totals`.
    #[deprecated(note = "use `set_totals`")]
    pub fn see(&mut self, totals: &Totals) {
        self.set_totals(totals);
    }
}

impl AccessUnit {
    /// Renamed to `without_parameter_sets`.
    #[deprecated(note = "use `without_parameter_sets`")]
    #[must_use]
    pub fn picture(&self) -> Bytes {
        self.without_parameter_sets()
    }
}
