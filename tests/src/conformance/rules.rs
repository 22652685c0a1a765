//! The server's rules of the low-latency profile, as functions of playlists.

use std::time::Duration;

use super::playlist::{Playlist, Segment};

/// Every part but a segment's last lasts at least this share of `PART-TARGET` (RFC 8216bis
/// §4.4.4.9).
const PART_FILL_MIN: f64 = 0.85;
/// Tolerance in seconds: playlists round durations to microseconds.
const ROUNDING: f64 = 0.000_01;
/// Maximum difference in seconds between `PROGRAM-DATE-TIME` and the summed durations. Players that
/// position segments by it leave gaps from one millisecond on.
const DATE_TIME_TOLERANCE: f64 = 0.000_1;
/// Maximum slew of `PROGRAM-DATE-TIME` towards the publisher's clock: 0.1 ms per second.
const DATE_TIME_SLEW: f64 = 0.000_1;
/// Allowed size in seconds of an occasional step, the alternative to slewing.
const DATE_TIME_STEPS: std::ops::Range<f64> = 0.05..0.15;

/// Collects rule violations.
#[derive(Debug, Default)]
pub struct Violations(pub Vec<String>);

impl Violations {
    /// Records `what` unless `holds`.
    pub fn unless(&mut self, holds: bool, what: impl FnOnce() -> String) {
        if !holds {
            self.0.push(what());
        }
    }
}

/// Checks one full playlist.
pub fn check_playlist(list: &Playlist, out: &mut Violations) {
    let version = list.details.version;
    out.unless(version >= 9, || format!("version {version} with low-latency tags"));
    out.unless(list.can_block, || "CAN-BLOCK-RELOAD is not YES".into());
    let (target, part_target) = (list.target_duration, list.part_target.unwrap_or_default());
    // In floating point, as players compute it: exactly three parts may not be enough.
    let hold_back = list.part_hold_back.unwrap_or_default().as_secs_f64();
    out.unless(hold_back >= 3.0 * part_target.as_secs_f64(), || {
        format!("PART-HOLD-BACK {hold_back} for parts of {part_target:?}")
    });
    out.unless(!part_target.is_zero() && part_target <= target, || {
        format!("PART-TARGET {part_target:?}")
    });
    if let Some(until) = list.can_skip_until {
        out.unless(until >= 6 * target, || format!("CAN-SKIP-UNTIL {until:?}"));
    }
    out.unless(list.ended || list.hint.is_some(), || "no hint in a live playlist".into());
    out.unless(list.complete().next().is_none_or(|first| first.map.is_some()), || {
        "the first segment has no EXT-X-MAP".into()
    });
    for segment in list.complete() {
        check_complete_segment(list, segment, out);
    }
    for segment in &list.segments {
        parts(list, segment, out);
        out.unless(segment.date_time_micros.is_some(), || {
            format!("segment {} has no PROGRAM-DATE-TIME", segment.msn)
        });
    }
    edge(list, target.as_secs_f64(), out);
    date_times(list, out);
    maps(list, out);
    next_is_hinted(list, out);
}

/// `PART-TARGET` in seconds.
fn part_target(list: &Playlist) -> f64 {
    list.part_target.unwrap_or_default().as_secs_f64()
}

/// The summed duration of a segment's parts, in seconds.
fn parts_length(segment: &Segment) -> f64 {
    segment.parts.iter().map(|part| part.duration).sum::<Duration>().as_secs_f64()
}

fn check_complete_segment(list: &Playlist, segment: &Segment, out: &mut Violations) {
    let (msn, duration) = (segment.msn, length(segment));
    out.unless(duration.round() <= list.target_duration.as_secs_f64(), || {
        format!("segment {msn} of {duration} s is over TARGETDURATION {:?}", list.target_duration)
    });
    if !segment.parts.is_empty() {
        let sum = parts_length(segment);
        out.unless((sum - duration).abs() < ROUNDING * segment.parts.len() as f64, || {
            format!("the parts of segment {msn} last {sum} s, the segment {duration} s")
        });
    }
}

