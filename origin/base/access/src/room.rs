//! What a client may do in a stream's room, besides listening.

use serde::{Deserialize, Serialize};

use serde_json::Value;

use crate::question::{AccessRequest, Grant, Nearness};
use crate::refusal::{Reason, Refusal};

/// The right to run a sale, in a `room` claim.
#[doc(hidden)]
pub const CLERK: &str = "clerk";
/// The highest limit: JavaScript's numbers hold it exactly.
const BID_LIMIT_MAX: f64 = 9_007_199_254_740_991.0;
const NAME_CHARS_MAX: usize = 200;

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
        Self::NAMES.into_iter().chain([CLERK]).any(has).then_some(rights)
    }
}

/// What a token says about its holder's part in a sale.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[doc(hidden)]
#[non_exhaustive]
pub struct SaleRights {
    pub clerk: bool,
    /// Shown in place of the subject.
    pub paddle: Option<String>,
    pub name: Option<String>,
    /// In minor units.
    pub bid_limit: Option<u64>,
    /// The token's `iat`.
    pub issued: Option<u64>,
}

impl SaleRights {
    /// From the members of a token or of the webhook's answer; `None` if they say nothing. A paddle or
    /// a limit that cannot be read is never taken for none.
    pub(crate) fn read(
        clerk: bool,
        [paddle, name, bid_limit]: [Option<&Value>; 3],
    ) -> Result<Option<Box<Self>>, &'static str> {
        let read_paddle = |paddle: &Value| match paddle {
            Value::String(text) if !text.trim().is_empty() => Ok(text.trim().to_owned()),
            Value::Number(number) if number.is_u64() => Ok(number.to_string()),
            _ => Err("`paddle` must be a text or a whole number"),
        };
        let read_limit = |limit: &Value| {
            let is_amount =
                |limit: &f64| (0.0..=BID_LIMIT_MAX).contains(limit) && limit.fract() == 0.0;
            let limit = limit.as_f64().filter(is_amount).map(|limit| limit as u64);
            limit.ok_or("`bid_limit` must be a whole number of minor units, without quotes")
        };
        let rights = Self {
            clerk,
            paddle: paddle.map(read_paddle).transpose()?,
            // Other systems' tokens have a `name` too.
            name: name
                .and_then(Value::as_str)
                .map(|name| name.chars().take(NAME_CHARS_MAX).collect()),
            bid_limit: bid_limit.map(read_limit).transpose()?,
            issued: None,
        };
        Ok((rights != Self::default()).then(|| Box::new(rights)))
    }
}

impl crate::Access {
    /// Like [`Self::room_rights`], for a sale.
    #[doc(hidden)]
    #[must_use]
    pub fn sale_rights(&self, request: &AccessRequest, grant: &Grant) -> SaleRights {
        let mut rights = grant.sale.as_deref().cloned().unwrap_or_default();
        let is_ambient = request.cross_site && request.credentials.token.is_none();
        rights.clerk = (rights.clerk || grant.admin) && !(is_ambient && self.is_protected());
        rights
    }

    /// Decides a request that another node passes on, by its credentials alone. `None` if they are
    /// refused, or anybody would get the grant.
    ///
    /// # Errors
    /// They cannot be checked now.
    #[doc(hidden)]
    pub async fn confirm(&self, request: &AccessRequest) -> Result<Option<Grant>, Refusal> {
        if request.credentials.is_empty() {
            return Ok(None);
        }
        match self
            .authorize(&AccessRequest { nearness: Nearness::Proxied, ..request.clone() })
            .await
        {
            Ok(grant) => Ok(Some(grant).filter(|grant| !grant.public)),
            Err(refusal) => match refusal.reason {
                Reason::Unavailable | Reason::WebhookFailed | Reason::Limit => Err(refusal),
                _ => Ok(None),
            },
        }
    }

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
