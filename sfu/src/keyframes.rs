//! Schedules keyframe requests to a publisher.
//!
//! Browsers send keyframes only on request, and the keyframe interval sets the group and segment
//! duration. So one is requested every `interval`, on all simulcast layers at once to keep their
//! groups aligned. Viewers' requests are coalesced and sent in addition.

use std::time::{Duration, Instant};

/// Extra wait for an encoder with its own keyframe interval, so that a request does not coincide
/// with a keyframe that it produces anyway.
const OWN_INTERVAL_SLACK: Duration = Duration::from_millis(250);

/// Minimum time from the last request to one caused by loss: the last one may still be answered.
const LOSS_SPACING: Duration = Duration::from_millis(250);

/// Capacity of [`Tracks`].
pub(crate) const TRACKS_MAX: usize = u32::BITS as usize;

/// A bit set of one publisher's encoded streams (cameras, simulcast layers).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Tracks(u32);

impl Tracks {
    fn with(self, track: usize) -> Self {
        Self(self.0 | Self::of(track).0)
    }

    fn without(self, track: usize) -> Self {
        Self(self.0 & !Self::of(track).0)
    }

    fn has(self, track: usize) -> bool {
        self.0 & Self::of(track).0 != 0
    }

    fn any(self) -> bool {
        self.0 != 0
    }

    /// An index out of range yields the empty set, so such a track is never awaited.
    fn of(track: usize) -> Self {
        Self(u32::try_from(track).ok().and_then(|track| 1_u32.checked_shl(track)).unwrap_or(0))
    }
}

/// Keyframe request state of one publisher. Tracks are identified by index.
#[derive(Debug)]
pub(crate) struct KeyframeScheduler {
    interval: Duration,
    spacing: Duration,
    last_request: Option<Instant>,
    /// Tracks that have sent a keyframe.
    seen: Tracks,
    /// Tracks that have sent a frame since the last request. A browser short of bandwidth pauses
    /// its largest layer, which then answers no request.
    active: Tracks,
    /// Tracks that have not answered the last request.
    pending: Tracks,
    /// Arrival of the last unrequested keyframe.
    last_unrequested: Option<Instant>,
    requested: bool,
    /// Tracks with unrecovered loss since their last keyframe.
    lost: Tracks,
}

impl KeyframeScheduler {
    pub(crate) fn new(interval: Duration, spacing: Duration) -> Self {
        Self {
            interval,
            spacing,
            last_request: None,
            seen: Tracks::default(),
            active: Tracks::default(),
            pending: Tracks::default(),
            last_unrequested: None,
            requested: false,
            lost: Tracks::default(),
        }
    }

    /// Records a viewer's keyframe request.
    pub(crate) fn request(&mut self) {
        self.requested = true;
    }

    /// Records unrecovered packet loss on a track.
    pub(crate) fn loss(&mut self, track: usize) {
        self.lost = self.lost.with(track);
    }

    /// Records the arrival of any frame.
    pub(crate) fn frame_arrived(&mut self, track: usize) {
        self.active = self.active.with(track);
    }

    /// Records the arrival of a keyframe.
    pub(crate) fn keyframe_arrived(&mut self, track: usize, now: Instant) {
        if self.seen.has(track) && !self.pending.has(track) {
            self.last_unrequested = Some(now);
        }
        self.seen = self.seen.with(track);
        self.frame_arrived(track);
        // An encoder's initial keyframe counts as a requested one.
        self.last_request.get_or_insert(now);
        self.pending = self.pending.without(track);
        self.lost = self.lost.without(track);
        // A viewer's request names no track, so it is satisfied once no track is pending.
        self.requested &= self.pending.any();
    }

    /// When a request will be due if nothing else happens.
    pub(crate) fn due(&self) -> Option<Instant> {
        let last = self.last_request?;
        let mut due = last + self.interval;
        if let Some(own) = self.last_unrequested
            && own > last
        {
            due = due.max(own + self.interval + OWN_INTERVAL_SLACK);
        }
        if self.pending.any() || self.requested {
            due = due.min(last + self.spacing);
        }
        if self.lost.any() {
            due = due.min(last + LOSS_SPACING);
        }
        Some(due)
    }

