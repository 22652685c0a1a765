//! A client's HTTP/1.1 connection, non-blocking.

use std::io::{self, IoSlice, Read as _, Write as _};
use std::sync::Arc;

use mio::net::TcpStream;
use socket2::{Domain, Protocol, Socket, Type};

use super::client::{Body, ClientId, Failure};
use super::response::{Fed, Reader};
use super::target::Servers;
use super::units::Timestamp;

/// First read if the body is to be discarded: the head and little more.
const HEAD_BYTES: usize = 1 << 10;

/// A request that is queued or in progress.
#[derive(Clone, Debug)]
pub(super) struct Request<T> {
    pub(super) tag: T,
    pub(super) path: Arc<str>,
    pub(super) body: Body,
    /// When the client made the request.
    pub(super) sent: Timestamp,
    /// Whether this is the second attempt, after an idle connection turned out to be closed.
    pub(super) resent: bool,
    /// Number of servers that have failed it.
    pub(super) failed_at: usize,
}

/// A request in progress.
#[derive(Debug)]
pub(super) struct Exchange<T> {
    pub(super) request: Request<T>,
    pub(super) first_byte: Option<Timestamp>,
    /// Bytes of the body received so far.
    pub(super) bytes: u64,
}

#[derive(Debug)]
pub(super) struct Connection<T> {
    stream: TcpStream,
    pub(super) client: ClientId,
    /// Index of its server.
    pub(super) server: usize,
    pub(super) exchange: Option<Exchange<T>>,
    pub(super) reader: Reader,
    /// The part of the body kept so far.
    pub(super) body: Vec<u8>,
    /// The part of the request that is still to be sent.
    unsent: Vec<u8>,
    connected: bool,
    /// Whether it has completed a response before.
    pub(super) used: bool,
}

/// Result of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// There is nothing to read.
    Blocked,
    /// Everything available was read, unless the connection has ended.
    Short,
    /// There may be more to read.
    More,
    /// The response is complete.
    Complete,
    /// The connection failed, and the request in progress with it.
    Broken(Failure),
}

impl<T> Connection<T> {
    /// Starts to connect to the server with this index.
    pub(super) fn open(servers: &Servers, number: usize, client: ClientId) -> io::Result<Self> {
        let server = servers.get(number);
        let domain = Domain::for_address(server.address);
        let socket = Socket::new(domain, Type::STREAM, Some(Protocol::TCP))?;
        socket.set_nonblocking(true)?;
        socket.set_tcp_nodelay(true)?;
        if let Some(source) = server.source(client) {
            socket.bind(&source.into())?;
        }
        match socket.connect(&server.address.into()) {
            Ok(()) => {}
            Err(error) if error.raw_os_error() == Some(IN_PROGRESS) => {}
            Err(error) => return Err(error),
        }
        Ok(Self {
            stream: TcpStream::from_std(socket.into()),
            client,
            server: number,
            exchange: None,
            reader: Reader::default(),
            body: Vec::new(),
            unsent: Vec::new(),
            connected: false,
            used: false,
        })
    }

    pub(super) fn stream(&mut self) -> &mut TcpStream {
        &mut self.stream
    }

    /// Sends a request, as far as the socket accepts it.
    pub(super) fn send(&mut self, servers: &Servers, request: Request<T>) -> io::Result<()> {
        let path = Arc::clone(&request.path);
        self.exchange = Some(Exchange { request, first_byte: None, bytes: 0 });
        self.reader.reset();
        let pieces: [&[u8]; 3] = [b"GET ", path.as_bytes(), &servers.get(self.server).tail];
        let mut sent = 0;
        if self.connected {
            match self.stream.write_vectored(&pieces.map(IoSlice::new)) {
                Ok(count) => sent = count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                Err(error) => return Err(error),
            }
        }
        for piece in pieces {
            let taken = sent.min(piece.len());
            self.unsent.extend_from_slice(piece.get(taken..).unwrap_or_default());
            sent -= taken;
        }
        Ok(())
    }

    /// Handles a writable socket, which may have just connected.
    pub(super) fn writable(&mut self) -> Result<(), Failure> {
        if !self.connected {
            let error = self.stream.take_error().unwrap_or_else(Some);
            if error.is_some() {
                return Err(Failure::Connect);
            }
            if self.stream.peer_addr().is_err() {
                return Ok(());
            }
            self.connected = true;
        }
        while !self.unsent.is_empty() {
            match self.stream.write(&self.unsent) {
                Ok(count) => {
                    self.unsent.drain(..count.min(self.unsent.len()));
                }
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Ok(()),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => return Err(Failure::Lost),
            }
        }
        Ok(())
    }

    /// Reads once into `scratch`. `seen` is when the socket became readable.
    pub(super) fn read(&mut self, scratch: &mut [u8], seen: Timestamp) -> Step {
        let discard =
            self.exchange.as_ref().is_some_and(|exchange| exchange.request.body == Body::Discard);
        let remaining = self.reader.remaining().filter(|_| discard);
        let wanted = match remaining {
            Some(left) => usize::try_from(left).unwrap_or(usize::MAX),
            None if discard && self.reader.head().is_none() => HEAD_BYTES,
            None => usize::MAX,
        };
        let wanted = wanted.min(scratch.len());
        let buffer = scratch.get_mut(..wanted).unwrap_or_default();
        let read = match remaining {
            Some(_) => headwater_system::discard(&self.stream, buffer),
            None => self.stream.read(buffer),
        };
        let count = match read {
            Ok(0) => return self.closed(),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => return Step::Blocked,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Step::More,
            Err(_) if !self.connected => return Step::Broken(Failure::Connect),
            Err(_) => return Step::Broken(Failure::Lost),
        };
        let Some(exchange) = &mut self.exchange else { return Step::Broken(Failure::Protocol) };
        exchange.first_byte.get_or_insert(seen);
        let fed = if remaining.is_some() {
            exchange.bytes += count as u64;
            Ok(self.reader.skip(count as u64))
        } else {
            let (body, bytes) = (&mut self.body, &mut exchange.bytes);
            self.reader.feed(scratch.get(..count).unwrap_or_default(), |piece| {
                *bytes += piece.len() as u64;
                if !discard {
                    body.extend_from_slice(piece);
                }
            })
        };
        match fed {
            Ok(Fed::Done(0)) => Step::Complete,
            Ok(Fed::Done(_)) | Err(_) => Step::Broken(Failure::Protocol),
            // After a short read, epoll reports further data (epoll(7), edge-triggered).
            Ok(Fed::More) if count < wanted => Step::Short,
            Ok(Fed::More) => Step::More,
        }
    }

    fn closed(&mut self) -> Step {
        match self.exchange {
            Some(_) if self.reader.closed().is_ok() => Step::Complete,
            _ => Step::Broken(Failure::Lost),
        }
    }
}

/// `EINPROGRESS`.
const IN_PROGRESS: i32 = rustix::io::Errno::INPROGRESS.raw_os_error();
