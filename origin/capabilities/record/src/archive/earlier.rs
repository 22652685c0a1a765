//! Reads a stream's recordings across the storages that it was recorded to, as if they were one. A recording
//! that ran while `to` changed has a part in each.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use headwater_media::StreamName;
use object_store::path::Path;
use parking_lot::Mutex;

use super::{Archive, CHECK_TIMEOUT};
use crate::index::{IndexFile, RecordingId};
use crate::storage::{NO_ANSWER, StorageError};

/// An earlier storage hardly changes, and one that fails must not delay every request.
const KNOWN_FOR: Duration = Duration::from_secs(30);

type Listed = Result<Vec<RecordingId>, StorageError>;

/// The recordings in a storage that is read as an earlier one, by stream.
#[derive(Default)]
pub(super) struct Known(Mutex<HashMap<StreamName, (Instant, Listed)>>);

fn recording_of(path: &Path) -> Option<(StreamName, RecordingId)> {
    let (stream, rest) = path.as_ref().split_once("/-/")?;
    Some((StreamName::parse(stream).ok()?, RecordingId::parse(rest.split('/').next()?)?))
}

impl Archive {
    /// The same storage, for reading it together with `earlier` ones.
    pub(crate) fn with_earlier(&self, earlier: Vec<Arc<Self>>) -> Self {
        let (store, is_used) = (Arc::clone(&self.store), Arc::clone(&self.is_used));
        Self { earlier, is_used, is_bucket: self.is_bucket, ..Self::in_store(store) }
    }

    pub(super) fn read_earlier<'a>(
        &'a self,
        path: &'a Path,
    ) -> BoxFuture<'a, Result<Bytes, StorageError>> {
        let read = async move {
            let mut failure = StorageError::NotFound;
            let Some((stream, recording)) = recording_of(path) else { return Err(failure) };
            for archive in &self.earlier {
                // One that fails costs nothing that is missing anyway, such as the newest sample tables.
                if !archive
                    .known_recordings(&stream)
                    .await
                    .is_ok_and(|ids| ids.contains(&recording))
                {
                    continue;
                }
                match archive.read(path).await {
                    Ok(bytes) => return Ok(bytes),
                    Err(StorageError::NotFound) => {}
                    Err(error) => failure = error,
                }
            }
            Err(failure)
        };
        read.boxed()
    }

    /// A storage that fails is left out. The list of recordings names it.
    pub(super) fn earlier_recordings<'a>(
        &'a self,
        stream: &'a StreamName,
    ) -> BoxFuture<'a, Vec<RecordingId>> {
        let list = async move {
            let mut ids = Vec::new();
            for archive in &self.earlier {
                ids.extend(archive.known_recordings(stream).await.unwrap_or_default());
            }
            ids
        };
        list.boxed()
    }

    /// A storage that cannot be listed fails only a recording that `is_missing` in the present one.
    pub(super) fn earlier_index_files<'a>(
        &'a self,
        stream: &'a StreamName,
        recording: RecordingId,
        from: i64,
        is_missing: bool,
    ) -> BoxFuture<'a, Result<Vec<IndexFile>, StorageError>> {
        let list = async move {
            let (mut files, mut failure) = (Vec::new(), None);
            for archive in &self.earlier {
                match archive.known_recordings(stream).await {
                    Ok(ids) if ids.contains(&recording) => {
                        let listed = archive.index_files(stream, recording, from).await?;
                        files.extend(listed.iter().cloned());
                    }
                    Ok(_) => {}
                    Err(error) => failure = Some(error),
                }
            }
            failure.filter(|_| is_missing && files.is_empty()).map_or(Ok(files), Err)
        };
        list.boxed()
    }

    async fn known_recordings(&self, stream: &StreamName) -> Listed {
        let is_fresh = |(at, _): &(Instant, Listed)| at.elapsed() < KNOWN_FOR;
        let known = self.known.0.lock().get(stream).filter(|known| is_fresh(known)).cloned();
        if let Some((_, listed)) = known {
            return listed;
        }
        let listed = tokio::time::timeout(CHECK_TIMEOUT, self.recordings(stream)).await;
        let listed = listed.unwrap_or_else(|_| Err(StorageError::Failed(NO_ANSWER.into())));
        let mut known = self.known.0.lock();
        known.retain(|_, known| is_fresh(known));
        known.insert(stream.clone(), (Instant::now(), listed.clone()));
        listed
    }
}
