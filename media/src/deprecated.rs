//! Old names of public items.

use tokio::sync::watch;

use crate::bus::{Group, Track, TrackWriter};
use crate::id::TrackName;
use crate::ts::Muxer;

pub(crate) mod frame {
    #[deprecated(note = "moved to `bus`")]
    pub use crate::bus::{FrameSlot, Group, GroupHeader};
}

pub(crate) mod track {
    #[deprecated(note = "moved to `bus`")]
    pub use crate::bus::Track;
}

pub(crate) mod h264 {
    #[deprecated(note = "use `has_first_slice`")]
    pub use crate::codec::h264::has_first_slice as begins_its_picture;
}

pub(crate) mod h265 {
    #[deprecated(note = "use `has_first_slice`")]
    pub use crate::codec::h265::has_first_slice as begins_its_picture;
}

impl Group {
    /// See [`Self::is_incomplete`].
    #[must_use]
    #[deprecated(note = "use `is_incomplete`")]
    pub fn is_torn(&self) -> bool {
        self.is_incomplete()
    }
}

impl Track {
    /// See [`Self::keyframe_requests`].
    #[must_use]
    #[deprecated(note = "use `keyframe_requests`")]
    pub fn keyframe_wishes(&self) -> watch::Receiver<u64> {
        self.keyframe_requests()
    }
}

impl TrackWriter {
    /// See [`Self::abort_group`].
    #[deprecated(note = "use `abort_group`")]
    pub fn tear_group(&mut self) {
        self.abort_group();
    }
}

impl TrackName {
    /// See [`Self::source_name`].
    #[must_use]
    #[deprecated(note = "use `source_name`")]
    pub fn picture(&self) -> &str {
        self.source_name()
    }
}

impl Muxer {
    /// See [`Self::set_pcr_track`].
    #[deprecated(note = "use `set_pcr_track`")]
    pub fn keep_time_by(&mut self, track: usize) {
        self.set_pcr_track(track);
    }
}
