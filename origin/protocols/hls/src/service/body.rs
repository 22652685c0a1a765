//! A response body of shared bytes.

use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};

use crate::packager::Rope;

/// The body of every response under `/hls/`: a rope, sent piece by piece without copying.
#[derive(Debug, Default)]
pub struct HlsBody {
    rope: Rope,
    next: usize,
    left: u64,
}

impl HlsBody {
    /// A body that sends `rope`.
    #[must_use]
    pub fn new(rope: Rope) -> Self {
        Self { left: rope.len(), rope, next: 0 }
    }

    /// The entire content, regardless of how much has been polled.
    pub fn rope(&self) -> &Rope {
        &self.rope
    }
}

impl Body for HlsBody {
    type Data = Bytes;
    type Error = !;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, !>>> {
        let piece = self.rope.pieces().get(self.next).cloned();
        if let Some(piece) = &piece {
            self.next += 1;
            self.left = self.left.saturating_sub(piece.len() as u64);
        }
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
    }

    fn is_end_stream(&self) -> bool {
        self.left == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.left)
    }
}
