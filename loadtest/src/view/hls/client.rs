//! Interface between clients and their driver. Clients are state machines: they receive responses
//! and return requests. A driver (`h1`, `h2`) has the connections and the clock.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use super::units::Timestamp;
use crate::process::{OWN_LIMIT, is_own_limit};

#[allow(deprecated, reason = "the old names stay reachable")]
pub use crate::deprecated::{Ask, Asks};

/// Id of a client within its driver, counted from 0 and never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClientId(pub u32);

impl ClientId {
    /// The id as an index.
    #[must_use]
    pub fn index(self) -> usize {
        self.0 as usize
    }
}

/// Index of a driver among those of a crowd. Clients are assigned to drivers in turn and numbered
/// in the order they join; that number selects their stream and server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    driver: usize,
    drivers: usize,
}

impl Default for Turn {
    fn default() -> Self {
        Self::new(0, 1)
    }
}

impl Turn {
    /// The driver with this index, of `drivers`.
    #[must_use]
    pub fn new(driver: usize, drivers: usize) -> Self {
        Self { driver, drivers }
    }

    /// Number of one of the driver's clients within the crowd.
    #[must_use]
    pub fn number(self, client: ClientId) -> usize {
        client.index() * self.drivers + self.driver
    }
}

/// What to do with a response's body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Body {
    /// Pass it to the client.
    Keep,
    /// Discard it as cheaply as possible; the client gets its length.
    Discard,
}

/// What a client wants from its driver.
#[derive(Clone, Debug)]
pub enum Action<T> {
    /// Request a resource. The response is returned with the tag.
    Get {
        /// The client.
        client: ClientId,
        /// Identifies the request.
        tag: T,
        /// Path and query.
        path: Arc<str>,
        /// What to do with the body.
        body: Body,
    },
    /// Close the client's connections. Responses in progress are dropped.
    Leave(ClientId),
}

/// Queued instructions to the driver, in order.
#[derive(Debug)]
pub struct Actions<T>(Vec<Action<T>>);

impl<T> Default for Actions<T> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<T> Actions<T> {
    /// Requests `path`.
    pub fn get(&mut self, client: ClientId, tag: T, path: Arc<str>, body: Body) {
        self.0.push(Action::Get { client, tag, path, body });
    }

    /// Closes a client's connections.
    pub fn leave(&mut self, client: ClientId) {
        self.0.push(Action::Leave(client));
    }

    /// Whether the queue is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes all instructions. The driver does this after every call to the clients.
    pub fn drain(&mut self) -> std::vec::Drain<'_, Action<T>> {
        self.0.drain(..)
    }
}

/// An HTTP response.
#[derive(Clone, Copy, Debug)]
pub struct Response<'a> {
    /// Status code.
    pub status: u16,
    /// Whether the body is compressed with gzip.
    pub gzip: bool,
    /// The body, if it was kept.
    pub body: &'a [u8],
    /// Length of the body.
    pub bytes: u64,
}

/// Why a request got no response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Failure {
    /// No connection could be opened.
    Connect,
    /// No connection could be opened because this program may open no more files.
    OwnLimit,
    /// The connection was lost before the response was complete.
    Lost,
    /// The response was not valid HTTP.
    Protocol,
    /// Nothing was received for longer than hls.js waits.
    TimedOut,
}

impl Failure {
    /// Classifies an error from opening a connection.
    #[must_use]
    pub fn connecting(error: &io::Error) -> Self {
        if is_own_limit(error) { Self::OwnLimit } else { Self::Connect }
    }

    /// Description for the report.
    #[must_use]
    pub fn words(self) -> &'static str {
        match self {
            Self::Connect => "cannot connect",
            Self::OwnLimit => OWN_LIMIT,
            Self::Lost => "connection lost",
            Self::Protocol => "not HTTP",
            Self::TimedOut => "no answer in time",
        }
    }
}

/// Result of a request.
#[derive(Clone, Copy, Debug)]
pub struct Answer<'a> {
    /// The response.
    pub result: Result<Response<'a>, Failure>,
    /// When the request was sent.
    pub sent: Timestamp,
    /// When the first byte of the response arrived.
    pub first_byte: Timestamp,
    /// When the response was complete, or the request failed.
    pub whole: Timestamp,
}

/// Clients of one kind, as a state machine without clock or sockets.
pub trait Clients {
    /// Identifies a client's requests.
    type Tag: Copy + std::fmt::Debug + Send + Sync + 'static;

    /// Handles the result of a request.
    fn answered(
        &mut self,
        client: ClientId,
        tag: Self::Tag,
        answer: &Answer<'_>,
        actions: &mut Actions<Self::Tag>,
    );

    /// Called at [`Clients::wake_at`], and at other times.
    fn wake(&mut self, now: Timestamp, actions: &mut Actions<Self::Tag>);

    /// When the next call of [`Clients::wake`] is due.
    fn wake_at(&self) -> Option<Timestamp>;

    /// A client has switched to another server.
    fn moved(&mut self) {}

    /// Reports how long the driver took to process the events of one poll.
    fn took(&mut self, _: Duration) {}

    /// The driver ends: there will be no further calls.
    fn finish(&mut self, now: Timestamp);
}

/// Lowest status code of an error (RFC 9110 §15.5).
pub const ERROR_MIN: u16 = 400;

/// How long hls.js waits for the first byte of a playlist or part.
pub const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);
