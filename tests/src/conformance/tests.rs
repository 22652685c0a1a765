use super::playlist::Playlist;
use super::rules::{
    Violations, check_completion, check_playlist, check_renditions, check_update, hint_was_correct,
};

/// A valid playlist: two complete segments and one part of a third.
const GOOD: &str = "#EXTM3U
#EXT-X-VERSION:9
#EXT-X-TARGETDURATION:1
#EXT-X-SERVER-CONTROL:CAN-BLOCK-RELOAD=YES,CAN-SKIP-UNTIL=6.0,PART-HOLD-BACK=1.5
#EXT-X-PART-INF:PART-TARGET=0.5
#EXT-X-MEDIA-SEQUENCE:0
#EXT-X-DISCONTINUITY-SEQUENCE:0
#EXT-X-INDEPENDENT-SEGMENTS
#EXT-X-MAP:URI=\"init-0.mp4\"
#EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:00.000Z
#EXT-X-PART:DURATION=0.5,URI=\"0.0.m4s\",INDEPENDENT=YES
#EXT-X-PART:DURATION=0.5,URI=\"0.1.m4s\"
#EXTINF:1.0,
0.m4s
#EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:01.000Z
#EXT-X-PART:DURATION=0.5,URI=\"1.0.m4s\",INDEPENDENT=YES
#EXT-X-PART:DURATION=0.4,URI=\"1.1.m4s\"
#EXTINF:0.9,
1.m4s
#EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:01.900Z
#EXT-X-PART:DURATION=0.5,URI=\"2.0.m4s\",INDEPENDENT=YES
#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"2.1.m4s\"
#EXT-X-RENDITION-REPORT:URI=\"../audio/index.m3u8\",LAST-MSN=2,LAST-PART=0
";

fn violations(text: &str) -> Vec<String> {
    let mut out = Violations::default();
    check_playlist(&Playlist::parse(text).unwrap(), &mut out);
    out.0
}

#[test]
fn a_good_playlist_breaks_no_rule() {
    assert_eq!(violations(GOOD), Vec::<String>::new());
    let list = Playlist::parse(GOOD).unwrap();
    assert_eq!(list.next_part(), (2, 1));
    assert!(list.reaches(2, 0) && list.reaches(1, 9) && !list.reaches(2, 1));
}

#[test]
fn every_injected_fault_is_detected() {
    for (good, bad) in [
        ("VERSION:9", "VERSION:6"),
        ("CAN-BLOCK-RELOAD=YES", "CAN-BLOCK-RELOAD=NO"),
        ("PART-HOLD-BACK=1.5", "PART-HOLD-BACK=1.4"),
        ("CAN-SKIP-UNTIL=6.0", "CAN-SKIP-UNTIL=5.0"),
        ("EXTINF:1.0,", "EXTINF:1.6,"),
        ("DURATION=0.5,URI=\"0.1.m4s\"", "DURATION=0.6,URI=\"0.1.m4s\""),
        ("DURATION=0.5,URI=\"1.0.m4s\"", "DURATION=0.4,URI=\"1.0.m4s\""),
        ("DURATION=0.5,URI=\"2.0.m4s\"", "DURATION=0.3,URI=\"2.0.m4s\""),
        ("#EXT-X-MAP:URI=\"init-0.mp4\"\n", ""),
        ("#EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:01.000Z\n", ""),
        ("22:00:01.900Z", "22:00:02.400Z"),
        ("22:00:01.900Z", "22:00:01.9005Z"),
        ("22:00:01.900Z", "22:00:01.8995Z"),
        ("URI=\"1.0.m4s\",INDEPENDENT=YES", "URI=\"1.0.m4s\""),
        ("#EXTINF:0.9,\n", "#EXT-X-GAP\n#EXTINF:0.9,\n"),
        ("0.m4s\n#EXT-X-PROGRAM", "0.m4s\n#EXT-X-MAP:URI=\"init-1.mp4\"\n#EXT-X-PROGRAM"),
        (
            "#EXT-X-PRELOAD-HINT:",
            "#EXT-X-PRELOAD-HINT:TYPE=MAP,URI=\"init-0.mp4\"\n#EXT-X-PRELOAD-HINT:",
        ),
        ("URI=\"2.1.m4s\"", "URI=\"2.2.m4s\""),
        ("URI=\"2.1.m4s\"", "URI=\"2.0.m4s\""),
        ("#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"2.1.m4s\"\n", ""),
        ("MEDIA-SEQUENCE:0", "MEDIA-SEQUENCE:1"),
        (
            "#EXT-X-PART:DURATION=0.5,URI=\"1.0.m4s\",INDEPENDENT=YES\n\
             #EXT-X-PART:DURATION=0.4,URI=\"1.1.m4s\"\n",
            "",
        ),
    ] {
        let faulty = GOOD.replacen(good, bad, 1);
        assert_ne!(faulty, GOOD, "{good}");
        assert!(!violations(&faulty).is_empty(), "changing {good} to {bad} is not detected");
    }
}