fn parts(list: &Playlist, segment: &Segment, out: &mut Violations) {
    let complete = segment.uri.is_some();
    let (count, target) = (segment.parts.len(), part_target(list));
    out.unless(!segment.gap || count == 0, || format!("gap {} has parts", segment.msn));
    let begins = segment.parts.first().is_none_or(|first| first.independent);
    out.unless(begins || !list.details.independent_segments, || {
        format!("segment {} is not independent, the playlist says that all are", segment.msn)
    });
    for (index, part) in segment.parts.iter().enumerate() {
        let duration = part.duration.as_secs_f64();
        let name = || format!("part {index} of segment {} ({duration} s)", segment.msn);
        out.unless(duration <= target + ROUNDING, || {
            format!("{} is over PART-TARGET {target}", name())
        });
        // The last part may be short. For a segment without `EXTINF`, the hint shows that it has
        // ended.
        let next = format!("{}.0.m4s", segment.msn + 1);
        let over = complete || list.hint.as_ref() == Some(&next);
        let last = over && index + 1 == count;
        out.unless(last || duration >= PART_FILL_MIN * target, || {
            format!("{} is under 85 % of PART-TARGET {target}", name())
        });
        let expected = format!("{}.{index}.m4s", segment.msn);
        out.unless(part.uri == expected, || format!("{} is named {}", name(), part.uri));
    }
}

/// The listed duration of a segment, in seconds.
fn length(segment: &Segment) -> f64 {
    match segment.duration.filter(|_| segment.uri.is_some()) {
        Some(duration) => duration.as_secs_f64(),
        None => parts_length(segment),
    }
}

/// Segments within three target durations of the live edge must list their parts.
fn edge(list: &Playlist, target: f64, out: &mut Violations) {
    let total: f64 = list.segments.iter().map(length).sum();
    let mut from_end = total;
    for segment in &list.segments {
        from_end -= length(segment);
        if from_end < 3.0 * target - ROUNDING && !segment.gap {
            out.unless(!segment.parts.is_empty(), || {
                format!("segment {}, {from_end} s before the end, lists no parts", segment.msn)
            });
        }
    }
}

/// Between discontinuities, `PROGRAM-DATE-TIME` must advance by the segment durations.
fn date_times(list: &Playlist, out: &mut Violations) {
    let mut since: Option<(u64, i64)> = None;
    let mut sum = 0.0;
    for segment in &list.segments {
        let Some(time) = segment.date_time_micros else { return };
        let (first, then) = match since.filter(|_| !list.is_discontinuous(segment)) {
            Some(since) => since,
            None => {
                sum = 0.0;
                *since.insert((segment.msn, time))
            }
        };
        let off = (time - then) as f64 / 1e6 - sum;
        if DATE_TIME_STEPS.contains(&off.abs()) {
            since = Some((segment.msn, time));
            sum = length(segment);
            continue;
        }
        out.unless(off.abs() < DATE_TIME_TOLERANCE + DATE_TIME_SLEW * sum, || {
            format!(
                "PROGRAM-DATE-TIME of segment {} is {:.3} ms off the {sum:.6} s since segment {first}",
                segment.msn,
                off * 1_000.0
            )
        });
        sum += length(segment);
    }
}

/// The init section must not change after a discontinuity's first media. Gaps have none.
fn maps(list: &Playlist, out: &mut Violations) {
    let mut has_media = false;
    let mut before: Option<&Segment> = None;
    for segment in &list.segments {
        let same = before.is_none_or(|before| before.map == segment.map);
        has_media &= !list.is_discontinuous(segment);
        out.unless(same || !has_media, || {
            format!("EXT-X-MAP changes at segment {} without a discontinuity", segment.msn)
        });
        has_media |= !segment.gap;
        before = Some(segment);
    }
    let holds = before.and_then(|last| last.map.as_ref());
    let hinted = list.details.hinted_map.as_ref();
    out.unless(hinted.is_none() || hinted != holds, || {
        format!("the hinted init section {hinted:?} is already in use")
    });
}

/// The hint must name the next part of the open segment, or the first part of the next segment.
fn next_is_hinted(list: &Playlist, out: &mut Violations) {
    let Some(hint) = &list.hint else { return };
    let (msn, part) = list.next_part();
    let allowed = [format!("{msn}.{part}.m4s"), format!("{}.0.m4s", msn + 1)];
    out.unless(allowed.contains(hint), || format!("{hint} is hinted after {:?}", list.last_part()));
    let listed = list.parts().any(|part| part.uri == *hint);
    out.unless(!listed, || format!("{hint} is hinted and listed"));
}

