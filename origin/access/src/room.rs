//! What a client may do in a stream's room, besides listening.

use serde::{Deserialize, Serialize};

use crate::question::{AccessRequest, Grant};

/// A token's `room` claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RoomRights {
    /// Chat, ask, upvote, react and vote.
    pub chat: bool,
    /// Bid, upvote, react and vote.
    pub bid: bool,
    /// Delete messages, ban subjects and set slow mode.
    pub moderate: bool,
}

impl RoomRights {
    /// The names in a `room` claim.
    pub const NAMES: [&str; 4] = ["read", "chat", "bid", "moderate"];

    /// Chat and bids.
    pub const PARTICIPANT: Self = Self { chat: true, bid: true, moderate: false };

    /// `None` if `names` has no right at all. Each includes `read`.
    pub(crate) fn named(names: &[String]) -> Option<Self> {
        let has = |name: &str| names.iter().any(|it| it == name);
        let rights = Self { chat: has("chat"), bid: has("bid"), moderate: has("moderate") };
        Self::NAMES.into_iter().any(has).then_some(rights)
    }
}

impl crate::Access {
    /// Whether the request would be granted without credentials.
    #[doc(hidden)]
    #[must_use]
    pub fn needs_no_credentials(&self, request: &AccessRequest) -> bool {
        matches!(self.without_credentials(&self.policy.load(), request), Ok(Some(_)))
    }

    /// The rights that come with the grant for a request by [`Protocol::Room`](crate::Protocol::Room).
    #[must_use]
    pub fn room_rights(&self, request: &AccessRequest, grant: &Grant) -> RoomRights {
        if !self.is_protected() {
            return RoomRights { moderate: grant.admin, ..RoomRights::PARTICIPANT };
        }
        // Browsers add a remembered password to any site's requests.
        if request.cross_site && request.credentials.token.is_none() {
            return RoomRights::default();
        }
        RoomRights { moderate: grant.room.moderate || grant.admin, ..grant.room }
    }
}
