//! Lets a stream that is pulled all the time become dormant while nobody uses it, if there are many,
//! and lets it sleep if the node cannot keep it dormant.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod budget;
mod footprint;
mod machine;

use std::time::Duration;

use headwater_config::{Tree, When};
use headwater_media::{Broadcast, StreamName};
use parking_lot::Mutex;
use tokio::time::Instant;

use self::budget::{Budget, Demand, Shortage};
use self::footprint::Footprint;
use self::machine::MachineMemory;
use super::{Connection, Sources, State};
use crate::config::{Pull, ReadySources, SourceLimits};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Longer than an HLS player goes without a request.
const LINGER: Duration = Duration::from_secs(60);
/// Beyond `ready_sources`, a stream that is looked at now and then still starts at once.
const SLEEP_AFTER: Duration = Duration::from_secs(3_600);

/// Why a source is asleep.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
enum SleepReason {
    #[error(
        "the node has more sources than [limits] ready_sources = {0}: raise that, or set it to \"auto\""
    )]
    Count(u32),
    #[error("{shortage}. All unused sources now fit into a share of {enough_percent}")]
    Memory { shortage: Shortage, enough_percent: u64 },
}

/// The memory that a node's dormant sources share.
#[derive(Default)]
pub(super) struct DormantMemory {
    machine: Mutex<MachineMemory>,
    budget: Mutex<Budget>,
}

impl DormantMemory {
    /// Why an unused source must sleep, if it must. It is one of `count`, and unused for `unused`.
    fn decide(
        &self,
        stream: &StreamName,
        demand: Demand,
        limits: &SourceLimits,
        count: usize,
        unused: Duration,
    ) -> Option<SleepReason> {
        let now = Instant::now();
        let machine_bytes = self.machine.lock().bytes(headwater_system::usable_memory_bytes, now);
        let percent_bytes = (machine_bytes / 100).max(1);
        let limit = match limits.ready_sources {
            ReadySources::Auto => percent_bytes * u64::from(limits.dormant_memory_share),
            // The budget then only adds up what the dormant sources hold.
            ReadySources::UpTo(_) => u64::MAX,
        };
        metrics::gauge!("headwater_dormant_sources_limit_bytes")
            .set(limit.min(machine_bytes) as f64);
        if let Some(reason) = sleep_by_count(limits.ready_sources, count, unused) {
            self.release(stream);
            return Some(reason);
        }
        let mut budget = self.budget.lock();
        let answer = budget.request(stream, demand, limit, now);
        record(&budget);
        let enough_percent = budget.wanted().div_ceil(percent_bytes);
        answer.err().map(|shortage| SleepReason::Memory { shortage, enough_percent })
    }

    fn release(&self, stream: &StreamName) {
        let mut budget = self.budget.lock();
        if budget.release(stream) {
            record(&budget);
        }
    }
}

fn record(budget: &Budget) {
    metrics::gauge!("headwater_dormant_sources_bytes").set(budget.held() as f64);
    metrics::gauge!("headwater_dormant_sources_wanted_bytes").set(budget.wanted() as f64);
}

/// How a source's stream is used.
#[derive(Default)]
pub(super) struct Usage {
    /// While the source publishes it.
    broadcast: Option<Broadcast>,
    last_use: Option<Instant>,
    sleep_reason: Option<SleepReason>,
}

impl Usage {
    /// Call it before the first frame, so that many sources take no more memory at their start.
    pub(super) fn begin(&mut self, broadcast: Broadcast, sources: &Sources) {
        self.broadcast = Some(broadcast);
        self.update(sources);
    }

