//! Old names of public items.

use std::time::{Duration, Instant};

use crate::campaign::{Campaign, LastVote};
use crate::claim::Claiming;

pub(crate) mod claim {
    #[deprecated(note = "use `ClaimRequest`")]
    pub use crate::claim::ClaimRequest as Wish;
    #[deprecated(note = "use `QUERY_TIMEOUT`")]
    pub use crate::claim::QUERY_TIMEOUT as ASK_MAX;
}

pub(crate) mod identity {
    #[deprecated(note = "use `Credentials`")]
    pub use crate::identity::Credentials as Given;
}

pub(crate) mod membership {
    #[deprecated(note = "use `MembershipState`")]
    pub use crate::membership::MembershipState as Situation;
}

impl Campaign {
    /// See [`Self::observe`].
    #[deprecated(note = "use `observe`")]
    pub fn look(&mut self, vote: LastVote, now: Instant) {
        self.observe(vote, now);
    }
}

impl Claiming {
    /// See [`Self::with_timeout`].
    #[must_use]
    #[deprecated(note = "use `with_timeout`")]
    pub fn patience(self, timeout: Duration) -> Self {
        self.with_timeout(timeout)
    }
}
