//! Serves one connection on the direct path.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::cell::Cell;
use std::io::{self, Read as _};
use std::mem::MaybeUninit;
use std::net::{Shutdown, SocketAddr};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use headwater_hls::service::Reply;
use headwater_hls::service::http1::write_head;
use headwater_hls::service::seat::{Seat, Told};
use headwater_live::slots::Idle;
use http::Request;
use socket2::SockRef;
use tokio::io::{AsyncRead as _, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::time::Instant;
use tokio_util::sync::{CancellationToken, WaitForCancellationFuture};

use super::alarm::Alarm;
use super::head::{self, HEAD_BYTES_MAX, Read};
use super::outgoing::Outgoing;
use crate::http::server::Service;
use crate::http::stall;

/// Read buffer size. Most request heads are under 1 KiB.
const READ_BYTES: usize = 4 << 10;

/// A contiguous body up to this size (a playlist) is copied after its head: a plain write is
/// cheaper than a vectored one by more than the copy costs.
const COPIED_BYTES_MAX: usize = 8 << 10;

/// Tells connections to close between requests. Each registers its waker once and afterwards only
/// checks the flag.
#[derive(Default)]
pub(in crate::http) struct Closing {
    now: AtomicBool,
    wake: CancellationToken,
}

impl Closing {
    /// Stops connections from waiting for further requests.
    pub(in crate::http) fn begin(&self) {
        self.now.store(true, Ordering::Release);
        self.wake.cancel();
    }

    /// Resolves once [`Self::begin`] was called.
    pub(in crate::http) fn begun(&self) -> WaitForCancellationFuture<'_> {
        self.wake.cancelled()
    }

    fn is_now(&self) -> bool {
        self.now.load(Ordering::Acquire)
    }
}

/// Shared server state, borrowed by one connection.
pub(in crate::http) struct Terms<'a, S> {
    pub(in crate::http) service: &'a S,
    /// Maximum time from accept to the first request head.
    pub(in crate::http) header_timeout: Duration,
    /// Maximum time from the end of a response to the next request head.
    pub(in crate::http) idle_timeout: Duration,
    /// Maximum time a client may read nothing of a response.
    pub(in crate::http) write_timeout: Duration,
    pub(in crate::http) closing: &'a Closing,
    /// Set while no request is in flight.
    pub(in crate::http) idle: &'a Idle,
}

/// How the direct path ended.
#[derive(Debug)]
pub(in crate::http) enum Ended {
    Closed(Why),
    /// hyper takes over, starting with these bytes.
    Library(TcpStream, Bytes),
}

/// Why a connection closed.
#[derive(Debug)]
pub(in crate::http) enum Why {
    /// The client closed it or asked to, or the node is draining.
    Wanted,
    /// The first request did not arrive in time.
    Silent,
    /// The client did not read a response in time.
    Stalled,
    /// No further request arrived in time.
    Idle,
    /// The socket failed.
    Failed(io::Error),
}

impl From<io::Error> for Why {
    fn from(error: io::Error) -> Self {
        Self::Failed(error)
    }
}

/// Serves a connection while its requests are plain.
pub(in crate::http) async fn serve<S: Service>(
    stream: TcpStream,
    peer: SocketAddr,
    terms: Terms<'_, S>,
) -> Ended {
    let mut wake = pin!(terms.closing.begun());
    std::future::poll_fn(|context| Poll::Ready(wake.as_mut().poll(context).is_ready())).await;
    let asked_by = Instant::now() + terms.header_timeout;
    let sleep = pin!(tokio::time::sleep_until(asked_by));
    let alarm = Alarm::new(sleep);
    let (read, write) = stream.into_split();
    let (seat, unread) = (Arc::new(Seat::new(write)), Vec::new());
    let mut connection = Connection { read, seat, unread, alarm, asked_by, terms, asked: false };
    let why = loop {
        match connection.round(peer).await {
            Ok(Round::Answered) => {}
            Ok(Round::Over) => break Why::Wanted,
            Ok(Round::Library(unread)) => return connection.into_library(unread).await,
            Err(why) => break why,
        }
    };
    if matches!(why, Why::Wanted) {
        // Fails only if the client is already gone.
        let _ = SockRef::from(connection.seat.stream()).shutdown(Shutdown::Write);
    }
    Ended::Closed(why)
}

/// The outcome of one request.
enum Round {
    Answered,
    Over,
    Library(Bytes),
}

