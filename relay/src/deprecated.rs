//! Old names of public items.

use std::time::Instant;

use crate::child::Child;
use crate::choice::Choice;
use crate::intake::{Intake, SourceId};
use crate::pulls::{Pull, Pulls, ReceiveStats};
use crate::route::{Route, StreamPath};
use headwater_media::StreamName;
use tokio::sync::watch;

/// The old name of [`crate::drop_policy`].
pub mod feed {
    #[deprecated(note = "use `drop_policy`")]
    pub use crate::drop_policy::{
        Lateness, count_between, groups_to_skip as leaves_out, should_abandon as gives_up,
        stream_priority,
    };
}

pub(crate) mod choice {
    #[deprecated(note = "use `SwitchReason`")]
    pub use crate::choice::SwitchReason as Why;
}

pub(crate) mod pulls {
    #[deprecated(note = "use `HopState`")]
    pub use crate::pulls::HopState as Way;
    #[deprecated(note = "use `ReceiveStats`")]
    pub use crate::pulls::ReceiveStats as Coming;
    #[deprecated(note = "use `SWITCH_TIMEOUT`")]
    pub use crate::pulls::SWITCH_TIMEOUT as NEXT_WITHIN;
}

pub(crate) mod intake {
    #[deprecated(note = "use `STRAIN_INCOMPLETE`")]
    pub use crate::intake::STRAIN_INCOMPLETE as STRAIN_TORN;
}

pub(crate) mod route {
    #[deprecated(note = "use `StreamPath`")]
    pub use crate::route::StreamPath as Standing;
}

pub(crate) mod stream_code {
    #[deprecated(note = "use `INCOMPLETE`")]
    pub use crate::wire::stream_code::INCOMPLETE as TORN;
}

impl Pull {
    /// See [`Self::path`].
    #[must_use]
    #[deprecated(note = "use `path`")]
    pub fn standing(&self) -> watch::Receiver<StreamPath> {
        self.path()
    }
}

impl Child {
    /// See [`Self::request_keyframe`].
    #[deprecated(note = "use `request_keyframe`")]
    pub fn wish(&mut self, id: u64, track: u64, now: Instant) {
        self.request_keyframe(id, track, now);
    }
}

impl Choice {
    /// See [`Self::refused`].
    #[deprecated(note = "use `refused`")]
    pub fn blame(&mut self, now: Instant) {
        self.refused(now);
    }

    /// See [`Self::owner_unknown`].
    #[deprecated(note = "use `owner_unknown`")]
    pub fn lags(&mut self, now: Instant) {
        self.owner_unknown(now);
    }

    /// See [`Self::failed`].
    #[deprecated(note = "use `failed`")]
    pub fn shun(&mut self, node: u64, now: Instant) {
        self.failed(node, now);
    }

    /// See [`Self::owner_changed`].
    #[deprecated(note = "use `owner_changed`")]
    pub fn forgive(&mut self, now: Instant) {
        self.owner_changed(now);
    }

    /// See [`Self::switched_to`].
    #[deprecated(note = "use `switched_to`")]
    pub fn took(&mut self, node: u64, now: Instant) {
        self.switched_to(node, now);
    }

    /// See [`Self::observe_strain`].
    #[deprecated(note = "use `observe_strain`")]
    pub fn strains(&mut self, strain: Option<u64>, now: Instant) -> bool {
        self.observe_strain(strain, now)
    }
}

impl Intake {
    /// See [`Self::path`].
    #[must_use]
    #[deprecated(note = "use `path`")]
    pub fn standing(&self) -> watch::Receiver<StreamPath> {
        self.path()
    }

    /// See [`Self::delivers`].
    #[must_use]
    #[deprecated(note = "use `delivers`")]
    pub fn brings(&self, source: SourceId) -> bool {
        self.delivers(source)
    }
}

impl Pulls {
    /// See [`Self::receive_stats`].
    #[must_use]
    #[deprecated(note = "use `receive_stats`")]
    pub fn coming(&self, stream: &StreamName) -> Option<ReceiveStats> {
        self.receive_stats(stream)
    }
}

impl Route {
    /// See [`Self::with_clock_offset`].
    #[must_use]
    #[deprecated(note = "use `with_clock_offset`")]
    pub fn behind(self, offset_micros: Option<i64>) -> Self {
        self.with_clock_offset(offset_micros)
    }

    /// See [`Self::is_loop_for`].
    #[must_use]
    #[deprecated(note = "use `is_loop_for`")]
    pub fn is_ring_for(&self, id: u64) -> bool {
        self.is_loop_for(id)
    }
}
