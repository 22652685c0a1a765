//! Drives clients over HTTP/2, with TLS or by prior knowledge, on one connection per client.
//!
//! This costs several times as much as `h1`: enough for thousands of requests per second, not for
//! tens of thousands.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::header::{ACCEPT_ENCODING, AUTHORIZATION, CONTENT_ENCODING, USER_AGENT};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http2::{self, SendRequest};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::client::{
    Action, Actions, Answer, Body, ClientId, Clients, ERROR_MIN, Failure, Response,
};
use super::h1::Command;
use super::target::{AGENT, Server, Servers};
use super::tls::Tls;
use super::units::Timestamp;

/// Capacity of the event channel; tasks wait if it is full.
const EVENTS_MAX: usize = 1_024;
/// Maximum time between two wake-ups of the clients.
const WAKE_INTERVAL: Duration = Duration::from_millis(100);

type Sender = SendRequest<Empty<Bytes>>;

/// Connection state of a client.
struct Slot<T> {
    /// Index of its current server.
    home: usize,
    connection: Connection<T>,
}

enum Connection<T> {
    None,
    /// Queued requests.
    Connecting(Vec<Request<T>>),
    Open(Sender, AbortHandle),
}

struct Request<T> {
    tag: T,
    path: Arc<str>,
    body: Body,
    sent: Timestamp,
    /// Number of servers that have failed it.
    failed_at: usize,
}

/// Event from a connection's task.
enum Event<T> {
    Connected(ClientId, Result<(Sender, AbortHandle), Failure>),
    /// Includes the index of the server.
    Done(ClientId, usize, Request<T>, Outcome),
}

struct Outcome {
    result: Result<FetchedResponse, Failure>,
    sent: Timestamp,
    first_byte: Timestamp,
    whole: Timestamp,
}

struct FetchedResponse {
    status: u16,
    gzip: bool,
    body: Vec<u8>,
    bytes: u64,
}

/// Drives clients over HTTP/2.
pub struct Driver<C: Clients> {
    clients: C,
    servers: Servers,
    answer_timeout: Duration,
    began: Instant,
    slots: HashMap<ClientId, Slot<C::Tag>>,
    actions: Actions<C::Tag>,
    events: mpsc::Sender<Event<C::Tag>>,
}

/// Runs `clients` until the command channel is closed, then returns them.
pub async fn run<C: Clients>(
    clients: C,
    servers: Servers,
    answer_timeout: Duration,
    began: Instant,
    mut commands: mpsc::Receiver<Command<C>>,
) -> C {
    let (events, mut inbox) = mpsc::channel(EVENTS_MAX);
    let mut driver = Driver {
        clients,
        servers,
        answer_timeout,
        began,
        slots: HashMap::new(),
        actions: Actions::default(),
        events,
    };
    loop {
        let now = now(began);
        let due = driver.clients.wake_at().map_or(WAKE_INTERVAL, |at| at.since(now));
        tokio::select! {
            command = commands.recv() => match command {
                Some(command) => command(&mut driver.clients, now, &mut driver.actions),
                None => {
                    driver.clients.finish(now);
                    return driver.clients;
                }
            },
            // The driver holds a sender, so the channel never closes.
            Some(event) = inbox.recv() => driver.take(event),
            () = tokio::time::sleep(due.min(WAKE_INTERVAL)) => {}
        }
        driver.clients.wake(self::now(began), &mut driver.actions);
        driver.dispatch();
    }
}

fn now(began: Instant) -> Timestamp {
    Timestamp::after(began.elapsed())
}

impl<C: Clients> Driver<C> {
    fn take(&mut self, event: Event<C::Tag>) {
        match event {
            Event::Connected(client, connected) => self.connected(client, connected),
            Event::Done(client, server, request, outcome) => {
                let status = outcome.result.as_ref().map_or(ERROR_MIN, |response| response.status);
                let request = if status >= ERROR_MIN {
                    // Another server may succeed.
                    self.retry_elsewhere(client, server, request)
                } else {
                    Some(request)
                };
                if let Some(request) = request.filter(|_| self.slots.contains_key(&client)) {
                    self.answer(client, &request, &outcome);
                }
            }
        }
    }

    fn connected(&mut self, client: ClientId, connected: Result<(Sender, AbortHandle), Failure>) {
        let Some(slot) = self.slots.get_mut(&client) else { return };
        let (connection, failure) = match connected {
            Ok((sender, task)) => (Connection::Open(sender, task), None),
            Err(failure) => (Connection::None, Some(failure)),
        };
        let home = slot.home;
        let before = std::mem::replace(&mut slot.connection, connection);
        let Connection::Connecting(waiting) = before else { return };
        for request in waiting {
            let Some(failure) = failure else {
                self.submit(client, request);
                continue;
            };
            // Another server does not help if this program may open no more files.
            let request = match failure {
                Failure::OwnLimit => Some(request),
                _ => self.retry_elsewhere(client, home, request),
            };
            if let Some(request) = request {
                let now = now(self.began);
                let result = Err(failure);
                let failed = Outcome { result, sent: request.sent, first_byte: now, whole: now };
                self.answer(client, &request, &failed);
            }
        }
    }

    fn answer(&mut self, client: ClientId, request: &Request<C::Tag>, outcome: &Outcome) {
        let result = match &outcome.result {
            Ok(response) => Ok(Response {
                status: response.status,
                gzip: response.gzip,
                body: &response.body,
                bytes: response.bytes,
            }),
            Err(failure) => Err(*failure),
        };
        let Outcome { sent, first_byte, whole, .. } = *outcome;
        let answer = Answer { result, sent, first_byte, whole };
        self.clients.answered(client, request.tag, &answer, &mut self.actions);
    }

