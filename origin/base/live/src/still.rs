//! The interface to an encoder that gives a long pause its keyframes, without which no viewer could join.
//!
//! It decodes the publisher's frames, and encodes the last one anew: a *still*. The publisher's next
//! frames refer to its own, so it re-encodes those too, up to the next keyframe.

use bytes::Bytes;
use headwater_media::Codec;

/// Why an encoder cannot begin, or has stopped.
pub type StillError = Box<dyn std::error::Error + Send + Sync>;

/// Starts an encoder with the frames since the newest keyframe.
pub type NewStillEncoder =
    dyn Fn(&Codec, Vec<SourceFrame>) -> Result<Box<dyn StillEncoder>, StillError> + Send + Sync;

/// A frame of the publisher, in the bus's format.
#[derive(Clone, Debug)]
pub struct SourceFrame {
    /// In ticks.
    pub pts: i64,
    /// The access unit.
    pub payload: Bytes,
}

/// Work for a [`StillEncoder`].
#[derive(Clone, Debug)]
pub enum Job {
    /// Decodes a frame that has gone to the bus as it is.
    Decode(SourceFrame),
    /// Encodes the newest frame as a keyframe.
    Still,
    /// Decodes a frame and encodes it anew.
    Reencode {
        /// The frame.
        frame: SourceFrame,
        /// Whether to make it a keyframe.
        keyframe: bool,
    },
}

/// A result of a [`StillEncoder`].
#[derive(Clone, Debug)]
pub enum Encoded {
    /// The answer to [`Job::Still`].
    Still {
        /// The headers of this frame, and of all that follow.
        codec: Codec,
        /// The keyframe.
        payload: Bytes,
    },
    /// A re-encoded frame. They come in display order.
    Frame {
        /// The frame, with the time of its source.
        frame: SourceFrame,
        /// Whether decoding can start here.
        keyframe: bool,
    },
}

/// Does its jobs in order, and never blocks its caller.
pub trait StillEncoder: Send {
    /// Adds a job.
    ///
    /// # Errors
    /// The encoder has failed, or does not keep up.
    fn send(&mut self, job: Job) -> Result<(), StillError>;

    /// The next result, if there is one yet.
    ///
    /// # Errors
    /// The encoder has failed.
    fn receive(&mut self) -> Result<Option<Encoded>, StillError>;
}
