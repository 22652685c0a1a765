//! `EXT-X-TARGETDURATION`: how long groups are, and may be.
//!
//! Pure. Not here: cutting them (`group`).

/// `EXTINF` is rounded to whole seconds against `EXT-X-TARGETDURATION`.
const ROUNDING_MICROS: i64 = 490_000;
/// Other tracks end where the leader does, but for a frame: they have what room there is.
const FOLLOWER_ROUNDING_MICROS: i64 = 499_000;
/// Groups of this length together show how long groups are.
const SETTLE_MICROS: i64 = 1_900_000;
/// Groups that differ by this much at most are of one length: two frames at 20 a second.
const EVEN_MICROS: i64 = 100_000;

/// Settles `EXT-X-TARGETDURATION`, which never changes afterwards.
#[derive(Default)]
pub(in crate::ingest::core) struct TargetDuration {
    settled_s: Option<u32>,
    shortest_micros: Option<i64>,
    longest_micros: i64,
    seen_micros: i64,
    /// The longest group of any picture.
    any_micros: i64,
}

impl TargetDuration {
    /// Counts a group in. Where those seen differ in length, an encoder sets keyframes at cuts of
    /// the scene: its longest groups are still to come, and are taken to last `interval`. `others`:
    /// how long a group of another track has become, whose frames may come before the leader's.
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

    /// Notes how long a picture's group has become.
    pub(super) fn see(&mut self, group_micros: i64) {
        self.any_micros = self.any_micros.max(group_micros);
    }

    /// Takes over what another node has settled for the broadcast.
    pub(in crate::ingest::core) fn keep(&mut self, settled_s: Option<u32>) {
        self.settled_s = self.settled_s.or(settled_s);
    }

    pub(super) fn settle(&mut self, group_micros: i64) {
        if self.settled_s.is_none() {
            let rounded = group_micros.saturating_add(500_000) / 1_000_000;
            self.settled_s = Some(u32::try_from(rounded).unwrap_or(u32::MAX).max(1));
        }
    }

    /// `EXT-X-TARGETDURATION`, once it is settled.
    pub(in crate::ingest::core) fn settled_s(&self) -> Option<u32> {
        self.settled_s
    }

    /// A group of the leader may become this long. 300 frames at 29.97 a second are ten seconds and a hundredth.
    pub(super) fn longest_allowed(&self, max_group_micros: i64) -> i64 {
        self.within(max_group_micros.saturating_add(ROUNDING_MICROS), ROUNDING_MICROS)
    }

    /// A group of another track may become this long.
    pub(super) fn longest_following(&self, max_group_micros: i64) -> i64 {
        let longest = max_group_micros.saturating_add(FOLLOWER_ROUNDING_MICROS);
        self.within(longest, FOLLOWER_ROUNDING_MICROS)
    }

    fn within(&self, longest_micros: i64, rounding_micros: i64) -> i64 {
        let settled = self.settled_s.map(|s| i64::from(s) * 1_000_000 + rounding_micros);
        settled.map_or(longest_micros, |settled| longest_micros.min(settled))
    }
}