    /// Retries a request that failed at `server` at the next one. Returns it if all servers have
    /// failed it.
    fn retry_elsewhere(
        &mut self,
        client: ClientId,
        server: usize,
        request: Request<C::Tag>,
    ) -> Option<Request<C::Tag>> {
        let slot = self.slots.get_mut(&client)?;
        let Some(next) = self.servers.next(slot.home, server, request.failed_at) else {
            return Some(request);
        };
        if std::mem::replace(&mut slot.home, next) != next {
            slot.connection = Connection::None;
            self.clients.moved();
        }
        let (sent, failed_at) = (now(self.began), request.failed_at + 1);
        self.submit(client, Request { sent, failed_at, ..request });
        None
    }

    fn dispatch(&mut self) {
        loop {
            let actions: Vec<_> = self.actions.drain().collect();
            if actions.is_empty() {
                return;
            }
            let sent = now(self.began);
            for action in actions {
                match action {
                    Action::Get { client, tag, path, body } => {
                        let request = Request { tag, path, body, sent, failed_at: 0 };
                        self.submit(client, request);
                    }
                    Action::Leave(client) => {
                        let left = self.slots.remove(&client).map(|slot| slot.connection);
                        if let Some(Connection::Open(_, task)) = left {
                            task.abort();
                        }
                    }
                }
            }
        }
    }

    fn submit(&mut self, client: ClientId, request: Request<C::Tag>) {
        let new = || Slot { home: self.servers.home(client), connection: Connection::None };
        let slot = self.slots.entry(client).or_insert_with(new);
        let (home, server) = (slot.home, self.servers.get(slot.home).clone());
        let (events, tls) = (self.events.clone(), self.servers.tls.clone());
        match &mut slot.connection {
            Connection::Connecting(waiting) => waiting.push(request),
            Connection::Open(sender, _) if !sender.is_closed() => {
                let (sender, answer_timeout, began) =
                    (sender.clone(), self.answer_timeout, self.began);
                tokio::spawn(async move {
                    let origin = (if tls.is_some() { "https" } else { "http" }, &server);
                    let outcome = fetch(sender, origin, &request, answer_timeout, began).await;
                    // The driver may have ended.
                    let _ = events.send(Event::Done(client, home, request, outcome)).await;
                });
            }
            Connection::Open(..) | Connection::None => {
                slot.connection = Connection::Connecting(vec![request]);
                tokio::spawn(async move {
                    let connected = connect(&server, tls, client).await;
                    // The driver may have ended.
                    let _ = events.send(Event::Connected(client, connected)).await;
                });
            }
        }
    }
}

async fn open(server: &Server, client: ClientId) -> io::Result<TcpStream> {
    let is_ipv4 = server.address.is_ipv4();
    let socket = if is_ipv4 { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if let Some(source) = server.source(client) {
        socket.bind(source)?;
    }
    let stream = socket.connect(server.address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

async fn connect(
    server: &Server,
    tls: Option<Tls>,
    client: ClientId,
) -> Result<(Sender, AbortHandle), Failure> {
    let stream = open(server, client).await.map_err(|error| Failure::connecting(&error))?;
    match tls {
        Some(tls) => begin(tls.connect(server, stream).await.map_err(|_| Failure::Connect)?).await,
        None => begin(stream).await,
    }
}

async fn begin(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<(Sender, AbortHandle), Failure> {
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(stream)).await;
    let (sender, connection) = handshake.map_err(|_| Failure::Connect)?;
    let connection = tokio::spawn(async move {
        if let Err(error) = connection.await {
            tracing::debug!(%error, "HTTP/2 connection ended");
        }
    });
    Ok((sender, connection.abort_handle()))
}

async fn fetch<T>(
    mut sender: Sender,
    (scheme, server): (&str, &Server),
    request: &Request<T>,
    answer_timeout: Duration,
    began: Instant,
) -> Outcome {
    let mut first_byte = None;
    let result = async {
        let uri = format!("{scheme}://{}{}", server.authority, request.path);
        let mut wanted = http::Request::get(uri).header(USER_AGENT, AGENT);
        if server.gzip {
            wanted = wanted.header(ACCEPT_ENCODING, "gzip");
        }
        if let Some(token) = &server.token {
            wanted = wanted.header(AUTHORIZATION, format!("Bearer {token}"));
        }
        let wanted = wanted.body(Empty::new()).map_err(|_| Failure::Protocol)?;
        let response = timeout(answer_timeout, sender.send_request(wanted));
        let response = response.await.map_err(|_| Failure::TimedOut)?;
        let response = response.map_err(|_| Failure::Lost)?;
        first_byte = Some(now(began));
        let encoding = response.headers().get(CONTENT_ENCODING);
        let gzip = encoding.is_some_and(|value| value == "gzip");
        let mut fetched = FetchedResponse {
            status: response.status().as_u16(),
            gzip,
            body: Vec::new(),
            bytes: 0,
        };
        let mut body = response.into_body();
        while let Some(frame) = body.frame().await {
            let frame = frame.map_err(|_| Failure::Lost)?;
            let Ok(data) = frame.into_data() else { continue };
            fetched.bytes += data.len() as u64;
            if request.body == Body::Keep {
                fetched.body.extend_from_slice(&data);
            }
        }
        Ok(fetched)
    };
    let result = result.await;
    let whole = now(began);
    Outcome { result, sent: request.sent, first_byte: first_byte.unwrap_or(whole), whole }
}
