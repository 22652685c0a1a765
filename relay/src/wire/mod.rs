//! The bytes of the protocol, as specified in `docs/wire.md`.
//!
//! Decoders take untrusted bytes: they return errors and never panic.

mod config;
mod control;
mod events;
mod group;
mod input;
mod labels;
mod renditions;

pub use control::{
    Announced, Load, Message, Position, RefusalCode, StartAt, TrackEntry, decode_message,
    encode_message,
};
pub(crate) use control::{
    Received, Trailer, decode_received, encode_rendition_request, encode_with_trailer,
};
pub(crate) use events::encode_events;
pub use group::{
    FrameCoder, GroupDecoder, GroupEvent, GroupHead, StreamKind, encode_group_end,
    encode_group_head,
};
pub use input::{Input, put_text, put_uint, zigzag};
pub(crate) use renditions::WantedRendition;

use thiserror::Error;

/// The protocol's name and version in the TLS handshake (RFC 7301). Must equal `Alpn::name` in
/// `headwater-cluster`, which connects the nodes and does not depend on this crate.
pub const ALPN: &[u8] = b"headwater-relay/1";

/// Maximum size of a control message's body. The longest, lists of tracks or positions, have less
/// than 2 KiB.
pub const MESSAGE_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a group stream's head: a codec configuration of [`CONFIG_BYTES_MAX`] and the
/// group's numbers.
pub const GROUP_HEAD_BYTES_MAX: usize = CONFIG_BYTES_MAX + 256;
/// Maximum size of a track's encoded configuration; usual parameter sets have 100 bytes.
pub const CONFIG_BYTES_MAX: usize = 64 << 10;
/// Maximum size of a frame's head: flags and five numbers of ten bytes.
pub const FRAME_HEAD_BYTES_MAX: usize = 51;
/// Maximum size of a human-readable text: versions, node names, reasons.
pub const TEXT_BYTES_MAX: usize = 256;
/// Maximum number of tracks in a list: four times the default of `[limits] tracks`.
pub const TRACKS_MAX: usize = 64;
/// Maximum number of parameter sets of a kind, as in an `avcC` record.
pub const PARAMETER_SETS_MAX: usize = 255;

/// Codes with which group streams are reset or stopped (QUIC application error codes).
pub mod stream_code {
    #[doc(hidden)]
    pub use crate::deprecated::stream_code::*;

    /// The group lags by more than the subscription's maximum age: newer ones go first.
    pub const TOO_OLD: u32 = 1;
    /// The sender lacks part of the group itself.
    pub const INCOMPLETE: u32 = 2;
    /// The subscription is over.
    pub const UNSUBSCRIBED: u32 = 3;
    /// The receiver has the group already, or has a higher epoch.
    pub const NOT_WANTED: u32 = 4;
    /// The data breaks the protocol.
    pub const MALFORMED: u32 = 5;
}

/// Codes with which a connection is closed.
pub mod close_code {
    /// The connection is no longer needed, or the node is shutting down.
    pub const DONE: u32 = 0;
    /// The peer broke the protocol.
    pub const PROTOCOL: u32 = 0x10;
}

/// Bytes that break the protocol. The peer's fault.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum WireError {
    /// The data ends too early; more may come.
    #[error("the data ends too early")]
    Truncated,
    /// Something is longer than a limit allows.
    #[error("{what} of {size} is over the limit of {limit}")]
    TooLong {
        /// What is too long.
        what: &'static str,
        /// Its stated length.
        size: u64,
        /// The limit.
        limit: u64,
    },
    /// A value that is not allowed.
    #[error("{what}: {value} is not allowed")]
    Invalid {
        /// Which field.
        what: &'static str,
        /// Its value.
        value: u64,
    },
    /// A malformed text.
    #[error("{0} is malformed")]
    Text(&'static str),
}

#[cfg(test)]
mod tests;
