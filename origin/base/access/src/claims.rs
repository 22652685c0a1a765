//! What a token allows: our claims, and those of MediaMTX and LiveKit.

use std::net::IpAddr;

use headwater_media::StreamName;
use ipnet::IpNet;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::pattern::StreamGlob;
use crate::policy::Signer;
use crate::question::{AccessRequest, Action, Grant, Protocol, TokenId, short_hash};
use crate::refusal::{Reason, Refusal};
use crate::room::{CLERK, RoomRights, SaleRights};
use crate::settings::Settings;

/// How far the signer's clock may be ahead, in seconds.
const CLOCK_SKEW: f64 = 5.0;
/// Maximum size of a compiled MediaMTX path expression.
const REGEX_BYTES_MAX: usize = 64 << 10;

/// The `aud` that names this service where `[auth] audience` is not set.
const DEFAULT_AUDIENCE: &str = "headwater";

/// One text, or a list of them.
#[derive(Deserialize)]
#[serde(untagged, expecting = "a text or a list of texts")]
enum Texts {
    One(String),
    Many(Vec<String>),
}

fn texts(claim: Option<&Texts>) -> &[String] {
    match claim {
        None => &[],
        Some(Texts::One(text)) => std::slice::from_ref(text),
        Some(Texts::Many(list)) => list,
    }
}

/// An id, which some back ends write as a number.
#[derive(Deserialize)]
#[serde(untagged, expecting = "a text or a number")]
pub(crate) enum Id {
    Text(String),
    Number(i64),
}

impl Id {
    pub(crate) fn text(&self) -> String {
        match self {
            Self::Text(text) => text.clone(),
            Self::Number(number) => number.to_string(),
        }
    }
}

pub(crate) struct Claims {
    exp: Option<f64>,
    nbf: Option<f64>,
    iss: Option<String>,
    aud: Option<Texts>,
    sub: Option<Id>,
    jti: Option<Id>,
    publish: Option<Texts>,
    play: Option<Texts>,
    room: Option<Texts>,
    paddle: Option<Value>,
    name: Option<Value>,
    bid_limit: Option<Value>,
    /// It only orders a bidder's tokens.
    iat: Option<f64>,
    api: Option<bool>,
    admin: Option<bool>,
    preview: Option<bool>,
    max_sessions: Option<u32>,
    networks: Option<Texts>,
    countries: Option<Texts>,
    mediamtx_permissions: Option<Permissions>,
    video: Option<LiveKitGrant>,
}

/// A token's claims before their types are checked.
#[derive(Deserialize)]
pub(crate) struct RawClaims(serde_json::Map<String, Value>);

impl RawClaims {
    /// Identity providers use our names for their own ends, so another type only grants nothing.
    fn granting<T: DeserializeOwned>(&mut self, name: &str) -> Option<T> {
        serde_json::from_value(self.0.remove(name)?).unwrap_or(None)
    }

    /// A restriction that cannot be read is never taken for none.
    fn restricting<T: DeserializeOwned>(
        &mut self,
        name: &str,
        expected: &str,
    ) -> Result<Option<T>, String> {
        let value = self.0.remove(name).unwrap_or_default();
        serde_json::from_value(value).map_err(|_| format!("`{name}` must be {expected}"))
    }

    pub(crate) fn read(mut self) -> Result<Claims, String> {
        let (time, id) = ("a number of seconds since 1970", "a text or a whole number");
        let list = "a text or a list of texts";
        Ok(Claims {
            exp: self.restricting("exp", time)?,
            nbf: self.restricting("nbf", time)?,
            iss: self.restricting("iss", "a text")?,
            aud: self.restricting("aud", list)?,
            // Bans, limits and revocations go by these two.
            sub: self.restricting("sub", id)?,
            jti: self.restricting("jti", id)?,
            max_sessions: self.restricting("max_sessions", "a whole number")?,
            networks: self.restricting("networks", list)?,
            countries: self.restricting("countries", list)?,
            preview: self.restricting("preview", "true or false")?,
            publish: self.granting("publish"),
            play: self.granting("play"),
            room: self.granting("room"),
            api: self.granting("api"),
            admin: self.granting("admin"),
            mediamtx_permissions: self.granting("mediamtx_permissions"),
            video: self.granting("video"),
            iat: self.granting("iat"),
            // `SaleRights` checks these, in a room.
            paddle: self.granting("paddle"),
            name: self.granting("name"),
            bid_limit: self.granting("bid_limit"),
        })
    }
}

