//! Holds the frames of a viewer whose target latency leaves time to spare, and releases them
//! together: one visit to its state and one send call for its audio, instead of one for each packet.
//!
//! Each frame is due a fixed time after its arrival, and later frames go along early. See
//! `docs/decisions/0004-send-calls.md`.

#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Gives batches of about 100 ms. Longer ones save little more, and exceed the pacer's burst.
const HOLD_MAX: Duration = Duration::from_millis(90);
/// A shorter hold joins no two audio packets.
const HOLD_MIN: Duration = Duration::from_millis(20);
/// The hold takes this part of the spare time. The rest is for jitter and repair.
const SPARE_PARTS: u32 = 3;
/// The hold grows by this part of the time that passes, so that players' buffers can follow.
const GROWTH_PARTS: u32 = 20;
/// How long a due batch waits for the next frame, which releases it without a timer.
const TIMER_SLACK: Duration = Duration::from_millis(25);
/// Frames that arrive in a flood are not held beyond this number.
const FRAMES_MAX: usize = 64;

/// The time without loss before frames are held: from the first report, and after loss. The latter
/// doubles whenever loss comes while frames are held.
const FIRST_WAIT: Duration = Duration::from_millis(500);
const LOSS_WAIT: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(640));

/// A link is taken to carry this multiple of the stream's bitrate, measured over this time.
const HEADROOM: f64 = 1.25;
const RATE_WINDOW: Duration = Duration::from_secs(1);
/// RTP header, extensions and authentication tag.
const PACKET_OVERHEAD_BYTES: usize = 36;

/// Audio may be padded by one byte for this many sent, and save up this many.
const BYTES_PER_PADDING: usize = 40;
const PADDING_CREDIT_MAX: usize = 2_000;

/// The weight of a frame in the mean hold, which so covers about a second.
const MEAN_WEIGHT: f32 = 1.0 / 32.0;

/// What a frame amounts to on the wire.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FrameSize {
    pub(crate) is_video: bool,
    pub(crate) packets: usize,
    pub(crate) payload_bytes: usize,
}

impl FrameSize {
    fn bytes(self) -> usize {
        self.payload_bytes + self.packets * PACKET_OVERHEAD_BYTES
    }
}

struct Held<T> {
    frame: T,
    size: FrameSize,
    arrived: Instant,
}

/// A model of the queue at the narrowest point of a viewer's path.
#[derive(Default)]
struct LinkQueue {
    /// Bytes in the queue at `at`.
    level: usize,
    at: Option<Instant>,
    bytes_per_second: f64,
    /// The start of the rate's next measurement, and the bytes since.
    window: Option<(Instant, usize)>,
    /// The largest burst since the last loss that would have been sent without batches too.
    proven_bytes: usize,
}

impl LinkQueue {
    fn level(&self, now: Instant) -> usize {
        let elapsed = self.at.map_or(0.0, |at| now.saturating_duration_since(at).as_secs_f64());
        self.level.saturating_sub((elapsed * self.bytes_per_second * HEADROOM) as usize)
    }

    fn add(&mut self, bytes: usize, now: Instant) {
        // The link has carried whatever it has not lost, so no more than a burst can be waiting.
        (self.level, self.at) = ((self.level(now) + bytes).min(2 * self.proven_bytes), Some(now));
        let (since, total) = self.window.get_or_insert((now, 0));
        let elapsed = now.saturating_duration_since(*since);
        if elapsed >= RATE_WINDOW {
            self.bytes_per_second = std::mem::take(total) as f64 / elapsed.as_secs_f64();
            *since = now;
        }
        *total += bytes;
    }
}

/// One viewer's held frames.
pub(crate) struct Batcher<T> {
    /// In the order of their arrival.
    held: VecDeque<Held<T>>,
    /// When the oldest of them arrived.
    oldest: Option<Instant>,
    hold: Duration,
    /// When holding may begin; `None` before the viewer's first report.
    allowed_from: Option<Instant>,
    loss_wait: Duration,
    link: LinkQueue,
    /// What the last release sent beyond a single frame, which proves nothing about the link.
    extra_bytes: usize,
    /// The last release left video behind.
    was_cut: bool,
    padding_credit: usize,
    mean_hold_seconds: f32,
}

impl<T> Default for Batcher<T> {
    fn default() -> Self {
        Self {
            held: VecDeque::new(),
            oldest: None,
            hold: Duration::ZERO,
            allowed_from: None,
            loss_wait: LOSS_WAIT.0,
            link: LinkQueue::default(),
            extra_bytes: 0,
            was_cut: false,
            padding_credit: 0,
            mean_hold_seconds: 0.0,
        }
    }
}

impl<T> Batcher<T> {
    /// Takes a viewer's report. Loss makes all frames due.
    pub(crate) fn reported(&mut self, has_loss: bool, now: Instant) {
        if !has_loss {
            self.allowed_from.get_or_insert(now + FIRST_WAIT);
            return;
        }
        if !std::mem::take(&mut self.hold).is_zero() {
            self.loss_wait = (2 * self.loss_wait).min(LOSS_WAIT.1);
        }
        (self.allowed_from, self.link.proven_bytes) = (Some(now + self.loss_wait), 0);
    }

    /// Sets the time by which frames may be late without missing the target.
    pub(crate) fn set_spare(&mut self, spare: Duration, now: Instant) {
        let allowed_for = self.allowed_from.map(|from| now.saturating_duration_since(from));
        let hold = (spare / SPARE_PARTS).min(allowed_for.unwrap_or_default() / GROWTH_PARTS);
        self.hold = if hold < HOLD_MIN { Duration::ZERO } else { hold.min(HOLD_MAX) };
    }

