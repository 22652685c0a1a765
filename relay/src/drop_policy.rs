//! Decides which groups of a track a slow child misses.
//!
//! A group that was started is sent to its end unless it lags by more than the subscription's
//! maximum age; then all groups up to the newest independent one are skipped. Lag is media time. A
//! sender that was behind only for a moment, after a burst from its publisher or when its child
//! resumed, skips nothing.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::{Group, GroupSeq, MediaTime};

/// The wall-clock time of a position in a group, in microseconds: comparable between groups.
fn wall_at(group: &Group, at: MediaTime) -> i64 {
    let header = group.header();
    header.wall.plus_micros(at.since(header.start).micros()).micros()
}

/// How far `at` in `group` is behind the end of the track, in microseconds.
fn lag_micros(window: &[Arc<Group>], group: &Group, at: MediaTime) -> i64 {
    let newest = window.last().map_or(0, |newest| wall_at(newest, newest.end()));
    newest.saturating_sub(wall_at(group, at))
}

/// The group with which a new viewer would start.
pub(crate) fn newest_independent(window: &[Arc<Group>]) -> Option<&Arc<Group>> {
    window.iter().rev().find(|group| group.header().independent)
}

/// When a group counts as late.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lateness {
    /// The subscription's maximum age.
    pub max_age: Duration,
    /// How long the sender has been behind the end of the track.
    pub behind: Duration,
}

impl Lateness {
    fn is_late(self, lag_micros: i64) -> bool {
        let max_age = i64::try_from(self.max_age.as_micros()).unwrap_or(i64::MAX);
        self.behind > self.max_age && lag_micros > max_age
    }
}

/// Whether to abandon the group in flight before its frame `index`: it is late, and there is a
/// newer independent one.
#[must_use]
pub fn should_abandon(
    window: &[Arc<Group>],
    group: &Group,
    index: u32,
    lateness: Lateness,
) -> bool {
    let newer = newest_independent(window).is_some_and(|newest| newest.seq() > group.seq());
    let dts = group.frame(index).map(|frame| frame.dts);
    let at = dts.unwrap_or_else(|| if index == 0 { group.header().start } else { group.end() });
    newer && lateness.is_late(lag_micros(window, group, at))
}

/// Whether to skip `next`, of which nothing before the frame `from` has been sent, in favour of the
/// newest independent group, and if so how many groups that skips.
#[must_use]
pub fn groups_to_skip(
    window: &[Arc<Group>],
    next: &Group,
    from: u32,
    lateness: Lateness,
) -> Option<u64> {
    let newest = newest_independent(window)?;
    should_abandon(window, next, from, lateness)
        .then(|| count_between(window, next.seq(), newest.seq()))
}

/// The number of stored groups from `from` up to, but not including, `to`.
#[must_use]
pub fn count_between(window: &[Arc<Group>], from: GroupSeq, to: GroupSeq) -> u64 {
    let between = window.iter().filter(|group| group.seq() >= from && group.seq() < to).count();
    u64::try_from(between).unwrap_or(u64::MAX)
}

/// The QUIC priority of a track's streams: by the subscription's priority, and audio before video.
#[must_use]
pub fn stream_priority(subscription: u8, audio: bool) -> i32 {
    i32::from(subscription) * 2 + i32::from(audio)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pulls::{UNWATCHED, WATCHED};
    use crate::testing::{TestPublisher, broadcast};

    const AGE: Lateness =
        Lateness { max_age: Duration::from_secs(2), behind: Duration::from_secs(3) };

    fn window(groups: &[(u64, u32, bool)]) -> Vec<Arc<Group>> {
        let mut publisher = TestPublisher::video(&broadcast("x"));
        for (seq, frames, independent) in groups {
            publisher.group(*seq, *independent);
            publisher.frames(*frames);
        }
        publisher.track().window().to_vec()
    }

    #[test]
    fn a_group_in_flight_is_abandoned_only_when_late_and_for_a_newer_independent_one() {
        // Groups of one second at 30 fps.
        let groups = window(&[(1, 30, true), (2, 30, true), (3, 5, true)]);
        assert!(!should_abandon(&groups, &groups[0], 10, AGE), "1.8 s late");
        assert!(should_abandon(&groups, &groups[0], 3, AGE), "2.1 s late");
        let burst = Lateness { behind: Duration::from_millis(10), ..AGE };
        assert!(!should_abandon(&groups, &groups[0], 3, burst), "the groups came all at once");
        let groups = window(&[(1, 30, true), (2, 30, false), (3, 30, false)]);
        assert!(!should_abandon(&groups, &groups[0], 0, AGE), "no later group to start with");
    }

    #[test]
    fn late_groups_before_the_newest_independent_one_are_skipped() {
        let groups = window(&[(1, 30, true), (2, 30, true), (3, 30, true), (4, 5, true)]);
        assert_eq!(groups_to_skip(&groups, &groups[0], 0, AGE), Some(3));
        assert_eq!(groups_to_skip(&groups, &groups[1], 0, AGE), Some(2));
        assert_eq!(groups_to_skip(&groups, &groups[2], 0, AGE), None, "1.2 s late");
        assert_eq!(groups_to_skip(&groups, &groups[3], 0, AGE), None, "the newest");
        let groups = window(&[(1, 90, true), (2, 30, false)]);
        assert_eq!(groups_to_skip(&groups, &groups[0], 0, AGE), None, "the newest independent one");
    }

    #[test]
    fn watched_streams_go_first_and_audio_before_video() {
        let order = [(WATCHED, true), (WATCHED, false), (UNWATCHED, true), (UNWATCHED, false)];
        assert!(order.map(|(rank, audio)| stream_priority(rank, audio)).is_sorted_by(|a, b| a > b));
    }
}
