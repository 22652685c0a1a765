//! Keeps a guard alive until a response body has been written to the socket. Tying it to the body
//! is not enough: hyper queues hundreds of KiB and then drops the body.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};

/// Bodies are split into chunks of this size so that the client's progress is visible.
const CHUNK_BYTES: usize = 16 << 10;

/// Observes a body until its last chunk is written.
pub trait Guard: Send + Sync + 'static {
    /// A chunk of `bytes` was handed to hyper.
    fn queued(&self, bytes: usize) {
        let _ = bytes;
    }

    /// A chunk of `bytes` was written to the socket.
    fn sent(&self, bytes: usize) {
        let _ = bytes;
    }
}

/// Wraps `body` so that `guard` lives until all of it is sent.
pub fn guarded(body: Body, guard: impl Guard) -> Body {
    Body::new(Guarded { body, rest: Bytes::new(), guard: Arc::new(guard) })
}

struct Guarded<G> {
    body: Body,
    /// Data from `body` not yet handed to hyper.
    rest: Bytes,
    guard: Arc<G>,
}

impl<G: Guard> HttpBody for Guarded<G> {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.rest.is_empty() {
            match ready!(Pin::new(&mut self.body).poll_frame(context))
                .map(|got| got.map(Frame::into_data))
            {
                Some(Ok(Ok(data))) => self.rest = data,
                Some(Ok(Err(trailers))) => return Poll::Ready(Some(Ok(trailers))),
                Some(Err(error)) => return Poll::Ready(Some(Err(error))),
                None => return Poll::Ready(None),
            }
        }
        let size = self.rest.len().min(CHUNK_BYTES);
        let bytes = self.rest.split_to(size);
        self.guard.queued(size);
        let chunk = Chunk { bytes, guard: Arc::clone(&self.guard) };
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(chunk)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint() + SizeHint::with_exact(self.rest.len() as u64)
    }
}

/// A chunk queued in hyper, which drops it once written.
struct Chunk<G: Guard> {
    bytes: Bytes,
    guard: Arc<G>,
}

impl<G: Guard> AsRef<[u8]> for Chunk<G> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<G: Guard> Drop for Chunk<G> {
    fn drop(&mut self) {
        self.guard.sent(self.bytes.len());
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::StreamExt as _;

    use super::*;

    #[derive(Default)]
    struct Count {
        queued: AtomicUsize,
        sent: AtomicUsize,
    }

    impl Guard for Arc<Count> {
        fn queued(&self, bytes: usize) {
            self.queued.fetch_add(bytes, Ordering::Relaxed);
        }

        fn sent(&self, bytes: usize) {
            self.sent.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn a_guard_lives_until_the_last_chunk_is_dropped() {
        let count = Arc::new(Count::default());
        let whole: Vec<u8> = (0..CHUNK_BYTES * 2 + 5).map(|at| at as u8).collect();
        let body = guarded(Body::from(whole.clone()), Arc::clone(&count));
        assert_eq!(body.size_hint().exact(), Some(whole.len() as u64));
        let mut chunks: Vec<Bytes> =
            body.into_data_stream().map(Result::unwrap).collect::<Vec<_>>().await;
        assert_eq!((chunks.len(), chunks.concat()), (3, whole.clone()));
        let now = || [&count.queued, &count.sent].map(|count| count.load(Ordering::Relaxed));
        assert_eq!(now(), [whole.len(), 0]);
        let last = chunks.pop();
        drop(chunks);
        assert_eq!((now(), Arc::strong_count(&count)), ([whole.len(), CHUNK_BYTES * 2], 2));
        drop(last);
        assert_eq!((now(), Arc::strong_count(&count)), ([whole.len(); 2], 1));
    }
}
