//! Decides whether a stream counts as started. A fallback keeps a stream live, but its events tell of
//! the publisher, as they would without one.

use std::time::Duration;

use headwater_live::fallback::FallbackSession;
use headwater_media::{SessionId, WallTime};

/// Other nodes count a show as ended this much sooner than its owner. If the publisher returns at one of
/// them just then, that sends `stream.started` once too often, and never once too few.
const OTHERS_LEAD: Duration = Duration::from_millis(250);

/// When the show of a live stream with this session ends; `None` while it has a publisher.
pub(super) fn end_of_show(
    session: SessionId,
    is_own: bool,
    reconnect_window: Duration,
) -> Option<WallTime> {
    let lead = if is_own { Duration::ZERO } else { OTHERS_LEAD };
    let micros = i64::try_from(reconnect_window.saturating_sub(lead).as_micros());
    let left = FallbackSession::of(session)?.publisher_left;
    Some(left.map_or(WallTime(0), |left| left.plus_micros(micros.unwrap_or(i64::MAX))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_show_ends_a_reconnect_window_after_its_publisher_and_none_begins_with_a_fallback() {
        let (left, window) = (WallTime(1_000_000_000), Duration::from_secs(10));
        let fallback = |publisher_left| FallbackSession { publisher_left }.id(0);
        assert_eq!(end_of_show(SessionId::from_random([1; 16]), true, window), None);
        assert_eq!(end_of_show(fallback(None), true, window), Some(WallTime(0)));
        let [own, other] = [true, false].map(|it| end_of_show(fallback(Some(left)), it, window));
        assert_eq!(own, Some(left.plus_micros(10_000_000)));
        assert!(Some(left) < other && other < own);
    }
}