    pub(super) fn activity(&self) -> Option<&'static str> {
        Some(match self.broadcast.as_ref()?.is_dormant() {
            true if self.sleep_reason.is_some() => "asleep",
            true => "dormant",
            false => "awake",
        })
    }

    /// For a source that is asleep, the cause and the remedy.
    pub(super) fn sleep_reason(&self) -> Option<String> {
        let is_dormant = self.broadcast.as_ref()?.is_dormant();
        self.sleep_reason.filter(|_| is_dormant).map(|reason| reason.to_string())
    }

    fn update(&mut self, sources: &Sources) {
        let Some(broadcast) = &self.broadcast else { return };
        if broadcast.take_use() {
            self.last_use = Some(Instant::now());
        }
        let unused = self.last_use.map_or(Duration::MAX, |at| at.elapsed());
        let config = sources.context.config();
        let limits = config.section::<SourceLimits>();
        let count = sources.always_pulled();
        let is_dormant = unused > LINGER && count > limits.awake_sources as usize;

        let stream = broadcast.name();
        let memory = &sources.dormant_memory;
        let sleep_reason = if is_dormant {
            let demand = Demand { footprint: Footprint::of(broadcast), last_use: self.last_use };
            memory.decide(stream, demand, &limits, count, unused)
        } else {
            memory.release(stream);
            sleep_by_count(limits.ready_sources, count, unused)
        };
        match (self.sleep_reason, sleep_reason) {
            (None, Some(reason @ SleepReason::Memory { .. })) => {
                tracing::info!(%stream, %reason, "a source is asleep");
            }
            (Some(SleepReason::Memory { .. }), None) => {
                tracing::info!(%stream, "a source is no longer asleep");
            }
            _ => {}
        }
        self.sleep_reason = sleep_reason;
        broadcast.set_asleep(sleep_reason.is_some());
        broadcast.set_dormant(is_dormant);
    }

    /// Wakes the broadcast, since another publisher may go on with it.
    fn end(&mut self, sources: &Sources) {
        if let Some(broadcast) = self.broadcast.take() {
            broadcast.set_dormant(false);
            sources.dormant_memory.release(broadcast.name());
        }
    }
}

/// Whether one of `count` sources sleeps because `ready_sources` is a number.
fn sleep_by_count(ready: ReadySources, count: usize, unused: Duration) -> Option<SleepReason> {
    let ReadySources::UpTo(limit) = ready else { return None };
    (count > limit as usize && unused > SLEEP_AFTER).then_some(SleepReason::Count(limit))
}

struct EndOnDrop<'a>(&'a Sources, &'a Connection);

impl Drop for EndOnDrop<'_> {
    fn drop(&mut self) {
        let Self(sources, connection) = self;
        connection.usage.lock().end(sources);
    }
}

pub(super) fn count(config: &Tree) -> usize {
    config.list::<Pull>().iter().filter(|rule| rule.enabled && rule.when == When::Always).count()
}

/// Whether the node has so many sources that unused ones are dormant. Any of those may be asleep, so
/// other nodes need not know this one's memory.
pub(super) fn applies(config: &Tree) -> bool {
    count(config) > config.section::<SourceLimits>().awake_sources as usize
}

/// Runs beside one connection to the source, and never returns.
pub(super) async fn follow_use(sources: &Sources, connection: &Connection) {
    let _end = EndOnDrop(sources, connection);
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        // A source that follows another origin's fallback gets its stream only at its first keyframe.
        let is_connected = connection.state() == State::Connected;
        let mut usage = connection.usage.lock();
        if is_connected && usage.broadcast.is_none() {
            let owned = sources.context.streams.owned(&connection.remote.stream);
            usage.broadcast = owned.map(|(broadcast, _)| broadcast);
        }
        usage.update(sources);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn beyond_a_number_of_ready_sources_those_unused_for_an_hour_sleep() {
        let ready = ReadySources::UpTo(32);
        assert_eq!(sleep_by_count(ready, 33, Duration::MAX), Some(SleepReason::Count(32)));
        assert_eq!(sleep_by_count(ready, 33, SLEEP_AFTER), None);
        assert_eq!(sleep_by_count(ready, 32, Duration::MAX), None);
        assert_eq!(sleep_by_count(ReadySources::Auto, 100_000, Duration::MAX), None);
    }

    #[test]
    fn with_a_number_of_ready_sources_the_share_puts_none_to_sleep_and_memory_is_still_counted() {
        let memory = DormantMemory::default();
        let footprint = Footprint { bytes: 1_000, is_measured: true };
        let demand = Demand { footprint, last_use: None };
        let decide = |ready_sources| {
            let limits =
                SourceLimits { dormant_memory_share: 0, ready_sources, ..SourceLimits::default() };
            let reason = memory.decide(&"cam".parse().unwrap(), demand, &limits, 9, Duration::MAX);
            (reason, memory.budget.lock().held())
        };
        assert_eq!(decide(ReadySources::UpTo(9)), (None, 1_000));
        assert_eq!(decide(ReadySources::UpTo(8)), (Some(SleepReason::Count(8)), 0));
        let (reason, held) = decide(ReadySources::Auto);
        assert!(reason.unwrap().to_string().ends_with("fit into a share of 1") && held == 0);
    }
}