/// The outcome of waiting for a shared response.
enum Waited {
    /// The response was sent in full.
    Answered,
    /// The response, and how many of its bytes were sent.
    Begun(Bytes, usize),
    /// The request needs its own response.
    Ordinary,
    Late,
    Gone,
}

struct Connection<'a, S> {
    read: OwnedReadHalf,
    seat: Arc<Seat>,
    /// Bytes read but not consumed: a partial head, or pipelined requests.
    unread: Vec<u8>,
    alarm: Alarm<'a>,
    /// Deadline for the next request head.
    asked_by: Instant,
    terms: Terms<'a, S>,
    asked: bool,
}

impl<S: Service> Connection<'_, S> {
    /// Reads one request and responds.
    async fn round(&mut self, peer: SocketAddr) -> Result<Round, Why> {
        let (request, close) = loop {
            if !self.unread.is_empty() {
                let unread = Bytes::from(std::mem::take(&mut self.unread));
                match head::read(unread, |path| self.terms.service.takes(path)) {
                    Read::Plain { request, close, rest } => {
                        self.unread = rest.to_vec();
                        break (request, close);
                    }
                    Read::Other(unread) => return Ok(Round::Library(unread)),
                    Read::More(unread) => self.unread = unread.into(),
                }
            }
            if !std::future::poll_fn(|context| self.poll_head(context)).await? {
                return Ok(Round::Over);
            }
        };
        self.asked = true;
        self.terms.idle.ends();
        let mut late = None;
        if !close {
            match self.wait_with_others(&request, peer, &mut late).await {
                Waited::Answered => return Ok(Round::Answered),
                Waited::Begun(answer, sent) => {
                    let rest = answer.get(sent..).unwrap_or_default();
                    self.send_all(Outgoing::new(rest, &[])).await?;
                    self.answered_at(Instant::now());
                    return Ok(Round::Answered);
                }
                Waited::Gone => return Ok(Round::Over),
                Waited::Ordinary | Waited::Late => {}
            }
        }
        let service = self.terms.service;
        let reply = match late {
            Some(late) => late,
            None => match self.attend(service.answer(&request, peer)).await {
                Some(reply) => reply,
                None => return Ok(Round::Over),
            },
        };
        drop(request);
        let close = close || (self.terms.closing.is_now() && !self.has_more()?);
        self.send(reply, close).await?;
        if close {
            return Ok(Round::Over);
        }
        self.answered_at(Instant::now());
        Ok(Round::Answered)
    }

    fn answered_at(&mut self, at: Instant) {
        self.asked_by = at + self.terms.idle_timeout;
        self.terms.idle.since(at.into_std());
    }

    /// Waits for a shared response, if the request qualifies. The task that produces the response
    /// writes it to the socket; this connection notices at its next request.
    async fn wait_with_others(
        &mut self,
        request: &Request<()>,
        peer: SocketAddr,
        late: &mut Option<Reply>,
    ) -> Waited {
        let mut until = None;
        std::future::poll_fn(|context| {
            let until = match until {
                Some(until) => until,
                None => {
                    self.seat.wakes(context.waker());
                    let parked = self.terms.service.park(request, peer, &self.seat);
                    let Some(patience) = parked else { return Poll::Ready(Waited::Ordinary) };
                    if !self.unread.is_empty() {
                        self.seat.is_ahead();
                    }
                    *until.insert(Instant::now() + patience)
                }
            };
            self.poll_told(context, until, late)
        })
        .await
    }

    fn poll_told(
        &mut self,
        context: &mut Context<'_>,
        until: Instant,
        late: &mut Option<Reply>,
    ) -> Poll<Waited> {
        loop {
            if let Some(told) = self.seat.look() {
                return Poll::Ready(self.heard(told));
            }
            // Buffer pipelined requests, up to a limit.
            if self.unread.len() >= HEAD_BYTES_MAX {
                break;
            }
            match self.poll_read(context) {
                Poll::Pending => break,
                Poll::Ready(Ok(0) | Err(_)) => {
                    // The client may have received its response before closing.
                    self.seat.leave();
                    return Poll::Ready(Waited::Gone);
                }
                Poll::Ready(Ok(_)) => {
                    self.seat.is_ahead();
                }
            }
        }
        if self.terms.closing.is_now() {
            // Respond individually, with `Connection: close`.
            let told = self.seat.leave().unwrap_or(Told::Ordinary);
            return Poll::Ready(self.heard(told));
        }
        ready!(self.alarm.poll(context, until));
        if let Some(told) = self.seat.leave() {
            return Poll::Ready(self.heard(told));
        }
        *late = Some(self.terms.service.late());
        Poll::Ready(Waited::Late)
    }

    fn heard(&mut self, told: Told) -> Waited {
        match told {
            Told::Answered(at) => {
                self.answered_at(Instant::from_std(at));
                Waited::Answered
            }
            Told::Begun(answer, sent) => Waited::Begun(answer, sent),
            Told::Ordinary => Waited::Ordinary,
        }
    }

    /// Hands the connection over to hyper.
    async fn into_library(self, unread: Bytes) -> Ended {
        let (read, mut seat) = (self.read, self.seat);
        // A task with a stale ticket may briefly hold a reference.
        let write = loop {
            match Arc::try_unwrap(seat) {
                Ok(seat) => break seat.into_write(),
                Err(shared) => seat = shared,
            }
            tokio::task::yield_now().await;
        };
        match read.reunite(write) {
            Ok(stream) => Ended::Library(stream, unread),
            // Unreachable: both halves belong to one stream.
            Err(error) => Ended::Closed(Why::Failed(io::Error::other(error))),
        }
    }

    /// Reads more of a request head; false if none will follow. A request that arrived before
    /// shutdown is still read.
    fn poll_head(&mut self, context: &mut Context<'_>) -> Poll<Result<bool, Why>> {
        if let Poll::Ready(read) = self.poll_read(context) {
            return Poll::Ready(Ok(read? > 0));
        }
        if self.unread.is_empty() && self.terms.closing.is_now() {
            return Poll::Ready(Ok(self.has_more()?));
        }
        ready!(self.alarm.poll(context, self.asked_by));
        if self.unread.is_empty() && self.has_more()? {
            return Poll::Ready(Ok(true));
        }
        Poll::Ready(Err(if self.asked { Why::Idle } else { Why::Silent }))
    }

    /// Appends available bytes to `unread`; 0 at end of stream.
    fn poll_read(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let mut room = [const { MaybeUninit::uninit() }; READ_BYTES];
        let mut room = ReadBuf::uninit(&mut room);
        ready!(Pin::new(&mut self.read).poll_read(context, &mut room))?;
        self.unread.extend_from_slice(room.filled());
        Poll::Ready(Ok(room.filled().len()))
    }

    /// Whether unprocessed bytes have arrived. Reads the socket directly, since the runtime may not
    /// have seen its readiness yet.
    fn has_more(&mut self) -> io::Result<bool> {
        if self.unread.is_empty() {
            let mut room = [0; READ_BYTES];
            match (&*SockRef::from(self.seat.stream())).read(&mut room) {
                Ok(count) => self.unread.extend(room.iter().take(count)),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        Ok(!self.unread.is_empty())
    }

    /// Awaits a response; `None` if the client disconnects first.
    async fn attend<T>(&mut self, answer: impl Future<Output = T>) -> Option<T> {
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

    async fn send(&mut self, reply: Reply, close: bool) -> Result<(), Why> {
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
        let sent = self.send_all(Outgoing::new(&head, body)).await;
        SCRATCH.set(head);
        sent
    }

    async fn send_all(&mut self, mut out: Outgoing<'_>) -> Result<(), Why> {
        let (mut until, mut last) = (None, None);
        std::future::poll_fn(|context| {
            while !out.is_done() {
                match out.with(|pieces| self.seat.try_write(pieces)) {
                    Ok(0) => {
                        return Poll::Ready(Err(io::Error::from(io::ErrorKind::WriteZero).into()));
                    }
                    Ok(bytes) => {
                        out.sent(bytes);
                        until = None;
                    }
                    Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                        if let Poll::Ready(ready) = self.seat.stream().poll_write_ready(context) {
                            ready?;
                            continue;
                        }
                        let timeout = self.terms.write_timeout;
                        // An overall deadline, or a trickling reader could pin old media for hours.
                        let last = *last.get_or_insert_with(|| {
                            Instant::now() + timeout + stall::time_for(out.bytes_left())
                        });
                        let until =
                            *until.get_or_insert_with(|| last.min(Instant::now() + timeout));
                        ready!(self.alarm.poll(context, until));
                        return Poll::Ready(Err(Why::Stalled));
                    }
                    Err(error) => return Poll::Ready(Err(error.into())),
                }
            }
            Poll::Ready(Ok(()))
        })
        .await
    }
}

thread_local! {
    /// Output buffer. Nearly every response is sent in one write, so one per thread is enough.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };

}
