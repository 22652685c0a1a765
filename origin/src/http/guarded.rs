//! Keeps a guard alive until a response body has been written to the socket. Tying it to the body
//! is not enough: hyper queues hundreds of KiB and then drops the body.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use bytes::Bytes;
use http_body::{Body as HttpBody, Frame, SizeHint};

/// Bodies are split into chunks of this size so that the client's progress is visible.
const PIECE_BYTES: usize = 16 << 10;

/// Observes a body until its last chunk is written.
pub(super) trait Guard: Send + Sync + 'static {
    /// A chunk of `bytes` was handed to hyper.
    fn gave(&self, bytes: usize) {
        let _ = bytes;
    }

    /// A chunk of `bytes` was written to the socket.
    fn sent(&self, bytes: usize) {
        let _ = bytes;
    }
}

/// Wraps `body` so that `guard` lives until all of it is sent.
pub(super) fn guarded(body: Body, guard: impl Guard) -> Body {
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
        let size = self.rest.len().min(PIECE_BYTES);
        let bytes = self.rest.split_to(size);
        self.guard.gave(size);
        let piece = Piece { bytes, guard: Arc::clone(&self.guard) };
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(piece)))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let (body, rest) = (self.body.size_hint(), self.rest.len() as u64);
        let mut size = SizeHint::new();
        size.set_lower(body.lower() + rest);
        if let Some(upper) = body.upper() {
            size.set_upper(upper + rest);
        }
        size
    }
}

/// A chunk queued in hyper, which drops it once written.
struct Piece<G: Guard> {
    bytes: Bytes,
    guard: Arc<G>,
}

impl<G: Guard> AsRef<[u8]> for Piece<G> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl<G: Guard> Drop for Piece<G> {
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
        gave: AtomicUsize,
        sent: AtomicUsize,
    }

    impl Guard for Arc<Count> {
        fn gave(&self, bytes: usize) {
            self.gave.fetch_add(bytes, Ordering::Relaxed);
        }

        fn sent(&self, bytes: usize) {
            self.sent.fetch_add(bytes, Ordering::Relaxed);
        }
    }

    #[tokio::test]
    async fn a_guard_outlives_its_body_until_the_last_piece_is_gone() {
        let count = Arc::new(Count::default());
        let whole: Vec<u8> = (0..PIECE_BYTES * 2 + 5).map(|at| at as u8).collect();
        let body = guarded(Body::from(whole.clone()), Arc::clone(&count));
        assert_eq!(body.size_hint().exact(), Some(whole.len() as u64));
        let mut pieces: Vec<Bytes> =
            body.into_data_stream().map(Result::unwrap).collect::<Vec<_>>().await;
        assert_eq!((pieces.len(), pieces.concat()), (3, whole.clone()));
        let now = || [&count.gave, &count.sent].map(|count| count.load(Ordering::Relaxed));
        assert_eq!(now(), [whole.len(), 0]);
        let last = pieces.pop();
        drop(pieces);
        assert_eq!((now(), Arc::strong_count(&count)), ([whole.len(), PIECE_BYTES * 2], 2));
        drop(last);
        assert_eq!((now(), Arc::strong_count(&count)), ([whole.len(); 2], 1));
    }
}
