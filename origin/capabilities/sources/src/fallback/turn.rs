//! Decides whether a stream is due a fallback, and when it is this origin's turn to start it.

use std::time::Duration;

use headwater_live::fallback::FallbackSession;
use headwater_media::WallTime;

use super::config::Stay;

/// One publisher's claim follows another's end this closely when it replaces that.
const SETTLE: Duration = Duration::from_millis(150);
/// What each origin has before the next one tries too. Two claims at once do no harm.
const TURN: Duration = Duration::from_millis(200);
/// Time for a backup encoder's next keyframe.
const BACKUP_WAIT: Duration = Duration::from_secs(3);

/// What a stream's `[[fallback]]` says.
#[derive(Clone, Copy)]
pub(super) struct Terms {
    pub(super) stay: Stay,
    /// The stream has the fallback before its first publisher.
    pub(super) is_standing: bool,
}

impl Terms {
    /// Whether a fallback may run at `now`.
    pub(super) fn allow(self, session: FallbackSession, now: WallTime) -> bool {
        match (session.publisher_left, self.stay) {
            (None, _) => self.is_standing,
            (Some(_), Stay::Always) => true,
            (Some(left), Stay::For(duration)) => elapsed(left, now) < duration,
        }
    }
}

fn elapsed(since: WallTime, now: WallTime) -> Duration {
    Duration::from_micros(now.micros_since(since).max(0).unsigned_abs())
}

/// Who had a stream that nothing feeds now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Predecessor {
    /// The stream is not live.
    Nobody,
    Publisher,
    Fallback(FallbackSession),
}

/// This origin's claim to a stream, best first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Place {
    /// It had the stream.
    Owner,
    /// With its rank among the other origins. One that has the last frames continues without a break.
    Other { rank: u32, has_frames: bool },
}

/// A stream that nothing feeds.
#[derive(Clone, Copy)]
pub(super) struct Vacancy {
    pub(super) predecessor: Predecessor,
    /// When this origin noticed it.
    pub(super) since: WallTime,
    pub(super) place: Place,
    /// Its last owner can start the fallback itself.
    pub(super) is_owner_up: bool,
    /// A backup encoder sends, and takes over at its next keyframe.
    pub(super) has_backup: bool,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Turn {
    Never,
    Later,
    Now(FallbackSession),
}

impl Vacancy {
    pub(super) fn turn(self, terms: Terms, now: WallTime) -> Turn {
        let session = match self.predecessor {
            Predecessor::Nobody => FallbackSession { publisher_left: None },
            Predecessor::Publisher => FallbackSession { publisher_left: Some(self.since) },
            Predecessor::Fallback(session) => session,
        };
        if !terms.allow(session, now) {
            return Turn::Never;
        }
        if elapsed(self.since, now) < self.wait() { Turn::Later } else { Turn::Now(session) }
    }

    fn wait(self) -> Duration {
        let turns = match self.place {
            Place::Owner => 0,
            Place::Other { rank, has_frames } => {
                let after_owner = if self.is_owner_up { 3 } else { 0 };
                let after_holders = if has_frames { 0 } else { 2 };
                after_owner + after_holders + rank
            }
        };
        let for_backup = if self.has_backup { BACKUP_WAIT } else { Duration::ZERO };
        SETTLE + for_backup + TURN * turns
    }
}

/// What becomes of a fallback that runs on this origin.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Course {
    Continue,
    /// The stream waits, for its publisher or for another origin.
    Release,
    /// The stream ends.
    End,
}

