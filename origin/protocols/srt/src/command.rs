//! Messages from lookup and playback tasks to the driver.

use bytes::Bytes;

use super::callers::{Grant, PendingCaller, Refusal};
use super::protocol::ConnId;

/// A request to the driver.
pub(super) enum Command {
    /// Send messages to a reader.
    Send(ConnId, Vec<Bytes>),
    /// End a session.
    Close(ConnId, String),
    /// The stream lookup for a pending caller has finished.
    Decided(ConnId, Result<Box<(PendingCaller, Grant)>, Refusal>),
    /// The claim of the default stream has finished.
    Claimed(ConnId, Result<Grant, Refusal>),
}
