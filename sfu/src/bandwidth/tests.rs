//! The estimator on a simulated link, with a sender that paces, repairs and changes layers as the
//! node does.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::Estimator;
use crate::repair::Repair;

/// Video layers in kb/s.
const LADDER: [u32; 3] = [270, 1_070, 2_400];
const SIMULCAST: [u32; 3] = [150, 500, 1_500];
const OPUS_BYTES: usize = 300;
const AUDIO_BYTES: usize = OPUS_BYTES + 80;
const PACKET_BYTES: usize = 1_200;
const ONE_WAY_MS: f64 = 25.0;

/// A bottleneck with a queue that drops from its tail, and loss behind it.
struct Link {
    kbps: f64,
    queue_ms: f64,
    loss: f64,
    /// The mean length of the outages in which it loses packets; 0 loses them one by one.
    burst_ms: f64,
    is_out: bool,
    /// A policer drops what a queue would delay.
    is_policer: bool,
    jitter_ms: f64,
    busy_until: f64,
    seed: u64,
}

impl Link {
    fn new(kbps: f64, queue_ms: f64) -> Self {
        let (loss, burst_ms, is_out, is_policer) = (0.0, 0.0, false, false);
        Self {
            kbps,
            queue_ms,
            loss,
            burst_ms,
            is_out,
            is_policer,
            jitter_ms: 0.0,
            busy_until: 0.0,
            seed: 7,
        }
    }

    fn random(&mut self) -> f64 {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.seed >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Lets a millisecond pass.
    fn step(&mut self) {
        if self.burst_ms > 0.0 {
            let odds = if self.is_out { 1.0 } else { self.loss / (1.0 - self.loss) };
            self.is_out ^= self.random() < odds / self.burst_ms;
        }
    }

    /// When a packet sent at `now` arrives, in milliseconds.
    fn carry(&mut self, now: f64, bytes: usize) -> Option<f64> {
        let is_lost = if self.burst_ms > 0.0 { self.is_out } else { self.random() < self.loss };
        if self.busy_until - now > self.queue_ms {
            return None;
        }
        self.busy_until = self.busy_until.max(now) + bytes as f64 * 8.0 / self.kbps;
        let leaves = if self.is_policer { now } else { self.busy_until };
        let arrives = leaves + ONE_WAY_MS + self.random() * self.jitter_ms;
        (!is_lost).then_some(arrives)
    }
}

/// What a viewer got in a span of time.
#[derive(Default, Debug, Clone)]
struct Seen {
    /// Milliseconds on each layer.
    layers: [u64; 3],
    media_bytes: usize,
    frames_dropped: u32,
    audio_lost: u32,
    audio_delay_ms: f64,
}

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Audio,
    Video,
    Padding,
}

struct Viewer {
    estimator: Estimator,
    layers: [u32; 3],
    layer: usize,
    /// Video bytes that wait, and those that may be sent.
    queued: usize,
    budget: f64,
    /// Each packet's number, arrival and bytes of video.
    in_flight: VecDeque<(u64, Option<f64>, usize)>,
    repair: Repair,
    resend_budget: f64,
    seen: Seen,
}

struct World {
    origin: Instant,
    now: u64,
    link: Link,
    viewers: Vec<Viewer>,
}

impl Viewer {
    fn send(
        &mut self,
        link: &mut Link,
        (ms, now): (u64, Instant),
        bytes: usize,
        kind: Kind,
    ) -> Option<f64> {
        let number = self.estimator.next_number();
        self.estimator.sent(bytes, kind == Kind::Audio, now);
        let arrival = link.carry(ms as f64, bytes);
        self.in_flight.push_back((number, arrival, if kind == Kind::Video { bytes } else { 0 }));
        arrival
    }

    fn report(&mut self, (ms, now): (u64, Instant)) {
        let has_arrived = |at: Option<f64>| at.is_some_and(|at| at + ONE_WAY_MS < ms as f64);
        let last = self.in_flight.iter().rposition(|(_, at, _)| has_arrived(*at));
        let reported: Vec<_> = self.in_flight.drain(..last.map_or(0, |last| last + 1)).collect();
        for (_, _, bytes) in reported.iter().filter(|(_, at, _)| at.is_none()) {
            if self.resend_budget > 0.0 {
                self.resend_budget -= *bytes as f64;
                self.queued += bytes;
            }
        }
        let packets = reported.iter().map(|(n, at, _)| (*n, at.map(|at| (at * 1e3) as i64)));
        let sample = self.estimator.feedback(packets, self.layers[2] * 1_000, now);
        self.repair.observe(sample, now);
    }

    fn audio_bytes(&self) -> usize {
        let copies = self.repair.redundancy(0).distances.iter().filter(|it| **it > 0).count();
        let room = self.estimator.audio_packet_bytes().unwrap_or(PACKET_BYTES) / OPUS_BYTES;
        AUDIO_BYTES + OPUS_BYTES * copies.min(room.saturating_sub(1))
    }