/// MediaMTX's permissions, which some identity providers can only write as a text.
#[derive(Deserialize)]
#[serde(untagged, expecting = "a list of MediaMTX permissions")]
enum Permissions {
    List(Vec<Permission>),
    Json(String),
}

#[derive(Deserialize)]
struct Permission {
    action: String,
    /// Empty for every stream; after `~`, a regular expression.
    #[serde(default)]
    path: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct LiveKitGrant {
    room: Option<String>,
    room_join: Option<bool>,
    can_publish: Option<bool>,
    can_subscribe: Option<bool>,
}

/// What gives a token the right to `action`, as worded in messages.
fn claim_for(action: Action) -> &'static str {
    match action {
        Action::Publish => "a `publish` claim that matches the stream",
        Action::Play => "a `play` claim that matches the stream",
        Action::Look => "the claim `api`",
        Action::Admin => "the claim `admin`",
    }
}

impl Claims {
    /// The grant for `request`, given that `token` is authentic. `now` is in Unix seconds.
    pub(crate) fn grant(
        &self,
        (token, signer): (&str, Signer),
        request: &AccessRequest,
        settings: &Settings,
        now: u64,
    ) -> Result<Grant, Refusal> {
        let expires = self.validate(settings, signer, now)?;
        if !self.allows(request) {
            let (wanted, claim) = (request.wanted(), claim_for(request.action));
            let why = format!("the token does not allow to {wanted}: it needs {claim}");
            return Err(Reason::NoRight.because(why));
        }
        // A provider signs for other services too, in whose tokens `admin` means their own.
        let (_, audience) = settings.issuer_and_audience_for(signer);
        let may_operate =
            signer != Signer::KeySet || self.is_for(audience.unwrap_or(DEFAULT_AUDIENCE));
        if !may_operate && matches!(request.action, Action::Look | Action::Admin) {
            return Err(Reason::NoRight.because(format!(
                "a key set's token may use the API only if it was issued for this service: give it \
                 \"aud\": \"{DEFAULT_AUDIENCE}\", or set [auth] jwks_audience"
            )));
        }
        let admin = may_operate && self.admin == Some(true);
        let is_clerk = may_operate && texts(self.room.as_ref()).iter().any(|right| right == CLERK);
        let members = [&self.paddle, &self.name, &self.bid_limit].map(Option::as_ref);
        let sale = match request.protocol {
            Protocol::Room => SaleRights::read(is_clerk, members)
                .map_err(|why| Reason::TokenMalformed.because(format!("the token's {why}")))?,
            _ => None,
        };
        let issued = self.iat.map(|seconds| seconds as u64);
        let sale = sale.map(|rights| Box::new(SaleRights { issued, ..*rights }));
        let room = RoomRights::named(texts(self.room.as_ref()));
        if request.protocol == Protocol::Room && room.is_none() && !admin {
            return Err(Reason::NoRight.because("the token needs a room claim, such as [\"read\"]"));
        }
        let mut room = room.unwrap_or_default();
        room.moderate &= may_operate;
        let networks = texts(self.networks.as_ref()).iter().map(|text| parse_network(text));
        let networks = networks.collect::<Option<_>>().ok_or_else(|| {
            Reason::TokenMalformed.because("the token's networks are not like 198.51.100.0/24")
        })?;
        let [subject, jti] = [&self.sub, &self.jti].map(|id| id.as_ref().map(Id::text));
        let holder = match (&subject, &jti) {
            (Some(subject), _) => ["sub", subject],
            (None, Some(jti)) => ["jti", jti],
            // Without the signature, of which ES256 has two valid forms.
            (None, None) => ["token", token.rsplit_once('.').map_or(token, |(signed, _)| signed)],
        };
        Ok(Grant {
            offer: None,
            expires: Some(expires),
            token: jti.as_deref().map(TokenId::of),
            max_sessions: self.max_sessions.map(|max| (short_hash(&holder), max)),
            networks,
            countries: texts(self.countries.as_ref()).to_vec(),
            preview: self.preview == Some(true),
            admin,
            room,
            sale,
            public: false,
            subject,
        })
    }

