//! Drives clients over HTTP/1.1: one thread, one epoll, thousands of connections.
//!
//! Like a browser, each client has up to six connections, opens one only when none is idle, and
//! prefers the most recently used. First bytes are timed when the kernel reports them, so that
//! delays inside this program do not count for the server.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::VecDeque;
use std::io;
use std::sync::mpsc::{Receiver, TryRecvError};
use std::time::{Duration, Instant};

use mio::event::Event;
use mio::{Events, Interest, Poll, Token, Waker};

use super::client::{Action, Actions, Answer, ClientId, Clients, ERROR_MIN, Failure, Response};
use super::connection::{Connection, Exchange, Request, Step};
use super::target::Servers;
use super::units::Timestamp;

/// Connections per client: browsers' limit per host.
const CONNECTIONS_MAX: usize = 6;
/// Events per poll: few, so that the clock is read often.
const EVENTS: usize = 256;
/// Size of the read buffer.
const SCRATCH_BYTES: usize = 256 << 10;
/// How often requests are checked for timeouts.
const SWEEP_INTERVAL: Duration = Duration::from_millis(500);
/// Body buffers kept for reuse.
const SPARE_MAX: usize = 64;
const WAKE: Token = Token(usize::MAX);

/// A call from another thread to a driver's clients.
pub type Command<C> = Box<dyn FnOnce(&mut C, Timestamp, &mut Actions<<C as Clients>::Tag>) + Send>;

/// Connections of a client.
#[derive(Debug)]
struct Pool<T> {
    /// Idle connections; the most recently used is last.
    idle: Vec<usize>,
    open: usize,
    queue: VecDeque<Request<T>>,
    /// Index of its current server.
    home: usize,
}

impl<T> Pool<T> {
    fn new(home: usize) -> Self {
        Self { idle: Vec::new(), open: 0, queue: VecDeque::new(), home }
    }
}

/// Drives clients over HTTP/1.1.
pub struct Driver<C: Clients> {
    clients: C,
    servers: Servers,
    /// Maximum time without receiving a byte of a response.
    answer_timeout: Duration,
    began: Instant,
    poll: Poll,
    pools: Vec<Pool<C::Tag>>,
    connections: Vec<Option<Connection<C::Tag>>>,
    free: Vec<usize>,
    actions: Actions<C::Tag>,
    scratch: Vec<u8>,
    spare: Vec<Vec<u8>>,
}

impl<C: Clients> Driver<C> {
    /// Creates a driver whose clock starts at `began`.
    ///
    /// # Errors
    /// No epoll can be created.
    pub fn new(
        clients: C,
        servers: Servers,
        answer_timeout: Duration,
        began: Instant,
    ) -> io::Result<(Self, Waker)> {
        let poll = Poll::new()?;
        let waker = Waker::new(poll.registry(), WAKE)?;
        let driver = Self {
            clients,
            servers,
            answer_timeout,
            began,
            poll,
            pools: Vec::new(),
            connections: Vec::new(),
            free: Vec::new(),
            actions: Actions::default(),
            scratch: vec![0; SCRATCH_BYTES],
            spare: Vec::new(),
        };
        Ok((driver, waker))
    }

