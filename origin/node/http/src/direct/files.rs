//! Copies popular segments to where the system sends them most cheaply: on Linux, to unnamed
//! temporary files.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use headwater_hls::packager::Rope;
use headwater_system::SharedBody;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A smaller body is copied faster than a further system call takes.
pub(super) const BODY_BYTES_MIN: u64 = 128 << 10;
/// A file costs about as much as it saves on this many responses.
pub(super) const REQUESTS_MIN: u32 = 8;
/// Long enough for the players of a live segment, and too short for the kernel to write it to disk.
const LIFETIME: Duration = Duration::from_secs(5);
/// A file takes a permit for each 2 MiB or part of it, so 64 permits allow 64 files and 128 MiB.
const PERMIT_BYTES: u64 = 2 << 20;
/// Request counts are forgotten when there are more.
const COUNTS_MAX: usize = 4_096;

/// The address of a body's first byte, and its length.
type Key = (usize, u64);

/// The files of one listener.
pub(crate) struct BodyFiles {
    state: Mutex<State>,
    permits: Arc<Semaphore>,
}

#[derive(Default)]
struct State {
    requests: HashMap<Key, u32>,
    /// `None` while the file is being written, or if that failed.
    files: HashMap<Key, Option<Arc<BodyFile>>>,
}

/// A file that never changes: sockets refer to its pages until the client has them.
pub(super) struct BodyFile {
    pub(super) file: SharedBody,
    /// Keeps the addresses of its pieces from being reused.
    pub(super) body: Rope,
    _permit: OwnedSemaphorePermit,
}

impl BodyFiles {
    /// At most `permits` files are open at once.
    pub(crate) fn new(permits: usize) -> Arc<Self> {
        Arc::new(Self { state: Mutex::default(), permits: Arc::new(Semaphore::new(permits)) })
    }

    /// Counts a request for `body`, and returns its file if it has one.
    pub(super) fn request(self: &Arc<Self>, body: &Rope) -> Option<Arc<BodyFile>> {
        let first = body.pieces().first().filter(|_| body.len() >= BODY_BYTES_MIN)?;
        let key = (first.as_ptr().addr(), body.len());
        let mut state = self.state.lock();
        if let Some(known) = state.files.get(&key) {
            return known.clone().filter(|file| has_same_pieces(&file.body, body));
        }
        if state.requests.len() >= COUNTS_MAX {
            state.requests.clear();
        }
        let requests = state.requests.entry(key).or_default();
        *requests += 1;
        if *requests >= REQUESTS_MIN {
            state.requests.remove(&key);
            let permits = u32::try_from(body.len().div_ceil(PERMIT_BYTES)).ok()?;
            let permit = Arc::clone(&self.permits).try_acquire_many_owned(permits).ok()?;
            state.files.insert(key, None);
            tokio::spawn(Arc::clone(self).keep(key, body.clone(), permit));
        }
        None
    }

    /// Offers a file of `body` for [`LIFETIME`]. Writing and closing it may wait for a disk.
    async fn keep(self: Arc<Self>, key: Key, body: Rope, permit: OwnedSemaphorePermit) {
        let written = tokio::task::spawn_blocking(move || {
            SharedBody::new(body.to_bytes()).map(|file| BodyFile { file, body, _permit: permit })
        });
        match written.await.map_err(io::Error::from).flatten() {
            Ok(file) => drop(self.state.lock().files.insert(key, Some(Arc::new(file)))),
            Err(error) => tracing::debug!(%error, "sending a segment without a temporary file"),
        }
        tokio::time::sleep(LIFETIME).await;
        let file = self.state.lock().files.remove(&key);
        tokio::task::spawn_blocking(move || drop(file));
    }
}

fn has_same_pieces(one: &Rope, other: &Rope) -> bool {
    let (one, other) = (one.pieces(), other.pieces());
    one.len() == other.len() && one.iter().zip(other).all(|(a, b)| std::ptr::eq(&**a, &**b))
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::os::unix::net::UnixStream;

    use bytes::Bytes;

    use super::*;

    const PERMITS: usize = 5;

    fn piece(byte: u8) -> Bytes {
        vec![byte; BODY_BYTES_MIN as usize].into()
    }

    fn content(file: &BodyFile) -> Vec<u8> {
        let (sender, mut receiver) = UnixStream::pair().unwrap();
        sender.set_nonblocking(true).unwrap();
        let mut content = vec![0; file.body.len() as usize];
        let mut rest = content.as_mut_slice();
        while !rest.is_empty() {
            let count = file.file.send_rest(&sender, rest.len()).unwrap();
            receiver.read_exact(rest.split_off_mut(..count).unwrap()).unwrap();
        }
        content
    }

    /// Requests `body` until it is popular, and lets its file be written.
    async fn popular(files: &Arc<BodyFiles>, body: &Rope) -> Option<Arc<BodyFile>> {
        for _ in 0..REQUESTS_MIN {
            assert!(files.request(body).is_none());
        }
        // A paused clock waits for blocking tasks.
        tokio::time::sleep(Duration::from_millis(1)).await;
        files.request(body)
    }

    #[tokio::test(start_paused = true)]
    async fn a_popular_body_has_a_file_for_a_while() {
        let (files, first) = (BodyFiles::new(PERMITS), piece(1));
        let body = Rope::new([first.clone(), piece(2)]);
        let file = popular(&files, &body).await.expect("it is popular");
        assert_eq!(content(&file), body.to_bytes());
        assert!(files.request(&Rope::concat([&body])).is_some(), "the same pieces");
        assert!(files.request(&Rope::new([first, piece(3)])).is_none(), "another end");
        tokio::time::sleep(LIFETIME * 2).await;
        assert!(files.request(&body).is_none());
        assert_eq!(files.permits.available_permits(), PERMITS - 1, "a response still uses it");
        drop(file);
        assert_eq!(files.permits.available_permits(), PERMITS);
    }

    #[tokio::test(start_paused = true)]
    async fn small_bodies_and_those_beyond_the_limit_get_no_file() {
        let files = BodyFiles::new(PERMITS);
        assert!(popular(&files, &piece(0).slice(1..).into()).await.is_none());
        for count in 0..=PERMITS {
            assert_eq!(popular(&files, &piece(0).into()).await.is_some(), count < PERMITS);
        }
    }
}