/// `terms` are `None` once the stream has no fallback. `must_move`: this origin drains, and another is up.
pub(super) fn course(
    (session, terms): (FallbackSession, Option<Terms>),
    must_move: bool,
    reconnect_window: Duration,
    now: WallTime,
) -> Course {
    if terms.is_some_and(|terms| terms.allow(session, now)) {
        return if must_move { Course::Release } else { Course::Continue };
    }
    let may_reconnect = |left| elapsed(left, now) < reconnect_window;
    if session.publisher_left.is_some_and(may_reconnect) { Course::Release } else { Course::End }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEFT: WallTime = WallTime(1_800_000_000_000_000);
    const AFTER_SHOW: FallbackSession = FallbackSession { publisher_left: Some(LEFT) };
    const BEFORE_SHOW: FallbackSession = FallbackSession { publisher_left: None };
    const MINUTE: Terms = Terms { stay: Stay::For(Duration::from_secs(60)), is_standing: false };
    const ALWAYS: Terms = Terms { stay: Stay::Always, is_standing: false };
    const STANDING: Terms = Terms { stay: Stay::Always, is_standing: true };
    const VACANCY: Vacancy = Vacancy {
        predecessor: Predecessor::Publisher,
        since: LEFT,
        place: Place::Owner,
        is_owner_up: true,
        has_backup: false,
    };

    fn after(millis: i64) -> WallTime {
        LEFT.plus_micros(millis * 1_000)
    }

    /// Milliseconds until the fallback starts.
    fn start(vacancy: Vacancy) -> i64 {
        (0..).find(|millis| vacancy.turn(MINUTE, after(*millis)) != Turn::Later).unwrap()
    }

    #[test]
    fn the_owner_goes_first_and_then_the_origins_that_have_the_last_frames() {
        let other = |rank, has_frames, is_owner_up| {
            start(Vacancy { place: Place::Other { rank, has_frames }, is_owner_up, ..VACANCY })
        };
        let after_owner = [start(VACANCY), other(0, true, true), other(1, true, true)];
        let after_death = [other(0, true, false), other(1, true, false), other(0, false, false)];
        for starts in [after_owner, after_death] {
            assert!(starts.is_sorted_by(|one, next| one < next), "{starts:?}");
            assert!(starts[2] < 1_000, "{starts:?}");
        }
        assert_eq!(VACANCY.turn(MINUTE, after(1_000)), Turn::Now(AFTER_SHOW));
    }

    #[test]
    fn a_backup_encoder_has_time_for_a_keyframe_but_cannot_keep_the_stream_dark() {
        assert!((2_000..4_000).contains(&start(Vacancy { has_backup: true, ..VACANCY })));
    }

    #[test]
    fn only_a_stream_that_is_named_in_full_has_a_fallback_before_its_publisher() {
        let vacancy = Vacancy { predecessor: Predecessor::Nobody, ..VACANCY };
        let turns = [MINUTE, ALWAYS, STANDING].map(|terms| vacancy.turn(terms, after(1_000)));
        assert_eq!(turns, [Turn::Never, Turn::Never, Turn::Now(BEFORE_SHOW)]);
    }

    #[test]
    fn a_failover_does_not_lengthen_the_duration() {
        let predecessor = Predecessor::Fallback(AFTER_SHOW);
        let vacancy = Vacancy { predecessor, since: after(58_000), ..VACANCY };
        assert_eq!(vacancy.turn(MINUTE, after(59_000)), Turn::Now(AFTER_SHOW));
        assert_eq!(vacancy.turn(MINUTE, after(60_000)), Turn::Never);
    }

    #[test]
    fn a_fallback_ends_with_its_duration_or_section_and_moves_at_a_drain() {
        let window = Duration::from_secs(10);
        for (session, terms, must_move, millis, wanted) in [
            (AFTER_SHOW, Some(MINUTE), false, 59_999, Course::Continue),
            (AFTER_SHOW, Some(MINUTE), false, 60_000, Course::End),
            (AFTER_SHOW, Some(ALWAYS), false, 1 << 40, Course::Continue),
            (AFTER_SHOW, Some(MINUTE), true, 30_000, Course::Release),
            (AFTER_SHOW, None, false, 30_000, Course::End),
            (AFTER_SHOW, None, false, 9_000, Course::Release),
            (BEFORE_SHOW, Some(STANDING), false, 0, Course::Continue),
            (BEFORE_SHOW, Some(MINUTE), false, 0, Course::End),
        ] {
            let found = course((session, terms), must_move, window, after(millis));
            assert_eq!(found, wanted, "{session:?} after {millis} ms");
        }
    }
}