    /// Whether to send a request now; if so, it is recorded as sent.
    pub(crate) fn poll(&mut self, now: Instant) -> bool {
        if self.due().is_some_and(|due| due > now) {
            return false;
        }
        self.last_request = Some(now);
        // Expect an answer from one track even if none has sent a keyframe yet.
        let silent = !self.seen.any();
        self.pending = if silent { Tracks::of(0) } else { Tracks(self.seen.0 & self.active.0) };
        self.active = Tracks::default();
        self.requested = false;
        self.lost = Tracks::default();
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    fn keyframes() -> (KeyframeScheduler, Instant) {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        (KeyframeScheduler::new(2_000 * MS, 1_000 * MS), start)
    }

    /// Times of the requests within `span` ms, if each is answered after `answer` ms.
    fn requests(
        k: &mut KeyframeScheduler,
        start: Instant,
        span: u32,
        answer: Option<u32>,
    ) -> Vec<u32> {
        let (mut requests, mut answers) = (Vec::new(), Vec::new());
        for ms in 0..span {
            let now = start + ms * MS;
            if answers.contains(&ms) {
                k.keyframe_arrived(0, now);
            }
            if k.poll(now) {
                requests.push(ms);
                answers.extend(answer.map(|after| ms + after));
            }
        }
        requests
    }

    #[test]
    fn a_browser_is_asked_at_once_and_then_exactly_at_the_interval() {
        let (mut k, start) = keyframes();
        assert_eq!(requests(&mut k, start, 6_500, Some(60)), [0, 2_000, 4_000, 6_000]);
    }

    #[test]
    fn a_stream_that_begins_with_a_keyframe_is_not_asked_for_another_at_once() {
        let (mut k, start) = keyframes();
        k.keyframe_arrived(0, start);
        assert!(!k.poll(start) && !k.poll(start + 1_999 * MS));
    }

    #[test]
    fn an_unanswered_request_is_repeated_once_a_second() {
        let (mut k, start) = keyframes();
        assert_eq!(requests(&mut k, start, 3_500, None), [0, 1_000, 2_000, 3_000]);
    }

    #[test]
    fn viewer_requests_are_coalesced_to_one_per_second() {
        let (mut k, start) = keyframes();
        let mut requests = Vec::new();
        for ms in 0..1_900 {
            k.request();
            if k.poll(start + ms * MS) {
                requests.push(ms);
                k.keyframe_arrived(0, start + ms * MS);
            }
        }
        assert_eq!(requests, [0, 1_000]);
    }

    #[test]
    fn loss_triggers_a_request_sooner_than_a_viewer_does() {
        let (mut k, start) = keyframes();
        assert!(k.poll(start));
        k.keyframe_arrived(0, start + 50 * MS);
        k.loss(0);
        assert!(!k.poll(start + 249 * MS));
        assert!(k.poll(start + 250 * MS));
    }

    #[test]
    fn layers_that_answer_one_after_the_other_keep_the_interval() {
        let (mut k, start) = keyframes();
        let (mut requests, mut answers) = (Vec::new(), Vec::new());
        for ms in 0..6_500 {
            let now = start + ms * MS;
            for layer in 0..3 {
                if answers.contains(&(ms, layer)) {
                    k.keyframe_arrived(layer, now);
                }
            }
            if k.poll(now) {
                requests.push(ms);
                answers.extend((0..3).map(|layer| (ms + 40 + 30 * layer as u32, layer)));
            }
        }
        assert_eq!(requests, [0, 2_000, 4_000, 6_000]);
    }

    #[test]
    fn a_layer_that_has_stopped_is_not_waited_for() {
        let (mut k, start) = keyframes();
        (0..2).for_each(|layer| k.keyframe_arrived(layer, start));
        let mut requests = Vec::new();
        for ms in 1..8_500 {
            let now = start + ms * MS;
            k.frame_arrived(1);
            if k.poll(now) {
                requests.push(ms);
                k.keyframe_arrived(1, now);
            }
        }
        // The stopped layer was still active at the first request.
        assert_eq!(requests, [2_000, 3_000, 5_000, 7_000]);
    }

    #[test]
    fn a_layers_keyframe_does_not_repair_another_layers_loss() {
        let (mut k, start) = keyframes();
        assert!(k.poll(start));
        (0..2).for_each(|layer| k.keyframe_arrived(layer, start + 50 * MS));
        k.loss(0);
        k.keyframe_arrived(1, start + 100 * MS);
        assert!(k.poll(start + 250 * MS));
    }

    #[test]
    fn an_encoder_that_makes_keyframes_more_often_is_left_alone() {
        let (mut k, start) = keyframes();
        let mut requests = Vec::new();
        for ms in 0..20_000 {
            let now = start + ms * MS;
            if ms % 1_500 == 100 {
                k.keyframe_arrived(0, now);
            }
            if k.poll(now) {
                requests.push(ms);
            }
        }
        assert_eq!(requests, [0]);
    }
}
