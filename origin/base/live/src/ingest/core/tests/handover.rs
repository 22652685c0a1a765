//! A change of owner, as seen by the old node and the new one.

use super::*;

/// A copy of the stream, as another node would have it.
fn copied(rig: &Rig) -> (Broadcast, Vec<TrackWriter>) {
    let source = rig.core.broadcast();
    let copy = Broadcast::new(source.name().clone(), BusLimits::default());
    let tracks = source.tracks();
    let writers = tracks.iter().map(|track| {
        let mut writer = copy.add_track(track.name().clone(), track.kind()).unwrap();
        for group in track.window().iter() {
            writer.begin_group(group.header().clone()).unwrap();
            for frame in (0..group.len()).filter_map(|index| group.frame(index)) {
                writer.append(frame.clone()).unwrap();
            }
            if group.final_len().is_some() {
                writer.end_group();
            }
        }
        writer
    });
    let writers = writers.collect();
    (copy, writers)
}

#[test]
fn a_publisher_continues_another_nodes_broadcast() {
    let mut there = Rig::new(true, true);
    there.run(0, 130, 60);
    let (broadcast, writers) = copied(&there);
    let before = there.groups("video").last().unwrap().clone();
    let mut here = Rig::new(true, true);
    here.core = StreamCore::adopt(broadcast, IngestOptions::default(), writers);
    let open = here.groups("video").last().unwrap().clone();
    assert!(open.is_incomplete(), "the agreed cut is unknown");
    here.now = there.now.plus_micros(500_000);
    here.begin(true, true);
    here.run(0, 130, 60);
    let groups = here.groups("video");
    let first = groups.iter().find(|group| group.header().epoch == here.epoch).unwrap();
    assert_eq!(first.seq(), before.seq().next());
    assert_eq!(first.header().target_duration_s, before.header().target_duration_s);
    assert_eq!(first.header().config.parts, before.header().config.parts);
    assert_eq!(first.header().config.version, before.header().config.version, "one init section");
    let gap = first.header().start.since(before.end()).micros();
    assert!((400_000..900_000).contains(&gap), "half a second passed: {gap}");
    let wall = first.header().wall.micros_since(before.header().wall);
    let media = first.header().start.since(before.header().start).micros();
    assert!((wall - media).abs() < 100_000, "one clock on both nodes: {wall} {media}");
    let audio = here.groups("audio");
    assert_eq!(audio.last().unwrap().seq(), groups.last().unwrap().seq());
}

#[test]
fn groups_end_at_the_agreed_cut_or_are_aborted_if_too_short() {
    for (frames, incomplete) in [(10, false), (9, false), (11, true)] {
        let mut rig = Rig::new(true, false);
        rig.run(0, 70, 60);
        let open = rig.groups("video").last().unwrap().clone();
        assert_eq!(open.len(), 10);
        let cut = Cut { track: TrackName::video(), group: open.seq(), frames };
        rig.core.cut(&[cut]);
        let (len, is_incomplete) = (open.final_len(), open.is_incomplete());
        assert_eq!((len, is_incomplete), (Some(frames.min(10)), incomplete), "agreed on {frames}");
    }
}

#[test]
fn a_new_owner_without_a_copy_inherits_the_part_targets() {
    let mut there = Rig::new(true, true);
    there.run(0, 130, 60);
    let known = ["video", "audio"].map(|track| {
        let group = there.groups(track).last().unwrap().clone();
        InheritedTiming::of(group.header(), group.frame(0))
    });
    let mut here = Rig::new(false, false);
    here.core.inherit(known.into_iter().reduce(InheritedTiming::and));
    here.now = there.now.plus_micros(500_000);
    here.begin(true, true);
    // A different encoder at 24 fps, whose parts would otherwise last 167 ms.
    let mut packet = 0;
    for n in 0..100 {
        here.now = here.now.plus_micros(41_667);
        here.video(n * 3_750, n % 48 == 0).unwrap();
        while packet < (n + 1) * 2_000 {
            here.audio(packet).unwrap();
            packet += 960;
        }
    }
    for track in ["video", "audio"] {
        let target = |rig: &Rig| {
            let config = Arc::clone(&rig.groups(track).last().unwrap().header().config);
            MediaTime::new(config.parts.target_ticks.into(), config.rate).micros()
        };
        assert_eq!(target(&here), target(&there), "{track}");
    }
}
