//! Old names of public items.

use std::time::{Duration, Instant};

use headwater_media::flow::ReceiveStats;
use headwater_media::handover::{Cut, Extension};
use headwater_media::{Broadcast, Epoch, StreamName, Track, TrackName};

use crate::ingest::Publisher;
use crate::layers::LayerHysteresis;
use crate::ownership::PauseDetector;
use crate::sessions::{OpenError, SessionHandle, SessionInfo, Sessions};
use crate::streams::{PublishError, Streams, TranscodedTracks, TranscodedWriter};

pub(crate) mod layers {
    #[deprecated(note = "use `LayerHysteresis`")]
    pub use crate::layers::LayerHysteresis as Climb;
    #[deprecated(note = "use `keeps_up_with`")]
    pub use crate::layers::keeps_up_with as is_beside;
}

pub(crate) mod ownership {
    #[deprecated(note = "use `OwnerUpdate`")]
    pub use crate::ownership::OwnerUpdate as News;
    #[deprecated(note = "use `PauseDetector`")]
    pub use crate::ownership::PauseDetector as Pulse;
    #[deprecated(note = "use `PublishRequest`")]
    pub use crate::ownership::PublishRequest as Ask;
}

pub(crate) mod streams {
    #[deprecated(note = "use `Admission`")]
    pub use crate::streams::Admission as Standing;
    #[deprecated(note = "use `TranscodedTracks`")]
    pub use crate::streams::TranscodedTracks as MadeTracks;
    #[deprecated(note = "use `TranscodedWriter`")]
    pub use crate::streams::TranscodedWriter as MadeWriter;
}

impl LayerHysteresis {
    /// See [`Self::should_switch`].
    #[deprecated(note = "use `should_switch`")]
    pub fn goes(&mut self, from: &Track, to: &Track, stopped: bool, now: Instant) -> bool {
        self.should_switch(from, to, stopped, now)
    }

    /// See [`Self::reset`].
    #[deprecated(note = "use `reset`")]
    pub fn rests(&mut self) {
        self.reset();
    }
}

impl PauseDetector {
    /// See [`Self::disable`].
    #[deprecated(note = "use `disable`")]
    pub fn rest(&self) {
        self.disable();
    }
}

impl PublishError {
    /// See [`Self::is_relay`].
    #[must_use]
    #[deprecated(note = "use `is_relay`")]
    pub fn is_of_relay(&self) -> bool {
        self.is_relay()
    }
}

impl Publisher {
    /// See [`Self::set_receive_latency`].
    #[deprecated(note = "use `set_receive_latency`")]
    pub fn comes_late(&self, by: Duration) {
        self.set_receive_latency(by);
    }
}

impl Sessions {
    /// See [`Self::open_pending`].
    #[deprecated(note = "use `open_pending`")]
    pub fn open_half(&self, info: SessionInfo) -> Result<SessionHandle, OpenError> {
        self.open_pending(info)
    }
}

impl Streams {
    /// See [`Self::receive_stats`].
    #[must_use]
    #[deprecated(note = "use `receive_stats`")]
    pub fn coming(&self, name: &StreamName) -> Option<ReceiveStats> {
        self.receive_stats(name)
    }

    /// See [`Self::pause_detector`].
    #[must_use]
    #[deprecated(note = "use `pause_detector`")]
    pub fn pulse(&self) -> &PauseDetector {
        self.pause_detector()
    }

    /// See [`Self::flush_updates`].
    #[deprecated(note = "use `flush_updates`")]
    pub async fn told(&self) {
        self.flush_updates().await;
    }

    /// See [`Self::confirm_extension`].
    #[deprecated(note = "use `confirm_extension`")]
    pub fn extended(&self, extension: &Extension) {
        self.confirm_extension(extension);
    }

    /// See [`Self::transcoded_tracks`].
    #[must_use]
    #[deprecated(note = "use `transcoded_tracks`")]
    pub fn made_of(&self, broadcast: &Broadcast) -> Option<TranscodedTracks> {
        self.transcoded_tracks(broadcast)
    }

    /// See [`Self::pending_transcodes`].
    #[must_use]
    #[deprecated(note = "use `pending_transcodes`")]
    pub fn left_to_make(&self) -> Vec<(Broadcast, TranscodedTracks, TrackName)> {
        self.pending_transcodes()
    }

    /// See [`Self::sweep_pulled`].
    #[deprecated(note = "use `sweep_pulled`")]
    pub fn sweep_taken(&self, is_watched: impl Fn(&StreamName) -> bool) {
        self.sweep_pulled(is_watched);
    }

    /// See [`Self::ownership_lost`].
    #[deprecated(note = "use `ownership_lost`")]
    pub fn lost(&self, name: &StreamName, current: Epoch) {
        self.ownership_lost(name, current);
    }

    /// See [`Self::ended_by_cluster`].
    #[deprecated(note = "use `ended_by_cluster`")]
    pub fn over(&self, name: &StreamName, epoch: Epoch, cuts: &[Cut]) {
        self.ended_by_cluster(name, epoch, cuts);
    }

    /// See [`Self::node_removed`].
    #[deprecated(note = "use `node_removed`")]
    pub fn expel(&self) {
        self.node_removed();
    }

    /// See [`Self::finish_previous_publisher`].
    #[deprecated(note = "use `finish_previous_publisher`")]
    pub fn succeed(&self, name: &StreamName, cuts: &[Cut]) {
        self.finish_previous_publisher(name, cuts);
    }

    /// See [`Self::follow_new_owner`].
    #[deprecated(note = "use `follow_new_owner`")]
    pub fn turn_round(&self, name: &StreamName, epoch: Epoch, cuts: &[Cut]) -> bool {
        self.follow_new_owner(name, epoch, cuts)
    }
}

impl TranscodedTracks {
    /// See [`Self::pending`].
    #[must_use]
    #[deprecated(note = "use `pending`")]
    pub fn left(&self) -> Vec<TrackName> {
        self.pending()
    }
}

impl TranscodedWriter {
    /// See [`Self::is_closed`].
    #[must_use]
    #[deprecated(note = "use `is_closed`")]
    pub fn is_over(&self) -> bool {
        self.is_closed()
    }
}
