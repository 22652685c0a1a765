//! What passes between a stream's owner and a helper: a node that transcodes a rendition for it.

use headwater_media::{Frame, GroupHeader, StreamName};
use serde::{Deserialize, Serialize};
use tokio::sync::mpsc;

pub use super::capacity::{Need, Offer};
use super::ladder::{Rung, RungFields};

/// One rendition for a helper to transcode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    pub(super) stream: StreamName,
    pub(super) need: Need,
    #[serde(with = "RungFields")]
    pub(super) rung: Rung,
    /// See [`Rung::plan`].
    pub(super) first_version: u32,
    /// The group and index of the first frame to encode. Those before it are only decoded.
    pub(super) from: (u64, u32),
}

/// A part of the source, or of the rendition.
#[derive(Clone, Debug)]
pub enum Piece {
    /// The frames that follow belong to this group, from this index on.
    Group(GroupHeader, u32),
    /// The group's next frame.
    Frame(Frame),
    /// A viewer of the rendition needs a keyframe.
    KeyframeRequest,
}

/// The owner's end of a job, which ends when this is dropped.
pub struct Link {
    /// Takes the source.
    pub source: mpsc::Sender<Piece>,
    /// Gives the rendition, and at last why the helper has stopped.
    pub rendition: mpsc::Receiver<Result<Piece, String>>,
}

/// The other nodes that offer their cores.
pub trait Helpers: Send + Sync {
    /// A node that meets `need` and is not among the `avoided`.
    fn choose(&self, need: &Need, avoided: &[u64]) -> Option<u64>;

    /// Gives `node` a job.
    fn start(&self, node: u64, job: Job) -> Link;
}
