//! Decides when a viewer gets its backlog. Until then it is sent no new frames.

use std::time::{Duration, Instant};

/// How long the first frame waits for the data channel, which takes three round trips to open.
const CHANNEL_WAIT: Duration = Duration::from_millis(700);

#[derive(Default)]
pub(super) struct StartGate {
    needs_backlog: bool,
    awaits_channel_until: Option<Instant>,
}

impl StartGate {
    pub(super) fn request_backlog(&mut self) {
        self.needs_backlog = true;
    }

    pub(super) fn needs_backlog(&self) -> bool {
        self.needs_backlog
    }

    /// Delays the backlog until the data channel is open.
    pub(super) fn await_channel(&mut self, now: Instant) {
        self.awaits_channel_until = Some(now + CHANNEL_WAIT);
    }

    /// Ends the wait for the data channel once that is open or too late.
    pub(super) fn update(&mut self, is_channel_open: impl FnOnce() -> bool, now: Instant) {
        self.awaits_channel_until.take_if(|until| is_channel_open() || *until <= now);
    }

    /// The deadline for calling [`Self::update`].
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.awaits_channel_until
    }

    /// Whether the backlog is due now. The caller must then queue it.
    pub(super) fn take_request(&mut self, is_standby: impl FnOnce() -> bool) -> bool {
        let is_due = self.needs_backlog && self.awaits_channel_until.is_none() && !is_standby();
        if is_due {
            self.needs_backlog = false;
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_is_taken_once_and_a_standby_keeps_it() {
        let mut gate = StartGate::default();
        assert!(!gate.take_request(|| false));
        gate.request_backlog();
        assert!(!gate.take_request(|| true));
        assert!(gate.take_request(|| false));
        assert!(!gate.needs_backlog());
    }

    #[test]
    fn the_backlog_waits_for_the_data_channel_but_not_for_long() {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        for (is_open, waited, is_due) in [
            (false, CHANNEL_WAIT / 2, false),
            (true, CHANNEL_WAIT / 2, true),
            (false, CHANNEL_WAIT, true),
        ] {
            let mut gate = StartGate::default();
            gate.request_backlog();
            gate.await_channel(start);
            assert_eq!(gate.deadline(), Some(start + CHANNEL_WAIT));
            gate.update(|| is_open, start + waited);
            assert_eq!(gate.take_request(|| false), is_due, "open: {is_open}, after {waited:?}");
        }
    }
}
