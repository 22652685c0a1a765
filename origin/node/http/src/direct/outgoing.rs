//! Writes a response's head and body, as much at a time as the socket accepts.

use std::io::{self, IoSlice};

use bytes::Bytes;
use headwater_hls::service::SharedWriter;
use tokio::io::Interest;

use super::files::BodyFile;

/// Slices that fit on the stack: enough for a playlist or a part, which has one per frame.
const PIECES_FEW: usize = 16;
/// Maximum slices per write, enough for a segment (`IOV_MAX`).
const PIECES_MAX: usize = 1_024;

/// A response being sent.
pub(super) struct Outgoing<'a> {
    head: &'a [u8],
    body: &'a [Bytes],
    /// A copy of the body.
    file: Option<&'a BodyFile>,
    /// Pieces sent completely, counting the head.
    pieces_sent: usize,
    /// Bytes sent of the next piece.
    offset: usize,
}

impl<'a> Outgoing<'a> {
    pub(super) fn new(head: &'a [u8], body: &'a [Bytes]) -> Self {
        Self { head, body, file: None, pieces_sent: head.is_empty().into(), offset: 0 }
    }

    /// Sends the body from its file, if it has one.
    pub(super) fn with_file(self, file: Option<&'a BodyFile>) -> Self {
        Self { file, ..self }
    }

    /// Writes the next bytes without blocking, and returns their count for [`Self::sent`].
    pub(super) fn try_write(&self, writer: &SharedWriter) -> io::Result<usize> {
        let Some(BodyFile { file, .. }) = self.file else {
            return self.with(|pieces| writer.try_write(pieces));
        };
        let stream = writer.stream();
        stream.try_io(Interest::WRITABLE, || {
            if self.pieces_sent == 0 {
                let head = self.head.get(self.offset..).unwrap_or_default();
                return headwater_system::send_head(stream, head);
            }
            file.send_rest(stream, self.bytes_left())
        })
    }

    fn remaining(&self) -> impl Iterator<Item = &'a [u8]> {
        let body = self.body.iter().map(|piece| &**piece);
        let mut offset = self.offset;
        std::iter::once(self.head).chain(body).skip(self.pieces_sent).map(move |piece| {
            let sent = std::mem::take(&mut offset);
            piece.get(sent..).unwrap_or_default()
        })
    }

    pub(super) fn is_done(&self) -> bool {
        self.pieces_sent > self.body.len()
    }

    pub(super) fn bytes_left(&self) -> usize {
        self.remaining().map(<[u8]>::len).sum()
    }

    /// Calls `take` with the next unsent slices.
    fn with<R>(&self, take: impl FnOnce(&[IoSlice<'_>]) -> R) -> R {
        if self.body.len() >= self.pieces_sent + PIECES_FEW {
            return take(&self.remaining().take(PIECES_MAX).map(IoSlice::new).collect::<Vec<_>>());
        }
        let mut slices = [IoSlice::new(&[]); PIECES_FEW];
        let mut count = 0;
        for (slot, piece) in slices.iter_mut().zip(self.remaining()) {
            *slot = IoSlice::new(piece);
            count += 1;
        }
        take(slices.get(..count).unwrap_or_default())
    }

    /// Advances by `bytes`.
    pub(super) fn sent(&mut self, mut bytes: usize) {
        let mut pieces_sent = 0;
        let mut offset = self.offset;
        for piece in self.remaining() {
            match bytes.checked_sub(piece.len()) {
                Some(more) => {
                    bytes = more;
                    pieces_sent += 1;
                    offset = 0;
                }
                None => {
                    offset += bytes;
                    break;
                }
            }
        }
        self.pieces_sent += pieces_sent;
        self.offset = offset;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_writes_send_every_byte_once_in_order() {
        let pieces = (0..=255_u8).cycle().take(PIECES_MAX + 100);
        let pieces = pieces.map(|n| Bytes::from(vec![n; usize::from(n % 7) + 1]));
        let body: Vec<Bytes> = pieces.collect();
        let head = b"head";
        let expected = [&head[..], &body.concat()].concat();
        for at_once in [1, 2, 3, 5, 64, 1_000, 100_000] {
            let mut out = Outgoing::new(head, &body);
            let mut sent = Vec::new();
            while !out.is_done() {
                let before = sent.len();
                out.with(|slices| {
                    assert!(slices.len() <= PIECES_MAX);
                    let all = slices.iter().flat_map(|slice| slice.iter().copied());
                    sent.extend(all.take(at_once));
                });
                assert!(sent.len() > before);
                out.sent(sent.len() - before);
            }
            assert_eq!(sent, expected, "{at_once}");
        }
    }

    #[test]
    fn a_response_without_a_body_is_only_its_head() {
        let mut out = Outgoing::new(b"ab", &[]);
        out.with(|slices| assert_eq!(slices.len(), 1));
        out.sent(2);
        assert!(out.is_done());
    }
}
