//! Chooses `EXT-X-TARGETDURATION` from the first groups, and limits later groups to it.

/// `EXTINF` is rounded to whole seconds against `EXT-X-TARGETDURATION`.
const ROUNDING_MICROS: i64 = 490_000;
/// Followers may end a frame after the leader, so they get all the remaining margin.
const FOLLOWER_ROUNDING_MICROS: i64 = 499_000;
/// Total group duration to observe before choosing.
const SETTLE_MICROS: i64 = 1_900_000;
/// Groups that differ by at most this count as equal: two frames at 20 fps.
const EVEN_MICROS: i64 = 100_000;

/// `EXT-X-TARGETDURATION`, which never changes once it is fixed.
#[derive(Default)]
pub(super) struct TargetDuration {
    settled_s: Option<u32>,
    shortest_micros: Option<i64>,
    longest_micros: i64,
    seen_micros: i64,
    /// The longest group of any video track.
    any_micros: i64,
}

impl TargetDuration {
    /// Records a group of the leader. Unequal durations suggest scene-cut keyframes, so later
    /// groups are assumed to last up to `interval_micros`. `others_micros` is the longest open
    /// group of any track, since followers may run ahead of the leader.
    pub(super) fn observe(&mut self, group_micros: i64, others_micros: i64, interval_micros: i64) {
        self.longest_micros = self.longest_micros.max(group_micros);
        self.seen_micros = self.seen_micros.saturating_add(group_micros);
        let shortest = self.shortest_micros.unwrap_or(group_micros).min(group_micros);
        self.shortest_micros = Some(shortest);
        if self.settled_s.is_none() && self.seen_micros >= SETTLE_MICROS {
            let even = self.longest_micros - shortest <= EVEN_MICROS;
            let expected = if even { 0 } else { interval_micros };
            let longest = self.longest_micros.max(self.any_micros);
            self.settle(longest.max(expected).max(others_micros));
        }
    }

    /// Records the duration of any video track's group.
    pub(super) fn see(&mut self, group_micros: i64) {
        self.any_micros = self.any_micros.max(group_micros);
    }

    /// Adopts the value that another node has fixed.
    pub(super) fn keep(&mut self, settled_s: Option<u32>) {
        self.settled_s = self.settled_s.or(settled_s);
    }

    pub(super) fn settle(&mut self, group_micros: i64) {
        if self.settled_s.is_none() {
            let rounded = group_micros.saturating_add(500_000) / 1_000_000;
            self.settled_s = Some(u32::try_from(rounded).unwrap_or(u32::MAX).max(1));
        }
    }

    /// `EXT-X-TARGETDURATION`, once it is fixed.
    pub(super) fn settled_s(&self) -> Option<u32> {
        self.settled_s
    }

    /// Maximum duration of the leader's groups, with a margin: 300 frames at 29.97 fps are 10.01 s.
    pub(super) fn longest_allowed(&self, max_group_micros: i64) -> i64 {
        self.within(max_group_micros.saturating_add(ROUNDING_MICROS), ROUNDING_MICROS)
    }

    /// Maximum duration of a follower's groups.
    pub(super) fn longest_following(&self, max_group_micros: i64) -> i64 {
        let longest = max_group_micros.saturating_add(FOLLOWER_ROUNDING_MICROS);
        self.within(longest, FOLLOWER_ROUNDING_MICROS)
    }

    fn within(&self, longest_micros: i64, rounding_micros: i64) -> i64 {
        let settled = self.settled_s.map(|s| i64::from(s) * 1_000_000 + rounding_micros);
        settled.map_or(longest_micros, |settled| longest_micros.min(settled))
    }
}
