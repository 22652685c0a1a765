//! Decides when a connection is closed: for its timeouts, or because the node shuts down.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::time::{Instant, Interval, Sleep};
use tokio_util::sync::WaitForCancellationFuture;

use crate::idle::Requests;
use crate::service::{CloseCause, HttpOptions, ShutdownSignal};
use crate::stall::Bodies;

/// How many write timeouts other requests may continue for beside a stalled response. Without a
/// limit, an event stream would keep the connection open forever.
const STALLS_MAX: u32 = 5;

/// What the timer waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
enum TimerPhase {
    /// The first request. hyper's own timeout starts only once it has detected the protocol.
    FirstRequest,
    /// The next idle check.
    Idle,
    /// The client closing after a graceful shutdown.
    Close,
}

/// How to end the connection.
pub(super) enum Ending {
    /// Take no more requests, and finish those in flight.
    Graceful,
    Abrupt(CloseCause),
}

pub(super) struct Deadlines<'a> {
    options: &'a HttpOptions,
    requests: &'a Requests,
    bodies: &'a Bodies,
    /// `None` once the connection is closing for it, or for a stalled response.
    shutdown: Option<Pin<Box<WaitForCancellationFuture<'a>>>>,
    stall_check: Interval,
    /// Checks in a row that found a stalled response.
    stalls: u32,
    begun: Instant,
    timer: Pin<Box<Sleep>>,
    phase: TimerPhase,
}

impl<'a> Deadlines<'a> {
    pub(super) fn new(
        options: &'a HttpOptions,
        shutdown: &'a ShutdownSignal,
        requests: &'a Requests,
        bodies: &'a Bodies,
    ) -> Self {
        let (begun, write_timeout) = (Instant::now(), options.write_timeout);
        Self {
            options,
            requests,
            bodies,
            shutdown: Some(Box::pin(shutdown.begun())),
            stall_check: tokio::time::interval_at(begun + write_timeout, write_timeout),
            stalls: 0,
            begun,
            timer: Box::pin(tokio::time::sleep(options.header_timeout.min(options.idle_timeout))),
            phase: TimerPhase::FirstRequest,
        }
    }

    /// Why a connection has closed that ended without an error.
    pub(super) fn close_cause(&self) -> CloseCause {
        if self.phase == TimerPhase::Close { CloseCause::IdleTimeout } else { CloseCause::Normal }
    }

    /// The next decision. Poll until this is pending.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Ending> {
        if self.shutdown.take_if(|begun| begun.as_mut().poll(context).is_ready()).is_some() {
            return Poll::Ready(Ending::Graceful);
        }
        while self.stall_check.poll_tick(context).is_ready() {
            if let Some(ending) = self.check_stalls() {
                return Poll::Ready(ending);
            }
        }
        while self.timer.as_mut().poll(context).is_ready() {
            if let Some(ending) = self.check_idle() {
                return Poll::Ready(ending);
            }
        }
        Poll::Pending
    }

    fn check_stalls(&mut self) -> Option<Ending> {
        let stalled = self.bodies.stalled();
        if stalled == 0 {
            self.stalls = 0;
            return None;
        }
        self.stalls += 1;
        if stalled >= self.requests.in_flight() || self.stalls > STALLS_MAX {
            return Some(Ending::Abrupt(CloseCause::WriteTimeout));
        }
        // A proxy may multiplex many clients over HTTP/2. Let the other requests finish; GOAWAY
        // sends new ones to another connection.
        self.shutdown.take().map(|_| Ending::Graceful)
    }

    /// Handles the timer, and sets it again.
    fn check_idle(&mut self) -> Option<Ending> {
        let HttpOptions { header_timeout, idle_timeout, .. } = *self.options;
        let now = Instant::now();
        let idle = self.requests.idle_for(now.into_std());
        let mut ending = None;
        let wait = match (self.phase, idle) {
            (TimerPhase::FirstRequest, _) if !self.requests.has_had_any() => {
                let left = header_timeout.saturating_sub(now - self.begun);
                ending = left.is_zero().then_some(Ending::Abrupt(CloseCause::HeaderTimeout));
                left
            }
            (TimerPhase::Idle, Some(idle)) if idle >= idle_timeout => {
                (self.phase, ending) = (TimerPhase::Close, Some(Ending::Graceful));
                header_timeout
            }
            (TimerPhase::FirstRequest | TimerPhase::Idle, idle) => {
                self.phase = TimerPhase::Idle;
                idle_timeout.saturating_sub(idle.unwrap_or_default())
            }
            // A request raced with the shutdown.
            (TimerPhase::Close, None) => header_timeout,
            (TimerPhase::Close, Some(_)) => return Some(Ending::Abrupt(CloseCause::IdleTimeout)),
        };
        self.timer.as_mut().reset(now + wait);
        ending
    }
}
