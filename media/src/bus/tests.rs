use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::*;
use crate::broadcast::{AddTrackError, Broadcast, BroadcastState};
use crate::codec::opus::OpusConfig;
use crate::codec::vp8::Vp8Config;
use crate::codec::{Codec, MediaKind, Resolution};
use crate::frame::Frame;
use crate::id::{ConfigVersion, DiscontinuitySeq, Epoch, GroupSeq, StreamName, TrackName};
use crate::limits::BusLimits;
use crate::time::{ClockRate, MediaDuration, MediaTime, WallTime};
use crate::track::{PartPlan, TrackConfig};

fn limits() -> BusLimits {
    BusLimits { window: Duration::from_secs(3), track_bytes: 10_000, ..BusLimits::default() }
}

fn broadcast() -> Broadcast {
    Broadcast::new(StreamName::parse("a/b").unwrap(), limits())
}

fn header(seq: u64) -> GroupHeader {
    let codec = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
    GroupHeader {
        seq: GroupSeq(seq),
        epoch: Epoch(1),
        discontinuity: DiscontinuitySeq(0),
        start: MediaTime::new(seq as i64 * 48_000, ClockRate::OPUS),
        wall: WallTime(0),
        independent: true,
        expected_frames: None,
        target_duration_s: None,
        config: Arc::new(TrackConfig {
            version: ConfigVersion(0),
            codec,
            rate: ClockRate::OPUS,
            parts: PartPlan { target_ticks: 9_600, frame_ticks: 960 },
        }),
    }
}

fn frame(seq: u64, index: i64, size: usize) -> Frame {
    let dts = MediaTime::new(seq as i64 * 48_000 + index * 24_000, ClockRate::OPUS);
    Frame {
        pts: dts,
        dts,
        duration: MediaDuration::new(24_000, ClockRate::OPUS),
        keyframe: true,
        capture: WallTime(0),
        payload: Bytes::from(vec![index as u8; size]),
    }
}

/// Writes a one-second group of two frames.
fn write_group(writer: &mut TrackWriter, seq: u64, size: usize) {
    writer.begin_group(header(seq)).unwrap();
    writer.append(frame(seq, 0, size)).unwrap();
    writer.append(frame(seq, 1, size)).unwrap();
}

fn seqs(track: &Track) -> Vec<u64> {
    track.window().iter().map(|group| group.seq().0).collect()
}

#[test]
fn the_window_is_bounded_by_time_and_by_bytes() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    for seq in 0..10 {
        write_group(&mut writer, seq, 10);
    }
    assert_eq!(seqs(&writer.track()), [6, 7, 8, 9], "three seconds behind the open group");
    for seq in 10..14 {
        write_group(&mut writer, seq, 2_500);
    }
    assert_eq!(seqs(&writer.track()), [11, 12, 13], "10,000 bytes behind the open group");
}

#[test]
fn group_numbers_must_increase_and_frames_need_a_group() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    assert_eq!(writer.append(frame(0, 0, 1)), Err(WriteError::NoGroup));
    write_group(&mut writer, 5, 1);
    for seq in [4, 5] {
        let refused = writer.begin_group(header(seq));
        let expected = WriteError::GroupNotAfter { last: GroupSeq(5), next: GroupSeq(seq) };
        assert_eq!(refused, Err(expected));
    }
    assert!(matches!(
        writer.append(frame(5, 2, (16 << 20) + 1)),
        Err(WriteError::FrameTooLarge { .. })
    ));
    writer.append(frame(5, 2, 1)).expect("a refused frame leaves the group open");
}

#[test]
fn a_reader_gets_every_frame_in_order() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let mut cursor = writer.track().read(Start::Newest);
    assert!(cursor.try_next().is_none());
    write_group(&mut writer, 3, 1);
    assert!(
        matches!(cursor.try_next(), Some(Item::Group { group, skipped: 0 }) if group.seq().0 == 3)
    );
    for index in 0..2 {
        assert!(matches!(cursor.try_next(), Some(Item::Frame(frame)) if frame.index == index));
    }
    assert!(cursor.try_next().is_none(), "the group is still open");
    writer.end_group();
    assert!(
        matches!(cursor.try_next(), Some(Item::GroupEnd(group)) if group.final_len() == Some(2))
    );
    writer.finish();
    assert!(matches!(cursor.try_next(), Some(Item::End)));
    assert!(matches!(cursor.try_next(), Some(Item::End)));
}

#[test]
fn a_slow_reader_skips_groups_that_left_the_window_and_counts_them() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let mut cursor = writer.track().read(Start::Oldest);
    write_group(&mut writer, 0, 1);
    assert!(matches!(cursor.try_next(), Some(Item::Group { .. })));
    for seq in 1..10 {
        write_group(&mut writer, seq, 1);
    }
    for _ in 0..2 {
        assert!(matches!(cursor.try_next(), Some(Item::Frame(_))), "its own group stays readable");
    }
    assert!(matches!(cursor.try_next(), Some(Item::GroupEnd(_))));
    let next = cursor.try_next();
    assert!(matches!(next, Some(Item::Group { group, skipped: 5 }) if group.seq().0 == 6));
    assert_eq!(writer.track().groups_skipped(), 5);
}

