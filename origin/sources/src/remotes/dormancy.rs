//! Lets a stream that is pulled all the time become dormant while nobody uses it, if there are many.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::Duration;

use headwater_config::{Tree, When};
use headwater_media::Broadcast;
use tokio::time::Instant;

use super::{Connection, Sources, State};
use crate::config::{Pull, SourceLimits};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than an HLS player goes without a request.
const LINGER: Duration = Duration::from_secs(60);

/// Wakes the broadcast when it is dropped, since another publisher may go on with it.
struct Resting(Broadcast);

impl Drop for Resting {
    fn drop(&mut self) {
        self.0.set_dormant(false);
    }
}

fn has_many(config: &Tree) -> bool {
    let count = config.list::<Pull>().iter().filter(|rule| rule.when == When::Always).count();
    count > config.section::<SourceLimits>().awake_sources as usize
}

/// Runs beside one connection to the source, and never returns.
pub(super) async fn follow_use(sources: &Sources, connection: &Connection) {
    let mut resting = None;
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        if resting.is_none() && connection.state() == State::Connected {
            resting = sources
                .context
                .streams
                .owned(&connection.remote.stream)
                .map(|(broadcast, _)| Resting(broadcast));
        }
        if let Some(Resting(broadcast)) = &resting {
            let mut last_use = connection.last_use.lock();
            *last_use = broadcast.take_use().then(Instant::now).or(*last_use);
            let is_unused = last_use.is_none_or(|at| at.elapsed() > LINGER);
            broadcast.set_dormant(is_unused && has_many(&sources.context.config()));
        }
    }
}
