//! Checks every version of a media playlist against RFC 8216bis and against earlier versions.
//!
//! Delta updates and late responses may be older than a version already seen. So order is checked
//! only for newer versions, and by each viewer for its own responses.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use super::playlist::{Playlist, Reload, Segment};

/// Rounding error of a duration: a microsecond, and conversion to floating point and back.
const ROUNDING: Duration = Duration::from_micros(10);
/// Allowed difference between `EXTINF` and the sum of the parts: some servers round to
/// milliseconds.
const SUM_ROUNDING: Duration = Duration::from_millis(5);
/// Minimum duration of a part in percent of `PART-TARGET`, except for a segment's last part
/// (§4.4.4.9).
const PART_PERCENT_MIN: u32 = 85;
/// In a stream's first segments a server cannot know when the next keyframe comes, so its hints
/// may be wrong (§4.4.5.3).
const UNSETTLED_SEGMENTS: usize = 2;

/// Occurrences of one kind of fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Fault {
    /// Number of occurrences.
    pub count: u64,
    /// The first occurrence.
    pub example: String,
}

/// Faults by kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Faults(pub BTreeMap<&'static str, Fault>);

impl Faults {
    /// Counts a fault.
    pub fn note(&mut self, kind: &'static str, example: impl FnOnce() -> String) {
        let fault = self.0.entry(kind).or_default();
        if fault.count == 0 {
            fault.example = example();
        }
        fault.count += 1;
    }

    /// Adds other faults.
    pub fn merge(&mut self, others: &Self) {
        for (kind, other) in &others.0 {
            let fault = self.0.entry(kind).or_default();
            if fault.count == 0 {
                fault.example.clone_from(&other.example);
            }
            fault.count += other.count;
        }
    }
}

/// What earlier versions said of a part: its URI and duration.
pub type Known<'a> = (&'a str, Duration);

/// Checks the versions of one media playlist.
#[derive(Debug, Default)]
pub struct Check {
    /// The faults found.
    pub faults: Faults,
    /// The newest version so far.
    newest: Option<Newest>,
}

#[derive(Debug)]
struct Newest {
    media_sequence: u64,
    target_duration: Duration,
    reload: Option<Reload>,
    /// The hinted part: its position and URI.
    hint: Option<(Reload, String)>,
    /// The last complete segment.
    complete: Option<u64>,
}

