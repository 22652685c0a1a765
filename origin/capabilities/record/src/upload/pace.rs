//! Fits uploads to the link: how many go at once, how long one may take, and whether it keeps up.

use std::ops::Range;
use std::time::Duration;

const BATCH_MAX: usize = 8;
/// Batches grow while they take less, and shrink to one segment when they take more.
const BATCH_TIME: Duration = Duration::from_secs(4);
const PATIENCE_MIN: Duration = Duration::from_secs(30);
const PATIENCE_MAX: Duration = Duration::from_secs(4 * 3_600);
/// Uploads are judged after this much of their time.
const JUDGED_AFTER: Duration = Duration::from_secs(10);

pub(super) struct Pace {
    /// Segments that are uploaded at once.
    pub(super) batch: usize,
    /// How long one upload may take.
    pub(super) patience: Duration,
    busy: Duration,
    bytes: usize,
    /// The dates of the media that was uploaded in that time.
    dates: Option<Range<i64>>,
    /// Bits per second, if that is less than the stream's.
    slow_rate: Option<f64>,
}

impl Pace {
    pub(super) fn new() -> Self {
        let (busy, patience) = (Duration::ZERO, PATIENCE_MIN);
        Self { batch: 1, patience, busy, bytes: 0, dates: None, slow_rate: None }
    }

    pub(super) fn timed_out(&mut self) {
        self.batch = 1;
        self.patience = (self.patience * 2).min(PATIENCE_MAX);
    }

    /// A batch with the media of these `dates` is stored.
    pub(super) fn stored(&mut self, took: Duration, bytes: usize, dates: Range<i64>) {
        self.batch = if took < BATCH_TIME { (self.batch * 2).min(BATCH_MAX) } else { 1 };
        // Small audio segments alternate with large video ones.
        self.patience = (took * 4).max(self.patience * 3 / 4).clamp(PATIENCE_MIN, PATIENCE_MAX);
        (self.busy, self.bytes) = (self.busy + took, self.bytes + bytes);
        let all = self.dates.take().unwrap_or(dates.clone());
        let all = all.start.min(dates.start)..all.end.max(dates.end);
        if self.busy < JUDGED_AFTER {
            self.dates = Some(all);
            return;
        }
        let (busy, bytes) = (std::mem::take(&mut self.busy), std::mem::take(&mut self.bytes));
        let is_slow = busy > Duration::from_micros(all.end.abs_diff(all.start));
        self.slow_rate = is_slow.then(|| bytes as f64 * 8.0 / busy.as_secs_f64());
    }

    pub(super) fn caught_up(&mut self) {
        *self = Self { batch: self.batch, patience: self.patience, ..Self::new() };
    }

    pub(super) fn problem(&self) -> Option<String> {
        Some(format!(
            "the storage, or the link to it, takes {:.0} kb/s of this stream, which is less than its \
             bitrate: segments wait in the spool",
            self.slow_rate? / 1_000.0
        ))
    }
}
