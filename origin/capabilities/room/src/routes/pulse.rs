//! Bounds the age of a socket's messages by its pings. TCP still delivers what a phone sent into a
//! tunnel, long after the bidder has been told that no answer came.

use std::time::Duration;

use axum::body::Bytes;
use tokio::time::Instant;

/// Also keeps proxies from closing a quiet connection.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(10);
/// The library gives up a bid after this time.
const AGE_MAX: Duration = Duration::from_secs(20);

pub(super) struct Pulse {
    opened: Instant,
    /// When the newest ping with a pong was sent, since `opened`. What follows that pong is younger.
    answered: Option<Duration>,
}

impl Pulse {
    pub(super) fn new(opened: Instant) -> Self {
        Self { opened, answered: None }
    }

    /// The payload of a ping, which its pong repeats. Some clients read each frame as text.
    pub(super) fn ping(&self, now: Instant) -> Bytes {
        (now - self.opened).as_millis().to_string().into()
    }

    pub(super) fn note_pong(&mut self, payload: &[u8]) {
        let millis = str::from_utf8(payload).ok().and_then(|text| text.parse().ok());
        self.answered = self.answered.max(millis.map(Duration::from_millis));
    }

    /// Whether a message that arrives now may be too old. Never for a client that answers no pings.
    pub(super) fn is_overdue(&self, now: Instant) -> bool {
        self.answered.is_some_and(|sent| (now - self.opened).saturating_sub(sent) > AGE_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_is_overdue_until_a_recent_ping_has_its_pong() {
        let opened = Instant::now();
        let at = |seconds| opened + Duration::from_secs(seconds);
        let mut pulse = Pulse::new(opened);
        assert!(!pulse.is_overdue(at(100)), "this client may never answer");
        let pings = [0, 10, 50].map(|seconds| pulse.ping(at(seconds)));
        pulse.note_pong(&pings[0]);
        assert!(!pulse.is_overdue(at(20)) && pulse.is_overdue(at(21)));
        pulse.note_pong(&pings[1]);
        pulse.note_pong(b"unasked");
        assert!(pulse.is_overdue(at(55)), "that pong was held up too");
        pulse.note_pong(&pings[2]);
        assert!(!pulse.is_overdue(at(55)));
    }
}