    fn step(&mut self, link: &mut Link, at @ (ms, now): (u64, Instant), phase: u64) {
        let own = ms + phase;
        if own.is_multiple_of(100) {
            self.report(at);
        }
        if own.is_multiple_of(20) {
            match self.send(link, at, self.audio_bytes(), Kind::Audio) {
                Some(arrival) => {
                    self.seen.audio_delay_ms = self.seen.audio_delay_ms.max(arrival - ms as f64)
                }
                None => self.seen.audio_lost += 1,
            }
            self.seen.media_bytes += AUDIO_BYTES;
        }
        let pace = self.estimator.pace(now).map_or(12_500.0, |bytes| bytes as f64 / 1e3);
        if own.is_multiple_of(40) {
            let limit = self.estimator.video_bitrate().map_or(u32::MAX, |bitrate| bitrate / 1_000);
            let fits = |layer: &usize| {
                self.layers[*layer] * if *layer == self.layer { 10 } else { 11 } / 11 <= limit
            };
            let layer = (0..3).rfind(fits).unwrap_or(0);
            let switches = layer != self.layer && own.is_multiple_of(400);
            if switches {
                (self.layer, self.queued) = (layer, 0);
            }
            // A keyframe is seven times the mean frame.
            let mean = self.layers[self.layer] as f64 * 5.0 * 1.07;
            let size = if switches || own.is_multiple_of(2_000) { 7.0 } else { 43.0 / 49.0 };
            if self.queued as f64 <= pace * 700.0 {
                self.queued += (mean * size) as usize;
                let earned = mean * size * f64::from(self.repair.video_budget().max(0.15));
                self.resend_budget = (self.resend_budget + earned).min(256e3);
            } else {
                self.seen.frames_dropped += 1;
            }
        }
        self.budget = (self.budget + pace).min(pace * 20.0 + 1.0);
        while self.queued > 0 && self.budget > 0.0 {
            let bytes = self.queued.min(PACKET_BYTES);
            (self.queued, self.budget) = (self.queued - bytes, self.budget - bytes as f64);
            self.seen.media_bytes += self.send(link, at, bytes, Kind::Video).map_or(0, |_| bytes);
        }
        while self.estimator.needs_padding(now) && self.queued == 0 {
            self.send(link, at, PACKET_BYTES, Kind::Padding);
        }
        self.seen.layers[self.layer] += 1;
    }
}

impl World {
    fn new(link: Link, layers: [u32; 3], viewers: usize) -> Self {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let origin = Instant::now();
        let viewer = |_| Viewer {
            estimator: Estimator::new(origin),
            layers,
            layer: 2,
            queued: 0,
            budget: 0.0,
            in_flight: VecDeque::new(),
            repair: Repair::default(),
            resend_budget: 256e3,
            seen: Seen::default(),
        };
        Self { origin, now: 0, link, viewers: (0..viewers).map(viewer).collect() }
    }

    /// What each viewer gets in the next `seconds`.
    fn run(&mut self, seconds: u64) -> Vec<Seen> {
        for _ in 0..seconds * 1_000 {
            self.now += 1;
            self.link.step();
            let at = (self.now, self.origin + Duration::from_millis(self.now));
            for (index, viewer) in self.viewers.iter_mut().enumerate() {
                viewer.step(&mut self.link, at, 7 * index as u64);
            }
        }
        self.viewers.iter_mut().map(|viewer| std::mem::take(&mut viewer.seen)).collect()
    }
}

#[test]
fn a_link_that_narrows_gets_a_smaller_layer_and_the_largest_again_once_it_widens() {
    for (layers, queue_ms) in
        [LADDER, SIMULCAST].into_iter().flat_map(|it| [50.0, 300.0, 3_000.0].map(|ms| (it, ms)))
    {
        let mut world = World::new(Link::new(20_000.0, queue_ms), layers, 1);
        assert_eq!(world.run(20)[0].layers, [0, 0, 20_000]);
        world.link.kbps = 500.0;
        world.run(3);
        assert_eq!(world.viewers[0].layer, 0, "{layers:?}, {queue_ms} ms");
        // A long queue takes this long to drain.
        world.run(if queue_ms > 1_000.0 { 8 } else { 3 });
        let seen = world.run(60).remove(0);
        assert_eq!(seen.layers, [60_000, 0, 0], "{layers:?}, {queue_ms} ms");
        assert!(seen.audio_lost < 30 && seen.audio_delay_ms < 250.0, "{queue_ms} ms: {seen:?}");
        world.link.kbps = 20_000.0;
        world.run(16);
        assert_eq!(world.run(20)[0].layers, [0, 0, 20_000], "{layers:?}, {queue_ms} ms");
        assert_eq!(world.viewers[0].estimator.video_bitrate(), None);
    }
}