#[test]
fn invalid_changes_between_playlists_are_detected() {
    let before = Playlist::parse(GOOD).unwrap();
    let next = "URI=\"2.0.m4s\",INDEPENDENT=YES\n#EXT-X-PART:DURATION=0.5,URI=\"2.1.m4s\"";
    let grown = GOOD
        .replace("URI=\"2.1.m4s\"", "URI=\"2.2.m4s\"")
        .replace("URI=\"2.0.m4s\",INDEPENDENT=YES", next);
    let after = Playlist::parse(&grown).unwrap();
    let found = |before: &Playlist, after: &Playlist| {
        let mut out = Violations::default();
        check_update(before, after, &mut out);
        out.0
    };
    assert_eq!(found(&before, &after), Vec::<String>::new());
    assert_eq!(hint_was_correct(&before, &after), Some(true));
    assert!(!found(&after, &before).is_empty(), "the live edge went back");
    for (good, bad) in [
        ("TARGETDURATION:1", "TARGETDURATION:2"),
        ("PART-TARGET=0.5", "PART-TARGET=0.6"),
        ("DISCONTINUITY-SEQUENCE:0", "DISCONTINUITY-SEQUENCE:1"),
        ("EXTINF:1.0", "EXTINF:1.1"),
        ("22:00:01.000Z", "22:00:01.001Z"),
        ("DURATION=0.5,URI=\"0.1.m4s\"", "DURATION=0.49,URI=\"0.1.m4s\""),
    ] {
        let faulty = Playlist::parse(&grown.replacen(good, bad, 1)).unwrap();
        assert!(!found(&before, &faulty).is_empty(), "changing {good} to {bad} is not detected");
    }
}

#[test]
fn program_date_time_may_step_or_slew_slowly() {
    assert_eq!(violations(&GOOD.replace("22:00:01.900Z", "22:00:01.960Z")), Vec::<String>::new());
    let slewed = GOOD.replace("22:00:01.000Z", "22:00:01.0001Z");
    assert_eq!(
        violations(&slewed.replace("22:00:01.900Z", "22:00:01.90019Z")),
        Vec::<String>::new()
    );
}

#[test]
fn a_resolution_change_needs_a_discontinuity_and_the_hinted_map() {
    let hint = "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"2.1.m4s\"";
    let hinted = GOOD.replace(
        hint,
        "#EXT-X-PRELOAD-HINT:TYPE=MAP,URI=\"init-3.mp4\"\n\
         #EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"3.0.m4s\"",
    );
    assert_eq!(violations(&hinted), Vec::<String>::new());
    let next = "#EXTINF:0.5,\n2.m4s\n#EXT-X-DISCONTINUITY\n#EXT-X-MAP:URI=\"init-3.mp4\"\n\
                #EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:09.000Z\n\
                #EXT-X-PART:DURATION=0.5,URI=\"3.0.m4s\",INDEPENDENT=YES\n\
                #EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"3.1.m4s\"";
    let after = GOOD.replace(hint, next);
    assert_eq!(violations(&after), Vec::<String>::new());
    let found = |after: &str| {
        let mut out = Violations::default();
        let [before, after] = [&hinted, after].map(|text| Playlist::parse(text).unwrap());
        check_update(&before, &after, &mut out);
        out.0.len()
    };
    assert_eq!(found(&after), 0);
    assert_eq!(found(&after.replace("init-3", "init-4")), 1);
}

#[test]
fn a_map_may_follow_a_gap_only_if_that_begins_a_discontinuity() {
    let hint = "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"2.1.m4s\"";
    let next = "#EXTINF:0.5,\n2.m4s\n#EXT-X-DISCONTINUITY\n\
                #EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:02.400Z\n\
                #EXT-X-GAP\n#EXTINF:0.001,\n3.m4s\n#EXT-X-MAP:URI=\"init-4.mp4\"\n\
                #EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:02.401Z\n\
                #EXT-X-PART:DURATION=0.5,URI=\"4.0.m4s\",INDEPENDENT=YES\n\
                #EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"4.1.m4s\"";
    let text = GOOD.replace(hint, next);
    assert_eq!(violations(&text), Vec::<String>::new());
    let fault = "EXT-X-MAP changes at segment 4 without a discontinuity".to_owned();
    for tag in ["#EXT-X-DISCONTINUITY\n", "#EXT-X-GAP\n"] {
        assert!(violations(&text.replace(tag, "")).contains(&fault), "without {tag}");
    }
}

