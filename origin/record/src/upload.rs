//! Uploads a spool folder in order: segments first, then the index that lists them. Only then are they
//! removed from the spool, so a crash at any point loses nothing.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::try_join_all;

use crate::archive::Archive;
use crate::index::{CHUNK_MICROS, Chunk};
use crate::spool::{Destination, Queue, Spool, Spooled};
use crate::storage::StorageError;

/// Segments that are uploaded at once, and then indexed.
const BATCH: usize = 8;
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_MAX: Duration = Duration::from_secs(15);

/// What uploads need of the node.
pub trait Observer: Send + Sync {
    /// The storage for a destination, as it is configured now.
    ///
    /// # Errors
    /// It cannot be opened.
    fn archive(&self, destination: &Destination) -> Result<Arc<Archive>, StorageError>;

    /// A recording is over, and this node has uploaded its share.
    fn finished(&self, destination: &Destination);
}

/// The index file that is being written, with its storage and date.
type Open = Option<(Arc<Archive>, (i64, Chunk))>;

pub(crate) async fn run(spool: &Spool, queue: &Queue) {
    let (stream, mut open, mut pause) = (&queue.destination.stream, None, RETRY_FIRST);
    // A restart must not overwrite an index file of the same folder.
    let writer = format!(
        "{}{:08x}",
        queue.name.rsplit('-').next().unwrap_or_default(),
        getrandom::u32().unwrap_or(0)
    );
    loop {
        let had_writer = queue.has_writer.load(Ordering::SeqCst);
        let files = queue.files().await;
        match (files.is_empty(), had_writer) {
            (true, false) => break,
            (true, true) => queue.changed.notified().await,
            (false, _) => {}
        }
        for batch in files.chunks(BATCH) {
            let problem = upload(spool, queue, batch, (&writer, &mut open))
                .await
                .err()
                .map(|error| format!("uploads fail and are retried: {error}"));
            let before = std::mem::replace(&mut queue.problems.lock()[1], problem.clone());
            spool.measure();
            match (before, &problem) {
                (None, Some(problem)) => {
                    tracing::warn!(%stream, problem, "cannot store a recording")
                }
                (Some(_), None) => tracing::info!(%stream, "a recording's uploads work again"),
                _ => {}
            }
            if problem.is_some() {
                metrics::counter!("headwater_record_upload_failures_total").increment(1);
                tokio::time::sleep(pause).await;
                pause = (pause * 2).min(RETRY_MAX);
                break;
            }
            pause = RETRY_FIRST;
        }
    }
    if queue.close().await {
        spool.observer.finished(&queue.destination);
    }
}

async fn upload(
    spool: &Spool,
    queue: &Queue,
    files: &[PathBuf],
    (writer, open): (&str, &mut Open),
) -> Result<(), StorageError> {
    let (Destination { stream, recording, .. }, disk) =
        (&queue.destination, |error| StorageError::Failed(format!("the spool: {error}")));
    let archive = spool.observer.archive(&queue.destination)?;
    let stored = open.clone().filter(|(known, _)| Arc::ptr_eq(known, &archive)).map(|it| it.1);
    let put = async |file: &str, bytes| archive.put(stream, *recording, file, bytes).await;
    let read = try_join_all(files.iter().map(|file| Queue::read(file))).await.map_err(disk)?;
    let (mut segments, mut inits) =
        (read.into_iter().flatten().collect::<Vec<Spooled>>(), Vec::new());
    segments.sort_by_key(|it| it.segment.date);
    for Spooled { format, init, .. } in &segments {
        let is_stored = stored
            .iter()
            .flat_map(|(_, chunk)| &chunk.tracks)
            .any(|(known, _)| known.init_file() == format.init_file());
        if !is_stored && !inits.contains(&format.init_file()) {
            put(&format.init_file(), init.clone()).await?;
            inits.push(format.init_file());
        }
    }
    try_join_all(
        segments
            .iter()
            .map(async |it| put(&it.format.segment_file(&it.segment), it.media.clone()).await),
    )
    .await?;
    let mut chunks: Vec<_> = stored.into_iter().collect();
    for Spooled { format, segment, .. } in &segments {
        if chunks
            .last()
            .is_none_or(|(date, _)| segment.date.abs_diff(*date) >= CHUNK_MICROS.unsigned_abs())
        {
            chunks.push((segment.date, Chunk { version: Chunk::VERSION, ..Chunk::default() }));
        }
        chunks.last_mut().into_iter().for_each(|(_, chunk)| chunk.add(format, *segment));
    }
    for (date, chunk) in &chunks {
        // Texts and numbers always serialize.
        put(
            &format!("index/{:013}-{writer}.json", date / 1_000),
            serde_json::to_vec(chunk).unwrap_or_default().into(),
        )
        .await?;
    }
    *open = chunks.pop().map(|chunk| (Arc::clone(&archive), chunk));
    if files.len() > segments.len() {
        tracing::error!(%stream, count = files.len() - segments.len(), "segments in the spool were damaged, and are lost");
    }
    metrics::counter!("headwater_record_segments_total", "result" => "lost")
        .increment((files.len() - segments.len()) as u64);
    metrics::counter!("headwater_record_segments_total", "result" => "stored")
        .increment(segments.len() as u64);
    try_join_all(files.iter().map(|file| queue.remove(file))).await.map(drop).map_err(disk)
}