#[test]
fn an_aborted_group_ends_and_is_marked_incomplete() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let mut cursor = writer.track().read(Start::Oldest);
    write_group(&mut writer, 0, 1);
    writer.abort_group();
    assert_eq!(writer.append(frame(0, 2, 1)), Err(WriteError::NoGroup));
    let items: Vec<_> = std::iter::from_fn(|| cursor.try_next()).collect();
    assert!(matches!(items.last(), Some(Item::GroupEnd(group)) if group.is_incomplete()));
    write_group(&mut writer, 1, 1);
    writer.end_group();
    assert!(!writer.track().newest().unwrap().is_incomplete());
}

#[test]
fn shortening_an_ended_group_wakes_its_readers() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    write_group(&mut writer, 0, 10);
    let track = writer.track();
    let mut parts = track.parts();
    parts.mark_unchanged();
    assert!(!writer.shorten_group(GroupSeq(0), 1), "it is open");
    write_group(&mut writer, 1, 10);
    parts.mark_unchanged();
    assert!(!writer.shorten_group(GroupSeq(0), 2) && !writer.shorten_group(GroupSeq(7), 0));
    assert!(!parts.has_changed().unwrap() && track.shortened().is_none());
    assert!(writer.shorten_group(GroupSeq(0), 1));
    assert!(parts.has_changed().unwrap());
    assert_eq!(track.shortened(), Some((GroupSeq(0), 1)));
    let group = track.group(GroupSeq(0)).unwrap();
    assert_eq!((group.final_len(), group.is_incomplete()), (Some(1), false));
    assert_eq!(writer.current().unwrap().seq(), GroupSeq(1), "the open group is unaffected");
    (2..9).for_each(|seq| write_group(&mut writer, seq, 10));
    assert!(writer.shorten_group(GroupSeq(1), 1), "readers may still have its segment");
    assert!(track.shortened() == Some((GroupSeq(1), 1)) && !writer.shorten_group(GroupSeq(1), 1));
}

#[test]
fn a_jump_in_the_owners_numbers_is_not_counted_as_skipped() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let mut cursor = writer.track().read(Start::Oldest);
    write_group(&mut writer, 0, 1);
    write_group(&mut writer, 100, 1);
    let mut groups = Vec::new();
    while let Some(item) = cursor.try_next() {
        if let Item::Group { group, skipped } = item {
            groups.push((group.seq().0, skipped));
        }
    }
    assert_eq!(groups, [(0, 0), (100, 0)]);
}

#[test]
fn a_viewer_starts_at_the_newest_independent_group_and_can_skip_to_it() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    write_group(&mut writer, 0, 1);
    let mut slow = writer.track().read(Start::Newest);
    assert!(matches!(slow.try_next(), Some(Item::Group { .. })));
    assert!(!slow.skip_to_newest(), "it is there already");
    write_group(&mut writer, 1, 1);
    writer.begin_group(GroupHeader { independent: false, ..header(2) }).unwrap();
    let mut fresh = writer.track().read(Start::Newest);
    assert!(matches!(fresh.try_next(), Some(Item::Group { group, .. }) if group.seq().0 == 1));
    assert!(slow.skip_to_newest());
    assert!(matches!(slow.try_next(), Some(Item::Group { group, .. }) if group.seq().0 == 1));
    let mut resumed = writer.track().read(Start::At(GroupSeq(1), 1));
    assert!(matches!(resumed.try_next(), Some(Item::Group { .. })));
    assert!(matches!(resumed.try_next(), Some(Item::Frame(frame)) if frame.index == 1));
}

#[test]
fn a_broadcast_rejects_duplicate_names_and_too_many_tracks() {
    let limits = BusLimits { tracks: 2, ..limits() };
    let broadcast = Broadcast::new(StreamName::parse("x").unwrap(), limits);
    let _audio = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let again = broadcast.add_track(TrackName::audio(), MediaKind::Audio);
    assert_eq!(again.unwrap_err(), AddTrackError::Exists(TrackName::audio()));
    let _video = broadcast.add_track(TrackName::video(), MediaKind::Video).unwrap();
    let third = broadcast.add_track(TrackName::parse("x").unwrap(), MediaKind::Audio);
    assert_eq!(third.unwrap_err(), AddTrackError::TooMany(2));
    broadcast.set_state(BroadcastState::Ended);
    broadcast.set_state(BroadcastState::Live);
    assert_eq!(broadcast.state(), BroadcastState::Ended, "the end is final");
}

#[test]
fn a_frame_caches_one_derived_value() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    write_group(&mut writer, 0, 4);
    let group = writer.track().newest().unwrap();
    let slot = group.slot(0).unwrap();
    let first = slot.derived(|frame| frame.payload.len()).unwrap();
    let second = slot.derived(|_| -> usize { panic!("computed twice") }).unwrap();
    assert!(Arc::ptr_eq(&first, &second));
    assert!(slot.derived(|_| "another type").is_none());
}

