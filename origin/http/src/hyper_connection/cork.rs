//! Gathers what an HTTP/2 connection writes in one turn, for one system call and few TLS records.
//! The HTTP/2 library flushes after each `DATA` frame, and a part has one for each video frame.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Four whole TLS records, which is what rustls takes at once.
const GATHERED_BYTES_MAX: usize = 64 << 10;

thread_local! {
    /// Nearly every turn writes all that it has gathered, so one buffer per thread is enough.
    static SPARE: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

struct State<T> {
    socket: T,
    is_corked: bool,
    gathered: Vec<u8>,
    /// How much of `gathered` the socket has taken.
    written: usize,
    /// The socket may hold bytes back, as TLS does when it is blocked.
    needs_flush: bool,
}

impl<T: AsyncWrite + Unpin> State<T> {
    fn poll_gather(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.gathered.len() == GATHERED_BYTES_MAX {
            ready!(self.poll_send(context))?;
        }
        if self.gathered.capacity() == 0 {
            self.gathered = SPARE.take();
        }
        let before = self.gathered.len();
        for slice in slices {
            let room = GATHERED_BYTES_MAX - self.gathered.len();
            self.gathered.extend_from_slice(slice.get(..room).unwrap_or(slice));
        }
        self.needs_flush = true;
        Poll::Ready(Ok(self.gathered.len() - before))
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.needs_flush {
            return Poll::Ready(Ok(()));
        }
        while let Some(rest) = self.gathered.get(self.written..).filter(|rest| !rest.is_empty()) {
            match ready!(Pin::new(&mut self.socket).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        if self.written > 0 {
            self.written = 0;
            self.gathered.clear();
            SPARE.set(std::mem::take(&mut self.gathered));
        }
        ready!(Pin::new(&mut self.socket).poll_flush(context))?;
        self.needs_flush = false;
        Poll::Ready(Ok(()))
    }
}

/// A socket that passes everything through until it is corked. From then on flushing does nothing,
/// and [`Cork::poll_send`] must end each turn.
pub(super) struct Corkable<T>(Arc<Mutex<State<T>>>);

/// Controls a [`Corkable`] that hyper owns, without keeping it open.
pub(super) struct Cork<T>(Weak<Mutex<State<T>>>);

pub(super) fn corkable<T>(socket: T) -> (Corkable<T>, Cork<T>) {
    let state =
        State { socket, is_corked: false, gathered: Vec::new(), written: 0, needs_flush: false };
    let state = Arc::new(Mutex::new(state));
    let cork = Cork(Arc::downgrade(&state));
    (Corkable(state), cork)
}

impl<T: AsyncWrite + Unpin> Cork<T> {
    pub(super) fn begin(&self) {
        if let Some(state) = self.0.upgrade() {
            let mut state = state.lock();
            // An earlier flush may have been left unfinished.
            (state.is_corked, state.needs_flush) = (true, true);
        }
    }

    /// Sends what was gathered.
    pub(super) fn poll_send(&self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.0.upgrade().map_or(Poll::Ready(Ok(())), |state| state.lock().poll_send(context))
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Corkable<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0.lock().socket).poll_read(context, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Corkable<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.0.lock();
        if state.is_corked {
            return state.poll_gather(context, slices);
        }
        Pin::new(&mut state.socket).poll_write_vectored(context, slices)
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        if state.is_corked {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut state.socket).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut state = self.0.lock();
        ready!(state.poll_send(context))?;
        Pin::new(&mut state.socket).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use futures_util::FutureExt as _;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufWriter, duplex};

    use super::*;

    #[tokio::test]
    async fn nothing_is_written_before_the_turn_ends() {
        let (socket, mut client) = duplex(100);
        let (mut socket, cork) = corkable(BufWriter::new(socket));
        let mut read = [0; 100];
        socket.write_all(b"a").await.unwrap();
        socket.flush().await.unwrap();
        assert_eq!(client.read(&mut read).await.unwrap(), 1, "not corked yet");
        cork.begin();
        for frame in [b"b", b"c"] {
            socket.write_all(frame).await.unwrap();
            socket.flush().await.unwrap();
        }
        assert!(client.read(&mut read).now_or_never().is_none());
        poll_fn(|context| cork.poll_send(context)).await.unwrap();
        assert_eq!(client.read(&mut read).await.unwrap(), 2);
        assert_eq!(socket.0.lock().gathered.capacity(), 0, "an idle connection has no buffer");
    }

    #[tokio::test]
    async fn a_slow_client_gets_every_byte_and_holds_one_buffer_at_most() {
        let (socket, mut client) = duplex(777);
        let (mut socket, cork) = corkable(socket);
        cork.begin();
        let whole: Vec<u8> = (0..50_000_u32).flat_map(u32::to_be_bytes).collect();
        assert_eq!(socket.write(&whole).await.unwrap(), GATHERED_BYTES_MAX);
        let rest = &whole[GATHERED_BYTES_MAX..];
        assert!(socket.write(rest).now_or_never().is_none(), "full");
        let mut received = Vec::new();
        let write = async {
            socket.write_all(rest).await?;
            socket.shutdown().await
        };
        tokio::try_join!(write, client.read_to_end(&mut received)).unwrap();
        assert!(received == whole);
    }

    #[tokio::test]
    async fn a_failed_write_is_reported() {
        let (mut socket, cork) = corkable(duplex(1).0);
        cork.begin();
        socket.write_all(b"a").await.unwrap();
        let error = poll_fn(|context| cork.poll_send(context)).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::BrokenPipe);
    }
}
