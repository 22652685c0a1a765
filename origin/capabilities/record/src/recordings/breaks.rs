//! Decides what is recorded of a stream's fallback. Every origin follows all streams, since a show may
//! go on at another than the one that had its break.

use std::collections::BTreeMap;
use std::time::Duration;

use headwater_cluster::view::View;
use headwater_live::fallback::FallbackSession;
use headwater_media::{GroupSeq, SessionId, StreamName, WallTime};
use tokio::sync::watch;

use crate::config::{RecordedFallback, Recording};

/// What becomes of a segment.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verdict {
    Record,
    /// Until it is known whether the publisher returns.
    Hold,
    Skip,
}

/// The fallback that runs now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Break {
    first: GroupSeq,
    verdict: Verdict,
    /// When the show came to count as over. Before any show, that is the earliest time.
    over_since: Option<WallTime>,
}

/// Which of a stream's segments are recorded. The default records all.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct Gate {
    /// Earlier segments are of a fallback that is not recorded.
    first: GroupSeq,
    running: Option<Break>,
}

impl Gate {
    pub(crate) fn verdict(self, segment: GroupSeq) -> Verdict {
        match self.running {
            _ if segment < self.first => Verdict::Skip,
            Some(running) if segment >= running.first => running.verdict,
            _ => Verdict::Record,
        }
    }

    /// Since when there is no show: a recording from before that ends, and none begins by itself.
    pub(super) fn over_since(self) -> Option<WallTime> {
        self.running?.over_since
    }

    /// The gate once `session` feeds the stream, from the segment `first` on.
    pub(crate) fn after(
        self,
        (session, first): (SessionId, GroupSeq),
        keys: &Recording,
        now: WallTime,
    ) -> Self {
        let fallback = FallbackSession::of(session);
        let Some(fallback) = fallback.filter(|_| keys.fallback != RecordedFallback::Always) else {
            let was_skipped = self.running.is_some_and(|it| it.verdict == Verdict::Skip);
            return Self { first: if was_skipped { first } else { self.first }, running: None };
        };
        let show_end =
            fallback.publisher_left.map_or(WallTime(0), |left| later(left, keys.longest_break));
        let over_since = (now >= show_end).then_some(show_end);
        let is_held = over_since.is_none() && keys.fallback == RecordedFallback::Between;
        let verdict = if is_held { Verdict::Hold } else { Verdict::Skip };
        let first = self.running.map_or(first, |running| running.first);
        Self { running: Some(Break { first, verdict, over_since }), ..self }
    }
}

fn later(time: WallTime, by: Duration) -> WallTime {
    time.plus_micros(i64::try_from(by.as_micros()).unwrap_or(i64::MAX))
}

/// The gates of the streams that are recorded here, or have had a fallback. One closes with its stream.
#[derive(Default)]
pub(super) struct Gates(BTreeMap<StreamName, watch::Sender<Gate>>);

impl Gates {
    pub(super) fn follow(&mut self, view: &View, keys: &Recording, now: WallTime) {
        self.0.retain(|stream, _| view.stream(stream).is_some_and(|it| it.owner().is_some()));
        for (stream, record) in view.owned_streams() {
            if FallbackSession::of(record.session).is_some() && !self.0.contains_key(stream) {
                self.0.insert(stream.clone(), watch::Sender::default());
            }
            let Some(sender) = self.0.get(stream) else { continue };
            sender.send_if_modified(|gate| {
                let next = gate.after((record.session, record.grant.first_group), keys, now);
                std::mem::replace(gate, next) != next
            });
        }
    }

    pub(super) fn of(&self, stream: &StreamName) -> Gate {
        self.0.get(stream).map(|gate| *gate.borrow()).unwrap_or_default()
    }

    pub(super) fn watch(&mut self, stream: &StreamName) -> watch::Receiver<Gate> {
        self.0.entry(stream.clone()).or_default().subscribe()
    }
}

#[cfg(test)]
mod tests {
    use super::Verdict::{Hold, Record, Skip};
    use super::*;

    const LEFT: WallTime = WallTime(1_800_000_000_000_000);

    /// Each feed has ten segments, and is seen this many seconds after the publisher has left.
    fn gate(fallback: RecordedFallback, feeds: &[(SessionId, i64)]) -> Gate {
        let keys =
            Recording { fallback, longest_break: Duration::from_secs(600), ..Recording::default() };
        let firsts = (0..).step_by(10).map(GroupSeq);
        feeds.iter().zip(firsts).fold(Gate::default(), |gate, ((session, seconds), first)| {
            gate.after((*session, first), &keys, LEFT.plus_micros(seconds * 1_000_000))
        })
    }

    fn verdicts<const N: usize>(gate: Gate) -> [Verdict; N] {
        std::array::from_fn(|feed| gate.verdict(GroupSeq(feed as u64 * 10 + 9)))
    }

    fn publisher() -> SessionId {
        SessionId::from_random([1; 16])
    }

    fn fallback(publisher_left: Option<WallTime>) -> SessionId {
        FallbackSession { publisher_left }.id(0)
    }

    #[test]
    fn a_break_waits_for_the_publishers_return_also_across_a_failover() {
        let feeds = [
            (publisher(), 0),
            (fallback(Some(LEFT)), 1),
            (fallback(Some(LEFT)), 30),
            (publisher(), 60),
        ];
        let during = gate(RecordedFallback::Between, &feeds[..3]);
        assert_eq!((verdicts(during), during.over_since()), ([Record, Hold, Hold], None));
        assert_eq!(verdicts(gate(RecordedFallback::Between, &feeds)), [Record; 4]);
    }

    #[test]
    fn the_fallback_before_a_show_is_left_out() {
        let feeds = [(fallback(None), 0), (publisher(), 0)];
        assert!(gate(RecordedFallback::Between, &feeds[..1]).over_since().is_some());
        let during = gate(RecordedFallback::Between, &feeds);
        assert_eq!((verdicts(during), during.over_since()), ([Skip, Record], None));
    }

    #[test]
    fn a_break_that_is_too_long_ends_the_show() {
        let feeds = [(publisher(), 0), (fallback(Some(LEFT)), 600), (publisher(), 700)];
        let over = gate(RecordedFallback::Between, &feeds[..2]);
        assert_eq!(verdicts(over), [Record, Skip]);
        assert_eq!(over.over_since(), Some(LEFT.plus_micros(600_000_000)));
        assert_eq!(verdicts(gate(RecordedFallback::Between, &feeds)), [Skip, Skip, Record]);
    }

    #[test]
    fn an_operator_can_have_all_of_it_or_none() {
        let feeds = [(fallback(None), 0), (publisher(), 0), (fallback(Some(LEFT)), 1)];
        assert_eq!(gate(RecordedFallback::Always, &feeds), Gate::default());
        let never = gate(RecordedFallback::Never, &feeds);
        assert_eq!((verdicts(never), never.over_since()), ([Skip, Record, Skip], None));
    }
}
