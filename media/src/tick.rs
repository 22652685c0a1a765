//! A common schedule for periodic work. Waking an idle thread costs more than most such work, so
//! tasks that wait here wake together.

use std::sync::LazyLock;
use std::time::Duration;

use tokio::time::{Instant, Sleep};

static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Sleeps until the next multiple of `period` on the process's schedule: for `period` at most.
pub fn next(period: Duration) -> Sleep {
    let (start, now) = (*START, Instant::now());
    let past = now.saturating_duration_since(start).as_nanos() % period.as_nanos().max(1);
    tokio::time::sleep_until(now + (period - Duration::from_nanos_u128(past)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tasks_that_begin_at_different_times_wake_together() {
        let hour = Duration::from_secs(3_600);
        let first = next(hour).deadline();
        tokio::time::sleep(Duration::from_millis(3)).await;
        assert_eq!(next(hour).deadline(), first);
        assert_eq!(next(2 * hour).deadline(), first + hour);
    }
}
