//! Gives offers and handshakes short turns between media. Each takes about a millisecond, so a crowd
//! that joins at once would otherwise freeze the viewers that are playing.

use std::collections::VecDeque;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

/// Time after which media has its turn again.
const TURN: Duration = Duration::from_millis(1);
/// Maximum datagrams that wait for a turn.
const WAITING_MAX: usize = 2_048;

/// A DTLS datagram that waits for a turn.
pub(super) struct Handshake {
    pub(super) source: SocketAddr,
    pub(super) local: IpAddr,
    pub(super) datagram: Vec<u8>,
}

/// A worker's work for sessions that are joining.
#[derive(Default)]
pub(super) struct Joins {
    spent: Duration,
    spent_in_turn: Duration,
    waiting: VecDeque<Handshake>,
}

impl Joins {
    /// Total time so far, which says nothing about the lasting load.
    pub(super) fn spent(&self) -> Duration {
        self.spent
    }

    pub(super) fn spend(&mut self, time: Duration) {
        self.spent += time;
        self.spent_in_turn += time;
    }

    pub(super) fn is_turn_over(&self) -> bool {
        self.spent_in_turn >= TURN
    }

    pub(super) fn begin_turn(&mut self) {
        self.spent_in_turn = Duration::ZERO;
    }

    pub(super) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Whether a datagram that arrives now goes to [`Self::queue`].
    pub(super) fn must_wait(&self) -> bool {
        self.is_turn_over() || self.has_waiting()
    }

    /// Returns false if too many wait. The peer then sends its datagram again.
    pub(super) fn queue(&mut self, handshake: Handshake) -> bool {
        let has_room = self.waiting.len() < WAITING_MAX;
        if has_room {
            self.waiting.push_back(handshake);
        }
        has_room
    }

    /// The oldest datagram, unless the turn is over.
    pub(super) fn next_in_turn(&mut self) -> Option<Handshake> {
        if self.is_turn_over() { None } else { self.waiting.pop_front() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn handshake(number: u8) -> Handshake {
        let source = SocketAddr::from(([192, 0, 2, 1], 5_000));
        Handshake { source, local: source.ip(), datagram: vec![number] }
    }

    #[test]
    fn handshakes_wait_in_order_once_a_turn_is_over() {
        let mut joins = Joins::default();
        assert!(!joins.must_wait());
        joins.spend(TURN);
        assert!(joins.must_wait());
        assert!(joins.queue(handshake(1)) && joins.queue(handshake(2)));
        for number in [1, 2] {
            assert!(joins.next_in_turn().is_none());
            joins.begin_turn();
            assert!(joins.must_wait(), "none overtakes");
            assert_eq!(joins.next_in_turn().unwrap().datagram, [number]);
            joins.spend(TURN);
        }
        joins.begin_turn();
        assert!(!joins.must_wait());
        assert_eq!(joins.spent(), 3 * TURN);
    }

    #[test]
    fn the_queue_is_bounded() {
        let mut joins = Joins::default();
        assert_eq!((0..2 * WAITING_MAX).filter(|_| joins.queue(handshake(0))).count(), WAITING_MAX);
    }
}