/// Checks a full playlist against a later version.
pub fn check_update(before: &Playlist, after: &Playlist, out: &mut Violations) {
    out.unless(after.media_sequence >= before.media_sequence, || {
        format!(
            "MEDIA-SEQUENCE went back from {} to {}",
            before.media_sequence, after.media_sequence
        )
    });
    // A segment may be removed only if three target durations remain.
    let total: f64 = after.segments.iter().map(length).sum();
    let target = after.target_duration.as_secs_f64();
    out.unless(
        after.media_sequence == before.media_sequence || total >= 3.0 * target - ROUNDING,
        || format!("only {total} s stayed in the list when a segment left it"),
    );
    out.unless(after.last_part() >= before.last_part() || after.ended, || {
        format!("the edge went back from {:?} to {:?}", before.last_part(), after.last_part())
    });
    out.unless(after.target_duration == before.target_duration, || "TARGETDURATION changed".into());
    out.unless((part_target(after) - part_target(before)).abs() < ROUNDING, || {
        "PART-TARGET changed".into()
    });
    let expected = before.discontinuity_sequence_at(after.media_sequence);
    let actual = after.details.discontinuity_sequence;
    out.unless(actual == expected, || {
        format!("DISCONTINUITY-SEQUENCE is {actual}, expected {expected}")
    });
    for old in &before.segments {
        if let Some(new) = after.segments.iter().find(|new| new.msn == old.msn) {
            same_segment(old, new, out);
        }
    }
    let last = before.last_part().map_or(0, |(msn, _)| msn);
    let next = after.segments.iter().find(|segment| segment.msn > last && !segment.gap);
    if let Some((hinted, next)) = before.details.hinted_map.as_ref().zip(next) {
        out.unless(next.map.as_ref() == Some(hinted), || {
            format!("{hinted} was hinted, segment {} has {:?}", next.msn, next.map)
        });
    }
}

/// A segment may get its `EXTINF` only with the next segment's first part, or one part duration
/// after its own last part: players consider it complete and may never request a part that is
/// listed at the same time. `age` is the newest part's age in seconds.
pub fn check_completion(list: &Playlist, age: f64, out: &mut Violations) {
    let last = list.segments.last().filter(|last| last.uri.is_some() && !last.gap && !list.ended);
    let Some(last) = last else { return };
    out.unless(age >= part_target(list), || {
        format!("segment {} is listed as complete only {age:.3} s after its last part", last.msn)
    });
}

/// Checks that two renditions' playlists agree.
pub fn check_renditions(one: &Playlist, other: &Playlist, out: &mut Violations) {
    let control = |list: &Playlist| (list.can_block, list.can_skip_until, list.part_hold_back);
    out.unless(control(one) == control(other), || {
        format!(
            "SERVER-CONTROL differs between renditions: {:?}, {:?}",
            control(one),
            control(other)
        )
    });
    out.unless(one.target_duration == other.target_duration, || {
        format!(
            "TARGETDURATION differs between renditions: {:?}, {:?}",
            one.target_duration, other.target_duration
        )
    });
}

fn same_segment(old: &Segment, new: &Segment, out: &mut Violations) {
    let msn = old.msn;
    if old.uri.is_some() {
        out.unless(new.uri == old.uri && new.duration == old.duration, || {
            format!("segment {msn} changed: {old:?} to {new:?}")
        });
    }
    out.unless(new.date_time_micros == old.date_time_micros, || {
        format!("PROGRAM-DATE-TIME of segment {msn} changed")
    });
    // Parts may only be appended, or removed all at once.
    let grown = new.parts.starts_with(&old.parts);
    out.unless(grown || (new.parts.is_empty() && new.uri.is_some()), || {
        format!("the parts of segment {msn} changed: {:?} to {:?}", old.parts, new.parts)
    });
}

/// Whether the part that `before` hinted is the one listed next. If a group ends earlier than
/// expected, the hinted URI becomes an alias of the next group's first part.
#[must_use]
pub fn hint_was_correct(before: &Playlist, after: &Playlist) -> Option<bool> {
    let hint = before.hint.as_ref()?;
    let known: Vec<_> = before.parts().collect();
    let new = after.parts().find(|part| !known.contains(part))?;
    Some(new.uri == *hint)
}
