use super::*;

const SECOND: i64 = 1_000_000;
const STEP: i64 = 40_000;
const RATES: [ClockRate; 2] = [ClockRate::VIDEO, ClockRate::OPUS];

/// A camera with video and audio, whose RTP clocks are unrelated.
struct Camera {
    clocks: Clocks,
    /// How long each track's frames take to arrive.
    delays: [i64; 2],
    /// The next frames' time of capture.
    captured: i64,
}

impl Camera {
    fn new(delays: [i64; 2]) -> Self {
        Self {
            clocks: Clocks::new([MediaKind::Video, MediaKind::Audio].into_iter()),
            delays,
            captured: 0,
        }
    }

    fn timestamp(track: usize, micros: i64) -> u32 {
        (MediaTime::new(micros, ClockRate::MICROS).to_rate(RATES[track]).ticks()
            + [-90_000, 77_777_777][track]) as u32
    }

    /// Sender reports of now, in which the audio's NTP time is `error` too late.
    fn report(&mut self, error: i64) {
        for (track, error) in [0, error].into_iter().enumerate() {
            self.clocks.report(
                track,
                (1_000 * SECOND + self.captured + error, Self::timestamp(track, self.captured)),
            );
        }
    }

    /// Sends for `seconds`, with each track's clock at `clock(track, captured)`. Returns the last times.
    fn send(&mut self, seconds: i64, clock: impl Fn(usize, i64) -> i64) -> [i64; 2] {
        let mut last = [i64::MIN; 2];
        for _ in 0..seconds * SECOND / STEP {
            for (track, last) in last.iter_mut().enumerate() {
                let stamp = (Self::timestamp(track, clock(track, self.captured)), RATES[track]);
                if let Some(time) =
                    self.clocks.map(track, stamp, WallTime(self.captured + self.delays[track]))
                {
                    assert!(
                        std::mem::replace(last, time.micros()) < *last,
                        "track {track} goes back"
                    );
                }
            }
            self.captured += STEP;
        }
        last
    }

    fn audio_lateness(&mut self, seconds: i64, clock: impl Fn(usize, i64) -> i64) -> i64 {
        let [video, audio] = self.send(seconds, clock);
        audio - video
    }
}

#[test]
fn sender_reports_put_audio_beside_video_that_arrives_later() {
    let mut camera = Camera::new([600_000, 0]);
    camera.send(1, |_, time| time);
    camera.report(0);
    assert!(camera.audio_lateness(10, |_, time| time).abs() < 1_000);
}

#[test]
fn reports_of_unrelated_clocks_are_ignored() {
    let mut camera = Camera::new([0, 0]);
    camera.report(3_600 * SECOND);
    assert!(camera.audio_lateness(10, |_, time| time).abs() < 1_000);
}

#[test]
fn a_jump_of_either_clock_in_either_direction_is_left_out() {
    for (jumping, jump) in [(0, 3_600), (0, -3_600), (1, 20), (1, -20)] {
        let mut camera = Camera::new([0, 0]);
        let clock = |track, time| {
            time + if track == jumping && time > 5 * SECOND { jump * SECOND } else { 0 }
        };
        assert_eq!(camera.send(10, clock), [10 * SECOND - STEP; 2], "{jumping} {jump}");
    }
}

#[test]
fn audio_whose_clock_drifts_stays_near_its_video() {
    for per_thousand in [995, 1_005] {
        let mut camera = Camera::new([0, 0]);
        let clock = |track, time| if track == 1 { time * per_thousand / 1_000 } else { time };
        assert!(camera.audio_lateness(3_600, clock).abs() < TOLERANCE + 50_000);
    }
}

#[test]
fn video_whose_clock_runs_at_another_rate_is_timed_by_its_arrival() {
    let mut camera = Camera::new([0, 0]);
    let clock = |track, time| if track == 0 { time / 2 } else { time };
    let [before, _] = camera.send(20, clock);
    assert!(camera.clocks.has_wrong_clock());
    assert!((camera.send(10, clock)[0] - before - 10 * SECOND).abs() <= STEP);
}
