//! Estimates the bitrate that a node's viewers need, including those who have only just come.
//!
//! What was sent misleads after a start: first it lacks the new viewers, and then it has their first
//! segments all at once. So starts raise the estimate, and what was sent only bounds it.

use std::collections::VecDeque;
use std::time::Duration;

/// Samples over which bytes are averaged, one a second. Segments of 2, 3, 4 and 6 s fit it evenly.
const WINDOW: usize = 12;
/// Samples between a start and the viewer's first media.
const START_DELAY: usize = 4;

#[derive(Clone, Copy, Debug)]
struct Sample {
    duration: Duration,
    sent_bits: u64,
    /// The sum of the bitrates of the viewers who started.
    started_bitrate: u64,
}

#[derive(Debug)]
pub struct Egress {
    /// The newest first.
    samples: VecDeque<Sample>,
    started_bitrate: u64,
    estimate: u64,
}

impl Default for Egress {
    fn default() -> Self {
        let idle = Sample { duration: Duration::from_secs(1), sent_bits: 0, started_bitrate: 0 };
        Self { samples: [idle; WINDOW + START_DELAY].into(), started_bitrate: 0, estimate: 0 }
    }
}

impl Egress {
    /// In bits per second.
    pub fn bitrate(&self) -> u64 {
        self.estimate
    }

    pub fn note_start(&mut self, bitrate: u64) {
        self.started_bitrate = self.started_bitrate.saturating_add(bitrate);
        self.estimate = self.estimate.saturating_add(bitrate);
    }

    /// Takes what was sent in the `duration` since the last call, which is about a second.
    pub fn note_sent(&mut self, sent_bits: u64, duration: Duration) {
        let started_bitrate = std::mem::take(&mut self.started_bitrate);
        self.samples.pop_back();
        self.samples.push_front(Sample { duration, sent_bits, started_bitrate });

        let window = || self.samples.iter().take(WINDOW);
        let seconds: f64 = window().map(|sample| sample.duration.as_secs_f64()).sum();
        let measured = window().map(|sample| sample.sent_bits as f64).sum::<f64>() / seconds;
        let (mut unseen, mut bursts) = (0.0, 0.0);
        for (age, sample) in self.samples.iter().enumerate() {
            let seen_share = age.saturating_sub(START_DELAY) as f64 / WINDOW as f64;
            unseen += sample.started_bitrate as f64 * (1.0 - seen_share);
            bursts += sample.started_bitrate as f64;
        }
        // The casts saturate.
        let (lowest, highest) = ((measured - bursts) as u64, (measured + unseen) as u64);
        self.estimate = self.estimate.min(highest).max(lowest);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BITRATE: u64 = 1_000_000;

    /// The estimate in viewers after each second, in which the node sends so many seconds of media.
    fn estimates(egress: &mut Egress, sent: impl IntoIterator<Item = u64>) -> Vec<u64> {
        let after = |media_seconds| {
            egress.note_sent(media_seconds * BITRATE, Duration::from_secs(1));
            egress.bitrate() / BITRATE
        };
        sent.into_iter().map(after).collect()
    }

    fn with_starts(viewers: usize) -> Egress {
        let mut egress = Egress::default();
        (0..viewers).for_each(|_| egress.note_start(BITRATE));
        egress
    }

    #[test]
    fn a_crowd_counts_at_once_and_its_first_segments_do_not_count_twice() {
        let mut egress = with_starts(100);
        assert_eq!(egress.bitrate(), 100 * BITRATE);
        // Three segments of 2 s at first, and then one every 2 s.
        let sent = [0, 600].into_iter().chain([0, 200].repeat(20));
        assert_eq!(estimates(&mut egress, sent), [100; 42]);
    }

    #[test]
    fn viewers_who_never_play_or_who_leave_stop_counting() {
        let mut egress = with_starts(100);
        assert_eq!(estimates(&mut egress, [0; 17]).last(), Some(&0));
        let mut egress = with_starts(100);
        estimates(&mut egress, [100; 30]);
        assert_eq!(estimates(&mut egress, [40; 12]).last(), Some(&40));
    }

    #[test]
    fn viewers_who_come_from_a_failed_node_without_a_start_count_by_what_they_get() {
        assert_eq!(estimates(&mut Egress::default(), [60; 12]).last(), Some(&60));
    }
}
