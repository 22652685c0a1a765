//! Decides which voter starts an election after the leader has failed, and when.
//!
//! With Raft's random timeouts two candidates can collide: the loser has a later vote on its disk
//! and unseats the winner. So live voters campaign in order of their ids, for one [`TURN`] each,
//! and none starts while another candidacy is younger than that. Raft's own timeouts remain the
//! fallback if clocks differ by more than a turn, or if no live voter has the newest log.

use std::time::{Duration, Instant};

use crate::id::NodeId;

/// Time for one voter's election among nearby nodes, with a sync on each side (2 to 10 ms, or 50 ms
/// on a busy disk).
pub const TURN: Duration = Duration::from_millis(150);

/// Round trips count in whole steps, so that voters who measure about the same have the same turns.
const ROUND_TRIP_STEP_MS: u128 = 50;

/// The latest vote that a node knows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct LastVote {
    /// The term.
    pub term: u64,
    /// The candidate, or the leader.
    pub node: NodeId,
    /// Whether a majority granted the vote.
    pub leads: bool,
}

/// A node's view of the elections.
#[derive(Debug, Default)]
pub struct Campaign {
    /// The newest vote, and when it was first seen.
    last: Option<(LastVote, Instant)>,
    /// What a turn takes beyond [`TURN`].
    travel: Duration,
}

impl Campaign {
    /// Records the latest vote. Call it on every tick, also on the leader.
    pub fn observe(&mut self, vote: LastVote, now: Instant) {
        if self.last.is_none_or(|(last, _)| last != vote) {
            self.last = Some((vote, now));
        }
    }

    /// Lengthens the turns by a `round_trip` each for pre-vote and vote.
    #[doc(hidden)]
    pub fn allow_for(&mut self, round_trip: Duration) {
        let steps = (round_trip.as_millis() + ROUND_TRIP_STEP_MS / 2) / ROUND_TRIP_STEP_MS;
        let millis = u64::try_from(2 * steps * ROUND_TRIP_STEP_MS).unwrap_or(u64::MAX);
        self.travel = Duration::from_millis(millis);
    }

    /// Whether `me` should campaign now. `free_from` is when the failed leader's lease ends, or
    /// `None` while the leader is responsive. `alive` lists the live voters in order, including
    /// `me`.
    #[must_use]
    pub fn is_due(
        &self,
        me: NodeId,
        free_from: Option<Instant>,
        alive: &[NodeId],
        now: Instant,
    ) -> bool {
        let Some((vote, seen)) = self.last else { return false };
        let turn = TURN + self.travel;
        // A candidate's turn starts when its candidacy is first seen.
        let from = if vote.leads { free_from } else { Some(seen + turn) };
        let Some(waited) = from.and_then(|from| now.checked_duration_since(from)) else {
            return false;
        };
        let turns = usize::try_from(waited.as_millis() / turn.as_millis()).unwrap_or(0);
        turns.checked_rem(alive.len()).and_then(|turn| alive.get(turn)) == Some(&me)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALIVE: [NodeId; 3] = [NodeId(2), NodeId(3), NodeId(5)];

    fn ms(n: u64) -> Duration {
        Duration::from_millis(n)
    }

    fn vote(term: u64, node: u64, leads: bool) -> LastVote {
        LastVote { term, node: NodeId(node), leads }
    }

    /// The voters whose turn it is, if all see the same state.
    fn due_voters(campaign: &Campaign, free_from: Option<Instant>, now: Instant) -> Vec<NodeId> {
        let due = |me: &&NodeId| campaign.is_due(**me, free_from, &ALIVE, now);
        ALIVE.iter().filter(due).copied().collect()
    }

    #[allow(clippy::disallowed_methods, reason = "tests need a start time")]
    fn led_by_one() -> (Campaign, Instant) {
        let (mut campaign, now) = (Campaign::default(), Instant::now());
        campaign.observe(vote(7, 1, true), now);
        (campaign, now)
    }

    #[test]
    fn no_voter_campaigns_while_the_leader_is_alive_or_has_its_lease() {
        let (campaign, t) = led_by_one();
        assert_eq!(due_voters(&campaign, None, t + ms(10_000)), []);
        assert_eq!(due_voters(&campaign, Some(t + ms(400)), t + ms(399)), []);
        assert_eq!(due_voters(&Campaign::default(), Some(t), t + ms(400)), [], "nothing is known");
    }

    #[test]
    fn live_voters_campaign_in_turn() {
        let (campaign, t) = led_by_one();
        for (turn, who) in [(0, 2), (1, 3), (2, 5), (3, 2), (4, 3)] {
            for at in [t + TURN * turn, t + TURN * (turn + 1) - ms(1)] {
                assert_eq!(due_voters(&campaign, Some(t), at), [NodeId(who)], "turn {turn}");
            }
        }
    }

    #[test]
    fn a_turn_has_time_for_two_round_trips() {
        for (round_trip, turn) in [(1, 150), (24, 150), (80, 350), (110, 350), (160, 450)] {
            let (mut campaign, t) = led_by_one();
            campaign.allow_for(ms(round_trip));
            assert_eq!(due_voters(&campaign, Some(t), t + ms(turn - 1)), [NodeId(2)]);
            assert_eq!(due_voters(&campaign, Some(t), t + ms(turn)), [NodeId(3)]);
        }
    }

    #[test]
    fn a_candidate_gets_a_full_turn_before_the_next_campaigns() {
        let (mut campaign, t) = led_by_one();
        // The first voter's vote arrives just as the second voter's turn begins.
        let seen = t + TURN - ms(1);
        campaign.observe(vote(8, 2, false), seen);
        campaign.observe(vote(8, 2, false), seen + ms(50));
        for late in [0, 1, 149] {
            assert_eq!(due_voters(&campaign, Some(t), seen + ms(late)), []);
        }
        assert_eq!(due_voters(&campaign, Some(t), seen + TURN), [NodeId(2)]);
        campaign.observe(vote(8, 2, true), seen + TURN);
        assert_eq!(due_voters(&campaign, None, seen + TURN), [], "it leads");
    }
}
