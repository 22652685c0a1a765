//! Writes a broadcast as MPEG-TS to something other than an SRT reader.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use headwater_media::Broadcast;
use headwater_media::ts::CHUNK_BYTES;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::mpsc;

use crate::command::Command;
use crate::play::{self, Output};
use crate::protocol::ConnId;

/// Chunks that may wait for the writer, 5 MB. Then frames are dropped up to a keyframe.
const BACKLOG_MAX: usize = 4_096;

/// Writes until the broadcast ends.
///
/// # Errors
/// The writer fails, or takes nothing for `timeout`.
pub async fn write_ts(
    broadcast: Broadcast,
    mut writer: impl AsyncWrite + Unpin,
    timeout: Duration,
) -> io::Result<()> {
    let ((commands, mut inbox), backlog) =
        (mpsc::channel(BACKLOG_MAX), Arc::<AtomicUsize>::default());
    let output = Output {
        id: ConnId(0),
        commands,
        backlog: Arc::clone(&backlog),
        backlog_max: BACKLOG_MAX,
        payload_size: CHUNK_BYTES,
        latency: Duration::ZERO,
        counters: Arc::default(),
    };
    let _reader =
        tokio_util::task::AbortOnDropHandle::new(tokio::spawn(play::run(broadcast, output)));
    while let Some(Command::Send(_, chunks)) = inbox.recv().await {
        tokio::time::timeout(timeout, writer.write_all(&chunks.concat())).await??;
        backlog.fetch_sub(chunks.len(), Ordering::Relaxed);
    }
    Ok(())
}
