//! Gathers what an HTTP/2 connection writes in one turn, for one system call and few TLS records.
//! The HTTP/2 library flushes after each `DATA` frame.

use std::cell::Cell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The plaintext of a whole TLS record.
const RECORD_BYTES: usize = 16 << 10;
/// What rustls takes at once.
const GATHERED_BYTES_MAX: usize = 4 * RECORD_BYTES;
/// What was gathered, a frame's header, and the 16 slices that `bytes::Take` passes on.
const RECORD_SLICES_MAX: usize = 18;

/// A socket that may encrypt, and so copies what it is given anyway.
pub(crate) trait Records: AsyncWrite + Unpin {
    /// Takes bytes that the next write or flush will send, and returns their number. 0 without TLS,
    /// and while too many are waiting.
    fn seal(&mut self, _pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        Ok(0)
    }
}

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

impl<T: Records> State<T> {
    /// Passes a whole record to the socket without a copy here, if `slices` complete one. Returns how
    /// much of them it has taken.
    fn seal_record(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        let gathered = self.gathered.get(self.written..).unwrap_or_default();
        let (mut record, mut room) = ([IoSlice::new(&[]); RECORD_SLICES_MAX], RECORD_BYTES);
        let all = std::iter::once(gathered).chain(slices.iter().map(|slice| &**slice));
        for (to, from) in record.iter_mut().zip(all) {
            *to = IoSlice::new(from.get(..room).unwrap_or(from));
            room -= to.len();
        }
        if room > 0 || gathered.len() >= RECORD_BYTES {
            return Ok(0);
        }
        let (sealed, gathered) = (self.socket.seal(&record)?, gathered.len());
        self.written += sealed.min(gathered);
        if self.written == self.gathered.len() {
            self.written = 0;
            self.gathered.clear();
        }
        Ok(sealed.saturating_sub(gathered))
    }

    fn poll_gather(
        &mut self,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.gathered.len() == GATHERED_BYTES_MAX {
            ready!(self.poll_send(context))?;
        }
        self.needs_flush = true;
        if let sealed @ 1.. = self.seal_record(slices)? {
            return Poll::Ready(Ok(sealed));
        }
        if self.gathered.capacity() == 0 {
            self.gathered = SPARE.take();
        }
        let before = self.gathered.len();
        for slice in slices {
            let room = GATHERED_BYTES_MAX - self.gathered.len();
            self.gathered.extend_from_slice(slice.get(..room).unwrap_or(slice));
        }
        Poll::Ready(Ok(self.gathered.len() - before))
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if !self.needs_flush {
            return Poll::Ready(Ok(()));
        }
        while let Some(rest) = self.gathered.get(self.written..).filter(|rest| !rest.is_empty()) {
            // Sealed first, so that it shares a system call with the records before it.
            let taken = match self.socket.seal(&[IoSlice::new(rest)])? {
                0 => ready!(Pin::new(&mut self.socket).poll_write(context, rest))?,
                sealed => sealed,
            };
            match taken {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        if self.gathered.capacity() > 0 {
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

impl<T: Records> Cork<T> {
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

impl<T: Records> AsyncWrite for Corkable<T> {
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
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufWriter, DuplexStream, duplex};

    use super::*;

    impl Records for DuplexStream {}
    impl Records for BufWriter<DuplexStream> {}

    /// Holds up to `limit` bytes until it is flushed, as TLS does.
    #[derive(Default)]
    struct Sealing {
        limit: usize,
        records: Vec<Vec<u8>>,
        flushes: Vec<Vec<u8>>,
    }

    impl Records for Sealing {
        fn seal(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
            let room = self.limit.checked_sub(self.records.concat().len());
            let room = room.filter(|_| self.limit > 0).ok_or(io::ErrorKind::InvalidData)?;
            self.records.push(pieces.iter().flat_map(|it| it.iter()).take(room).copied().collect());
            Ok(self.records.last().unwrap().len())
        }
    }

    impl AsyncWrite for Sealing {
        fn poll_write(
            mut self: Pin<&mut Self>,
            context: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            ready!(self.as_mut().poll_flush(context))?;
            Poll::Ready(self.seal(&[IoSlice::new(bytes)]))
        }

        fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            let flushed = std::mem::take(&mut self.records).concat();
            self.flushes.push(flushed);
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    fn numbered(bytes: u32) -> Vec<u8> {
        (0..bytes / 4).flat_map(u32::to_be_bytes).collect()
    }

    #[tokio::test]
    async fn whole_records_are_sealed_at_once_and_sent_with_the_rest() {
        let (mut socket, cork) = corkable(Sealing { limit: 1 << 16, ..Sealing::default() });
        cork.begin();
        let whole = numbered(60_000);
        socket.write_all(&whole[..100]).await.unwrap();
        for frame in whole[100..].chunks(RECORD_BYTES + 9) {
            socket.write_all(frame).await.unwrap();
        }
        let sizes: Vec<_> = socket.0.lock().socket.records.iter().map(Vec::len).collect();
        assert_eq!(sizes, [RECORD_BYTES; 3]);
        poll_fn(|context| cork.poll_send(context)).await.unwrap();
        let state = socket.0.lock();
        assert!(state.socket.flushes == [whole] && state.gathered.capacity() == 0);
    }

    #[tokio::test]
    async fn bytes_stay_in_order_wherever_tls_becomes_full() {
        let whole = numbered(200_000);
        for (limit, frame) in
            [(50, 999), (RECORD_BYTES + 7, 16_393), (20_000, 9_000), (65_470, 70_000)]
        {
            let (mut socket, cork) = corkable(Sealing { limit, ..Sealing::default() });
            cork.begin();
            for frame in whole.chunks(frame) {
                socket.write_all(frame).await.unwrap();
                assert!(socket.0.lock().gathered.len() <= GATHERED_BYTES_MAX);
            }
            socket.shutdown().await.unwrap();
            assert!(socket.0.lock().socket.flushes.concat() == whole, "{limit}");
        }
    }

    #[tokio::test]
    async fn a_failure_to_seal_is_reported() {
        let (mut socket, cork) = corkable(Sealing::default());
        cork.begin();
        assert!(socket.write(&[0; RECORD_BYTES]).await.is_err());
        socket.write_all(b"a").await.unwrap();
        assert!(poll_fn(|context| cork.poll_send(context)).await.is_err());
    }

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
        let whole = numbered(200_000);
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
