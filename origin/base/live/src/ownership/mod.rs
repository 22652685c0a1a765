//! Decides which publisher owns a stream, and its epoch and sequence numbers. A node implements
//! [`Ownership`] with its cluster; [`Standalone`] implements it without one.

mod handover;
mod pause;
mod standalone;

use std::time::Duration;

use async_trait::async_trait;
use headwater_media::handover::{Extension, Grant, Stop};
use headwater_media::{Epoch, GroupSeq, SessionId, StreamName};
use thiserror::Error;

pub use self::handover::InheritedTiming;
pub(crate) use self::handover::PartTarget;
pub use self::pause::PauseDetector;
pub use self::standalone::Standalone;
#[doc(hidden)]
pub use crate::deprecated::ownership::*;

/// A session's request to publish a stream.
#[derive(Clone, Debug)]
pub struct PublishRequest {
    /// The stream.
    pub stream: StreamName,
    /// The session.
    pub session: SessionId,
    /// Whether it may replace a live publisher, on any node.
    pub takeover: bool,
    /// A publisher that has been silent this long is replaced even without `takeover`.
    pub takeover_after: Duration,
    /// The epoch in which this node still has the stream without a publisher. The cluster may not
    /// know yet that the last publisher has left.
    pub left: Option<Epoch>,
    /// The first group number, if the cluster does not know the name.
    pub floor: GroupSeq,
}

/// The result of a successful claim.
#[derive(Clone, Debug)]
pub struct Granted {
    /// The granted epoch and sequence numbers.
    pub grant: Grant,
    /// The stream's timing, obtained from another node if this one does not have it.
    #[doc(hidden)]
    pub heritage: Option<InheritedTiming>,
}

impl From<Grant> for Granted {
    fn from(grant: Grant) -> Self {
        Self { grant, heritage: None }
    }
}

/// Why a claim was refused.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ClaimError {
    /// The stream already has a publisher.
    #[error("stream {stream} already has a publisher, at node {node}")]
    Busy {
        /// The stream.
        stream: StreamName,
        /// The name of the owning node.
        node: String,
    },
    /// No majority of the origins is reachable.
    #[error("no majority of the cluster's origins can be reached")]
    NoQuorum,
    /// The cluster is full.
    #[error("the cluster has as many streams as it may have ({0})")]
    TooManyStreams(u32),
    /// This node is a relay without the offer or the right. Contains the names and publishing addresses of the origins.
    #[error(
        "this node is a relay, and relays take no publishers by default: publish at an origin ({0})"
    )]
    Relay(String),
    /// This node is draining, was declared dead, or was removed.
    #[error("this node takes no publishers: {0}")]
    NotHere(String),
}

/// An update that an owner sends to the cluster without waiting for a reply.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum OwnerUpdate {
    /// The publisher left; the broadcast waits for it to reconnect.
    Paused(Stop),
    /// The broadcast has ended.
    Released(Stop),
    /// Reserves more group numbers.
    Extend(Vec<Extension>),
}

/// The part of the cluster's directory that publishing needs.
#[async_trait]
pub trait Ownership: Send + Sync {
    /// Claims a stream.
    ///
    /// # Errors
    /// It has another publisher, or cannot be granted now.
    async fn claim(&self, request: PublishRequest) -> Result<Granted, ClaimError>;

    /// The reason why this node never accepts publishers, if there is one.
    fn takes_nobody(&self) -> Option<ClaimError> {
        None
    }

    /// Whether another node owns the stream, as far as this one knows.
    fn is_elsewhere(&self, stream: &StreamName) -> bool;

    /// The session that publishes the stream on another live node, as far as this one knows.
    fn publisher_elsewhere(&self, stream: &StreamName) -> Option<SessionId>;

    /// Whether the stream has an epoch later than `epoch`, as far as this node knows.
    fn is_over(&self, stream: &StreamName, epoch: Epoch) -> bool;

    /// Sends an update in the background, with retries. It is ignored if its epoch has ended by
    /// then.
    fn tell(&self, update: OwnerUpdate);

    /// Waits until the cluster has applied all updates sent with [`Self::tell`].
    async fn told(&self);
}
