//! Message framing: a four-byte length, then postcard. Oversized messages are rejected unread, and
//! buffers grow with the received bytes, not with the announced length.

use bytes::Bytes;
use quinn::{ConnectionError, ReadError, ReadExactError, RecvStream, SendStream, WriteError};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Maximum size of a hello, in bytes.
pub(crate) const HELLO_MAX: usize = 512;
/// Maximum size of a Raft message, excluding snapshot data: 1 MiB of entries (limited by the store)
/// plus one more entry.
pub(crate) const RAFT_MAX: usize = 4 * 1024 * 1024;
/// Maximum size of a control message: an `Extend` of a thousand streams with the longest names.
pub(crate) const CONTROL_MAX: usize = 1024 * 1024;
/// Maximum concurrent requests per connection.
pub(crate) const REQUESTS_MAX: u32 = 256;
/// Maximum size of a join request or response, in bytes.
pub(crate) const JOIN_MAX: usize = 16 * 1024;
/// Maximum size of the directory that a relay takes: twice a million streams with the longest names.
pub(crate) const DIRECTORY_MAX: usize = 512 * 1024 * 1024;

/// Why a message could not be sent or received.
#[derive(Debug, thiserror::Error)]
pub(crate) enum WireError {
    #[error("a message of {length} bytes exceeds the limit of {max}")]
    TooLong { length: usize, max: usize },
    #[error("a message that cannot be read: {0}")]
    Malformed(&'static str),
    #[error("the stream ended early or was reset")]
    Cut,
    #[error("a message that cannot be written: {0}")]
    Write(&'static str),
    #[error("the connection is gone: {0}")]
    Lost(#[from] ConnectionError),
}

impl From<ReadError> for WireError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::ConnectionLost(error) => WireError::Lost(error),
            _ => WireError::Cut,
        }
    }
}

impl From<ReadExactError> for WireError {
    fn from(error: ReadExactError) -> Self {
        match error {
            ReadExactError::ReadError(error) => error.into(),
            ReadExactError::FinishedEarly(_) => WireError::Cut,
        }
    }
}

impl From<WriteError> for WireError {
    fn from(error: WriteError) -> Self {
        match error {
            WriteError::ConnectionLost(error) => WireError::Lost(error),
            _ => WireError::Write("stream closed"),
        }
    }
}

impl WireError {
    /// Whether the peer, and not the network, is at fault.
    pub(crate) fn is_malformed(&self) -> bool {
        matches!(self, WireError::TooLong { .. } | WireError::Malformed(_))
    }
}

/// Writes one message.
pub(crate) async fn write<T: Serialize>(
    stream: &mut SendStream,
    message: &T,
    max: usize,
) -> Result<(), WireError> {
    let mut bytes = vec![0; 4];
    postcard::to_extend(message, &mut bytes).map_err(|_| WireError::Write("encoding"))?;
    let length = bytes.len().saturating_sub(4);
    if length > max {
        return Err(WireError::TooLong { length, max });
    }
    let prefix = u32::try_from(length).map_err(|_| WireError::TooLong { length, max })?;
    if let Some(first) = bytes.first_chunk_mut::<4>() {
        *first = prefix.to_be_bytes();
    }
    Ok(stream.write_chunk(Bytes::from(bytes)).await?)
}

/// Reads one message.
pub(crate) async fn read<T: DeserializeOwned>(
    stream: &mut RecvStream,
    max: usize,
) -> Result<T, WireError> {
    decode(&read_frame(stream, max).await?)
}

async fn read_frame(stream: &mut RecvStream, max: usize) -> Result<Vec<u8>, WireError> {
    let mut prefix = [0; 4];
    stream.read_exact(&mut prefix).await?;
    read_bytes(stream, u32::from_be_bytes(prefix).into(), max).await
}

/// Reads one message and ignores trailing bytes, which later versions may append.
pub(crate) async fn read_prefix<T: DeserializeOwned>(
    stream: &mut RecvStream,
    max: usize,
) -> Result<T, WireError> {
    let bytes = read_frame(stream, max).await?;
    let (message, _) =
        postcard::take_from_bytes(&bytes).map_err(|_| WireError::Malformed("unexpected format"))?;
    Ok(message)
}

/// Reads exactly `length` bytes, unless that exceeds `max`.
pub(crate) async fn read_bytes(
    stream: &mut RecvStream,
    length: u64,
    max: usize,
) -> Result<Vec<u8>, WireError> {
    let length = usize::try_from(length).unwrap_or(usize::MAX);
    if length > max {
        return Err(WireError::TooLong { length, max });
    }
    let mut bytes = Vec::with_capacity(length.min(64 * 1024));
    while bytes.len() < length {
        let rest = length.saturating_sub(bytes.len());
        match stream.read_chunk(rest, true).await? {
            Some(chunk) => bytes.extend_from_slice(&chunk.bytes),
            None => return Err(WireError::Cut),
        }
    }
    Ok(bytes)
}

/// Decodes a message that fills `bytes` exactly.
pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, WireError> {
    match postcard::take_from_bytes(bytes) {
        Ok((message, [])) => Ok(message),
        Ok(_) => Err(WireError::Malformed("trailing bytes")),
        Err(_) => Err(WireError::Malformed("unexpected format")),
    }
}
