//! Decides when this node pulls a source: while the stream has no other publisher, and viewers if it needs them.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use headwater_config::When;

use super::{Connection, Sources, State, spread};
use crate::redundancy::on_air;

const CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How much longer each origin waits than the one before it, which may be unable to reach the source.
const TURN: Duration = Duration::from_secs(5);
/// An origin that has let a source go takes it again if it is not on the air after this time.
const TAKE_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// Why this node may pull a source now.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Turn {
    /// The stream has no publisher.
    Vacant,
    /// Another origin pulls it, and will give it up.
    Move,
}

impl Sources {
    /// `None` if the node stops.
    pub(super) async fn wait_for_turn(&self, connection: &Connection, when: When) -> Option<Turn> {
        let (stream, mut views) = (&connection.remote.stream, self.context.cluster.changes());
        let let_go_at = connection.has_let_go.swap(false, Ordering::Relaxed).then(Instant::now);
        let (mut vacant_since, mut move_at) = (Instant::now(), None);
        loop {
            let is_on_air = on_air(&views.borrow_and_update(), stream).is_some();
            if !self.is_wanted(stream, when) {
                connection.set_state(State::Idle);
                // There may be thousands of idle sources, so they do not poll.
                connection.demand.notified().await;
            } else if is_on_air || self.context.streams.is_draining() {
                connection.set_state(State::Idle);
                tokio::time::sleep(CHECK_INTERVAL).await;
                if self.begin_move(connection, &mut move_at).await {
                    return Some(Turn::Move);
                }
                if is_on_air {
                    let settled = move_at.map(|at| tokio::time::sleep_until(at.into()));
                    tokio::select! {
                        changed = views.changed() => changed.ok()?,
                        Some(()) = OptionFuture::from(settled) => {}
                    }
                }
            } else {
                let since_letting_go = let_go_at.map(|at| at.elapsed());
                let wait = self.rank(stream).map(|rank| patience(rank, since_letting_go));
                if wait.is_some_and(|wait| vacant_since.elapsed() >= wait) {
                    return Some(Turn::Vacant);
                }
                tokio::time::sleep(CHECK_INTERVAL).await;
                continue;
            }
            vacant_since = Instant::now();
        }
    }

    /// Whether the source moves here now. Sets `move_at` while it is at the wrong origin.
    async fn begin_move(&self, connection: &Connection, move_at: &mut Option<Instant>) -> bool {
        let stream = &connection.remote.stream;
        let misplaced = self.misplaced(connection).filter(|_| !self.context.streams.is_draining());
        let settled = || Instant::now() + spread::settling_time(stream);
        *move_at = misplaced.map(|_| move_at.unwrap_or_else(settled));
        if move_at.take_if(|at| *at <= Instant::now()).is_none() {
            return false;
        }
        *connection.tried.lock() = misplaced;
        self.ask_to_move(stream, false).await
    }
}

/// How long the origin with this `rank` leaves a stream without a publisher.
fn patience(rank: u32, since_letting_go: Option<Duration>) -> Duration {
    match since_letting_go {
        Some(time) if time < TURN => TAKE_AGAIN_AFTER,
        _ => TURN * rank,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn origins_take_turns_but_one_that_has_just_let_go_steps_in_soon() {
        let seconds =
            |rank, since: Option<u64>| patience(rank, since.map(Duration::from_secs)).as_secs();
        assert_eq!([seconds(0, None), seconds(1, None), seconds(2, None)], [0, 5, 10]);
        assert_eq!([seconds(0, Some(1)), seconds(2, Some(1)), seconds(2, Some(60))], [2, 2, 10]);
    }
}
