//! The claims that the API signs. It refuses what a node would later ignore or refuse.

use std::time::Duration;

use headwater_access::{CLERK, RoomRights, StreamGlob, parse_network};
use headwater_config::{Country, Input, Item, Value as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Ten years. A larger number of seconds was probably meant as a date.
const LIFE_MAX: u64 = 3_660 * 86_400;
/// JavaScript represents all whole numbers up to this.
const BID_LIMIT_MAX: u64 = (1 << 53) - 1;

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a text or a list of texts")]
pub(crate) enum Texts {
    One(String),
    Many(Vec<String>),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(untagged, expecting = "expected a text or a whole number")]
enum TextOrNumber {
    Text(String),
    Number(u64),
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub(crate) struct Claims {
    /// How long the token lasts: seconds, or a time with a unit such as "3h". Give this or `exp`.
    #[serde(skip_serializing)]
    expires_in: Option<TextOrNumber>,
    /// When it ends, in Unix seconds.
    exp: Option<u64>,
    /// When it starts, in Unix seconds.
    nbf: Option<u64>,
    /// By default now.
    iat: Option<u64>,
    /// Whose token it is.
    sub: Option<TextOrNumber>,
    /// Its id, by which it is revoked. By default a random one.
    pub(crate) jti: Option<String>,
    /// By default `[auth] issuer`.
    iss: Option<String>,
    /// By default `[auth] audience`.
    aud: Option<Texts>,
    /// Patterns of the streams that it may play.
    pub(crate) play: Option<Texts>,
    /// Patterns of the streams that it may publish.
    pub(crate) publish: Option<Texts>,
    /// Its rights in those streams' rooms: `read`, `chat`, `bid`, `moderate`, `clerk`.
    room: Option<Texts>,
    /// It may read the API and the metrics.
    api: Option<bool>,
    /// It may also change the cluster.
    admin: Option<bool>,
    /// It ends on time over HLS too, and opens no recording.
    preview: Option<bool>,
    /// Sessions at a time in the whole cluster.
    max_sessions: Option<u32>,
    /// Networks in which it works.
    networks: Option<Texts>,
    /// Countries in which it works.
    countries: Option<Texts>,
    /// A bidder's number.
    paddle: Option<TextOrNumber>,
    /// A bidder's name.
    name: Option<String>,
    /// How much a bidder may spend, in minor units.
    bid_limit: Option<u64>,
}

pub(crate) fn texts(claim: &Option<Texts>) -> &[String] {
    match claim {
        None => &[],
        Some(Texts::One(text)) => std::slice::from_ref(text),
        Some(Texts::Many(list)) => list,
    }
}

fn check_each(
    name: &str,
    claim: &Option<Texts>,
    is_valid: fn(&str) -> bool,
    expected: &str,
) -> Result<(), String> {
    let wrong = texts(claim).iter().find(|text| !is_valid(text));
    wrong
        .map_or(Ok(()), |text| Err(format!("{name}: {text:?} is not allowed, expected {expected}")))
}

impl Claims {
    /// Checks them and fills in the defaults. Returns the expiry.
    pub(crate) fn complete(
        &mut self,
        now: u64,
        (issuer, audience): (Option<String>, Option<String>),
    ) -> Result<u64, String> {
        self.check_rights()?;
        let expires = self.expiry(now)?;
        (self.exp, self.iat) = (Some(expires), self.iat.or(Some(now)));
        self.iss = self.iss.take().or(issuer.clone());
        self.aud = self.aud.take().or(audience.clone().map(Texts::One));
        if issuer.is_some() && issuer != self.iss
            || audience.is_some_and(|own| !texts(&self.aud).contains(&own))
        {
            return Err("`iss` and `aud` must be those of [auth]: leave them out".into());
        }
        if let Some(TextOrNumber::Number(number)) = self.sub {
            self.sub = Some(TextOrNumber::Text(number.to_string()));
        }
        Ok(expires)
    }

    fn expiry(&self, now: u64) -> Result<u64, String> {
        let life = match (&self.expires_in, self.exp) {
            (Some(TextOrNumber::Number(seconds)), None) => Some(*seconds),
            (Some(TextOrNumber::Text(text)), None) => {
                text.parse().ok().or_else(|| Some(Duration::read(Input::Text(text))?.as_secs()))
            }
            (None, Some(end)) => end.checked_sub(now),
            _ => return Err("give either `expires_in`, such as 3600 or \"3h\", or `exp`".into()),
        };
        let life = life.filter(|seconds| (1..=LIFE_MAX).contains(seconds));
        let life = life.ok_or("a token lasts from a second to ten years: give `expires_in` in seconds, or such as \"3h\"")?;
        if self.nbf.is_some_and(|start| start >= now + life) {
            return Err("nbf: the token would expire before it starts".into());
        }
        Ok(now + life)
    }

    fn check_rights(&self) -> Result<(), String> {
        for (name, claim) in [("play", &self.play), ("publish", &self.publish)] {
            check_each(
                name,
                claim,
                |text| StreamGlob::parse(text).is_some(),
                "a pattern such as \"auction/*\"",
            )?;
        }
        let is_right = |text: &str| text == CLERK || RoomRights::NAMES.contains(&text);
        check_each("room", &self.room, is_right, "read, chat, bid, moderate or clerk")?;
        check_each(
            "networks",
            &self.networks,
            |text| parse_network(text).is_some(),
            "a network such as \"198.51.100.0/24\"",
        )?;
        check_each(
            "countries",
            &self.countries,
            |text| <Country as Item>::read(text).is_some(),
            "a code such as \"DE\"",
        )?;
        if self.bid_limit.is_some_and(|limit| limit > BID_LIMIT_MAX) {
            return Err(format!("bid_limit: expected at most {BID_LIMIT_MAX}"));
        }
        if self.jti.as_ref().is_some_and(String::is_empty) {
            return Err("jti: an empty id cannot be revoked: leave it out".into());
        }
        if texts(&self.play).is_empty() && !self.operates_or_publishes() {
            return Err(
                "the token would allow nothing: give `play`, `publish`, `api` or `admin`".into()
            );
        }
        Ok(())
    }

    fn operates_or_publishes(&self) -> bool {
        [self.admin, self.api].contains(&Some(true)) || !texts(&self.publish).is_empty()
    }

    /// Whether it is one of the many that a shop signs.
    pub(crate) fn is_for_viewer(&self) -> bool {
        let runs_room = texts(&self.room).iter().any(|right| right == CLERK || right == "moderate");
        !runs_room && !self.operates_or_publishes()
    }
}
