//! Enforces `[limits] publisher_bitrate`.

use headwater_media::WallTime;

use crate::ingest::types::PushError;

/// Bucket size, as time at the limit: lets a publisher catch up after an uplink stall.
const CREDIT_MICROS: i64 = 10_000_000;
/// Initial credit, as time at the limit.
const FIRST_MICROS: i64 = 2_000_000;

/// A token bucket, in bits.
#[derive(Default)]
pub(super) struct BitrateMeter {
    credit: i64,
    at: Option<WallTime>,
}

impl BitrateMeter {
    /// Follows a step of our clock. A frame may have come just after it, so this only forgets the time.
    pub(super) fn step_clock(&mut self) {
        self.at = None;
    }

    pub(super) fn take(
        &mut self,
        bytes: usize,
        now: WallTime,
        limit: u64,
    ) -> Result<(), PushError> {
        let bits_in = |micros: i64| {
            let bits = u128::from(limit) * u128::from(micros.unsigned_abs()) / 1_000_000;
            i64::try_from(bits).unwrap_or(i64::MAX)
        };
        let passed =
            self.at.map_or(FIRST_MICROS, |at| now.micros_since(at).clamp(0, CREDIT_MICROS));
        self.at = Some(self.at.map_or(now, |at| at.max(now)));
        let bits = i64::try_from(bytes).unwrap_or(i64::MAX).saturating_mul(8);
        let credit = self.credit.saturating_add(bits_in(passed)).min(bits_in(CREDIT_MICROS));
        self.credit = credit.saturating_sub(bits);
        if self.credit < 0 {
            // Estimate the bitrate by spreading the deficit over two seconds.
            let over = self.credit.unsigned_abs() * 1_000_000 / FIRST_MICROS.unsigned_abs();
            return Err(PushError::Bitrate { bps: limit.saturating_add(over.max(1)), limit });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: u64 = 2_000_000;

    /// Sends `bps` in steps of 40 ms; returns the first step that is refused.
    fn refused_after(meter: &mut BitrateMeter, from: i64, seconds: i64, bps: u64) -> Option<i64> {
        let bytes = usize::try_from(bps / 8 / 25).unwrap();
        (0..seconds * 25).find(|step| {
            let now = WallTime(1_000_000_000 + from * 1_000_000 + step * 40_000);
            meter.take(bytes, now, LIMIT).is_err()
        })
    }

    #[test]
    fn a_publisher_may_catch_up_after_a_stall_but_not_stay_over_the_limit() {
        let mut meter = BitrateMeter::default();
        assert_eq!(refused_after(&mut meter, 0, 60, 1_900_000), None);
        // A five-second stall, then its backlog at once.
        let backlog = 5 * 1_900_000 / 8;
        assert!(meter.take(backlog, WallTime(1_065_000_000), LIMIT).is_ok());
        assert_eq!(refused_after(&mut meter, 65, 60, 1_900_000), None);
        let after = refused_after(&mut meter, 125, 60, 2 * LIMIT).expect("over the limit");
        assert!(after <= 11 * 25, "{after} steps");
        let mut fresh = BitrateMeter::default();
        assert!(refused_after(&mut fresh, 0, 60, 2 * LIMIT).expect("over the limit") <= 3 * 25);
    }
}
