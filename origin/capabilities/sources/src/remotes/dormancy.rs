//! Lets a stream that is pulled all the time become dormant while nobody uses it, if there are many.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::time::Duration;

use headwater_config::{Tree, When};
use headwater_media::Broadcast;
use tokio::time::Instant;

use super::{Connection, Sources};
use crate::config::{Pull, SourceLimits};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than an HLS player goes without a request.
const LINGER: Duration = Duration::from_secs(60);
/// A stream that is looked at now and then still starts at once.
const SLEEP_AFTER: Duration = Duration::from_secs(3_600);

/// How a source's stream is used.
#[derive(Default)]
pub(super) struct Usage {
    /// While the source publishes it.
    broadcast: Option<Broadcast>,
    last: Option<Instant>,
    is_asleep: bool,
}

impl Usage {
    /// Call it before the first frame, so that many sources take no more memory at their start.
    pub(super) fn begin(&mut self, broadcast: Broadcast, sources: &Sources) {
        self.broadcast = Some(broadcast);
        self.update(sources);
    }

    pub(super) fn activity(&self) -> Option<&'static str> {
        Some(match self.broadcast.as_ref()?.is_dormant() {
            true if self.is_asleep => "asleep",
            true => "dormant",
            false => "awake",
        })
    }

    fn update(&mut self, sources: &Sources) {
        let Some(broadcast) = &self.broadcast else { return };
        self.last = broadcast.take_use().then(Instant::now).or(self.last);
        let unused = self.last.map_or(Duration::MAX, |at| at.elapsed());
        let (config, count) = (sources.context.config(), sources.always_pulled());
        let limits = config.section::<SourceLimits>();
        let may_sleep = count > limits.ready_sources as usize;
        self.is_asleep = unused > SLEEP_AFTER && may_sleep;
        broadcast.set_asleep(self.is_asleep);
        broadcast.set_dormant(unused > LINGER && count > limits.awake_sources as usize);
    }
}

/// Wakes the broadcast when it is dropped, since another publisher may go on with it.
struct WakeOnDrop<'a>(&'a Connection);

impl Drop for WakeOnDrop<'_> {
    fn drop(&mut self) {
        if let Some(broadcast) = self.0.usage.lock().broadcast.take() {
            broadcast.set_dormant(false);
        }
    }
}

pub(super) fn count(config: &Tree) -> usize {
    config.list::<Pull>().iter().filter(|rule| rule.enabled && rule.when == When::Always).count()
}

/// Whether the node has so many sources that unused ones are dormant.
pub(super) fn applies(config: &Tree) -> bool {
    count(config) > config.section::<SourceLimits>().awake_sources as usize
}

/// Runs beside one connection to the source, and never returns.
pub(super) async fn follow_use(sources: &Sources, connection: &Connection) {
    let _wake = WakeOnDrop(connection);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        connection.usage.lock().update(sources);
    }
}
