//! What cues do to a stream's list of ad breaks.

use headwater_media::scte35::{Cue, CueKind, start_type};
use headwater_media::{AdBreak, WallTime};

/// Breaks are kept this long after their end, for playlists that still reach back to them.
pub(crate) const KEPT_MICROS: i64 = 180_000_000;
/// Per stream; those that are over, or have no end, give way.
const BREAKS_MAX: usize = 16;
/// Encoders repeat a cue. One with the same id that starts this near a known break is such a repeat.
const REPEAT_MICROS: i64 = 1_000_000;
/// Playlists may end a break this long before its announced end, counting the time to store a cue.
const RETURN_MARGIN_MICROS: i64 = 500_000;

/// What a cue has done.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// It has added this break, which may be filled with ads.
    Began(AdBreak),
    /// It has added a break that overlaps another, as the ads within a placement opportunity do.
    Overlaps,
    /// It has ended or withdrawn one.
    Changed,
    /// It is a repeat, fits no break, or is one too many.
    Ignored,
}

/// Applies a cue that takes effect at `date`.
pub(crate) fn apply(
    breaks: &mut Vec<AdBreak>,
    cue: &Cue,
    date: WallTime,
    now: WallTime,
) -> Outcome {
    expire(breaks, now);
    let is_own = |ad_break: &AdBreak| ad_break.event == cue.event;
    match cue.kind {
        CueKind::Out(planned) => {
            if breaks.iter().any(|ad_break| {
                is_own(ad_break)
                    && (ad_break.contains(date) || (ad_break.start - date.0).abs() < REPEAT_MICROS)
            }) {
                return Outcome::Ignored;
            }
            let mut new = AdBreak::default();
            (new.event, new.start, new.planned, new.cue_out) =
                (cue.event, date.0, planned, cue.section.to_vec());
            // A break whose end is unknown must not keep ads out of the next.
            let has_end = |ad_break: &AdBreak| ad_break.planned.or(ad_break.duration).is_some();
            let overlaps = breaks.iter().any(|ad_break| {
                let ads: u64 = ad_break.ads.iter().map(|ad| ad.duration_ms).sum();
                let is_running = ad_break.contains(date)
                    && (has_end(ad_break)
                        || date.0 - ad_break.start < (ads as i64 * 1_000).max(REPEAT_MICROS));
                is_running || has_end(&new) && new.contains(WallTime(ad_break.start))
            });
            if breaks.len() >= BREAKS_MAX {
                let Some(at) =
                    breaks.iter().position(|ad_break| ad_break.end() <= now || !has_end(ad_break))
                else {
                    return Outcome::Ignored;
                };
                breaks.remove(at);
            }
            breaks.insert(
                breaks.partition_point(|ad_break| ad_break.start <= new.start),
                new.clone(),
            );
            if overlaps { Outcome::Overlaps } else { Outcome::Began(new) }
        }
        CueKind::In => {
            let Some(at) = ended_by(breaks, cue, date) else { return Outcome::Ignored };
            let open = &mut breaks[at];
            open.has_returned = now.0 + RETURN_MARGIN_MICROS >= open.end().0;
            (open.duration, open.cue_in) = (Some(date.0 - open.start), cue.section.to_vec());
            Outcome::Changed
        }
        CueKind::Cancel => {
            match breaks
                .extract_if(.., |ad_break| is_own(ad_break) && ad_break.start > date.0)
                .count()
            {
                0 => Outcome::Ignored,
                _ => Outcome::Changed,
            }
        }
    }
}

/// The break that an end is for: the one with its id, or else the newest of its type, since some encoders give
/// an end an id of its own. `None` for a repeat. A section's other ends are no repeats.
fn ended_by(breaks: &[AdBreak], cue: &Cue, date: WallTime) -> Option<usize> {
    let is_open = |one: &AdBreak| one.duration.is_none() && one.start < date.0;
    let is_done =
        |one: &AdBreak| one.cue_in == cue.section && (one.end().0 - date.0).abs() < REPEAT_MICROS;
    let is_own = |one: &AdBreak| one.event == cue.event && (is_open(one) || is_done(one));
    let (has_own, ended_type) = (breaks.iter().any(is_own), start_type(&cue.section, cue.event));
    let is_meant = |one: &AdBreak| {
        let types = ended_type.zip(start_type(&one.cue_out, one.event));
        let fits = types.is_none_or(|(ended, begun)| ended == begun);
        if has_own { is_own(one) } else { fits && date.0 <= one.end().0 + REPEAT_MICROS }
    };
    if breaks.iter().any(|one| is_done(one) && is_meant(one)) {
        return None;
    }
    breaks.iter().rposition(|one| is_open(one) && is_meant(one))
}