    /// Checks the times, the issuer and the audience, and returns the expiry.
    fn validate(&self, settings: &Settings, signer: Signer, now: u64) -> Result<u64, Refusal> {
        let no_expiry = || Reason::TokenMalformed.because("the token has no expiry (exp)");
        let expires = self.exp.ok_or_else(no_expiry)? as u64;
        if expires <= now {
            let why = format!("the token expired {} s ago", now - expires);
            return Err(Reason::TokenExpired.because(why));
        }
        if let Some(early) = self.nbf.map(|nbf| nbf - now as f64).filter(|it| *it > CLOCK_SKEW) {
            let why = format!("the token is not yet valid: it starts in {early:.0} s");
            return Err(Reason::TokenNotYetValid.because(why));
        }
        let (issuer, audience) = settings.issuer_and_audience_for(signer);
        if issuer.is_some() && issuer != self.iss.as_deref() {
            return Err(Reason::TokenWrongKey.because("the token has another issuer (iss)"));
        }
        if audience.is_some_and(|audience| !self.is_for(audience)) {
            return Err(Reason::TokenWrongKey.because("the token is for another audience (aud)"));
        }
        Ok(expires)
    }

    fn is_for(&self, audience: &str) -> bool {
        texts(self.aud.as_ref()).iter().any(|named| named == audience)
    }

    fn allows(&self, request: &AccessRequest) -> bool {
        let (action, stream) = (request.action, request.stream.as_ref());
        let matches = |patterns: &Option<Texts>| {
            let mut globs = texts(patterns.as_ref()).iter().filter_map(|it| StreamGlob::parse(it));
            stream.is_some_and(|stream| globs.any(|glob| glob.matches(stream)))
        };
        let ours = match action {
            Action::Publish => matches(&self.publish),
            Action::Play => matches(&self.play),
            Action::Look => self.api == Some(true) || self.admin == Some(true),
            Action::Admin => self.admin == Some(true),
        };
        let name = stream.map_or("", StreamName::as_str);
        ours || self.mediamtx_permissions.as_ref().is_some_and(|it| it.allows(request, name))
            || self.video.as_ref().is_some_and(|it| it.allows(action, name))
    }
}

impl Permissions {
    fn allows(&self, request: &AccessRequest, stream: &str) -> bool {
        let any = |list: &[Permission]| list.iter().any(|it| it.allows(request, stream));
        match self {
            Self::List(list) => any(list),
            Self::Json(text) => serde_json::from_str::<Vec<_>>(text).is_ok_and(|list| any(&list)),
        }
    }
}

impl Permission {
    fn allows(&self, request: &AccessRequest, stream: &str) -> bool {
        match (request.action, self.action.as_str()) {
            (Action::Look, "api" | "metrics") => true,
            (Action::Publish, "publish") => self.covers(stream),
            (Action::Play, "read") => !request.is_for_recordings && self.covers(stream),
            (Action::Play, "playback") => request.is_for_recordings && self.covers(stream),
            _ => false,
        }
    }

    fn covers(&self, stream: &str) -> bool {
        let Some(expression) = self.path.strip_prefix('~') else {
            return self.path.is_empty() || self.path == stream;
        };
        let regex = regex_lite::RegexBuilder::new(expression).size_limit(REGEX_BYTES_MAX).build();
        regex.is_ok_and(|regex| regex.is_match(stream))
    }
}

impl LiveKitGrant {
    /// The room is the stream. LiveKit allows what a token does not mention.
    fn allows(&self, action: Action, stream: &str) -> bool {
        let right = match action {
            Action::Publish => self.can_publish,
            Action::Play => self.can_subscribe,
            Action::Look | Action::Admin => return false,
        };
        self.room_join == Some(true) && self.room.as_deref() == Some(stream) && right != Some(false)
    }
}

/// Parses a network, or a single address.
#[must_use]
pub fn parse_network(text: &str) -> Option<IpNet> {
    text.parse().ok().or_else(|| text.parse::<IpAddr>().ok().map(IpNet::from))
}
