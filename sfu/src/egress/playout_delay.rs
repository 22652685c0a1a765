//! The value of the `playout-delay` header extension: how long a player buffers a frame.

/// The extension counts in 12 bits of this.
const UNIT_MICROS: i64 = 10_000;
/// Browsers buffer no more audio than this.
const DELAY_MAX_MICROS: i64 = 3_000_000;
/// What a player adds by decoding and rendering, generously: one that steers by itself can only
/// raise the delay.
const PLAYER_MICROS: i64 = 70_000;
/// The maximum beside a target, which leaves a player free to cope with jitter.
const UNLIMITED_UNITS: u32 = 1_000;

/// How much later than at `age` a frame may arrive, to be shown `target` after its capture.
pub(crate) fn spare_micros(target_micros: u32, age_micros: i64) -> i64 {
    i64::from(target_micros) - PLAYER_MICROS - age_micros.clamp(0, u32::MAX.into())
}

/// The minimum and the maximum delay. By default both are 0: render immediately.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PlayoutDelay(pub(super) [u8; 3]);

impl PlayoutDelay {
    /// For a frame that is `age` old on arrival and should be shown `target` after its capture.
    pub(crate) fn towards(target_micros: u32, age_micros: i64) -> Self {
        if target_micros == 0 {
            return Self::default();
        }
        let delay = spare_micros(target_micros, age_micros);
        let units = (delay.clamp(0, DELAY_MAX_MICROS) / UNIT_MICROS) as u32;
        let [_, bytes @ ..] = (units << 12 | UNLIMITED_UNITS).to_be_bytes();
        Self(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_minimum_is_the_target_less_the_age() {
        assert_eq!(PlayoutDelay::towards(0, 30_000).0, [0, 0, 0]);
        assert_eq!(PlayoutDelay::towards(500_000, 30_000).0, [0x02, 0x83, 0xe8], "400 ms");
        assert_eq!(PlayoutDelay::towards(500_000, 900_000).0, [0x00, 0x03, 0xe8]);
        assert_eq!(PlayoutDelay::towards(u32::MAX, i64::MIN).0, [0x12, 0xc3, 0xe8], "3 s");
    }
}
