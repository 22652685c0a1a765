//! Serves one connection on the direct path.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::cell::Cell;
use std::io::{self, Read as _};
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use headwater_hls::service::Reply;
use headwater_hls::service::http1::write_head;
use headwater_hls::service::shared_writer::{SharedWriter, WaitOutcome};
use http::Request;
use socket2::SockRef;
use tokio::io::{AsyncRead as _, ReadBuf};
use tokio::net::tcp::OwnedReadHalf;
use tokio::time::Instant;

use super::files::BodyFiles;
use super::head::{self, HEAD_BYTES_MAX, Parsed};
use super::outgoing::Outgoing;
use super::timer::Timer;
use crate::service::{CloseCause, ServerContext, Service};
use crate::socket::{Socket, TlsSession};
use crate::stall;

/// Read buffer size. Most request heads are under 1 KiB.
const READ_BYTES: usize = 4 << 10;

/// A contiguous body up to this size (a playlist) is copied after its head: a plain write is
/// cheaper than a vectored one by more than the copy costs.
const COPIED_BYTES_MAX: usize = 8 << 10;

/// How the direct path ended.
pub(crate) enum Ended {
    Closed(CloseCause),
    /// hyper takes over, starting with these bytes.
    Hyper(Socket, Bytes),
}

/// Serves a connection while its requests are plain.
pub(crate) async fn serve<S: Service>(
    Socket { tcp, tls }: Socket,
    peer: SocketAddr,
    server: ServerContext<'_, S>,
    files: &Arc<BodyFiles>,
) -> Ended {
    let mut wake = pin!(server.shutdown.begun());
    std::future::poll_fn(|context| Poll::Ready(wake.as_mut().poll(context).is_ready())).await;
    let head_deadline = Instant::now() + server.options.header_timeout;
    let sleep = pin!(tokio::time::sleep_until(head_deadline));
    let timer = Timer::new(sleep);
    let (read, write) = tcp.into_split();
    let writer = SharedWriter::new(write).sealed_by(tls.clone().map(|tls| tls as _));
    let (writer, unread) = (Arc::new(writer), Vec::new());
    let mut connection = Connection {
        read,
        tls,
        writer,
        unread,
        timer,
        head_deadline,
        server,
        files,
        has_request: false,
    };
    let cause = loop {
        match connection.serve_one(peer).await {
            Ok(Outcome::Answered) => {}
            Ok(Outcome::Closed) => break CloseCause::Normal,
            Ok(Outcome::Hyper(unread)) => return connection.into_hyper(unread).await,
            Err(cause) => break cause,
        }
    };
    // These fail only if the client is gone, or does not read.
    if let Some(tls) = &connection.tls {
        let _ = tls.try_close(connection.writer.stream());
    }
    if matches!(cause, CloseCause::Normal) {
        let _ = SockRef::from(connection.writer.stream()).shutdown(Shutdown::Write);
    }
    Ended::Closed(cause)
}

/// The outcome of one request.
enum Outcome {
    Answered,
    Closed,
    Hyper(Bytes),
}

/// The outcome of waiting for a shared response.
enum SharedWait {
    /// The response was sent in full.
    Answered,
    /// The response, and how many of its bytes were sent.
    Partial(Bytes, usize),
    /// The request needs its own response.
    Fallback,
    Late,
    Gone,
}

struct Connection<'a, S> {
    read: OwnedReadHalf,
    tls: Option<Arc<TlsSession>>,
    writer: Arc<SharedWriter>,
    /// Bytes read but not consumed: a partial head, or pipelined requests.
    unread: Vec<u8>,
    timer: Timer<'a>,
    /// Deadline for the next request head.
    head_deadline: Instant,
    server: ServerContext<'a, S>,
    files: &'a Arc<BodyFiles>,
    has_request: bool,
}