#[test]
fn derived_values_are_kept_for_the_last_two_groups() {
    let mut writer = broadcast().add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let mut derived = Vec::new();
    for seq in 0..4 {
        write_group(&mut writer, seq, 2);
        let group = writer.track().newest().unwrap();
        derived.push(Arc::downgrade(&group.slot(1).unwrap().derived(|frame| frame.dts).unwrap()));
    }
    let kept: Vec<_> = derived.iter().map(|value| value.strong_count() > 0).collect();
    assert_eq!(kept, [false, false, true, true]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_on_other_threads_lose_nothing_and_wake_for_every_frame() {
    const GROUPS: u64 = 50;
    let broadcast = Broadcast::new(
        StreamName::parse("x").unwrap(),
        BusLimits { window: Duration::from_secs(3_600), ..BusLimits::default() },
    );
    let mut writer = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let readers: Vec<_> = (0..8)
        .map(|_| {
            let mut cursor = writer.track().read(Start::Oldest);
            tokio::spawn(async move {
                let (mut groups, mut frames) = (0u64, 0u64);
                loop {
                    match cursor.next().await {
                        Item::Group { .. } => groups += 1,
                        Item::Frame(frame) => {
                            assert_eq!(
                                frame.frame().unwrap().payload.len(),
                                frame.index as usize % 7
                            );
                            frames += 1;
                        }
                        Item::GroupEnd(_) => {}
                        Item::End => return (groups, frames),
                    }
                }
            })
        })
        .collect();
    for seq in 0..GROUPS {
        writer.begin_group(header(seq)).unwrap();
        for index in 0..100 {
            writer.append(frame(seq, index, index as usize % 7)).unwrap();
            if index % 10 == 0 {
                tokio::task::yield_now().await;
            }
        }
    }
    writer.finish();
    for reader in readers {
        assert_eq!(reader.await.unwrap(), (GROUPS, GROUPS * 100));
    }
}

#[test]
fn a_dormant_broadcast_keeps_what_follows_its_newest_keyframe_until_it_is_used() {
    let broadcast = broadcast();
    let mut writer = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
    let track = writer.track();
    let mut write = |seq, independent| {
        writer.begin_group(GroupHeader { independent, ..header(seq) }).unwrap();
        (0..2).for_each(|index| writer.append(frame(seq, index, 10)).unwrap());
        track.window().iter().map(|group| group.seq().0).collect::<Vec<_>>()
    };
    let _packager = track.read(Start::Oldest).passive();
    assert!(!broadcast.take_use());
    broadcast.set_dormant(true);
    assert_eq!([write(0, true), write(1, false), write(2, true)], [&[0][..], &[0, 1], &[2]]);
    assert_eq!(
        track.summaries().iter().map(|it| (it.frames, it.bytes)).collect::<Vec<_>>(),
        [(2, 20); 3]
    );

    let viewer = track.read(Start::Newest);
    assert!(write(3, true) == [2, 3] && broadcast.take_use());
    drop(viewer);
    broadcast.note_use();
    assert!(!broadcast.is_dormant() && broadcast.take_use() && !broadcast.take_use());
    assert_eq!(write(4, true), [2, 3, 4]);
}

#[test]
fn a_broadcast_that_was_asleep_has_true_measures_and_goes_on_at_a_keyframe() {
    let broadcast = broadcast();
    let mut writers =
        [(TrackName::video(), MediaKind::Video), (TrackName::audio(), MediaKind::Audio)]
            .map(|(name, kind)| broadcast.add_track(name, kind).unwrap());
    let codec = Codec::Vp8(Vp8Config { resolution: Resolution { width: 16, height: 16 } });
    let config = Arc::new(TrackConfig { codec, ..TrackConfig::clone(&header(0).config) });
    let mut write = |seq, independent| {
        let video = GroupHeader { independent, config: Arc::clone(&config), ..header(seq) };
        for (writer, header) in writers.iter_mut().zip([video, header(seq)]) {
            writer.begin_group(header).unwrap();
            (0..2).for_each(|index| writer.append(frame(seq, index, 10)).unwrap());
        }
    };
    broadcast.set_asleep(true);
    broadcast.set_dormant(true);
    write(1, true);
    let tracks = broadcast.tracks();
    let group = tracks[0].newest().unwrap();
    assert_eq!([0, 1].map(|index| group.frame(index).unwrap().payload.len()), [10, 0]);
    assert_eq!((group.bytes(), group.end().micros()), (20, 2_000_000));

    broadcast.note_use();
    let starts = [Start::Newest, Start::Oldest, Start::Next, Start::At(GroupSeq(1), 1)];
    let mut cursors: Vec<_> =
        tracks.iter().flat_map(|track| starts.map(|start| track.read(start))).collect();
    write(2, false);
    assert!(!tracks.iter().any(Track::is_ready));
    assert!(cursors.iter_mut().all(|cursor| cursor.try_next().is_none()));
    write(3, true);
    for mut cursor in cursors {
        let Some(Item::Group { group, skipped: 0 }) = cursor.try_next() else { panic!("no group") };
        assert_eq!((group.seq().0, group.frame(1).unwrap().payload.len()), (3, 10));
    }
}
