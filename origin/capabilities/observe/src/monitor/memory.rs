//! Tells the sessions how much memory is left, so that the node refuses new work before it is killed.

use std::collections::HashMap;
use std::time::Duration;

use headwater_context::{Context, metrics};
use headwater_media::StreamName;

/// What a stream's window takes, by the bytes of its media.
const OVERHEAD: f64 = 1.6;
/// Bits per second of a stream that has not been measured yet.
const USUAL_BITRATE: u64 = 2_500_000;

#[derive(Default)]
pub(super) struct MemoryGuard {
    was_short: bool,
}

impl MemoryGuard {
    /// `bitrates` are those of this node's publishers.
    pub(super) async fn check(&mut self, context: &Context, bitrates: HashMap<StreamName, u64>) {
        let usable = headwater_system::usable_memory_bytes().ok();
        self.check_with(context, &bitrates, usable, metrics::resident_bytes).await;
    }

    /// Refuses nothing if the `usable` or the `resident` bytes are unknown.
    async fn check_with(
        &mut self,
        context: &Context,
        bitrates: &HashMap<StreamName, u64>,
        usable: Option<u64>,
        resident: impl Fn() -> Option<f64>,
    ) {
        let percent = context.config().limits.memory_load;
        let usable = usable.filter(|_| percent > 0);
        let allowed = usable.map(|bytes| bytes as f64 * f64::from(percent) / 100.0);
        let coming = coming_bytes(context, bitrates);
        let spare = || Some(allowed? - resident()? - coming);
        if spare().is_some_and(|bytes| bytes <= 0.0) {
            // A panic there changes nothing here.
            let _ = tokio::task::spawn_blocking(headwater_system::return_free_memory).await;
        }
        let spare = spare().map_or(i64::MAX, |bytes| bytes as i64);
        let streams = context.streams.list().iter().map(|it| it.name().clone()).collect();
        context.sessions.set_spare_memory(spare, streams);
        match (std::mem::replace(&mut self.was_short, spare <= 0), spare <= 0) {
            (false, true) => tracing::warn!(
                limit_mib = usable.unwrap_or_default() >> 20,
                "memory is short ([limits] memory_load): new streams and viewers are refused"
            ),
            (true, false) => tracing::info!("there is memory for new streams and viewers again"),
            _ => {}
        }
    }
}

/// What the streams will still take, until their windows are full.
fn coming_bytes(context: &Context, bitrates: &HashMap<StreamName, u64>) -> f64 {
    let (now, window) = (context.clock.now(), context.startup.media.window);
    let of_stream = |(name, bitrate): (&StreamName, &u64)| {
        let since = context.streams.snapshot(name)?.since;
        let age = Duration::from_micros(now.micros_since(since).try_into().unwrap_or_default());
        Some(growth(*bitrate, age, window))
    };
    bitrates.iter().filter_map(of_stream).sum()
}

fn growth(bitrate: u64, age: Duration, window: Duration) -> f64 {
    let is_measured = bitrate > 0 || age > Duration::from_secs(3);
    let bitrate = if is_measured { bitrate } else { USUAL_BITRATE };
    bitrate as f64 / 8.0 * window.saturating_sub(age).as_secs_f64() * OVERHEAD
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;
    use crate::tests::{Observed, name};

    const LIMIT: Option<u64> = Some(100_000_000);

    /// Whether the node refuses new work after a check. `cam` is new, and sends at `bitrate`.
    async fn refuses(
        observed: &Observed,
        (usable, bitrate): (Option<u64>, u64),
        resident: impl Fn() -> Option<f64>,
    ) -> bool {
        let (context, bitrates) = (&observed.node.context, [(name("cam"), bitrate)].into());
        MemoryGuard::default().check_with(context, &bitrates, usable, resident).await;
        context.sessions.lacks_memory()
    }

    #[tokio::test]
    async fn new_work_is_refused_while_what_is_used_and_what_will_come_exceed_the_share() {
        let observed = Observed::new("").await;
        let _publishing = observed.node.publish("cam").await;
        assert!(refuses(&observed, (LIMIT, 1), || Some(86e6)).await);
        assert!(!refuses(&observed, (LIMIT, 1), || Some(84e6)).await);
        assert!(refuses(&observed, (LIMIT, 50_000_000), || Some(60e6)).await);
        // What the allocator gives back counts at once.
        let resident = Cell::new(99e6);
        assert!(!refuses(&observed, (LIMIT, 1), || Some(resident.replace(50e6))).await);
    }

    #[tokio::test]
    async fn nothing_is_refused_if_the_memory_is_unknown_or_the_limit_is_off() {
        let observed = Observed::new("").await;
        assert!(refuses(&observed, (LIMIT, 1), || Some(1e12)).await);
        assert!(!refuses(&observed, (None, 1), || Some(1e12)).await);
        assert!(!refuses(&observed, (LIMIT, 1), || None).await);
        observed.node.reload(&*observed.observer, "[limits]\nmemory_load = 0");
        assert!(!refuses(&observed, (LIMIT, 1), || Some(1e12)).await);
    }

    #[test]
    fn a_stream_counts_for_what_its_window_will_still_take() {
        let megabytes = |bitrate, age| {
            (growth(bitrate, Duration::from_secs(age), Duration::from_secs(30)) / 1e6).round()
        };
        assert_eq!([megabytes(0, 0), megabytes(5_000_000, 15)], [15.0, 15.0]);
        assert_eq!([megabytes(0, 10), megabytes(5_000_000, 31)], [0.0, 0.0]);
    }
}
