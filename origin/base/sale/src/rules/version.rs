//! The versions of a sale's rules, and how a sale moves from one to the next.

use serde::{Deserialize, Serialize};

use super::{Accepted, Command, Journal, Sale, SaleLot};
use crate::Refusal;

/// Old logs are replayed, so what a version writes for a command never changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Rules {
    /// A maximum is rounded when it is left, and a retraction brings back the one that it replaced.
    #[default]
    First,
    /// A bidder has one maximum for a lot, which is kept as it was given.
    Second,
}

impl Rules {
    pub(super) const NEWEST: Self = Self::Second;

    pub(super) fn number(self) -> u32 {
        match self {
            Self::First => 1,
            Self::Second => 2,
        }
    }

    /// As entries have it. Those of the first rules do not name them.
    pub(super) fn in_entry(self) -> Option<u32> {
        (self != Self::First).then(|| self.number())
    }
}

impl Sale {
    /// The version of the rules by which it runs, from 1.
    pub fn rules(&self) -> u32 {
        self.rules.number()
    }

    /// The rules never change under the bidders of an open lot.
    pub(super) fn may_adopt_newest_rules(&self, journal: &Journal) -> bool {
        self.rules != Rules::NEWEST
            && journal.has_newest_rules
            && journal.is_clerks()
            && !self.lots.values().any(SaleLot::is_open)
    }

    /// Moves to the newest rules, unless they refuse the command.
    pub(super) fn adopt_and_decide(
        &mut self,
        command: &Command,
        journal: &mut Journal,
    ) -> Result<Accepted, Refusal> {
        self.all_or_nothing(journal, |sale, journal| {
            sale.rules = Rules::NEWEST;
            sale.lots.values_mut().for_each(|lot| lot.bidding.forget_replaced_maximums());
            let names_the_rules = matches!(command, Command::Terms(_) | Command::Next(_));
            if !names_the_rules {
                sale.revision = journal.rules(sale.rules);
            }
            match command {
                Command::AdoptRules => Ok(Accepted { seq: journal.seq, amount: None }),
                command => sale.decide(command, journal),
            }
        })
    }
}
