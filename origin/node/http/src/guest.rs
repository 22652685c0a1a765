//! Recognizes the WebRTC connections that share the HTTPS port, by their first byte.

use tokio::io::AsyncBufReadExt as _;
use tokio::net::TcpStream;

/// The ALPN id that some TURN clients send (RFC 7443).
pub const TURN_PROTOCOL: &[u8] = b"stun.turn";

pub type TlsStream = tokio_rustls::server::TlsStream<TcpStream>;

/// Takes connections over from the listener, with nothing read from them. They leave its limits.
pub trait Guest: Send + Sync {
    /// ICE over TCP, without TLS.
    fn take_ice(&self, stream: TcpStream);
    /// TURN inside TLS.
    fn take_turn(&self, stream: TlsStream);
}

/// ICE begins with the length of a check, which is under 1 KiB (RFC 4571). TLS begins with 22.
pub(crate) fn is_ice(first: u8) -> bool {
    first < 4
}

/// The type of a STUN request begins with 0, and HTTP with a letter.
/// A connection that fails here is left to HTTP, which reports that.
pub(crate) async fn is_turn(stream: &mut TlsStream) -> bool {
    match stream.get_ref().1.alpn_protocol() {
        Some(protocol) => protocol == TURN_PROTOCOL,
        None => stream.fill_buf().await.is_ok_and(|read| read.first() == Some(&0)),
    }
}
