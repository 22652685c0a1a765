//! Estimates a viewer's packet loss from the cumulative counts in its receiver reports.
//!
//! `fraction lost` is too noisy on a lossy link: browsers send a report with every NACK, so each
//! covers at most a few packets. Some players also count retransmissions as received in the next
//! report.

use std::time::{Duration, Instant};

use str0m::rtp::rtcp::ReceptionReport;

/// Minimum packets and time that one estimate covers.
const PACKETS_MIN: u32 = 20;
const TIME_MIN: Duration = Duration::from_millis(900);

/// Loss state of one RTP stream.
#[derive(Debug, Default)]
pub(crate) struct LossEstimator {
    /// Extended highest sequence number, cumulative loss and time of the last estimate.
    last: Option<(u32, i32, Instant)>,
}

impl LossEstimator {
    /// Handles a report block (RFC 3550 §6.4.1). Returns the loss since the last estimate, per
    /// mille; negative if more packets arrived late than were lost. `None` while the sample is too
    /// small.
    pub(crate) fn take(&mut self, report: &ReceptionReport, now: Instant) -> Option<i32> {
        // A signed 24-bit field.
        let missing = (report.packets_lost << 8).cast_signed() >> 8;
        let newest = (report.max_seq, missing, now);
        let Some((highest, before, at)) = self.last else {
            self.last = Some(newest);
            return Some(i32::from(report.fraction_lost) * 1_000 / 256);
        };
        let expected = report.max_seq.wrapping_sub(highest);
        if expected < PACKETS_MIN || now < at + TIME_MIN {
            return None;
        }
        self.last = Some(newest);
        let loss = i64::from(missing - before) * 1_000 / i64::from(expected);
        // A player may count differently or reset its counters.
        Some(loss.clamp(-1_000, 1_000) as i32)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn late_packets_offset_earlier_loss() {
        let mut losses = LossEstimator::default();
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let mut now = Instant::now();
        let report = |max_seq, packets_lost, fraction_lost| ReceptionReport {
            ssrc: 1.into(),
            fraction_lost,
            packets_lost,
            max_seq,
            jitter: 0,
            last_sr_time: 0,
            last_sr_delay: 0,
        };
        for (highest, missing, fraction, loss) in [
            (1_000, 10, 64, Some(250)),
            (1_050, 60, 128, None),
            (1_100, 60, 128, Some(500)),
            (1_110, 65, 128, None),
            (1_200, 10, 0, Some(-500)),
            (1_300, 0xff_ff_fe, 0, Some(-120)),
            (1_400, 0, 0, Some(20)),
            (5, 9, 0, Some(0)),
        ] {
            now += TIME_MIN / if highest == 1_050 { 4 } else { 1 };
            let taken = losses.take(&report(highest, missing, fraction), now);
            assert_eq!(taken, loss, "{highest}");
        }
    }
}
