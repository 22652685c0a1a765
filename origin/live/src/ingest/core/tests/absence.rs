//! Publishers that disconnect and reconnect.

use super::*;

impl Bed {
    /// Disconnects the publisher and advances `ms` milliseconds, with a sweep every 250 ms.
    fn leave(&mut self, ms: i64) {
        assert!(self.core.halt(self.epoch));
        self.core.end_groups();
        for _ in 0..ms / 250 {
            self.now = self.now.plus_micros(250_000);
            while let Some(mark) = self.core.next_mark(self.now) {
                self.core.mark(mark).unwrap();
            }
        }
    }

    /// Each group's start (ms after the first), number and frame count.
    fn starts(&self, name: &str) -> Vec<(i64, u64, u32)> {
        let groups = self.groups(name);
        let zero = groups[0].header().start;
        let of = |group: &Arc<Group>| {
            let at = group.header().start.since(zero).micros() / 1_000;
            (at, group.seq().0, group.len())
        };
        groups.iter().map(of).collect()
    }
}

#[test]
fn while_a_publisher_is_away_each_target_duration_is_a_gap_on_all_tracks() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 120, 60);
    bed.leave(5_000);
    for name in ["video", "audio"] {
        let starts = bed.starts(name);
        let numbers: Vec<_> = starts.iter().map(|(_, seq, frames)| (*seq, *frames > 0)).collect();
        assert_eq!(numbers, [(0, true), (1, true), (3, false), (4, false)], "{name}");
        assert!((starts[2].0 - 6_000).abs() < 50 && (starts[3].0 - 8_000).abs() < 50, "{starts:?}");
    }
    bed.begin(true, true);
    bed.run(0, 61, 60);
    let starts = bed.starts("video");
    assert_eq!((starts[4].1, starts[4].2), (5, 60), "{starts:?}");
    assert!((starts[4].0 - 9_000).abs() < 100, "its own time: {starts:?}");
    assert!(bed.groups("audio").iter().all(|group| group.header().discontinuity.0 == 0));
}

#[test]
fn a_publisher_that_is_replaced_at_once_leaves_a_short_gap() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 120, 60);
    let end = bed.groups("video").last().unwrap().end();
    bed.leave(0);
    bed.begin(true, true);
    bed.run(0, 61, 60);
    let first = bed.groups("video")[2].clone();
    assert_eq!((first.seq().0, first.header().discontinuity.0), (3, 0));
    let gap = first.header().start.since(end).micros();
    assert!((1..200_000).contains(&gap), "{gap}");
}

#[test]
fn another_size_or_codec_is_a_discontinuity_from_the_next_group_on() {
    let mut bed = Bed::new(true, true);
    bed.run(0, 120, 60);
    let Codec::H264(larger) = h264(31) else { panic!("H.264") };
    let resolution = Resolution { width: 1280, height: 720 };
    let larger = Codec::H264(H264Config { resolution, ..larger });
    bed.core.configure(bed.epoch, bed.video.unwrap(), larger).unwrap();
    bed.run(120, 120, 60);
    for name in ["video", "audio"] {
        let groups = bed.groups(name);
        let of = groups.iter().map(|group| group.header().discontinuity.0).collect::<Vec<_>>();
        assert_eq!(of, [0, 0, 1, 1], "{name}");
    }
    // Likewise when a publisher reconnects with another resolution.
    bed.leave(1_000);
    bed.begin(true, true);
    bed.run(0, 30, 60);
    let last = bed.groups("video").last().unwrap().clone();
    assert_eq!((last.seq().0, last.header().discontinuity.0), (4, 2));
}

#[test]
fn after_a_long_absence_a_publisher_begins_with_a_discontinuity() {
    let mut bed = Bed::new(true, false);
    bed.run(0, 120, 60);
    bed.leave(60_000);
    let marks = bed.groups("video").iter().filter(|group| group.is_empty()).count();
    assert_eq!(marks, 16);
    bed.begin(true, false);
    bed.run(0, 30, 60);
    assert_eq!(bed.groups("video").last().unwrap().header().discontinuity.0, 1);
}
