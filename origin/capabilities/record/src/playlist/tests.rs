use std::time::Duration;

use headwater_media::WallTime;

use super::*;
use crate::index::{Entries, Format, RecordingId, Segment};

const LEAD_MICROS: i64 = 80_000;

fn recording() -> RecordingId {
    RecordingId::at(WallTime(0))
}

fn dvr() -> Selection {
    Selection::Dvr(recording(), Duration::from_secs(3_600))
}

/// A segment of one second.
fn entry(format: Format, seq: u64) -> Entry {
    let date = seq as i64 * 1_000_000;
    let lead = if format.track == TrackKind::Video { LEAD_MICROS } else { 0 };
    let segment = Segment {
        seq,
        discontinuity: 0,
        date,
        start: date,
        lead,
        duration: 1_000_000,
        bytes: 1,
        independent: true,
    };
    Entry { recording: recording(), format: format.into(), segment }
}

/// The segments with these numbers. The audio's codec has no silence, unless `change` gives it one.
fn changed(
    selection: Selection,
    video: &[u64],
    audio: &[u64],
    change: impl Fn(&mut Vec<Entry>),
) -> Timeline {
    let surround = Format { shape: (48_000, 6), ..Format::example(Track::AUDIO) };
    let video = video.iter().map(|seq| entry(Format::example(Track::VIDEO), *seq));
    let mut entries = video.chain(audio.iter().map(|seq| entry(surround.clone(), *seq))).collect();
    change(&mut entries);
    Timeline::new(&[Entries::new(entries)], selection, selection.dates(WallTime(0)))
}

fn timeline(selection: Selection, video: &[u64], audio: &[u64]) -> Timeline {
    changed(selection, video, audio, |_| {})
}

fn whole() -> Selection {
    Selection::Recording(recording())
}

/// A playlist's segments, without their recording, and its discontinuities.
fn listed(timeline: &Timeline, track: &str, is_complete: bool) -> Vec<String> {
    let playlist = timeline.playlist_of(Track::parse(track).unwrap(), is_complete).unwrap();
    assert!(playlist.len() as u64 <= timeline.playlist_bytes_max());
    let lines =
        playlist.lines().filter(|line| !line.starts_with('#') || line.ends_with("DISCONTINUITY"));
    lines.map(|line| line.rsplit('/').next().unwrap().into()).collect()
}

#[test]
fn a_track_is_missing_only_once_it_is_overdue() {
    let numbers: Vec<_> = (0..10).collect();
    let counts = |video, audio, track| {
        let listed = listed(&timeline(whole(), &numbers[..video], &numbers[..audio]), track, false);
        (
            listed.len(),
            listed.iter().filter(|uri| uri.contains("gap") || uri.contains("still")).count(),
        )
    };
    assert_eq!([counts(5, 4, "audio"), counts(10, 4, "audio")], [(4, 0), (10, 6)]);
    assert_eq!([counts(4, 6, "video"), counts(4, 10, "video")], [(4, 0), (10, 6)]);
}

#[test]
fn a_still_stands_in_for_paused_video_from_its_last_frame_to_its_next_keyframe() {
    let paused = changed(whole(), &[0, 1, 3, 4], &[0, 1, 2, 3, 4], |entries| {
        entries[1].segment.duration = 900_000;
        entries[2].segment.independent = false;
    });
    assert_eq!(listed(&paused, "audio", true), ["0.m4s", "1.m4s", "2.m4s", "3.m4s", "4.m4s"]);
    let stills = ["2.m4s?still=1&at=180000&ticks=90000", "3.m4s?still=1&at=270000&ticks=90000"];
    assert_eq!(listed(&paused, "video", true), ["0.m4s", "1.m4s", stills[0], stills[1], "4.m4s"]);
}

#[test]
fn audio_before_the_first_video_gets_its_still_unless_it_is_one_stray_segment() {
    let late = timeline(whole(), &[2], &[0, 1, 2, 3]);
    let stills = ["0.m4s?still=2&at=0&ticks=90000", "1.m4s?still=2&at=90000&ticks=90000"];
    assert_eq!(listed(&late, "video", true), [stills[0], stills[1], "2.m4s"]);
    assert_eq!(
        listed(&timeline(whole(), &[1, 2], &[0, 1, 2, 3]), "audio", true),
        ["1.m4s", "2.m4s"]
    );
}

