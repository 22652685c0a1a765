//! Sends single blocking requests, to find a stream's media playlist before a load starts.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail};

use super::multivariant::{choose, is_multivariant, resolve};
use super::response::{Fed, Reader};
use super::target::Server;
use super::timeline::unpack;

/// Maximum time for a response: servers delay requests for a stream that has just started.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
/// Maximum size of a body.
const BODY_BYTES_MAX: usize = 16 << 20;

/// A server's response.
#[derive(Clone, Debug)]
pub struct Probed {
    /// The status.
    pub status: u16,
    /// The body, decompressed.
    pub body: Vec<u8>,
}

/// Requests `path` from `server`.
///
/// # Errors
/// There is no response.
pub fn get(server: &Server, path: &str) -> anyhow::Result<Probed> {
    let mut stream = TcpStream::connect_timeout(&server.address, ANSWER_TIMEOUT)
        .with_context(|| format!("cannot connect to {}", server.authority))?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(&[b"GET ", path.as_bytes(), &server.tail].concat())?;
    let (mut reader, mut body, mut buffer) = (Reader::default(), Vec::new(), vec![0; 64 << 10]);
    loop {
        let count = stream.read(&mut buffer).context("the server does not answer")?;
        if count == 0 {
            reader.closed()?;
            break;
        }
        let read = buffer.get(..count).unwrap_or_default();
        if let Fed::Done(_) = reader.feed(read, |piece| body.extend_from_slice(piece))? {
            break;
        }
        if body.len() > BODY_BYTES_MAX {
            bail!("{path} is larger than {BODY_BYTES_MAX} bytes");
        }
    }
    let head = reader.head().unwrap_or_default();
    let body = if head.gzip { unpack(&body)? } else { body };
    Ok(Probed { status: head.status, body })
}

/// Finds the first media playlist from the playlist at `path`. Returns its path and text.
///
/// # Errors
/// There is none.
pub fn media_playlist(server: &Server, path: &str) -> anyhow::Result<(Arc<str>, Vec<u8>)> {
    let mut path = path.to_owned();
    // A multivariant playlist, then a media playlist.
    for _ in 0..2 {
        let probed = get(server, &path)?;
        if probed.status != 200 {
            bail!("{path} has status {}: is the stream live?", probed.status);
        }
        let text = String::from_utf8_lossy(&probed.body);
        if !is_multivariant(&text) {
            return Ok((Arc::from(path), probed.body));
        }
        let chosen = choose(&text).with_context(|| format!("{path} has no variant"))?;
        path = resolve(&path, &chosen.video);
    }
    bail!("{path} is another multivariant playlist, not a media playlist");
}
