//! The TLS handshake of an HTTPS connection.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::server::TlsStream;

use crate::early_errors;

/// Completes the handshake. A client that speaks plain HTTP is told so.
pub(crate) async fn accept(
    config: Arc<ServerConfig>,
    mut stream: TcpStream,
) -> io::Result<TlsStream<TcpStream>> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    // A method starts with a letter, and a TLS record with a control character.
    if first.iter().all(u8::is_ascii_uppercase) {
        stream.write_all(&early_errors::needs_tls()).await?;
        stream.shutdown().await?;
        // Closing with unread input would reset the connection before the client has the response.
        tokio::io::copy(&mut stream.take(64 << 10), &mut tokio::io::sink()).await?;
        return Err(io::Error::other("plain HTTP on the HTTPS port"));
    }
    TlsAcceptor::from(config).accept(stream).await
}
