//! When a certificate is renewed, and when a failed order is tried again. Times are Unix seconds.

use std::ops::Range;
use std::time::Duration;

use crate::certificates::Certificate;

const HOUR: i64 = 3_600;
/// A shorter life is renewed after half of it, so that an issuer's outage of days does no harm.
const SHORT_LIFE: i64 = 10 * 24 * HOUR;
/// Bounds of the time until the issuer is asked again, and that time after no answer (RFC 9773, 4.3).
const ADVICE_MIN: i64 = 60;
const ADVICE_MAX: i64 = 24 * HOUR;
const ADVICE_RETRY: i64 = 6 * HOUR;
/// Pauses after a failure, which double from the first to the last.
const PAUSES: Range<i64> = 2..HOUR;
/// Let's Encrypt allows five failed validations per hour, and an attempt makes two. It suspends an
/// account that keeps failing that often.
const VALIDATION_PAUSES: Range<i64> = HOUR / 2..6 * HOUR;

/// When the issuer wants a certificate renewed.
pub(super) struct Advice {
    pub(super) window: Range<i64>,
    pub(super) valid_for: Duration,
}

/// What this origin knows of one certificate's renewal.
#[derive(Default)]
pub(super) struct Schedule {
    /// The certificate's [`Certificate::digest`].
    about: u64,
    advised_at: Option<i64>,
    ask_at: i64,
}

impl Schedule {
    pub(super) fn needs_advice(&self, certificate: &Certificate, now: i64) -> bool {
        now < certificate.not_after && (self.about != certificate.digest || now >= self.ask_at)
    }

    /// Without an answer, the last advice holds.
    pub(super) fn take_advice(
        &mut self,
        certificate: &Certificate,
        advice: Option<Advice>,
        now: i64,
    ) {
        if self.about != certificate.digest {
            *self = Self { about: certificate.digest, ..Self::default() };
        }
        self.ask_at = now + ADVICE_RETRY;
        let Some(Advice { window, valid_for }) = advice.filter(|it| !it.window.is_empty()) else {
            return;
        };
        // Spread over the window, and the same on all origins.
        let offset = certificate.digest % window.end.abs_diff(window.start);
        self.advised_at = Some(window.start.saturating_add_unsigned(offset));
        let seconds = i64::try_from(valid_for.as_secs()).unwrap_or(i64::MAX);
        self.ask_at = now + seconds.clamp(ADVICE_MIN, ADVICE_MAX);
    }

    pub(super) fn due_at(&self, certificate: &Certificate) -> i64 {
        let life = certificate.not_after - certificate.not_before;
        match self.advised_at.filter(|_| self.about == certificate.digest) {
            // No advice makes a loop of orders, or lets it expire.
            Some(at) => {
                at.max(certificate.not_before + ADVICE_MIN).min(certificate.not_after - life / 10)
            }
            None if life < SHORT_LIFE => certificate.not_after - life / 2,
            None => certificate.not_after - life / 3,
        }
    }
}

/// This origin's failures in a row.
#[derive(Default)]
pub(super) struct Retries {
    failures: u32,
    failed_validations: u32,
    not_before: i64,
}

impl Retries {
    pub(super) fn allows(&self, now: i64) -> bool {
        now >= self.not_before
    }

    pub(super) fn wait_until(&mut self, time: i64) {
        self.not_before = time;
    }

    /// Returns when to try again. `partial_due_at` is when the names that do work need a renewal.
    pub(super) fn fail(
        &mut self,
        is_validation: bool,
        partial_due_at: Option<i64>,
        now: i64,
    ) -> i64 {
        let (count, pauses) = match is_validation {
            true => (&mut self.failed_validations, VALIDATION_PAUSES),
            false => (&mut self.failures, PAUSES),
        };
        let pause = pauses.start.saturating_mul(2_i64.saturating_pow(*count)).min(pauses.end);
        *count += 1;
        let due_at = partial_due_at.filter(|at| *at > now).unwrap_or(i64::MAX);
        due_at.min(now + pause)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{Authority, DOMAIN};

    const DAY: i64 = 24 * HOUR;

    fn lasting(days: u64) -> Certificate {
        Authority::new().issue(DOMAIN, 0..days * 86_400).parsed()
    }

    #[test]
    fn a_long_life_is_renewed_after_two_thirds_and_a_short_one_after_half() {
        let due_at = |days| Schedule::default().due_at(&lasting(days));
        assert_eq!([due_at(90), due_at(45), due_at(6)], [60 * DAY, 30 * DAY, 3 * DAY]);
    }

    #[test]
    fn advice_counts_within_the_life_of_its_own_certificate() {
        let (certificate, mut schedule) = (lasting(90), Schedule::default());
        let mut advise = |window| {
            let advice = Advice { window, valid_for: Duration::ZERO };
            schedule.take_advice(&certificate, Some(advice), 0);
            schedule.due_at(&certificate)
        };
        assert!((20 * DAY..22 * DAY).contains(&advise(20 * DAY..22 * DAY)));
        assert_eq!(advise(-2 * DAY..-DAY), ADVICE_MIN);
        assert_eq!(advise(200 * DAY..201 * DAY), 81 * DAY);
        assert_eq!(advise(DAY..DAY), 81 * DAY, "an empty window is no advice");
        assert_eq!(schedule.due_at(&lasting(90)), 60 * DAY);
    }

    #[test]
    fn failed_validations_get_rarer_but_delay_no_renewal_of_the_other_names() {
        let mut retries = Retries::default();
        let pauses = [0; 6].map(|now| retries.fail(true, None, now));
        assert_eq!(pauses, [HOUR / 2, HOUR, 2 * HOUR, 4 * HOUR, 6 * HOUR, 6 * HOUR]);
        assert_eq!(retries.fail(true, Some(100), 0), 100);
    }
}