#[test]
fn a_segment_that_two_recordings_share_is_listed_once_also_beside_stray_audio() {
    let clip = Selection::Clip(WallTime(0), WallTime(4_000_000));
    let shared = changed(clip, &[0, 1], &[0, 1, 2], |entries| {
        let recording = RecordingId::at(WallTime(1_990_000));
        for track in [Track::VIDEO, Track::AUDIO] {
            let later = |seq| Entry { recording, ..entry(Format::example(track), seq) };
            entries.extend([1, 2, 3].map(later));
        }
    });
    let numbers: Vec<_> = shared.entries(Track::VIDEO).map(|it| it.segment.seq).collect();
    assert_eq!(numbers, [0, 1, 2, 3]);
}

#[test]
fn encrypted_video_that_pauses_has_gaps() {
    let encrypted = changed(whole(), &[0, 3], &[0, 1, 2, 3], |entries| {
        entries
            .iter_mut()
            .for_each(|entry| Arc::make_mut(&mut entry.format).keys = "#EXT-X-KEY:A\n".into());
    });
    assert_eq!(listed(&encrypted, "video", true), ["0.m4s", "gap.m4s", "gap.m4s", "3.m4s"]);
}

#[test]
fn every_audio_track_is_offered_with_its_language_and_is_silent_where_it_is_missing() {
    let spoken = |name, language: &str| Format {
        language: Some(language.into()),
        ..Format::example(Track::parse(name).unwrap())
    };
    let timeline = changed(whole(), &[0, 1, 2], &[0, 1, 2], |entries| {
        entries.extend([0, 2].map(|seq| entry(spoken("audio-2", "de"), seq)));
        entries.push(entry(spoken("audio-3", "\"\n#EXT"), 0));
    });
    let text = multivariant(&Survey::of(&timeline), |track| format!("{track}.m3u8")).unwrap();
    let media: Vec<_> = text.lines().filter_map(|line| Some(line.split_once("NAME=")?.1)).collect();
    assert_eq!(
        media,
        [
            r#""audio",DEFAULT=YES,AUTOSELECT=YES,URI="audio.m3u8""#,
            r#""audio-2",LANGUAGE="de",DEFAULT=NO,AUTOSELECT=YES,URI="audio-2.m3u8""#,
            r#""audio-3",DEFAULT=NO,AUTOSELECT=YES,URI="audio-3.m3u8""#
        ]
    );
    assert!(text.contains(r#"CODECS="avc1.42c00b,mp4a.40.2",AUDIO="audio""#), "{text}");
    let silence = "1.m4s?silence=mp4a.40.2-2&at=48000&ticks=48000";
    assert_eq!(listed(&timeline, "audio-2", true), ["0.m4s", silence, "2.m4s"]);
}

/// The start that the media playlists name, which is the same in both.
fn start(timeline: &Timeline, is_complete: bool) -> Option<String> {
    let [video, audio] = [TrackKind::Video, TrackKind::Audio].map(|track| {
        let playlist = timeline.playlist(track, is_complete).unwrap();
        let named = |line: &str| Some(line.strip_prefix("#EXT-X-START:TIME-OFFSET=")?.into());
        playlist.lines().find_map(named)
    });
    assert_eq!(video, audio);
    video
}

#[test]
fn a_recording_starts_where_its_first_frame_is_shown() {
    let whole = timeline(whole(), &[0, 1], &[0, 1]);
    assert_eq!(start(&whole, true).unwrap(), "0.082000");
    assert_eq!(start(&whole, false).unwrap(), "0.082000");
}

#[test]
fn dvr_starts_after_a_gap_until_players_would_by_themselves() {
    let start_of = |numbers: &[u64]| start(&timeline(dvr(), numbers, numbers), false);
    assert_eq!(start_of(&[0, 1]), None);
    assert_eq!(start_of(&[0, 1, 9]).unwrap(), "-0.800000");
    assert_eq!(start_of(&[0, 2, 3, 9, 10, 11, 12]).unwrap(), "-3.800000");
    assert_eq!(start_of(&[0, 1, 9, 10, 11, 12, 13]), None);
}

#[test]
fn dvr_starts_after_a_gap_in_its_audio() {
    let late = timeline(dvr(), &[0, 1, 2, 3, 4], &[0, 1, 3, 4]);
    assert_eq!(start(&late, false).unwrap(), "-1.800000");
}

#[test]
fn dvr_that_has_ended_starts_at_its_beginning() {
    assert_eq!(start(&timeline(dvr(), &[0, 9], &[0, 9]), true), None);
}
