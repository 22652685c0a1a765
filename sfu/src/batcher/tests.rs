//! A stream through a batcher and a link with a shallow queue, in virtual time.

use super::*;

const SPARE: Duration = Duration::from_millis(400);

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// A frame's size, and the millisecond of its arrival.
type Frame = (FrameSize, u64);

/// 30 fps with a keyframe every two seconds, and Opus of varying size, to one viewer.
struct Run {
    batcher: Batcher<Frame>,
    start: Instant,
    now_ms: u64,
    spare: Duration,
    /// Bytes of a delta frame and of a keyframe.
    video_bytes: (usize, usize),
    /// The link's bytes per millisecond, its queue, and the highest that the queue has been.
    link: (usize, usize, usize),
    /// Each time that something was sent: the millisecond, and the frames with their padding.
    sends: Vec<(u64, Vec<(Frame, u8)>)>,
}

impl Run {
    /// 2.5 Mb/s over a link of 4 Mb/s.
    fn new(spare: Duration) -> Self {
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let start = Instant::now();
        let mut batcher = Batcher::default();
        batcher.reported(false, start);
        let (video_bytes, link) = ((9_700, 48_000), (500, 0, 0));
        Self { batcher, start, now_ms: 0, spare, video_bytes, link, sends: Vec::new() }
    }

    fn now(&self) -> Instant {
        self.start + ms(self.now_ms)
    }

    fn arrivals(&self) -> Vec<FrameSize> {
        let (now, (delta, key)) = (self.now_ms as usize, self.video_bytes);
        let audio = (now % 20 == 7).then_some((false, 260 + now * 7_919 % 127));
        let video = [0, 33, 67].contains(&(now % 100)) && delta > 0;
        let video = video.then_some((true, if now % 2_000 == 0 { key } else { delta }));
        let size = |(is_video, payload_bytes): (bool, usize)| FrameSize {
            is_video,
            packets: payload_bytes.div_ceil(1_200),
            payload_bytes,
        };
        audio.into_iter().chain(video).map(size).collect()
    }

    /// Forgets the sends so far, and goes on for this many seconds.
    fn run(&mut self, seconds: u64) -> &mut Self {
        self.sends.clear();
        for _ in 0..seconds * 1_000 {
            let (now, arrivals, mut sent) = (self.now(), self.arrivals(), Vec::new());
            for size in &arrivals {
                self.batcher.set_spare(self.spare, now);
                match self.batcher.is_holding() {
                    true => self.batcher.push((*size, self.now_ms), *size, now),
                    false => sent.push(((*size, self.now_ms), 0)),
                }
            }
            if !arrivals.is_empty() || self.batcher.deadline().is_some_and(|at| at <= now) {
                self.batcher.release(now, |frame, padding| sent.push((frame, padding)));
            }
            let bytes = sent.iter().map(|((size, _), padding)| size.bytes() + *padding as usize);
            let (bytes, (rate, queue, peak)) = (bytes.sum::<usize>(), &mut self.link);
            *queue = queue.saturating_sub(*rate) + bytes;
            *peak = (*peak).max(*queue);
            if bytes > 0 {
                self.batcher.sent(bytes, now);
                self.sends.push((self.now_ms, sent));
            }
            self.now_ms += 1;
        }
        self
    }

    fn frames(&self) -> impl Iterator<Item = (u64, Frame, u8)> {
        let of_send = |(at, frames): &(u64, Vec<(Frame, u8)>)| {
            frames.iter().map(|(frame, padding)| (*at, *frame, *padding)).collect::<Vec<_>>()
        };
        self.sends.iter().flat_map(of_send)
    }

    fn longest_hold_ms(&self) -> u64 {
        self.frames().map(|(at, (_, arrived), _)| at - arrived).max().unwrap()
    }

    fn padding_share(&self) -> f64 {
        let padding: f64 = self.frames().map(|(.., padding)| f64::from(padding)).sum();
        padding / self.frames().map(|(_, (size, _), _)| size.bytes() as f64).sum::<f64>()
    }
}

