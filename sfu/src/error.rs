//! Errors of the SFU's API, and the reasons why a session ends.

use std::net::SocketAddr;

use thiserror::Error;

/// An error of the SFU's API. The message is safe to show to the client.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum SfuError {
    /// The offer is not SDP or not a valid WebRTC offer: 400.
    #[error("the SDP offer cannot be used: {0}")]
    MalformedSdp(String),
    /// The offer is valid but has nothing this server can send or receive: 406.
    #[error("nothing in the offer can be served: {0}")]
    NotAcceptable(String),
    /// The ICE fragment (RFC 8840 `application/trickle-ice-sdpfrag`) is invalid: 400.
    #[error("the ICE fragment cannot be used: {0}")]
    MalformedFragment(String),
    /// The entity tag does not match the session's current ICE generation: 412.
    #[error("the entity tag is not the current one, {current}")]
    StaleEtag {
        /// The current tag, without quotes.
        current: String,
    },
    /// The fragment would restart ICE, but the client sent no `If-Match`: 428.
    #[error(
        "the fragment's a=ice-ufrag or a=ice-pwd differs from the offer's: to restart ICE, send If-Match: *"
    )]
    TagRequired,
    /// The session id is unknown: 404.
    #[error("there is no such session")]
    UnknownSession,
    /// The id is in use.
    #[error("the session id is in use")]
    SessionExists,
    /// A limit is reached; a later retry may succeed: 503.
    #[error("the limit of {limit} {what} is reached")]
    LimitReached {
        /// What is limited.
        what: &'static str,
        /// The limit.
        limit: usize,
    },
    /// Every worker has as many sessions as it can serve in time: 503.
    #[error("the node is full: its CPU cannot serve another WebRTC viewer in time")]
    Overloaded,
    /// The SFU is shutting down: 503.
    #[error("the server is shutting down")]
    ShuttingDown,
    /// A socket cannot be bound at start-up.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// The listen address.
        address: SocketAddr,
        /// The cause.
        source: std::io::Error,
    },
    /// A thread or the certificate cannot be created at start-up.
    #[error("cannot start the SFU: {0}")]
    Start(String),
    /// An option is out of its range.
    #[error("{option} must be {allowed}")]
    Config {
        /// The option.
        option: &'static str,
        /// The allowed values.
        allowed: &'static str,
    },
}

/// Why a session ended.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum CloseReason {
    /// Closed by the node: a `DELETE`, a kick or a replaced publisher.
    #[error("closed by request")]
    Requested,
    /// The peer closed the connection.
    #[error("the peer closed the connection")]
    PeerClosed,
    /// No DTLS connection within `handshake_timeout`.
    #[error("the peer did not connect in time")]
    HandshakeTimeout,
    /// The peer attempted DTLS, but it failed and `handshake_timeout` expired.
    #[error(
        "the DTLS handshake failed: {0}; the client's certificate must have an ECDSA key, or an RSA key of 2048 \
         bits at least"
    )]
    HandshakeFailed(String),
    /// Nothing arrived from the peer for `idle_timeout`.
    #[error("no packets from the peer within the idle timeout")]
    IdleTimeout,
    /// All of the viewer's tracks have ended.
    #[error("the stream ended")]
    Ended,
    /// The publisher's sink accepts no more frames.
    #[error("the stream accepts no more frames")]
    SinkClosed,
    /// A track changed to a codec that this viewer did not negotiate.
    #[error("{0}")]
    Renegotiate(String),
    /// The peer violated the protocol.
    #[error("protocol error: {0}")]
    Protocol(String),
    /// The SFU is shutting down.
    #[error("the server is shutting down")]
    Shutdown,
}

impl CloseReason {
    /// The handshake produced no usable SRTP keys.
    pub(crate) fn no_keys() -> Self {
        Self::Protocol(String::from("the DTLS handshake produced no SRTP keys"))
    }

    /// A stable label for metrics and logs.
    #[must_use]
    pub fn label(&self) -> &'static str {
        match self {
            Self::Requested => "requested",
            Self::PeerClosed => "peer_closed",
            Self::HandshakeTimeout => "handshake_timeout",
            Self::HandshakeFailed(_) => "handshake_failed",
            Self::IdleTimeout => "idle_timeout",
            Self::Ended => "ended",
            Self::SinkClosed => "sink_closed",
            Self::Renegotiate(_) => "renegotiate",
            Self::Protocol(_) => "protocol",
            Self::Shutdown => "shutdown",
        }
    }
}
