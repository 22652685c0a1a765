//! Which limit a [`Refusal::Full`](super::Refusal::Full) means. A receipt does not store that.

use headwater_sale::Command;

use super::Action;

/// Named as in the manual's table of limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Limit {
    #[error("the limit of rooms is reached: delete the rooms of ended events")]
    Rooms,
    #[error("the limit of plain lots in a room is reached: close some, or use another room")]
    PlainLots,
    #[error("the limit of bans in a room is reached: lift some")]
    Bans,
    #[error("the limit of open, counted polls in a room is reached: close some")]
    Polls,
    #[error("the limit of voters in a poll is reached")]
    Voters,
    #[error("the limit of registered bidders in a sale is reached")]
    Bidders,
    #[error("the limit of pairs of a bidder and a lot in a sale is reached")]
    Pairs,
}

impl Limit {
    /// The one that `action` can reach in a room that exists.
    pub(crate) fn of(action: &Action) -> Self {
        match action {
            Action::Bid { .. } => Self::Pairs,
            Action::Vote { .. } => Self::Voters,
            Action::PutLot { .. } => Self::PlainLots,
            Action::PutPoll { .. } | Action::PutCountedPoll { .. } => Self::Polls,
            Action::Ban { .. } => Self::Bans,
            Action::Sale(action) => action.command().map_or(Self::Rooms, Self::of_command),
            _ => Self::Rooms,
        }
    }

    fn of_command(command: &Command) -> Self {
        match command {
            Command::Bid(_) | Command::Replace { .. } | Command::LeaveAll(_) => Self::Pairs,
            Command::Register { .. } | Command::Enter { .. } | Command::EnterAll(_) => {
                Self::Bidders
            }
            _ => Self::Rooms,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rules::{Choice, SaleAction, SaleRequest};

    #[test]
    fn each_kind_of_action_has_its_limit() {
        let in_sale = |command| SaleAction::action(None, SaleRequest::Command(command));
        for (action, limit) in [
            (Action::SlowMode { interval_ms: 1 }, Limit::Rooms),
            (Action::Vote { poll: "next".into(), choice: Choice::Index(0) }, Limit::Voters),
            (Action::Bid { lot: "1".into(), amount: 1, shown: None }, Limit::Pairs),
            (in_sale(Command::LeaveAll(Vec::new())), Limit::Pairs),
            (in_sale(Command::EnterAll(Vec::new())), Limit::Bidders),
        ] {
            assert_eq!(Limit::of(&action), limit, "{action:?}");
        }
    }
}
