//! Publishers that disconnect and reconnect.

use super::*;

impl Rig {
    /// Disconnects the publisher and advances `ms` milliseconds, with a sweep every 250 ms.
    fn leave(&mut self, ms: i64) {
        assert!(self.core.halt(self.epoch));
        self.core.end_groups();
        for _ in 0..ms / 250 {
            self.now = self.now.plus_micros(250_000);
            while let Some(marker) = self.core.next_gap_marker(self.now) {
                self.core.add_gap_marker(marker).unwrap();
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
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    rig.leave(5_000);
    for name in ["video", "audio"] {
        let starts = rig.starts(name);
        let numbers: Vec<_> = starts.iter().map(|(_, seq, frames)| (*seq, *frames > 0)).collect();
        assert_eq!(numbers, [(0, true), (1, true), (3, false), (4, false)], "{name}");
        assert!((starts[2].0 - 6_000).abs() < 50 && (starts[3].0 - 8_000).abs() < 50, "{starts:?}");
    }
    rig.begin(true, true);
    rig.run(0, 61, 60);
    let starts = rig.starts("video");
    assert_eq!((starts[4].1, starts[4].2), (5, 60), "{starts:?}");
    assert!((starts[4].0 - 9_000).abs() < 100, "its own time: {starts:?}");
    assert!(rig.groups("audio").iter().all(|group| group.header().discontinuity.0 == 0));
}

#[test]
fn a_publisher_that_is_replaced_at_once_leaves_a_short_gap() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    let end = rig.groups("video").last().unwrap().end();
    rig.leave(0);
    rig.begin(true, true);
    rig.run(0, 61, 60);
    let first = rig.groups("video")[2].clone();
    assert_eq!((first.seq().0, first.header().discontinuity.0), (3, 0));
    let gap = first.header().start.since(end).micros();
    assert!((1..200_000).contains(&gap), "{gap}");
}

#[test]
fn another_size_or_codec_is_a_discontinuity_from_the_next_group_on() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 120, 60);
    let Codec::H264(larger) = h264(31) else { panic!("H.264") };
    let resolution = Resolution { width: 1280, height: 720 };
    let larger = Codec::H264(H264Config { resolution, ..larger });
    rig.core.configure(rig.epoch, rig.video.unwrap(), larger).unwrap();
    rig.run(120, 120, 60);
    for name in ["video", "audio"] {
        let groups = rig.groups(name);
        let of = groups.iter().map(|group| group.header().discontinuity.0).collect::<Vec<_>>();
        assert_eq!(of, [0, 0, 1, 1], "{name}");
    }
    // Likewise when a publisher reconnects with another resolution.
    rig.leave(1_000);
    rig.begin(true, true);
    rig.run(0, 30, 60);
    let last = rig.groups("video").last().unwrap().clone();
    assert_eq!((last.seq().0, last.header().discontinuity.0), (5, 2), "4 was hinted");
}

#[test]
fn after_a_long_absence_a_publisher_begins_with_a_discontinuity() {
    let mut rig = Rig::new(true, false);
    rig.run(0, 120, 60);
    rig.leave(60_000);
    let gap_markers = rig.groups("video").iter().filter(|group| group.is_empty()).count();
    assert_eq!(gap_markers, 16);
    rig.begin(true, false);
    rig.run(0, 30, 60);
    assert_eq!(rig.groups("video").last().unwrap().header().discontinuity.0, 1);
}

#[test]
fn a_publisher_with_other_headers_skips_the_number_that_was_hinted_meanwhile() {
    let mut rig = Rig::new(true, true);
    rig.run(0, 70, 60);
    rig.leave(0);
    rig.begin(true, true);
    let Codec::H264(before) = h264(31) else { panic!("H.264") };
    let resolution = Resolution { width: 1280, height: 720 };
    let larger = Codec::H264(H264Config { resolution, ..before });
    rig.core.configure(rig.epoch, rig.video.unwrap(), larger).unwrap();
    rig.run(0, 30, 60);
    let numbers: Vec<u64> = rig.groups("video").iter().map(|group| group.seq().0).collect();
    assert_eq!(numbers, [0, 1, 3]);
}