impl Check {
    /// Checks a version. `known` returns what earlier versions said of a part, by segment and part
    /// number.
    pub fn version<'a>(
        &mut self,
        playlist: &Playlist,
        known: impl Fn(u64, u32) -> Option<Known<'a>>,
    ) {
        for segment in &playlist.segments {
            self.parts(playlist, segment, &known);
        }
        let reload = playlist.next_reload();
        let newer = self.newest.as_ref().is_none_or(|newest| newest.reload < reload);
        if !newer {
            return;
        }
        if let Some(newest) = self.newest.take() {
            self.order(&newest, playlist);
            self.hint(&newest, playlist);
        } else {
            self.header(playlist);
        }
        let complete = playlist.segments.iter().filter(|s| s.uri.is_some()).map(|s| s.msn).max();
        self.newest = Some(Newest {
            media_sequence: playlist.media_sequence,
            target_duration: playlist.target_duration,
            reload,
            hint: reload.zip(playlist.hint.clone()),
            complete,
        });
    }

    fn header(&mut self, playlist: &Playlist) {
        let least = playlist.part_target.map(|target| target.saturating_mul(2));
        match (playlist.part_hold_back, least) {
            (Some(hold_back), Some(least)) if hold_back < least => {
                self.faults.note("PART-HOLD-BACK below two parts", || format!("{hold_back:?}"));
            }
            (None, Some(_)) => {
                self.faults.note("parts without PART-HOLD-BACK", String::new);
            }
            _ => {}
        }
    }

    fn order(&mut self, newest: &Newest, playlist: &Playlist) {
        if playlist.media_sequence < newest.media_sequence {
            self.faults.note("media sequence went back", || {
                format!("{} to {}", newest.media_sequence, playlist.media_sequence)
            });
        }
        if playlist.target_duration != newest.target_duration {
            self.faults.note("target duration changed", || {
                format!("{:?} to {:?}", newest.target_duration, playlist.target_duration)
            });
        }
        let complete = newest.complete;
        let since = playlist.segments.iter().filter(|segment| Some(segment.msn) > complete);
        for segment in since {
            self.segment(playlist, segment);
        }
    }

    /// Checks a segment that has become complete.
    fn segment(&mut self, playlist: &Playlist, segment: &Segment) {
        let Some(duration) = segment.duration else { return };
        let rounded = Duration::from_secs((duration + Duration::from_millis(500)).as_secs());
        if rounded > playlist.target_duration {
            self.faults.note("segment longer than the target duration", || {
                format!("segment {}: {duration:?}", segment.msn)
            });
        }
        let parts: Duration = segment.parts.iter().map(|part| part.duration).sum();
        if !segment.parts.is_empty() && parts.abs_diff(duration) > SUM_ROUNDING {
            self.faults.note("EXTINF is not the sum of the parts", || {
                format!("segment {}: {duration:?}, parts {parts:?}", segment.msn)
            });
        }
    }

    fn hint(&mut self, newest: &Newest, playlist: &Playlist) {
        let Some((reload, uri)) = &newest.hint else { return };
        if playlist.next_reload() <= Some(*reload) {
            return;
        }
        let mut settled = playlist.segments.iter().skip(UNSETTLED_SEGMENTS);
        let Some(segment) = settled.find(|segment| segment.msn == reload.msn) else { return };
        let listed = || playlist.segments.iter().flat_map(|segment| &segment.parts);
        if !segment.parts.is_empty() && !listed().any(|part| part.uri == *uri) {
            self.faults.note("a hinted part never came", || uri.clone());
        }
    }

    /// Checks new parts, and that known ones are unchanged.
    fn parts<'a>(
        &mut self,
        playlist: &Playlist,
        segment: &Segment,
        known: &impl Fn(u64, u32) -> Option<Known<'a>>,
    ) {
        let target = playlist.part_target.unwrap_or(Duration::MAX);
        let least = playlist.part_target.unwrap_or_default() * PART_PERCENT_MIN / 100;
        let mut before = None;
        for (part, index) in segment.parts.iter().zip(0_u32..) {
            let name = || format!("part {} of segment {}", index, segment.msn);
            match known(segment.msn, index) {
                Some((uri, duration)) => {
                    if uri != part.uri || duration != part.duration {
                        self.faults.note("a part changed", name);
                    }
                }
                None => {
                    if part.duration > target.saturating_add(ROUNDING) {
                        self.faults.note("part longer than PART-TARGET", name);
                    }
                    if before.is_some_and(|before| before + ROUNDING < least) {
                        self.faults.note("short part inside a segment", name);
                    }
                }
            }
            before = Some(part.duration);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::playlist::tests::example;
    use super::*;

    fn kinds(texts: &[String]) -> Vec<&'static str> {
        let mut check = Check::default();
        for text in texts {
            check.version(&Playlist::parse(text).unwrap(), |_, _| None);
        }
        check.faults.0.into_keys().collect()
    }

    #[test]
    fn versions_that_only_add_parts_have_no_fault() {
        let text = |open| example(open);
        assert_eq!(kinds(&[text(0), text(1), text(2), text(1), text(3)]), [""; 0]);
    }

    #[test]
    fn a_decreasing_sequence_and_a_changed_target_duration_are_faults() {
        let back = example(2).replace("MEDIA-SEQUENCE:7", "MEDIA-SEQUENCE:8");
        let changed = example(3)
            .replace("TARGETDURATION:1", "TARGETDURATION:2")
            .replace("#EXTINF", "#EXT-X-DISCONTINUITY\n#EXTINF");
        // One more segment at the front, so that the end is still newer.
        let extra = changed.replace("#EXT-X-MAP", "#EXTINF:0.4,\n6.m4s\n#EXT-X-MAP");
        assert_eq!(kinds(&[back, extra]), ["media sequence went back", "target duration changed"]);
    }

    #[test]
    fn a_hinted_part_that_never_appears_is_a_fault() {
        let other = example(1).replace("URI=\"9.0.m4s\"", "URI=\"nine.m4s\"");
        let both = [example(0), other];
        assert_eq!(kinds(&both), ["a hinted part never came"]);
        let young = both.map(|text| {
            let (head, _) = text.split_once("#EXT-X-PROGRAM-DATE-TIME").unwrap();
            let (_, rest) = text.split_once("\n7.m4s\n").unwrap();
            head.replace("MEDIA-SEQUENCE:7", "MEDIA-SEQUENCE:8") + rest
        });
        assert_eq!(kinds(&young), [""; 0], "except in a stream's second segment");
    }

    #[test]
    fn durations_outside_the_limits_are_faults() {
        let long = example(1).replace("0.200000,URI=\"9.0", "0.200100,URI=\"9.0");
        assert_eq!(kinds(&[long]), ["part longer than PART-TARGET"]);
        let short = example(2).replace("0.200000,URI=\"9.0", "0.100000,URI=\"9.0");
        assert_eq!(kinds(&[short]), ["short part inside a segment"]);
        let near = example(1).replace("HOLD-BACK=0.6", "HOLD-BACK=0.3");
        assert_eq!(kinds(&[near]), ["PART-HOLD-BACK below two parts"]);
        let sum = format!("{}#EXTINF:1.7,\n9.m4s\n", example(2));
        assert_eq!(
            kinds(&[example(2), sum]),
            [
                "EXTINF is not the sum of the parts",
                "a hinted part never came",
                "segment longer than the target duration"
            ]
        );
    }

    #[test]
    fn a_changed_part_is_a_fault() {
        let mut check = Check::default();
        let playlist = Playlist::parse(&example(1)).unwrap();
        check.version(&playlist, |msn, _| {
            (msn == 9).then_some(("other.m4s", Duration::from_millis(200)))
        });
        assert_eq!(check.faults.0.len(), 1);
    }
}
