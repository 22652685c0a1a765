//! What cues do to a stream's list of ad breaks.

use headwater_media::scte35::{Cue, CueKind};
use headwater_media::{AdBreak, WallTime};

/// Breaks are kept this long after their end, for playlists that still reach back to them.
pub(crate) const KEPT_MICROS: i64 = 180_000_000;
/// Per stream; those that are over, or have no end, give way.
const BREAKS_MAX: usize = 16;
/// Encoders repeat a cue. One with the same id that starts this near a known break is such a repeat.
const REPEAT_MICROS: i64 = 1_000_000;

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
            if breaks.iter().any(|ad_break| {
                ad_break.cue_in == cue.section && (ad_break.end().0 - date.0).abs() < REPEAT_MICROS
            }) {
                return Outcome::Ignored;
            }
            // Some encoders give the end an id of its own.
            let is_open =
                |ad_break: &AdBreak| ad_break.duration.is_none() && ad_break.start < date.0;
            let own = breaks.iter().rposition(|ad_break| is_open(ad_break) && is_own(ad_break));
            let found = own.or_else(|| {
                breaks.iter().rposition(|ad_break| {
                    is_open(ad_break) && date.0 <= ad_break.end().0 + REPEAT_MICROS
                })
            });
            let Some(open) = found.and_then(|at| breaks.get_mut(at)) else {
                return Outcome::Ignored;
            };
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
