//! Reads and writes the messages of the control stream.

use bytes::{Buf, Bytes, BytesMut};
use quinn::{ReadError, RecvStream, SendStream, WriteError};
use tokio::sync::mpsc;

use super::HopError;
use crate::parent::ANNOUNCED_MAX;
use crate::wire::{Message, Received, WireError, decode_received, encode_message};

/// Maximum number of messages waiting to be written; a peer that leaves more unread is
/// disconnected.
const QUEUE_MAX: usize = 8_192;
// All announcements may be withdrawn and replaced at once, and there are other messages.
const _: () = assert!(3 * ANNOUNCED_MAX < QUEUE_MAX);

/// Reads messages; cancel-safe.
pub(super) struct ControlReader {
    stream: RecvStream,
    buffer: BytesMut,
}

impl ControlReader {
    pub(super) fn new(stream: RecvStream) -> Self {
        Self { stream, buffer: BytesMut::new() }
    }

    pub(super) async fn next(&mut self) -> Result<Received, HopError> {
        loop {
            match decode_received(&self.buffer) {
                Ok((message, length)) => {
                    self.buffer.advance(length);
                    if let Some(message) = message {
                        return Ok(message);
                    }
                    continue;
                }
                Err(WireError::Truncated) => {}
                Err(error) => return Err(error.into()),
            }
            let chunk = self.stream.read_chunk(usize::MAX, true).await;
            match chunk.map_err(read_error)? {
                Some(chunk) => self.buffer.extend_from_slice(&chunk.bytes),
                None => return Err(HopError::Closed),
            }
        }
    }
}

/// The error of a hop whose control stream can no longer be read.
fn read_error(error: ReadError) -> HopError {
    match error {
        ReadError::ConnectionLost(error) => HopError::Connection(error),
        _ => HopError::Closed,
    }
}

/// The error of a hop whose control stream can no longer be written.
fn write_error(error: WriteError) -> HopError {
    match error {
        WriteError::ConnectionLost(error) => HopError::Connection(error),
        _ => HopError::Closed,
    }
}

/// Queues messages for the stream's writer.
#[derive(Clone)]
pub(super) struct ControlWriter {
    queue: mpsc::Sender<Bytes>,
}

impl ControlWriter {
    /// The queue and the task that writes it, which ends with the last queue handle or the stream.
    pub(super) fn new(mut stream: SendStream) -> (Self, impl Future<Output = HopError>) {
        let (queue, mut queued) = mpsc::channel::<Bytes>(QUEUE_MAX);
        let task = async move {
            // Ahead of all media.
            let _ = stream.set_priority(i32::MAX);
            while let Some(message) = queued.recv().await {
                if let Err(error) = stream.write_chunk(message).await {
                    return write_error(error);
                }
            }
            HopError::Closed
        };
        (Self { queue }, task)
    }

    pub(super) fn send(&self, message: &Message) -> Result<(), HopError> {
        self.send_encoded(encode_message(message))
    }

    pub(super) fn send_encoded(&self, message: Bytes) -> Result<(), HopError> {
        self.queue.try_send(message).map_err(|error| match error {
            mpsc::error::TrySendError::Full(_) => HopError::Stuck,
            mpsc::error::TrySendError::Closed(_) => HopError::Closed,
        })
    }
}
