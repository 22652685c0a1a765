//! How far behind the live edge LL-HLS players stay: `PART-HOLD-BACK`.

use std::ops::RangeInclusive;

/// The minimum that RFC 8216bis recommends.
const PARTS: i64 = 3;
/// Maximum difference between the part targets of renditions, caused by rounding to whole frames.
const PART_STEP_MICROS: i64 = 50_000;
/// The part targets that the default of 135 ms gives: four frames at 30 fps, three at 25, six of audio.
const DEFAULT_PARTS_MICROS: RangeInclusive<i64> = 100_001..=135_000;

/// It must be the same in all playlists of a broadcast, and Apple's players stop for good if it changes.
/// So the owner fixes it when the broadcast begins.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct HoldBack {
    part_micros: i64,
    has_ladder: bool,
}

impl HoldBack {
    /// For a broadcast whose longest part target is `part_micros`. With a ladder, players hold back one
    /// segment more: at a switch they load the newest segment again, and a browser that already plays it
    /// freezes until the next.
    #[must_use]
    pub fn new(part_micros: i64, has_ladder: bool) -> Self {
        let part_micros = if DEFAULT_PARTS_MICROS.contains(&part_micros) {
            *DEFAULT_PARTS_MICROS.end()
        } else {
            part_micros.saturating_add(PART_STEP_MICROS - 1) / PART_STEP_MICROS * PART_STEP_MICROS
        };
        Self { part_micros, has_ladder }
    }

    /// The longest part target that a track may have.
    #[must_use]
    pub fn part_micros(self) -> i64 {
        self.part_micros
    }

    /// Whether the broadcast began with a ladder.
    #[must_use]
    pub fn has_ladder(self) -> bool {
        self.has_ladder
    }

    /// Its length in a playlist with this target duration.
    #[must_use]
    pub fn micros(self, target_duration_s: i64) -> i64 {
        let for_switches = if self.has_ladder { target_duration_s * 1_000_000 } else { 0 };
        self.part_micros.saturating_mul(PARTS).saturating_add(for_switches)
    }
}
