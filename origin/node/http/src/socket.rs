//! A connection's socket and its TLS session after the handshake. The session is apart from the
//! socket, so that a batch of responses can be written through it without the connection's task.

use std::io::{self, BufRead as _, ErrorKind, IoSlice, Read, Write};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use headwater_hls::service::shared_writer::Sealer;
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::rustls::ServerConnection;

use crate::guest::TlsStream;
use crate::hyper_connection::Records;

/// Presents a socket of the runtime as one that fails with `WouldBlock`, which is what rustls takes.
struct Reader<'a, 'b, T>(&'a mut T, &'a mut Context<'b>);

impl<T: AsyncRead + Unpin> Read for Reader<'_, '_, T> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut buffer = ReadBuf::new(buffer);
        match Pin::new(&mut *self.0).poll_read(self.1, &mut buffer) {
            Poll::Ready(read) => read.map(|()| buffer.filled().len()),
            Poll::Pending => Err(ErrorKind::WouldBlock.into()),
        }
    }
}

struct Writer<'a>(&'a TcpStream);

impl Write for Writer<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.try_write(bytes)
    }

    fn write_vectored(&mut self, records: &[IoSlice<'_>]) -> io::Result<usize> {
        match records {
            [one] => self.write(one),
            many => self.0.try_write_vectored(many),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

fn flush(connection: &mut ServerConnection, socket: &TcpStream) -> io::Result<()> {
    while connection.wants_write() {
        if connection.write_tls(&mut Writer(socket))? == 0 {
            return Err(ErrorKind::WriteZero.into());
        }
    }
    Ok(())
}

pub(crate) struct TlsSession(Mutex<ServerConnection>);

impl TlsSession {
    /// Offers the next plaintext to `take`, which returns how much it has used. Returns that count;
    /// 0 at the end of the stream. HTTP notices by itself if that cuts a message short.
    pub(crate) fn read(
        &self,
        socket: &mut dyn Read,
        take: impl FnOnce(&[u8]) -> usize,
    ) -> io::Result<usize> {
        let mut connection = self.0.lock();
        loop {
            let mut reader = connection.reader();
            match reader.fill_buf() {
                Ok(plaintext) => {
                    let count = take(plaintext);
                    reader.consume(count);
                    return Ok(count);
                }
                Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(0),
                Err(error) => return Err(error),
            }
            connection.read_tls(socket)?;
            let processed = connection.process_new_packets();
            processed.map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        }
    }

    pub(crate) fn poll_read(
        &self,
        socket: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
        take: impl FnOnce(&[u8]) -> usize,
    ) -> Poll<io::Result<usize>> {
        match self.read(&mut Reader(socket, context), take) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => Poll::Pending,
            read => Poll::Ready(read),
        }
    }

    /// Sends `close_notify`, or the alert for an earlier error. May be called again.
    pub(crate) fn try_close(&self, socket: &TcpStream) -> io::Result<()> {
        let mut connection = self.0.lock();
        connection.send_close_notify();
        flush(&mut connection, socket)
    }
}

impl Sealer for TlsSession {
    fn try_write(&self, socket: &TcpStream, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let mut connection = self.0.lock();
        flush(&mut connection, socket)?;
        let taken = connection.writer().write_vectored(pieces)?;
        match flush(&mut connection, socket) {
            Err(error) if error.kind() != ErrorKind::WouldBlock => Err(error),
            _ => Ok(taken),
        }
    }

    fn try_flush(&self, socket: &TcpStream) -> io::Result<()> {
        flush(&mut self.0.lock(), socket)
    }
}

/// An HTTP or HTTPS connection.
pub(crate) struct Socket {
    pub(crate) tcp: TcpStream,
    pub(crate) tls: Option<Arc<TlsSession>>,
}

impl From<TlsStream> for Socket {
    fn from(stream: TlsStream) -> Self {
        let (tcp, connection) = stream.into_inner();
        Self { tcp, tls: Some(Arc::new(TlsSession(Mutex::new(connection)))) }
    }
}

impl Socket {
    /// Repeats `write` whenever the socket is writable, until it does not block.
    fn poll_writing<T>(
        &self,
        context: &mut Context<'_>,
        write: impl Fn(&TcpStream) -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        loop {
            match write(&self.tcp) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    ready!(self.tcp.poll_write_ready(context))?;
                }
                written => return Poll::Ready(written),
            }
        }
    }
}

impl Records for Socket {
    fn seal(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        self.tls.as_ref().map_or(Ok(0), |tls| tls.0.lock().writer().write_vectored(pieces))
    }
}

impl AsyncRead for Socket {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { tcp, tls } = self.get_mut();
        let Some(tls) = tls else { return Pin::new(tcp).poll_read(context, buffer) };
        let read = ready!(tls.poll_read(tcp, context, |plaintext| {
            let fitting = plaintext.get(..buffer.remaining()).unwrap_or(plaintext);
            buffer.put_slice(fitting);
            fitting.len()
        }));
        if read.is_err() {
            // The alert, if the client is still there. The read's error says more than this one's.
            let _ = tls.try_flush(tcp);
        }
        Poll::Ready(read.map(drop))
    }
}

impl AsyncWrite for Socket {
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
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        match &self.tls {
            Some(tls) => self.poll_writing(context, |tcp| tls.try_write(tcp, pieces)),
            None => Pin::new(&mut self.tcp).poll_write_vectored(context, pieces),
        }
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let Some(tls) = &self.tls else { return Poll::Ready(Ok(())) };
        self.poll_writing(context, |tcp| tls.try_flush(tcp))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(tls) = &self.tls {
            ready!(self.poll_writing(context, |tcp| tls.try_close(tcp)))?;
        }
        Pin::new(&mut self.tcp).poll_shutdown(context)
    }
}