#[test]
fn audio_is_spared_where_even_the_smallest_layer_is_too_large() {
    let mut world = World::new(Link::new(500.0, 300.0), [2_400; 3], 1);
    world.run(10);
    let seen = world.run(60).remove(0);
    assert!(seen.audio_lost == 0 && seen.audio_delay_ms < 300.0, "{seen:?}");
    assert!(seen.media_bytes * 8 / 60 > 350_000, "the rest of the link is used: {seen:?}");
}

#[test]
fn jitter_light_loss_and_keyframes_are_no_congestion() {
    let link = Link { loss: 0.05, jitter_ms: 60.0, ..Link::new(3_500.0, 500.0) };
    assert_eq!(World::new(link, LADDER, 1).run(600)[0].layers, [0, 0, 600_000]);
}

#[test]
fn a_short_outage_is_no_congestion() {
    let mut world = World::new(Link::new(20_000.0, 100.0), LADDER, 1);
    for loss in [0.02, 1.0, 0.02, 0.02].repeat(20) {
        world.link.loss = loss;
        assert_eq!(world.run(1)[0].layers, [0, 0, 1_000]);
    }
}

#[test]
fn loss_that_can_be_repaired_keeps_the_layer() {
    for (loss, burst_ms) in [(0.1, 0.0), (0.2, 0.0), (0.1, 60.0), (0.2, 60.0), (0.1, 150.0)] {
        for seed in 1..6 {
            let link = Link { loss, burst_ms, seed, jitter_ms: 30.0, ..Link::new(8_000.0, 300.0) };
            let seen = World::new(link, LADDER, 1).run(120).remove(0);
            let case = format!("{loss} in {burst_ms} ms, seed {seed}: {seen:?}");
            assert!(seen.layers[2] > 108_000 && seen.frames_dropped == 0, "{case}");
        }
    }
}

#[test]
fn the_layer_goes_down_when_repair_and_media_do_not_both_fit() {
    let mut world = World::new(Link::new(3_200.0, 300.0), LADDER, 1);
    assert_eq!(world.run(20)[0].layers, [0, 0, 20_000]);
    world.link.loss = 0.2;
    world.run(10);
    let seen = world.run(60).remove(0);
    assert!(seen.layers[1] > 54_000 && seen.frames_dropped == 0, "{seen:?}");
}

#[test]
fn a_policer_is_not_mistaken_for_loss_that_can_be_repaired() {
    for (kbps, layer) in [(600.0, 0), (1_700.0, 1), (2_500.0, 1)] {
        let mut world =
            World::new(Link { is_policer: true, ..Link::new(20_000.0, 100.0) }, LADDER, 1);
        world.run(10);
        world.link.kbps = kbps;
        world.run(15);
        let seen = world.run(60).remove(0);
        assert!(seen.layers[layer] > 48_000 && seen.audio_lost < 150, "{kbps} kb/s: {seen:?}");
    }
}

#[test]
fn loss_beyond_repair_gets_a_smaller_layer() {
    let mut world = World::new(Link { loss: 0.38, ..Link::new(20_000.0, 100.0) }, LADDER, 1);
    world.run(10);
    assert!(world.viewers[0].layer < 2 && world.viewers[0].estimator.pace(world.origin).is_none());
    world.run(30);
    world.link.loss = 0.0;
    world.run(25);
    assert_eq!(world.viewers[0].layer, 2);
}

#[test]
fn two_viewers_share_a_narrow_link() {
    // With wider steps between the layers, one viewer may keep a larger share.
    for (layers, kbps) in [[270, 600, 1_070], SIMULCAST]
        .into_iter()
        .flat_map(|it| [1_000.0, 1_500.0, 2_000.0, 2_500.0, 3_000.0].map(|kbps| (it, kbps)))
    {
        let mut world = World::new(Link::new(kbps, 300.0), layers, 2);
        world.run(10);
        let seen = world.run(60);
        let share = seen[0].media_bytes as f64 / (seen[0].media_bytes + seen[1].media_bytes) as f64;
        assert!((0.3..=0.7).contains(&share), "{layers:?} on {kbps} kb/s: {seen:?}");
    }
}

#[test]
fn nonsense_feedback_does_no_harm() {
    let mut world = World::new(Link::new(20_000.0, 100.0), LADDER, 1);
    world.run(1);
    let (estimator, now) = (&mut world.viewers[0].estimator, world.origin);
    for round in 0..200_000_u64 {
        let number = estimator.next_number();
        estimator.sent(PACKET_BYTES, false, now);
        let arrival = [None, Some(0), Some(1 << 40), Some(5)][(round / 1_000 % 4) as usize];
        estimator.feedback(
            [(u64::MAX, arrival), (0, arrival), (number, arrival)].into_iter(),
            0,
            now,
        );
    }
    assert!(estimator.pace(now).is_none_or(|pace| pace > 0));
}
