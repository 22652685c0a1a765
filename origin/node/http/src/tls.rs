//! The TLS handshake of an HTTPS connection.

use std::io;
use std::sync::Arc;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;

use crate::early_errors;
use crate::guest::{self, Guest, TlsStream};

/// Completes the handshake. A client that speaks plain HTTP is told so. `None` if `guest` has taken
/// the connection.
pub(crate) async fn accept(
    config: Arc<ServerConfig>,
    mut stream: TcpStream,
    guest: Option<&dyn Guest>,
) -> io::Result<Option<TlsStream>> {
    let mut first = [0];
    let has_data = stream.peek(&mut first).await? > 0;
    if let Some(guest) = guest.filter(|_| has_data && guest::is_ice(first[0])) {
        guest.take_ice(stream);
        return Ok(None);
    }
    // A method starts with a letter, and a TLS record with a control character.
    if first.iter().all(u8::is_ascii_uppercase) {
        stream.write_all(&early_errors::needs_tls()).await?;
        stream.shutdown().await?;
        // Closing with unread input would reset the connection before the client has the response.
        tokio::io::copy(&mut stream.take(64 << 10), &mut tokio::io::sink()).await?;
        return Err(io::Error::other("plain HTTP on the HTTPS port"));
    }
    let mut stream = TlsAcceptor::from(config).accept(stream).await?;
    if let Some(guest) = guest
        && guest::is_turn(&mut stream).await
    {
        guest.take_turn(stream);
        return Ok(None);
    }
    Ok(Some(stream))
}
