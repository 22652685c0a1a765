//! Hours of a publisher that pauses, stalls, drifts, jumps and loses frames, by seeded chance.

use super::sender::{Conduct, Played, SECOND, Sender, captured};
use super::stills::with_stills;

const LIP_SYNC_MAX: i64 = 45_000;
const DATE_ERROR_MAX: i64 = 500_000;
const DRIFT_MAX: i64 = 30_000;

struct Chance(u64);

impl Chance {
    fn within(&mut self, range: std::ops::Range<i64>) -> i64 {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        range.start + (self.0 >> 24).cast_signed() % (range.end - range.start)
    }
}

/// What has been played, and when each time of the publisher's clock really was.
struct Judge {
    seed: u64,
    /// The time, and how much the publisher's clock had lost by then.
    clock: (i64, i64),
    frames: u64,
}

impl Judge {
    /// Checks the frames since the last call.
    fn check(&mut self, sender: &mut Sender, what: &str) {
        let place = format!("seed {}, second {}, after {what}", self.seed, sender.time / SECOND);
        let mut newest = i64::MIN;
        // A still repeats a time of capture.
        let mut is_new = |played: &&Played| {
            captured(&played.frame).is_some_and(|at| at > std::mem::replace(&mut newest, at))
        };
        let video: Vec<_> = sender.video.played.iter().filter(&mut is_new).skip(1).collect();
        let offset = |played: &Played| played.at - captured(&played.frame).unwrap();
        let video_offset = offset(video.last().unwrap());
        let audio = sender.audio.played.iter().filter(|it| captured(&it.frame).is_some());
        for played in video.iter().copied().chain(audio) {
            let apart = offset(played) - video_offset;
            assert!(apart.abs() <= LIP_SYNC_MAX, "{apart} µs out of sync: {place}");
            let (time, lost) = self.clock;
            let slow = sender.conduct.clock_slow;
            let since =
                (captured(&played.frame).unwrap() - (time - lost)) * SECOND / (SECOND - slow);
            let error = played.date().micros_since(sender.start.plus_micros(time + since));
            assert!(error.abs() <= DATE_ERROR_MAX, "a date is {error} µs off: {place}");
            self.frames += 1;
        }
        assert_eq!((sender.video.holes, sender.audio.holes), (0, 0), "{place}");
        self.forget(sender);
    }

    fn forget(&mut self, sender: &mut Sender) {
        sender.video.played.clear();
        sender.audio.played.clear();
        let (time, lost) = self.clock;
        self.clock =
            (sender.time, lost + (sender.time - time) * sender.conduct.clock_slow / SECOND);
    }
}

/// The players read each second, since the bus keeps only so much.
fn play(sender: &mut Sender, micros: i64, change: impl Fn(&mut Conduct)) {
    for _ in 0..micros / SECOND {
        sender.run_with(SECOND, &change);
    }
    sender.run_with(micros % SECOND, &change);
}

fn episode(sender: &mut Sender, judge: &mut Judge, chance: &mut Chance) -> &'static str {
    let [short, long] = [SECOND, 70 * SECOND].map(|most| chance.within(0..most / 10_000) * 10_000);
    match chance.within(0..8) {
        0 => {
            play(sender, long, |it| it.is_video_paused = true);
            "a still"
        }
        1 => {
            play(sender, long, |it| it.is_audio_paused = true);
            "a pause of audio"
        }
        2 => {
            let one_in = chance.within(2..61);
            play(sender, long, |it| it.video_one_in = Some(one_in));
            "a low frame rate"
        }
        3 => {
            play(sender, 6 * short, |it| it.is_stalled = true);
            "a burst"
        }
        4 => {
            for _ in 0..200 {
                let lost = chance.within(0..10);
                sender.run_with(30_000, |it| {
                    (it.is_video_paused, it.is_audio_paused) = (lost == 0, lost == 1)
                });
            }
            "losses"
        }
        5 => {
            play(sender, 8 * short, |it| (it.is_video_paused, it.is_audio_paused) = (true, true));
            "an outage"
        }
        6 => {
            sender.conduct.jumped +=
                [-1, 1][chance.within(0..2) as usize] * (3 * SECOND + 100 * long);
            // The timeline goes on by the time of arrival, so frames before and after have other offsets.
            sender.run(100_000);
            judge.forget(sender);
            "a jump"
        }
        _ => {
            sender.conduct.clock_slow = chance.within(-DRIFT_MAX / 100..DRIFT_MAX / 100 + 1) * 100;
            sender.conduct.audio_slow = chance.within(-DRIFT_MAX..DRIFT_MAX + 1);
            "another drift"
        }
    }
}

fn run(seed: u64, minutes: i64) {
    let (mut sender, mut chance) = (Sender::new(true), Chance(seed));
    let mut judge = Judge { seed, clock: (0, 0), frames: 0 };
    with_stills(&mut sender);
    sender.run(5 * SECOND);
    while sender.time < minutes * 60 * SECOND {
        let what = episode(&mut sender, &mut judge, &mut chance);
        play(&mut sender, chance.within(3..20) * SECOND, |_| {});
        judge.check(&mut sender, what);
    }
    assert!(judge.frames > minutes.unsigned_abs() * 60 * 40, "{} frames were judged", judge.frames);
}

#[test]
fn audio_stays_with_its_video_and_dates_with_the_clock() {
    (1..=3).for_each(|seed| run(seed, 60));
}