    /// Whether a new frame must go through [`Self::push`].
    pub(crate) fn is_holding(&self) -> bool {
        !self.hold.is_zero() || !self.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.oldest.is_none()
    }

    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.oldest.is_some_and(|oldest| oldest + self.hold <= now) || self.held.len() >= FRAMES_MAX
    }

    /// The deadline for calling [`Self::release`].
    pub(crate) fn deadline(&self) -> Option<Instant> {
        // A frame that did not fit its batch must be on time, or it would crowd the next one.
        let slack = if self.was_cut { Duration::ZERO } else { TIMER_SLACK };
        self.oldest.map(|oldest| oldest + self.hold + slack)
    }

    pub(crate) fn push(&mut self, frame: T, size: FrameSize, now: Instant) {
        self.oldest.get_or_insert(now);
        self.held.push_back(Held { frame, size, arrived: now });
    }

    pub(crate) fn retain(&mut self, keep: impl Fn(&T) -> bool) {
        self.held.retain(|held| keep(&held.frame));
        self.oldest = self.held.iter().map(|held| held.arrived).min();
    }

    /// Passes on a batch if one is due, each frame with the padding that it gets.
    pub(crate) fn release(&mut self, now: Instant, mut send: impl FnMut(T, u8)) {
        let Some(oldest) = self.oldest.filter(|_| self.is_due(now)) else { return };
        if self.held.len() >= FRAMES_MAX {
            self.hold = Duration::ZERO;
        }
        let audio_bytes = self.release_audio(now, &mut send);
        self.release_video(now, audio_bytes, &mut send);
        // What is left keeps its distance from this batch, so that the link has time for that.
        let late = now.saturating_duration_since(oldest + self.hold);
        for held in self.held.iter_mut().filter(|held| held.size.is_video) {
            held.arrived = now.min(held.arrived + late);
        }
        self.oldest = self.held.iter().map(|held| held.arrived).min();
    }

    /// Passes on all audio, unless it has only just begun to gather. Returns its bytes.
    fn release_audio(&mut self, now: Instant, send: &mut impl FnMut(T, u8)) -> usize {
        let first = self.held.iter().find(|held| !held.size.is_video);
        if first.is_none_or(|first| now < first.arrived + self.hold / 2) {
            return 0;
        }
        let ((padded_bytes, mut left), mut bytes) = (self.plan_padding(), 0);
        while let Some(held) = self.take_first(|held| !held.size.is_video) {
            left -= 1;
            // The last datagram of a send call may be shorter.
            let wanted = if left > 0 { padded_bytes } else { 0 };
            bytes += held.size.bytes();
            send(held.frame, wanted.saturating_sub(held.size.payload_bytes) as u8);
        }
        bytes
    }

    /// Passes on the video that is due, and later video as far as the link's queue is known to hold it.
    fn release_video(&mut self, now: Instant, audio_bytes: usize, send: &mut impl FnMut(T, u8)) {
        let (mut level, mut frames) = (self.link.level(now) + audio_bytes, 0);
        while let Some(next) = self.held.iter().find(|held| held.size.is_video) {
            level += next.size.bytes();
            if level > self.link.proven_bytes && now < next.arrived + self.hold {
                break;
            }
            let Some(held) = self.take_first(|held| held.size.is_video) else { break };
            self.count_hold(now.saturating_duration_since(held.arrived));
            frames += 1;
            send(held.frame, 0);
        }
        self.was_cut = self.held.iter().any(|held| held.size.is_video);
        self.extra_bytes = if frames > 1 { usize::MAX } else { audio_bytes };
    }

    fn take_first(&mut self, is_wanted: impl Fn(&Held<T>) -> bool) -> Option<Held<T>> {
        self.held.remove(self.held.iter().position(is_wanted)?)
    }

    /// The size to which the held audio is padded, or 0, and its number of packets. Only datagrams
    /// of one size share a send call, and Opus packets vary.
    fn plan_padding(&mut self) -> (usize, usize) {
        let audio = self.held.iter().filter(|held| !held.size.is_video);
        let sizes = audio.map(|held| held.size.payload_bytes);
        let (count, largest) = (sizes.clone().count(), sizes.clone().max().unwrap_or(0));
        let paddings = sizes.take(count.saturating_sub(1)).map(|bytes| largest - bytes);
        let total: usize = paddings.clone().sum();
        if total > self.padding_credit || paddings.max() > Some(u8::MAX.into()) {
            return (0, count);
        }
        self.padding_credit -= total;
        (largest, count)
    }

    /// Counts the time for which a video frame was held; zero if it was sent at once.
    pub(crate) fn count_hold(&mut self, hold: Duration) {
        self.mean_hold_seconds += (hold.as_secs_f32() - self.mean_hold_seconds) * MEAN_WEIGHT;
    }

    /// The recent mean hold of video frames, which a player's clock follows.
    pub(crate) fn mean_hold_micros(&self) -> i64 {
        (self.mean_hold_seconds * 1e6) as i64
    }

    /// Counts all that was sent to the viewer at once.
    pub(crate) fn sent(&mut self, bytes: usize, now: Instant) {
        let unbatched = bytes.saturating_sub(std::mem::take(&mut self.extra_bytes));
        self.link.proven_bytes = self.link.proven_bytes.max(unbatched);
        self.link.add(bytes, now);
        let credit = self.padding_credit + bytes / BYTES_PER_PADDING;
        self.padding_credit = credit.min(PADDING_CREDIT_MAX);
    }
}