    /// Runs until the command channel is closed, then returns the clients.
    ///
    /// # Errors
    /// Polling fails.
    pub fn run(mut self, commands: &Receiver<Command<C>>) -> io::Result<C> {
        let mut events = Events::with_capacity(EVENTS);
        let mut swept = self.now();
        loop {
            let now = self.now();
            let due = self.clients.wake_at().map_or(SWEEP_INTERVAL, |at| at.since(now));
            // At least a millisecond: epoll's unit, to which it rounds down.
            let pause = due.clamp(Duration::from_millis(1), SWEEP_INTERVAL);
            match self.poll.poll(&mut events, Some(pause)) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                polled => polled?,
            }
            let seen = self.now();
            for event in &events {
                if event.token() != WAKE {
                    self.ready(event, seen);
                }
            }
            loop {
                match commands.try_recv() {
                    Ok(command) => {
                        let now = self.now();
                        command(&mut self.clients, now, &mut self.actions);
                        self.dispatch();
                    }
                    Err(TryRecvError::Empty) => break,
                    Err(TryRecvError::Disconnected) => {
                        let now = self.now();
                        self.clients.finish(now);
                        return Ok(self.clients);
                    }
                }
            }
            let now = self.now();
            self.clients.wake(now, &mut self.actions);
            self.dispatch();
            if now.since(swept) >= SWEEP_INTERVAL {
                swept = now;
                self.sweep(now);
            }
            let took = self.now().since(seen);
            self.clients.took(took);
        }
    }

    fn now(&self) -> Timestamp {
        Timestamp::after(self.began.elapsed())
    }

    fn ready(&mut self, event: &Event, seen: Timestamp) {
        let Token(index) = event.token();
        let Some(connection) = connection_mut(&mut self.connections, index) else { return };
        if event.is_writable()
            && let Err(failure) = connection.writable()
        {
            self.broken(index, failure);
            return;
        }
        if event.is_readable() || event.is_read_closed() || event.is_error() {
            self.read(index, seen, event.is_read_closed() || event.is_error());
        }
    }

    /// Reads what is available; with `to_end` until the socket is empty.
    fn read(&mut self, index: usize, seen: Timestamp, to_end: bool) {
        while let Some(connection) = connection_mut(&mut self.connections, index) {
            if connection.body.capacity() == 0
                && let Some(spare) = self.spare.pop()
            {
                connection.body = spare;
            }
            match connection.read(&mut self.scratch, seen) {
                Step::Blocked => return,
                Step::Short if !to_end => return,
                Step::Short | Step::More => {}
                Step::Complete => {
                    self.complete(index);
                    if !to_end {
                        return;
                    }
                }
                Step::Broken(failure) => {
                    self.broken(index, failure);
                    return;
                }
            }
        }
    }

    /// Handles a complete response.
    fn complete(&mut self, index: usize) {
        let whole = self.now();
        let Some(connection) = connection_mut(&mut self.connections, index) else { return };
        let Some(exchange) = connection.exchange.take() else { return };
        let head = connection.reader.head().unwrap_or_default();
        let mut body = std::mem::take(&mut connection.body);
        let (client, server) = (connection.client, connection.server);
        connection.used = true;
        if head.keep_alive {
            if let Some(pool) = self.pools.get_mut(client.index()) {
                pool.idle.push(index);
            }
        } else {
            self.close(index);
        }
        let request = exchange.request;
        // Another server may succeed.
        if head.status >= ERROR_MIN && self.retry_elsewhere(client, server, &request) {
            self.feed_queue(client);
            self.dispatch();
            return;
        }
        let answer = Answer {
            result: Ok(Response {
                status: head.status,
                gzip: head.gzip,
                body: &body,
                bytes: exchange.bytes,
            }),
            sent: request.sent,
            first_byte: exchange.first_byte.unwrap_or(whole),
            whole,
        };
        self.clients.answered(client, request.tag, &answer, &mut self.actions);
        self.feed_queue(client);
        self.dispatch();
        body.clear();
        if self.spare.len() < SPARE_MAX && body.capacity() > 0 {
            self.spare.push(body);
        }
    }

    /// Handles a failed connection.
    fn broken(&mut self, index: usize, failure: Failure) {
        let Some(connection) = connection_mut(&mut self.connections, index) else { return };
        let (client, server) = (connection.client, connection.server);
        let exchange = connection.exchange.take();
        let fresh = connection.reader.is_fresh();
        let used = connection.used;
        self.close(index);
        let Some(exchange) = exchange else { return };
        // The server closed an idle connection: browsers retry the request.
        if used && fresh && failure == Failure::Lost && !exchange.request.resent {
            self.submit(client, Request { resent: true, ..exchange.request });
            self.dispatch();
            return;
        }
        if !self.retry_elsewhere(client, server, &exchange.request) {
            self.fail(client, exchange.request, exchange.first_byte, failure);
        }
        self.feed_queue(client);
        self.dispatch();
    }

    /// Retries a request that failed at `server` at the next one. Returns false if all servers have
    /// failed it.
    fn retry_elsewhere(
        &mut self,
        client: ClientId,
        server: usize,
        request: &Request<C::Tag>,
    ) -> bool {
        let Some(pool) = self.pools.get_mut(client.index()) else { return false };
        let Some(next) = self.servers.next(pool.home, server, request.failed_at) else {
            return false;
        };
        if std::mem::replace(&mut pool.home, next) != next {
            self.clients.moved();
        }
        let (sent, failed_at) = (self.now(), request.failed_at + 1);
        self.submit(client, Request { sent, resent: false, failed_at, ..request.clone() });
        true
    }

    fn fail(
        &mut self,
        client: ClientId,
        request: Request<C::Tag>,
        first_byte: Option<Timestamp>,
        failure: Failure,
    ) {
        let now = self.now();
        let answer = Answer {
            result: Err(failure),
            sent: request.sent,
            first_byte: first_byte.unwrap_or(now),
            whole: now,
        };
        self.clients.answered(client, request.tag, &answer, &mut self.actions);
    }

    /// Executes the clients' instructions until there are no more.
    fn dispatch(&mut self) {
        while !self.actions.is_empty() {
            let mut actions = std::mem::take(&mut self.actions);
            let sent = self.now();
            for action in actions.drain() {
                match action {
                    Action::Get { client, tag, path, body } => {
                        let request =
                            Request { tag, path, body, sent, resent: false, failed_at: 0 };
                        self.submit(client, request);
                    }
                    Action::Leave(client) => self.leave(client),
                }
            }
            // Reuse the allocation, unless the clients have queued more meanwhile.
            if self.actions.is_empty() {
                self.actions = actions;
            }
        }
    }

    /// Sends the request over an idle connection or a new one, or queues it.
    fn submit(&mut self, client: ClientId, request: Request<C::Tag>) {
        while self.pools.len() <= client.index() {
            let next = ClientId(u32::try_from(self.pools.len()).unwrap_or(u32::MAX));
            self.pools.push(Pool::new(self.servers.home(next)));
        }
        while let Some(index) = self.idle(client) {
            if self.uses_current_server(index) {
                self.send(index, request);
                return;
            }
            self.close(index);
        }
        let Some(pool) = self.pools.get_mut(client.index()) else { return };
        if pool.open >= CONNECTIONS_MAX {
            pool.queue.push_back(request);
            return;
        }
        let server = pool.home;
        match self.open(client, server) {
            Ok(index) => self.send(index, request),
            Err(error) => {
                tracing::debug!(%error, "cannot open a connection");
                let failure = Failure::connecting(&error);
                // Another server does not help if this program may open no more files.
                if failure == Failure::OwnLimit || !self.retry_elsewhere(client, server, &request) {
                    self.fail(client, request, None, failure);
                }
            }
        }
    }

    fn idle(&mut self, client: ClientId) -> Option<usize> {
        self.pools.get_mut(client.index())?.idle.pop()
    }

    /// Whether a connection leads to its client's current server.
    fn uses_current_server(&self, index: usize) -> bool {
        let connection = self.connections.get(index).and_then(Option::as_ref);
        connection.is_some_and(|connection| {
            let pool = self.pools.get(connection.client.index());
            pool.is_some_and(|pool| pool.home == connection.server)
        })
    }

    fn feed_queue(&mut self, client: ClientId) {
        let Some(pool) = self.pools.get_mut(client.index()) else { return };
        let has_room = !pool.idle.is_empty() || pool.open < CONNECTIONS_MAX;
        if has_room && let Some(request) = pool.queue.pop_front() {
            self.submit(client, request);
        }
    }

    fn send(&mut self, index: usize, request: Request<C::Tag>) {
        let Some(connection) = connection_mut(&mut self.connections, index) else { return };
        if connection.send(&self.servers, request).is_err() {
            // Treated as an idle connection that was closed; reported later, not from within this
            // call.
            self.broken(index, Failure::Lost);
        }
    }

    fn open(&mut self, client: ClientId, server: usize) -> io::Result<usize> {
        let mut connection = Connection::open(&self.servers, server, client)?;
        let index = self.free.pop().unwrap_or(self.connections.len());
        let interest = Interest::READABLE | Interest::WRITABLE;
        self.poll.registry().register(connection.stream(), Token(index), interest)?;
        match self.connections.get_mut(index) {
            Some(slot) => *slot = Some(connection),
            None => self.connections.push(Some(connection)),
        }
        if let Some(pool) = self.pools.get_mut(client.index()) {
            pool.open += 1;
        }
        Ok(index)
    }

    fn close(&mut self, index: usize) {
        let Some(mut connection) = self.connections.get_mut(index).and_then(Option::take) else {
            return;
        };
        // Closing the socket removes it from epoll as well; mio wants this call too.
        let _ = self.poll.registry().deregister(connection.stream());
        self.free.push(index);
        if let Some(pool) = self.pools.get_mut(connection.client.index()) {
            pool.idle.retain(|idle| *idle != index);
            pool.open = pool.open.saturating_sub(1);
        }
    }

    fn leave(&mut self, client: ClientId) {
        if let Some(pool) = self.pools.get_mut(client.index()) {
            *pool = Pool::new(pool.home);
        }
        for index in self.find(|connection| connection.client == client) {
            self.close(index);
        }
    }

    /// Fails requests that have waited too long for a byte.
    fn sweep(&mut self, now: Timestamp) {
        let is_late = |exchange: &Exchange<C::Tag>| {
            exchange.first_byte.is_none() && now.since(exchange.request.sent) > self.answer_timeout
        };
        for index in self.find(|connection| connection.exchange.as_ref().is_some_and(is_late)) {
            self.broken(index, Failure::TimedOut);
        }
    }

    /// The indices of the connections that `matches` accepts.
    fn find(&self, matches: impl Fn(&Connection<C::Tag>) -> bool) -> Vec<usize> {
        let is_match = |index: &usize| self.connections[*index].as_ref().is_some_and(&matches);
        (0..self.connections.len()).filter(is_match).collect()
    }
}

fn connection_mut<T>(
    connections: &mut [Option<Connection<T>>],
    index: usize,
) -> Option<&mut Connection<T>> {
    connections.get_mut(index)?.as_mut()
}
