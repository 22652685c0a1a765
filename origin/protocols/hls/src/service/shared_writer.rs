//! A connection's write half, shared with the wait queue so that a batch can write responses
//! without waking each connection's task.
//!
//! The task notices the completed response when its next request arrives. It is woken only after a
//! partial write, for a pipelined request, or to fall back to the regular handler.

use std::io;
use std::sync::Arc;
use std::task::Waker;
use std::time::Instant;

use bytes::Bytes;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedWriteHalf;

/// Encrypts what is written to a connection. Neither method blocks: they fail with `WouldBlock`.
#[doc(hidden)]
pub trait Sealer: Send + Sync {
    /// Takes as much as it can, and returns the count. Some of it may be left for [`Self::try_flush`].
    fn try_write(&self, socket: &TcpStream, pieces: &[io::IoSlice<'_>]) -> io::Result<usize>;

    /// Writes the rest of what it has taken.
    fn try_flush(&self, socket: &TcpStream) -> io::Result<()>;
}

/// A connection's write half and the state of its waiting request.
pub struct SharedWriter {
    write: OwnedWriteHalf,
    sealer: Option<Arc<dyn Sealer>>,
    state: Mutex<State>,
}

/// A guard that is dropped when the wait ends.
pub type WaitGuard = Box<dyn Send>;

struct State {
    status: Status,
    /// Identifies the current wait, so that a response to an earlier one is ignored.
    ticket: u64,
    /// Wakes the connection's task.
    waker: Option<Waker>,
}

enum Status {
    Idle,
    Waiting {
        /// A pipelined request follows, so the task must be woken after the response.
        pipelined: bool,
        _guard: WaitGuard,
    },
    Done(WaitOutcome),
}

/// How a wait ended.
#[derive(Debug)]
pub enum WaitOutcome {
    /// The entire response was written, at this time.
    Sent(Instant),
    /// The response and the number of its bytes that were written.
    Partial(Bytes, usize),
    /// Nothing was written: the connection must call the regular handler.
    Fallback,
}

impl SharedWriter {
    /// Wraps a connection's write half.
    pub fn new(write: OwnedWriteHalf) -> Self {
        let state = State { status: Status::Idle, ticket: 0, waker: None };
        Self { write, sealer: None, state: Mutex::new(state) }
    }

    /// Writes through `sealer`.
    #[doc(hidden)]
    #[must_use]
    pub fn sealed_by(self, sealer: Option<Arc<dyn Sealer>>) -> Self {
        Self { sealer, ..self }
    }

    /// The underlying socket.
    pub fn stream(&self) -> &TcpStream {
        self.write.as_ref()
    }

    /// Returns the write half.
    pub fn into_write(self) -> OwnedWriteHalf {
        self.write
    }

    /// Registers the waker of the connection's task.
    pub fn set_waker(&self, waker: &Waker) {
        let mut state = self.state.lock();
        if state.waker.as_ref().is_none_or(|known| !known.will_wake(waker)) {
            state.waker = Some(waker.clone());
        }
    }

    /// Starts a wait, keeping `guard` until it ends. Returns the ticket that identifies it.
    pub fn begin_wait(&self, guard: WaitGuard) -> u64 {
        let mut state = self.state.lock();
        state.ticket += 1;
        state.status = Status::Waiting { pipelined: false, _guard: guard };
        state.ticket
    }

    /// Whether the wait with this ticket is still pending.
    pub fn is_waiting(&self, ticket: u64) -> bool {
        let state = self.state.lock();
        state.ticket == ticket && matches!(state.status, Status::Waiting { .. })
    }

    /// Writes the response for this ticket. Returns false if that wait has already ended.
    pub fn send(&self, ticket: u64, response: &Bytes, now: Instant) -> bool {
        // Keep the lock while writing, so that the connection cannot cancel in mid-write.
        let mut state = self.state.lock();
        let Status::Waiting { pipelined, .. } = state.status else { return false };
        if state.ticket != ticket {
            return false;
        }
        // Ignore errors: the connection's task gets the same error when it writes the rest.
        let sent = self.try_write(&[io::IoSlice::new(response)]).unwrap_or_default();
        let complete = sent == response.len() && self.try_flush().is_ok();
        let outcome = if complete {
            WaitOutcome::Sent(now)
        } else {
            WaitOutcome::Partial(response.clone(), sent)
        };
        state.status = Status::Done(outcome);
        if pipelined || !complete {
            wake(&state);
        }
        true
    }

    /// Ends the wait without a response; the connection calls the regular handler.
    pub fn fall_back(&self, ticket: u64) {
        let mut state = self.state.lock();
        if state.ticket == ticket && matches!(state.status, Status::Waiting { .. }) {
            state.status = Status::Done(WaitOutcome::Fallback);
            wake(&state);
        }
    }

    /// Takes the outcome of the wait; `None` while it is pending.
    pub fn take_outcome(&self) -> Option<WaitOutcome> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut state.status, Status::Idle) {
            Status::Done(outcome) => Some(outcome),
            Status::Idle => Some(WaitOutcome::Fallback),
            waits @ Status::Waiting { .. } => {
                state.status = waits;
                None
            }
        }
    }

    /// Records that a pipelined request has arrived. Returns false if the wait has ended.
    pub fn note_pipelined(&self) -> bool {
        match &mut self.state.lock().status {
            Status::Waiting { pipelined, .. } => {
                *pipelined = true;
                true
            }
            Status::Idle | Status::Done(_) => false,
        }
    }

    /// Cancels the wait. Returns its outcome if it had already ended.
    pub fn cancel(&self) -> Option<WaitOutcome> {
        let mut state = self.state.lock();
        match std::mem::replace(&mut state.status, Status::Idle) {
            Status::Done(outcome) => Some(outcome),
            Status::Idle | Status::Waiting { .. } => None,
        }
    }

    /// Writes as much as the socket accepts without blocking.
    pub fn try_write(&self, pieces: &[io::IoSlice<'_>]) -> io::Result<usize> {
        match (&self.sealer, pieces) {
            (Some(sealer), _) => sealer.try_write(self.stream(), pieces),
            (None, [one]) => self.write.try_write(one),
            (None, many) => self.write.try_write_vectored(many),
        }
    }

    /// Finishes earlier writes without blocking.
    #[doc(hidden)]
    pub fn try_flush(&self) -> io::Result<()> {
        self.sealer.as_ref().map_or(Ok(()), |sealer| sealer.try_flush(self.stream()))
    }
}

fn wake(state: &State) {
    if let Some(waker) = &state.waker {
        waker.wake_by_ref();
    }
}
