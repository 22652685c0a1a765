use headwater_media::ad_break::Ad;
use headwater_media::scte35::{self, CueKind};

use super::*;
use crate::packager::playlist::{Siblings, render_with_keys};
use crate::packager::protection::Keys;
use crate::packager::tests::rig::Rig;

/// Segments of two seconds, of which the first has the date `start_ms`.
fn segments(count: i64, start_ms: i64) -> Snapshot {
    let mut rig = Rig::audio();
    for number in 0..count {
        rig.wall = WallTime((start_ms + number * 2_000) * 1_000);
        rig.group_of_seconds(2);
        rig.end_group();
    }
    rig.now()
}

fn planned(event: u32, start_ms: i64, seconds: i64) -> AdBreak {
    let mut one = AdBreak::default();
    (one.event, one.start, one.planned) = (event, start_ms * 1_000, Some(seconds * 1_000_000));
    one
}

fn playlist(
    snapshot: &Snapshot,
    skip: Option<usize>,
    breaks: &[AdBreak],
    video: Option<&Snapshot>,
) -> String {
    let siblings = Siblings { ad_breaks: breaks.to_vec().into(), ..Siblings::default() };
    render_with_keys(snapshot, skip, (&siblings, video), &Keys::default(), None).unwrap()
}

/// Segments by number, date ranges as `(EVENT` and `EVENT)`, and the other marks by name.
fn outline(playlist: &str) -> String {
    let short = |line: &str| {
        let event = line.split("splice-").nth(1).and_then(|id| id.split('-').next());
        Some(match event {
            Some(event) if line.contains("SCTE35-OUT") => format!("({event}"),
            Some(event) => format!("{event})"),
            None if line.contains("interstitial") => "ads".into(),
            None if line.starts_with('#') => {
                line.strip_prefix("#EXT-X-CUE-")?.split(':').next()?.replace("OUT-", "")
            }
            None => line.replace(".m4s", ""),
        })
    };
    playlist.lines().filter_map(short).collect::<Vec<_>>().join(" ")
}

#[test]
fn tags_stand_by_their_segments_and_only_the_outermost_break_has_cue_tags() {
    let breaks =
        [planned(8, 2_000, 2), planned(7, 2_000, 4), planned(9, 6_000, 2), planned(6, 8_500, 1)];
    let text = playlist(&segments(6, 0), None, &breaks, None);
    assert_eq!(outline(&text), "0 (7 OUT (8 1 8) CONT 2 7) IN (9 OUT 3 9) IN 4 (6 6) 5");
    assert!(text.contains("#EXT-X-CUE-OUT:DURATION=4.000000\n"), "{text}");
    assert!(text.contains("CONT:ElapsedTime=2.000000,Duration=4.000000\n"), "{text}");
}

#[test]
fn a_break_that_returns_by_itself_has_a_closing_tag_that_a_late_cue_does_not_change() {
    let (snapshot, mut breaks) = (segments(4, 0), [planned(7, 2_000, 2)]);
    let text = playlist(&snapshot, None, &breaks, None);
    assert!(text.contains(",DURATION=2.000000,SCTE35-IN=0xFC"), "{text}");
    let [cue] = &scte35::parse(&breaks[0].marked_cue_in()).unwrap()[..] else { panic!() };
    assert_eq!((cue.event, cue.kind), (7, CueKind::In));
    (breaks[0].duration, breaks[0].has_returned) = (Some(4_000_000), true);
    assert_eq!(playlist(&snapshot, None, &breaks, None), text);
}

#[test]
fn a_delta_update_keeps_all_date_ranges_and_announces_an_interstitial_ahead() {
    let mut breaks =
        [planned(5, 0, 2), planned(6, 2_000, 4), planned(7, 8_000, 6), planned(8, 60_000, 2)];
    breaks[3].ads = vec![Ad::default()];
    (breaks[3].ads[0].duration_ms, breaks[3].ads[0].hls) = (2_000, Some("https://a.test/".into()));
    let outline = |skip| outline(&playlist(&segments(12, 0), skip, &breaks, None));
    assert_eq!(outline(None), "ads (6 CONT 2 6) IN 3 (7 OUT 4 CONT 5 CONT 6 7) IN 7 8 9 10 11");
    assert_eq!(outline(Some(4)), "ads (6 6) (7 CONT 6 7) IN 7 8 9 10 11");
}

#[test]
fn all_renditions_mark_the_same_segment() {
    let (video, audio) = (segments(4, 0), segments(4, 90));
    for start_ms in (2_000..2_500).step_by(50) {
        let outline = |own| outline(&playlist(own, None, &[planned(7, start_ms, 2)], Some(&video)));
        assert_eq!(outline(&audio), outline(&video), "{start_ms}");
    }
}