impl<S: Service> Connection<'_, S> {
    /// Reads one request and responds.
    async fn serve_one(&mut self, peer: SocketAddr) -> Result<Outcome, CloseCause> {
        let (request, close) = loop {
            if !self.unread.is_empty() {
                let unread = Bytes::from(std::mem::take(&mut self.unread));
                match head::read(unread, |path| self.server.service.takes(path)) {
                    Parsed::Plain { request, close, rest } => {
                        self.unread = rest.to_vec();
                        break (request, close);
                    }
                    Parsed::Other(unread) => return Ok(Outcome::Hyper(unread)),
                    Parsed::Incomplete(unread) => self.unread = unread.into(),
                }
            }
            if !std::future::poll_fn(|context| self.poll_head(context)).await? {
                return Ok(Outcome::Closed);
            }
        };
        self.has_request = true;
        self.server.idle.set_busy();
        let mut late = None;
        if !close {
            match self.wait_shared(&request, peer, &mut late).await {
                SharedWait::Answered => return Ok(Outcome::Answered),
                SharedWait::Partial(answer, sent) => {
                    let rest = answer.get(sent..).unwrap_or_default();
                    self.send_all(Outgoing::new(rest, &[])).await?;
                    self.answered_at(Instant::now());
                    return Ok(Outcome::Answered);
                }
                SharedWait::Gone => return Ok(Outcome::Closed),
                SharedWait::Fallback | SharedWait::Late => {}
            }
        }
        let service = self.server.service;
        let reply = match late {
            Some(late) => late,
            None => match self.unless_disconnected(service.answer(&request, peer)).await {
                Some(reply) => reply,
                None => return Ok(Outcome::Closed),
            },
        };
        drop(request);
        let close = close || (self.server.shutdown.has_begun() && !self.has_more()?);
        self.send(reply, close).await?;
        if close {
            return Ok(Outcome::Closed);
        }
        self.answered_at(Instant::now());
        Ok(Outcome::Answered)
    }

    fn answered_at(&mut self, at: Instant) {
        self.head_deadline = at + self.server.options.idle_timeout;
        self.server.idle.set_idle_since(at.into_std());
    }

    /// Waits for a shared response, if the request qualifies. The task that produces the response
    /// writes it to the socket; this connection notices at its next request.
    async fn wait_shared(
        &mut self,
        request: &Request<()>,
        peer: SocketAddr,
        late: &mut Option<Reply>,
    ) -> SharedWait {
        let mut until = None;
        std::future::poll_fn(|context| {
            let until = match until {
                Some(until) => until,
                None => {
                    self.writer.set_waker(context.waker());
                    let queued = self.server.service.park(request, peer, &self.writer);
                    let Some(timeout) = queued else { return Poll::Ready(SharedWait::Fallback) };
                    if !self.unread.is_empty() {
                        self.writer.note_pipelined();
                    }
                    *until.insert(Instant::now() + timeout)
                }
            };
            self.poll_shared(context, until, late)
        })
        .await
    }

    fn poll_shared(
        &mut self,
        context: &mut Context<'_>,
        until: Instant,
        late: &mut Option<Reply>,
    ) -> Poll<SharedWait> {
        loop {
            if let Some(outcome) = self.writer.take_outcome() {
                return Poll::Ready(self.on_shared(outcome));
            }
            // Buffer pipelined requests, up to a limit.
            if self.unread.len() >= HEAD_BYTES_MAX {
                break;
            }
            match self.poll_read(context) {
                Poll::Pending => break,
                Poll::Ready(Ok(0) | Err(_)) => {
                    // The client may have received its response before closing.
                    self.writer.cancel();
                    return Poll::Ready(SharedWait::Gone);
                }
                Poll::Ready(Ok(_)) => {
                    self.writer.note_pipelined();
                }
            }
        }
        if self.server.shutdown.has_begun() {
            // Respond individually, with `Connection: close`.
            let outcome = self.writer.cancel().unwrap_or(WaitOutcome::Fallback);
            return Poll::Ready(self.on_shared(outcome));
        }
        ready!(self.timer.poll(context, until));
        if let Some(outcome) = self.writer.cancel() {
            return Poll::Ready(self.on_shared(outcome));
        }
        *late = Some(self.server.service.late());
        Poll::Ready(SharedWait::Late)
    }

    fn on_shared(&mut self, outcome: WaitOutcome) -> SharedWait {
        match outcome {
            WaitOutcome::Sent(at) => {
                self.answered_at(Instant::from_std(at));
                SharedWait::Answered
            }
            WaitOutcome::Partial(answer, sent) => SharedWait::Partial(answer, sent),
            WaitOutcome::Fallback => SharedWait::Fallback,
        }
    }

    /// Hands the connection over to hyper.
    async fn into_hyper(self, unread: Bytes) -> Ended {
        let (read, mut writer) = (self.read, self.writer);
        // A task with a stale ticket may briefly hold a reference.
        let write = loop {
            match Arc::try_unwrap(writer) {
                Ok(writer) => break writer.into_write(),
                Err(shared) => writer = shared,
            }
            tokio::task::yield_now().await;
        };
        match read.reunite(write) {
            Ok(tcp) => Ended::Hyper(Socket { tcp, tls: self.tls }, unread),
            // Unreachable: both halves belong to one stream.
            Err(error) => Ended::Closed(CloseCause::Failed(io::Error::other(error))),
        }
    }

    /// Reads more of a request head; false if none will follow. A request that arrived before
    /// shutdown is still read.
    fn poll_head(&mut self, context: &mut Context<'_>) -> Poll<Result<bool, CloseCause>> {
        if let Poll::Ready(read) = self.poll_read(context) {
            return Poll::Ready(Ok(read? > 0));
        }
        if self.unread.is_empty() && self.server.shutdown.has_begun() {
            return Poll::Ready(Ok(self.has_more()?));
        }
        ready!(self.timer.poll(context, self.head_deadline));
        if self.unread.is_empty() && self.has_more()? {
            return Poll::Ready(Ok(true));
        }
        Poll::Ready(Err(if self.has_request {
            CloseCause::IdleTimeout
        } else {
            CloseCause::HeaderTimeout
        }))
    }

    /// Appends available bytes to `unread`; 0 at end of stream.
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        if let Some(tls) = &self.tls {
            return tls.poll_read(&mut self.read, context, |read| append(&mut self.unread, read));
        }
        let mut buffer = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        ready!(Pin::new(&mut self.read).poll_read(context, &mut buffer))?;
        Poll::Ready(Ok(append(&mut self.unread, buffer.filled())))
    }

    /// Whether unprocessed bytes have arrived. Reads the socket directly, since the runtime may not
    /// have seen its readiness yet.
    fn has_more(&mut self) -> io::Result<bool> {
        if self.unread.is_empty() {
            let (socket, mut buffer) = (SockRef::from(self.writer.stream()), [0; READ_BYTES]);
            let mut take = |read: &[u8]| append(&mut self.unread, read);
            let read = match &self.tls {
                Some(tls) => tls.read(&mut &*socket, take),
                None => (&*socket).read(&mut buffer).map(|count| take(&buffer[..count])),
            };
            if let Some(error) = read.err().filter(|it| it.kind() != io::ErrorKind::WouldBlock) {
                return Err(error);
            }
        }
        Ok(!self.unread.is_empty())
    }

    /// Awaits a response; `None` if the client disconnects first.
    async fn unless_disconnected<T>(&mut self, answer: impl Future<Output = T>) -> Option<T> {
        let mut answer = pin!(answer);
        std::future::poll_fn(|context| {
            if let Poll::Ready(answer) = answer.as_mut().poll(context) {
                return Poll::Ready(Some(answer));
            }
            // Buffer pipelined requests, up to a limit.
            while self.unread.len() < HEAD_BYTES_MAX {
                match ready!(self.poll_read(context)) {
                    Ok(0) | Err(_) => return Poll::Ready(None),
                    Ok(_) => {}
                }
            }
            Poll::Pending
        })
        .await
    }

    async fn send(&mut self, reply: Reply, close: bool) -> Result<(), CloseCause> {
        let mut head = SCRATCH.take();
        head.clear();
        write_head(&mut head, &reply, close);
        let mut body = reply.body().rope().pieces();
        if let [one] = body
            && one.len() <= COPIED_BYTES_MAX
        {
            head.extend_from_slice(one);
            body = &[];
        }
        let file = self.tls.is_none().then(|| self.files.request(reply.body().rope())).flatten();
        let sent = self.send_all(Outgoing::new(&head, body).with_file(file.as_deref())).await;
        SCRATCH.set(head);
        sent
    }

    async fn send_all(&mut self, mut out: Outgoing<'_>) -> Result<(), CloseCause> {
        let (mut until, mut last) = (None, None);
        std::future::poll_fn(|context| {
            loop {
                let written = match out.is_done() {
                    true => self.writer.try_flush().map(|()| None),
                    false => out.try_write(&self.writer).map(Some),
                };
                match written {
                    Ok(None) => return Poll::Ready(Ok(())),
                    Ok(Some(0)) => {
                        return Poll::Ready(Err(io::Error::from(io::ErrorKind::WriteZero).into()));
                    }
                    Ok(Some(bytes)) => {
                        out.sent(bytes);
                        until = None;
                    }
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        if let Poll::Ready(ready) = self.writer.stream().poll_write_ready(context) {
                            ready?;
                            continue;
                        }
                        let timeout = self.server.options.write_timeout;
                        // An overall deadline, or a trickling reader could pin old media for hours.
                        let last = *last.get_or_insert_with(|| {
                            Instant::now() + timeout + stall::time_for(out.bytes_left())
                        });
                        let until =
                            *until.get_or_insert_with(|| last.min(Instant::now() + timeout));
                        ready!(self.timer.poll(context, until));
                        return Poll::Ready(Err(CloseCause::WriteTimeout));
                    }
                    Err(error) => return Poll::Ready(Err(error.into())),
                }
            }
        })
        .await
    }
}

/// Returns how many bytes it has appended.
fn append(unread: &mut Vec<u8>, read: &[u8]) -> usize {
    unread.extend_from_slice(read);
    read.len()
}

thread_local! {
    /// Output buffer. Nearly every response is sent in one write, so one per thread is enough.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };

}