#[test]
fn a_clean_link_gets_about_ten_batches_a_second_with_all_frames_in_order() {
    let mut run = Run::new(SPARE);
    run.run(4).run(10);
    assert!((90..=130).contains(&run.sends.len()), "{} sends", run.sends.len());
    assert!((90..=115).contains(&run.longest_hold_ms()), "{} ms", run.longest_hold_ms());
    for (is_video, gap_ms) in [(true, 34), (false, 20)] {
        let frames = run.frames().filter(|(_, (size, _), _)| size.is_video == is_video);
        let arrivals: Vec<_> = frames.map(|(_, (_, arrived), _)| arrived).collect();
        assert!(arrivals.windows(2).all(|pair| (1..=gap_ms).contains(&(pair[1] - pair[0]))));
    }
    assert!((35_000..=75_000).contains(&run.batcher.mean_hold_micros()));
}

#[test]
fn the_hold_is_a_third_of_the_spare_time_or_none() {
    for (spare_ms, holds_ms) in [(0, 0..=0), (59, 0..=0), (120, 40..=60), (5_000, 90..=115)] {
        let longest = Run::new(ms(spare_ms)).run(6).longest_hold_ms();
        assert!(holds_ms.contains(&longest), "{longest} ms of {spare_ms}");
    }
}

#[test]
fn a_viewer_that_reports_nothing_gets_no_batches() {
    let mut run = Run { batcher: Batcher::default(), ..Run::new(SPARE) };
    assert_eq!(run.run(6).longest_hold_ms(), 0);
}

#[test]
fn batches_fill_a_queue_no_higher_than_the_stream_itself_does() {
    for video_bytes in [(9_700, 48_000), (10_000, 25_000), (10_400, 10_400), (8_000, 150_000)] {
        for link_rate in [430, 500, 1_250] {
            let peak = |spare| {
                let mut run = Run { video_bytes, link: (link_rate, 0, 0), ..Run::new(spare) };
                run.run(20).link.2
            };
            let (batched, plain) = (peak(SPARE), peak(Duration::ZERO));
            // A batch's audio goes along in any case.
            assert!(batched <= plain + 2_500, "{video_bytes:?} at {link_rate}: {batched}, {plain}");
        }
    }
}

#[test]
fn loss_releases_all_at_once_and_each_time_pauses_batches_for_longer() {
    let mut run = Run::new(SPARE);
    for pause_s in [20, 40, 80] {
        assert!(run.run(4).longest_hold_ms() >= 90);
        let now = run.now();
        run.batcher.reported(true, now);
        run.batcher.release(now, |_, _| {});
        assert!(!run.batcher.is_holding());
        assert_eq!(run.run(pause_s).longest_hold_ms(), 0);
    }
}

#[test]
fn audio_is_padded_to_one_size_for_a_small_share_of_the_bytes() {
    let mut run = Run::new(SPARE);
    run.run(4).run(10);
    for (_, frames) in &run.sends {
        let audio = frames.iter().filter(|((size, _), _)| !size.is_video);
        let sizes = audio.map(|((size, _), padding)| size.payload_bytes + *padding as usize);
        let sizes: Vec<_> = sizes.collect();
        let Some((last, others)) = sizes.split_last() else { continue };
        assert!(others.iter().all(|size| *size == sizes[0] && size >= last), "{sizes:?}");
    }
    assert!((0.001..0.01).contains(&run.padding_share()), "{}", run.padding_share());
    // Without video, padding all would add a sixth.
    let mut run = Run { video_bytes: (0, 0), ..Run::new(SPARE) };
    assert!((0.01..=0.026).contains(&run.run(30).padding_share()), "{}", run.padding_share());
}

#[test]
fn the_last_frames_leave_by_the_deadline_and_a_flood_at_once() {
    let mut run = Run::new(SPARE);
    run.run(4).batcher.retain(|_| false);
    let size = FrameSize { is_video: true, packets: 50, payload_bytes: 60_000 };
    let (now, batcher) = (run.now(), &mut run.batcher);
    assert_eq!(batcher.deadline(), None);
    batcher.push((size, 0), size, now);
    batcher.release(now, |_, _| panic!("not due"));
    batcher.release(batcher.deadline().unwrap(), |_, _| {});
    assert!(batcher.is_empty());
    (0..FRAMES_MAX).for_each(|_| batcher.push((size, 0), size, now));
    batcher.release(now, |_, _| {});
    assert!(batcher.is_empty());
}
