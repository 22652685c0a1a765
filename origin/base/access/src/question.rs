//! The question that every entry asks, and the positive answer.

use schemars::JsonSchema;
use std::net::IpAddr;

use aws_lc_rs::digest;
use headwater_media::{SessionId, StreamName};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::credentials::Credentials;
use crate::room::{RoomRights, SaleRights};
use crate::shares::ClientId;

/// What a caller wants to do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Action {
    /// Send media under a stream's name.
    Publish,
    /// Receive a stream's media or playlists.
    Play,
    /// Read the node's status through the API.
    Look,
    /// Change the node or its cluster, or end other clients' sessions.
    Admin,
}

impl Action {
    /// The action, as worded in messages.
    pub(crate) fn verb(self) -> &'static str {
        match self {
            Self::Publish => "publish",
            Self::Play => "play",
            Self::Look => "read status",
            Self::Admin => "administer",
        }
    }
}

/// How a request arrived.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Protocol {
    /// WHIP or WHEP.
    WebRtc,
    /// HLS.
    Hls,
    /// SRT.
    Srt,
    /// RTMP or RTMPS.
    Rtmp,
    /// The API, metrics and pages.
    Api,
    /// A stream's room.
    Room,
}

impl Protocol {
    /// Its name in metrics and for the webhook.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::WebRtc => "webrtc",
            Self::Hls => "hls",
            Self::Srt => "srt",
            Self::Rtmp => "rtmp",
            Self::Api => "api",
            Self::Room => "room",
        }
    }
}

/// How a request relates to the connection that carried it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Nearness {
    /// The peer itself makes the request.
    Direct,
    /// A proxy forwards it for a client that may be anywhere.
    Proxied,
    /// Its `Host` is not a name of this machine, as in a DNS rebinding attack on a local browser.
    ForeignHost,
    /// Its `Origin` is another site's page. Such pages may publish and play, as CORS announces.
    ForeignPage,
}

/// Everything that may decide a request.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct AccessRequest {
    /// What the client wants to do.
    pub action: Action,
    /// The stream to publish or play.
    pub stream: Option<StreamName>,
    /// How the request arrived.
    pub protocol: Protocol,
    /// The connection's source address.
    pub peer: IpAddr,
    /// The client's address: `peer`, unless that is a trusted proxy.
    pub address: IpAddr,
    /// Whether `peer` identifies the request's real source.
    pub nearness: Nearness,
    /// Whether a page of another site sent it.
    pub cross_site: bool,
    /// What the client presented.
    pub credentials: Credentials,
    /// The client's `User-Agent`.
    pub user_agent: String,
    /// The session that the request opens or refers to.
    pub session: Option<SessionId>,
    /// It is for the stream's recordings. Nodes that do not know this decide as for the live stream.
    #[serde(default)]
    pub(crate) is_for_recordings: bool,
    /// It starts to play or publish, so a redirect ticket counts.
    #[serde(default)]
    pub(crate) is_start: bool,
}

impl AccessRequest {
    /// A request without credentials, from a client that is connected directly.
    #[must_use]
    pub fn new(
        action: Action,
        stream: Option<&StreamName>,
        protocol: Protocol,
        peer: IpAddr,
    ) -> Self {
        let peer = peer.to_canonical();
        Self {
            action,
            stream: stream.cloned(),
            protocol,
            peer,
            address: peer,
            nearness: Nearness::Direct,
            cross_site: false,
            credentials: Credentials::default(),
            user_agent: String::new(),
            session: None,
            is_for_recordings: false,
            is_start: false,
        }
    }

    /// Adds the client's credentials.
    #[must_use]
    pub fn with(self, credentials: Credentials) -> Self {
        Self { credentials, ..self }
    }

    /// Makes a request to play one for the stream's recordings, which are a right of their own.
    #[must_use]
    pub fn for_recordings(self) -> Self {
        Self { is_for_recordings: self.action == Action::Play, ..self }
    }

    /// The action and its stream, as worded in messages.
    pub(crate) fn wanted(&self) -> String {
        let verb = if self.is_for_recordings { "play recordings of" } else { self.action.verb() };
        self.stream.as_ref().map_or_else(|| verb.to_owned(), |stream| format!("{verb} {stream}"))
    }
}

/// A token's `jti`, hashed to a fixed size.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TokenId(pub u64);

impl TokenId {
    /// The id of the tokens with this `jti`.
    #[must_use]
    pub fn of(jti: &str) -> Self {
        Self(short_hash(&["jti", jti]))
    }
}

/// What the operator's service offers a viewer who has yet to pay.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[non_exhaustive]
pub struct Offer {
    /// What to tell the viewer.
    pub reason: String,
    /// Where the viewer can pay.
    pub url: Option<String>,
}

/// Permission for one request, and the limits that come with it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Grant {
    pub(crate) subject: Option<String>,
    /// Unix seconds.
    pub(crate) expires: Option<u64>,
    pub(crate) token: Option<TokenId>,
    /// Whose sessions count together, and how many there may be.
    pub(crate) max_sessions: Option<(u64, u32)>,
    pub(crate) networks: Vec<IpNet>,
    pub(crate) countries: Vec<String>,
    /// Must end on time over HLS too.
    pub(crate) preview: bool,
    pub(crate) admin: bool,
    pub(crate) room: RoomRights,
    pub(crate) sale: Option<Box<SaleRights>>,
    /// Anybody would get it, so caches may share the response.
    pub(crate) public: bool,
    pub(crate) offer: Option<Box<Offer>>,
}

impl Grant {
    /// The token's `sub`, the user's name, or the subject that the webhook named.
    #[must_use]
    pub fn subject(&self) -> Option<&str> {
        self.subject.as_deref()
    }

    /// When it ends, in Unix seconds.
    #[must_use]
    pub fn expires(&self) -> Option<u64> {
        self.expires
    }

    /// What follows when it ends, if it is a preview.
    #[must_use]
    pub fn offer(&self) -> Option<&Offer> {
        self.offer.as_deref()
    }

    /// Whether anybody at the client's address would get it, without credentials.
    #[doc(hidden)]
    #[must_use]
    pub fn is_anonymous(&self) -> bool {
        self.public
    }

    /// Whether the client may also administer the node.
    #[must_use]
    pub fn is_admin(&self) -> bool {
        self.admin
    }

    /// Whether the client's sessions are counted.
    #[must_use]
    pub fn limits_sessions(&self) -> bool {
        self.max_sessions.is_some()
    }

    /// Whose share of the node's limits it uses: the subject's, or else that of `address`.
    pub(crate) fn client(&self, address: IpAddr) -> ClientId {
        match (self.max_sessions, &self.subject) {
            (Some((holder, _)), _) => ClientId::Subject(holder),
            (None, Some(subject)) => ClientId::Subject(short_hash(&["sub", subject])),
            (None, None) => ClientId::at(address),
        }
    }
}

/// SHA-256 of a list of texts.
pub(crate) fn hash(parts: &[&str]) -> [u8; 32] {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part.as_bytes());
    }
    context.finish().as_ref().try_into().unwrap_or_default()
}

/// The first eight bytes of [`hash`].
pub(crate) fn short_hash(parts: &[&str]) -> u64 {
    u64::from_be_bytes(hash(parts).first_chunk().copied().unwrap_or_default())
}