pub(crate) fn expire(breaks: &mut Vec<AdBreak>, now: WallTime) {
    breaks.retain(|ad_break| now.micros_since(ad_break.end()) < KEPT_MICROS);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(breaks: &mut Vec<AdBreak>, second: i64, event: u32, kind: CueKind) -> &'static str {
        let date = WallTime(second * 1_000_000);
        match apply(breaks, &Cue::immediate(event, kind), date, date) {
            Outcome::Began(_) => "began",
            Outcome::Overlaps => "overlaps",
            Outcome::Changed => "changed",
            Outcome::Ignored => "ignored",
        }
    }

    const HALF_MINUTE: CueKind = CueKind::Out(Some(30_000_000));

    #[test]
    fn repeats_overlaps_and_early_returns() {
        let breaks = &mut Vec::new();
        assert_eq!(at(breaks, 100, 1, HALF_MINUTE), "began");
        assert_eq!(at(breaks, 102, 1, HALF_MINUTE), "ignored");
        assert_eq!(at(breaks, 105, 2, HALF_MINUTE), "overlaps");
        assert_eq!(at(breaks, 110, 1, CueKind::In), "changed");
        assert_eq!(at(breaks, 110, 1, CueKind::In), "ignored");
        assert_eq!(at(breaks, 112, 9, CueKind::In), "changed");
        assert_eq!(
            breaks.iter().map(|ad_break| ad_break.duration).collect::<Vec<_>>(),
            [Some(10_000_000), Some(7_000_000)]
        );
        assert_eq!(at(breaks, 115, 1, HALF_MINUTE), "began", "an encoder may reuse its id");
        assert_eq!(at(breaks, 114, 1, CueKind::Cancel), "changed");
        assert_eq!(breaks.len(), 2);
    }

    /// Applies a `time_signal` with these event ids and segmentation types.
    fn signal(breaks: &mut Vec<AdBreak>, second: i64, events: &[(u8, u8)]) -> Vec<Outcome> {
        let length = 17 * events.len() as u8;
        let mut section =
            vec![0xfc, 0x30, 18 + length, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xf0, 1, 6, 0x7f, 0, length];
        for (event, kind) in events {
            section.extend(b"\x02\x0fCUEI");
            section.extend([0, 0, 0, *event, 0x7f, 0xbf, 0, 0, *kind, 0, 0]);
        }
        section.extend(crc::Crc::<u32>::new(&crc::CRC_32_MPEG_2).checksum(&section).to_be_bytes());
        let (cues, date) =
            (headwater_media::scte35::parse(&section).unwrap(), WallTime(second * 1_000_000));
        cues.iter().map(|cue| apply(breaks, cue, date, date)).collect()
    }

    #[test]
    fn every_end_in_a_section_counts_once_also_with_an_id_of_its_own() {
        for ends in [[(2, 0x31), (1, 0x35)], [(8, 0x35), (9, 0x31)]] {
            let breaks = &mut Vec::new();
            signal(breaks, 90, &[(5, 0x22)]);
            signal(breaks, 100, &[(1, 0x34)]);
            assert_eq!(signal(breaks, 102, &[(7, 0x31)]), [Outcome::Ignored], "no ad has begun");
            signal(breaks, 104, &[(2, 0x30)]);
            assert_eq!(signal(breaks, 110, &ends), [Outcome::Changed, Outcome::Changed]);
            assert_eq!(signal(breaks, 110, &ends), [Outcome::Ignored, Outcome::Ignored]);
            let durations: Vec<_> = breaks.iter().map(|one| one.duration).collect();
            assert_eq!(durations, [None, Some(10_000_000), Some(6_000_000)]);
        }
    }

    #[test]
    fn a_section_ends_a_break_before_it_begins_the_next_and_its_first_ad() {
        let breaks = &mut Vec::new();
        at(breaks, 100, 1, HALF_MINUTE);
        let outcomes = signal(breaks, 110, &[(3, 0x30), (2, 0x34), (1, 0x35)]);
        assert!(
            matches!(&outcomes[..], [Outcome::Changed, Outcome::Began(next), Outcome::Overlaps] if next.event == 2)
        );
    }

    #[test]
    fn only_an_end_that_comes_in_time_changes_the_mark_in_playlists() {
        for (second, marked) in [(129, 29_000_000), (131, 30_000_000)] {
            let breaks = &mut Vec::new();
            at(breaks, 100, 1, HALF_MINUTE);
            assert_eq!(at(breaks, second, 1, CueKind::In), "changed");
            assert_eq!(breaks[0].marked_duration(), marked);
        }
    }

    #[test]
    fn breaks_that_never_end_block_nothing_and_expire() {
        let breaks = &mut Vec::new();
        for event in 0..100 {
            assert_eq!(at(breaks, 100 + 2 * i64::from(event), event, CueKind::Out(None)), "began");
        }
        assert_eq!(breaks.len(), BREAKS_MAX);
        assert_eq!(at(breaks, 1_000, 0, CueKind::In), "ignored");
        assert!(breaks.is_empty());
    }
}
