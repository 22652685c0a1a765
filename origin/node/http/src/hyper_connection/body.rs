//! The body of a response as hyper gets it. Media goes in chunks that span its pieces: each chunk
//! takes a frame of HTTP/2 and several locks, and a part has a piece for each frame of video or audio.

use std::io::IoSlice;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use axum::body::Body;
use bytes::{Buf, Bytes};
use headwater_hls::packager::Rope;
use http_body::{Body as HttpBody, Frame, SizeHint};

use crate::body_guard::Guard;

/// Holds most parts whole, and still shows a slow client's progress every second.
const CHUNK_BYTES: usize = 64 << 10;

pub(super) enum ResponseBody<G> {
    /// Its guard lives until all of it is sent.
    Media(Span, Arc<G>),
    Other(Body),
}

impl<G> ResponseBody<G> {
    pub(super) fn media(rope: Rope, guard: G) -> Self {
        let left = usize::try_from(rope.len()).unwrap_or(usize::MAX);
        Self::Media(Span { rope, piece: 0, offset: 0, left }, Arc::new(guard))
    }
}

impl<G: Guard> HttpBody for ResponseBody<G> {
    type Data = Chunk<G>;
    type Error = axum::Error;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Chunk<G>>, axum::Error>>> {
        match self.get_mut() {
            Self::Media(rest, _) if rest.left == 0 => Poll::Ready(None),
            Self::Media(rest, guard) => {
                let bytes = rest.left.min(CHUNK_BYTES);
                let span = Span { left: bytes, ..rest.clone() };
                rest.advance(bytes);
                guard.queued(bytes);
                let chunk = Chunk::Media { span, bytes, guard: Arc::clone(guard) };
                Poll::Ready(Some(Ok(Frame::data(chunk))))
            }
            Self::Other(body) => {
                Pin::new(body).poll_frame(context).map_ok(|frame| frame.map_data(Chunk::Other))
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Self::Media(rest, _) => rest.left == 0,
            Self::Other(body) => body.is_end_stream(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Self::Media(rest, _) => SizeHint::with_exact(rest.left as u64),
            Self::Other(body) => body.size_hint(),
        }
    }
}

/// The `left` bytes of a rope from `offset` in one of its pieces.
#[derive(Clone)]
pub(super) struct Span {
    rope: Rope,
    piece: usize,
    offset: usize,
    left: usize,
}

impl Span {
    fn slices(&self) -> impl Iterator<Item = &[u8]> {
        let (mut offset, mut left) = (self.offset, self.left);
        self.rope.pieces().iter().skip(self.piece).map_while(move |piece| {
            let rest = piece.get(std::mem::take(&mut offset)..)?;
            let slice = rest.get(..left).unwrap_or(rest);
            left -= slice.len();
            (!slice.is_empty()).then_some(slice)
        })
    }

    fn advance(&mut self, bytes: usize) {
        self.left -= bytes;
        self.offset += bytes;
        while let Some(piece) = self.rope.pieces().get(self.piece)
            && self.offset >= piece.len()
        {
            self.offset -= piece.len();
            self.piece += 1;
        }
    }
}

/// Data that is queued in hyper, which drops it once written.
pub(super) enum Chunk<G: Guard> {
    Media { span: Span, bytes: usize, guard: Arc<G> },
    Other(Bytes),
}

impl<G: Guard> Buf for Chunk<G> {
    fn remaining(&self) -> usize {
        match self {
            Self::Media { span, .. } => span.left,
            Self::Other(bytes) => bytes.len(),
        }
    }

    fn chunk(&self) -> &[u8] {
        match self {
            Self::Media { span, .. } => span.slices().next().unwrap_or_default(),
            Self::Other(bytes) => bytes,
        }
    }

    fn chunks_vectored<'a>(&'a self, slices: &mut [IoSlice<'a>]) -> usize {
        match self {
            Self::Media { span, .. } => {
                let mut count = 0;
                for (to, from) in slices.iter_mut().zip(span.slices()) {
                    (*to, count) = (IoSlice::new(from), count + 1);
                }
                count
            }
            Self::Other(bytes) => bytes.chunks_vectored(slices),
        }
    }

    fn advance(&mut self, count: usize) {
        match self {
            Self::Media { span, .. } => span.advance(count),
            Self::Other(bytes) => bytes.advance(count),
        }
    }
}

impl<G: Guard> Drop for Chunk<G> {
    fn drop(&mut self) {
        if let Self::Media { bytes, guard, .. } = self {
            guard.sent(*bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use parking_lot::Mutex;

    use super::*;

    /// The bytes that are queued.
    struct Backlog(Arc<Mutex<usize>>);

    impl Guard for Backlog {
        fn queued(&self, bytes: usize) {
            *self.0.lock() += bytes;
        }

        fn sent(&self, bytes: usize) {
            *self.0.lock() -= bytes;
        }
    }

    #[tokio::test]
    async fn chunks_span_pieces_and_keep_the_guard_until_they_are_dropped() {
        let whole: Bytes = (0..40_000_u32).flat_map(u32::to_be_bytes).collect();
        for piece in [7, 1_000, CHUNK_BYTES, CHUNK_BYTES + 1, whole.len()] {
            let rope = Rope::new(whole.chunks(piece).map(|piece| whole.slice_ref(piece)));
            let queued = Arc::default();
            let mut body = ResponseBody::media(rope, Backlog(Arc::clone(&queued)));
            assert_eq!(body.size_hint().exact(), Some(whole.len() as u64));
            let (mut chunks, mut read) = (Vec::new(), Vec::new());
            while let Some(frame) = body.frame().await {
                chunks.extend(frame.unwrap().into_data().ok());
            }
            assert!(body.is_end_stream() && chunks.len() == 3, "{piece}");
            drop(body);
            for chunk in &mut chunks {
                while chunk.has_remaining() {
                    let mut slices = [IoSlice::new(&[]); 4];
                    let count = chunk.chunks_vectored(&mut slices);
                    assert_eq!(&*slices[0], chunk.chunk());
                    // A write may end anywhere.
                    let before = read.len();
                    read.extend(slices[..count].iter().flat_map(|it| it.iter()).take(2_500));
                    chunk.advance(read.len() - before);
                }
            }
            assert!(read == whole, "{piece}");
            assert_eq!((*queued.lock(), Arc::strong_count(&queued)), (whole.len(), 2));
            drop(chunks);
            assert_eq!((*queued.lock(), Arc::strong_count(&queued)), (0, 1));
        }
    }
}