#[test]
fn a_segment_completed_together_with_its_last_part_is_detected() {
    let (open, closed) =
        GOOD.split_at(GOOD.find("#EXT-X-PROGRAM-DATE-TIME:2026-11-22T22:00:01.900Z").unwrap());
    let hint = "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"2.0.m4s\"\n";
    let early = Playlist::parse(&format!("{open}{hint}")).unwrap();
    let found = |list: &Playlist, age| {
        let mut out = Violations::default();
        check_completion(list, age, &mut out);
        out.0.len()
    };
    assert_eq!((found(&early, 0.1), found(&early, 0.5)), (1, 0));
    let with_next = Playlist::parse(&format!("{open}{closed}")).unwrap();
    assert_eq!(found(&with_next, 0.1), 0);
    let without = open.replace("#EXTINF:0.9,\n1.m4s\n", "");
    assert_eq!(
        violations(&format!("{without}{hint}")),
        Vec::<String>::new(),
        "its last part is short"
    );
}

#[test]
fn renditions_with_different_targets_are_detected() {
    let one = Playlist::parse(GOOD).unwrap();
    for (good, bad) in [
        ("PART-HOLD-BACK=1.5", "PART-HOLD-BACK=1.6"),
        ("CAN-SKIP-UNTIL=6.0", "CAN-SKIP-UNTIL=12.0"),
        ("TARGETDURATION:1", "TARGETDURATION:2"),
        ("VERSION:9", "VERSION:9"),
    ] {
        let mut out = Violations::default();
        check_renditions(&one, &Playlist::parse(&GOOD.replace(good, bad)).unwrap(), &mut out);
        assert_eq!(out.0.len(), usize::from(good != bad), "{bad}");
    }
}

#[test]
fn a_delta_update_merges_into_the_full_playlist() {
    let before = Playlist::parse(GOOD).unwrap();
    let start = GOOD.find("#EXT-X-MAP").unwrap();
    let end = GOOD.find("0.m4s\n#EXT-X-PROGRAM").unwrap() + "0.m4s\n".len();
    let mut delta = GOOD.to_owned();
    delta.replace_range(start..end, "#EXT-X-SKIP:SKIPPED-SEGMENTS=1\n");
    let delta = Playlist::parse(&delta).unwrap();
    assert_eq!(delta.merged(&before), Ok(before.clone()));
    assert!(delta.merged(&delta).is_err(), "the skipped segment is not known");
}

#[test]
fn malformed_playlists_are_rejected() {
    for (good, bad) in [
        ("#EXTM3U\n", ""),
        ("#EXTINF:1.0,\n", ""),
        ("#EXTINF:1.0,", "#EXTINF:x,"),
        ("TYPE=PART", "TYPE=SEGMENT"),
        ("PART-TARGET=0.5", "PART-TARGE=0.5"),
        ("#EXT-X-VERSION:9", "#EXT-X-VERSION:9\n#EXT-X-VERSION:9"),
        ("#EXT-X-VERSION:9", "#EXT-X-UNKNOWN:9"),
        ("URI=\"init-0.mp4\"", "URI=\"init-0.mp4"),
        ("URI=\"init-0.mp4\"", "URI=\"init-0.mp4\",URI=\"a\""),
        ("#EXTINF:1.0,", "#EXTINF:1.0"),
        ("#EXTINF:1.0,", "#EXTINF: 1.0,"),
        ("#EXTINF:1.0,", "# comment\n#EXTINF:1.0,"),
        ("TARGETDURATION:1", "TARGETDURATION:1.0"),
        ("CAN-SKIP-UNTIL=6.0", "CAN-SKIP-UNTIL=x"),
        (",PART-HOLD-BACK=1.5", ""),
        (",LAST-MSN=2", ""),
        ("22:00:00.000Z", "22:00:00.000+00:00"),
        ("#EXTINF:0.9,", "#EXT-X-SKIP:SKIPPED-SEGMENTS=1\n#EXTINF:0.9,"),
        ("#EXT-X-RENDITION", "#EXT-X-PRELOAD-HINT:TYPE=PART,URI=\"a\"\n#EXT-X-RENDITION"),
    ] {
        assert!(Playlist::parse(&GOOD.replacen(good, bad, 1)).is_err(), "{bad}");
    }
}
