//! `[[drm]]`.

use headwater_config::{
    Findings, HIDDEN, Header, HttpUrl, Input, Item, List, Schema, Selection, Traits, Tree, Value,
    nth, quoted, require_streams, section,
};
use http::header::AUTHORIZATION;
use http::request::Builder;
use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_media::fmp4::cenc::Scheme;
use serde::{Deserialize, Serialize};

/// A shorter period would have players ask for a licence with nearly every segment.
const ROTATE_MIN: Duration = Duration::from_secs(5);

section! {
    /// Encrypts streams for HLS and DASH; repeat the section for more. The first whose pattern matches
    /// a stream applies. Set it alike on all origins; relays learn it from them.
    Drm ["drm"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// "cbcs", which Apple's devices need, or "cenc", which some older ones do.
        scheme: Scheme = Scheme::Cbcs;
        /// "clearkey": the cluster makes the keys. "cpix:URL": a key server does (SPEKE 2.0).
        /// "static:ID:KEY": one key, and its id, in hexadecimal.
        keys: KeySupply = KeySupply::Cluster;
        /// Headers for the key server, such as "x-api-key: KEY".
        headers: Vec<Header> = Vec::new();
        /// For a key server behind AWS API Gateway: its region, such as "eu-west-1". Requests are then
        /// signed with the node's AWS credentials.
        aws_region: Option<String> = None;
        /// Any of "widevine", "playready", "fairplay", "clearkey". Empty: the first three with a key
        /// server, and else "clearkey", whose licences the node itself gives out.
        systems: Vec<KeySystem> = Vec::new();
        /// How long one key is used. "0s": for ever.
        rotate: Duration = Duration::ZERO;
        /// Whether viewers may also play by WebRTC and SRT, and get thumbnails, without DRM.
        clear_webrtc: bool = false;
    }
}

impl List for Drm {
    const TRAITS: Traits = Traits { protects: true, is_checked_at_reload: true, ..Traits::ORDERED };

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        let has_vendor = self.systems.iter().any(|system| *system != KeySystem::ClearKey);
        let is_region = |region: &String| {
            region.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-'))
        };
        Err(match &self.keys {
            _ if !self.aws_region.as_ref().is_none_or(is_region) => {
                "`aws_region` is a name such as \"eu-west-1\""
            }
            KeySupply::Cluster | KeySupply::Static { .. } if self.aws_region.is_some() => {
                "`aws_region` is for a key server, but `keys` is not \"cpix:URL\""
            }
            KeySupply::Static { .. } if !self.rotate.is_zero() => "a static key cannot rotate",
            KeySupply::Cluster if has_vendor => {
                "a vendor cannot know the cluster's keys: use \"cpix:URL\" or \"static:ID:KEY\""
            }
            _ if !self.rotate.is_zero() && self.rotate < ROTATE_MIN => {
                "`rotate` is \"0s\", or at least \"5s\""
            }
            _ if self.scheme == Scheme::Cenc && self.systems.contains(&KeySystem::FairPlay) => {
                "FairPlay needs scheme = \"cbcs\""
            }
            _ => return Ok(()),
        }
        .into())
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        // The same terms without the keys' source: a relay gets each key from an origin.
        let keys = match self.keys {
            KeySupply::Static { id, .. } => KeySupply::Static { id, key: [0; 16] },
            KeySupply::Cluster | KeySupply::Cpix(_) => KeySupply::Cluster,
        };
        let systems = crate::Terms::of(self).systems;
        Some(Self { keys, systems, headers: Vec::new(), aws_region: None, ..self.clone() })
    }
}

/// A DRM system.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub enum KeySystem {
    /// Google's.
    Widevine,
    /// Microsoft's.
    PlayReady,
    /// Apple's.
    FairPlay,
    /// The W3C's, which gives players the key itself.
    ClearKey,
}

impl Item for KeySystem {
    fn allowed() -> String {
        "a list out of \"widevine\", \"playready\", \"fairplay\", \"clearkey\"".into()
    }
    fn read(text: &str) -> Option<Self> {
        let all = [Self::Widevine, Self::PlayReady, Self::FairPlay, Self::ClearKey];
        all.into_iter().find(|system| system.text() == text)
    }
    fn text(&self) -> String {
        format!("{self:?}").to_lowercase()
    }
}

/// Where content keys come from.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum KeySupply {
    /// Derived from the cluster's secret.
    Cluster,
    /// A SPEKE 2.0 key server.
    Cpix(HttpUrl),
    /// One key.
    Static {
        /// Its id.
        id: [u8; 16],
        /// The key.
        key: [u8; 16],
    },
}

impl std::fmt::Debug for KeySupply {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("KeySupply")
    }
}

/// Sixteen bytes in hexadecimal, or as a UUID.
pub(crate) fn parse_key(text: &str) -> Option<[u8; 16]> {
    let digits = text.replace('-', "");
    let is_hex = digits.len() == 32 && digits.bytes().all(|byte| byte.is_ascii_hexdigit());
    u128::from_str_radix(&digits, 16).ok().filter(|_| is_hex).map(u128::to_be_bytes)
}

impl Value for KeySupply {
    const SECRET: bool = true;
    fn allowed() -> String {
        "\"clearkey\", \"cpix:https://…\", or \"static:ID:KEY\" with 32 hexadecimal digits each"
            .into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        match input.text()?.split_once(':') {
            Some(("cpix", url)) => HttpUrl::read(Input::Text(url)).map(Self::Cpix),
            Some(("static", pair)) => {
                let (id, key) = pair.split_once([':', '='])?;
                Some(Self::Static { id: parse_key(id)?, key: parse_key(key)? })
            }
            _ => (input.text()? == "clearkey").then_some(Self::Cluster),
        }
    }
    fn masked(&self) -> String {
        match self {
            Self::Cluster => self.render(),
            Self::Cpix(url) => quoted(&format!("cpix:{url:?}/{HIDDEN}")),
            Self::Static { id, .. } => {
                quoted(&format!("static:{:032x}:{HIDDEN}", u128::from_be_bytes(*id)))
            }
        }
    }
    fn render(&self) -> String {
        quoted(&match self {
            Self::Cluster => "clearkey".into(),
            Self::Cpix(url) => format!("cpix:{}", url.as_str()),
            Self::Static { id, key } => format!(
                "static:{:032x}:{:032x}",
                u128::from_be_bytes(*id),
                u128::from_be_bytes(*key)
            ),
        })
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema { add, check, reloaded: &[] };

fn add(config: &mut Tree) {
    config.add_list(Vec::<Drm>::new());
}

fn check(config: &Tree, findings: &mut Findings) {
    findings.first_match("drm.streams", config.list::<Drm>(), |drm| &drm.streams);
    for (index, drm) in config.list().iter().enumerate() {
        protection(index, drm, config.is_open(), findings);
    }
}

fn protection(index: usize, drm: &Drm, is_open: bool, findings: &mut Findings) {
    let (keys, systems) = (nth("drm.keys", index), nth("drm.systems", index));
    let server = match &drm.keys {
        KeySupply::Cpix(url) => Some(url),
        KeySupply::Static { id, key } => {
            let is_repeated = key.iter().all(|byte| *byte == key[0]);
            let message = "the key can be guessed: `openssl rand -hex 16` makes a good one";
            findings.warn_if(id == key || is_repeated, &keys, message);
            None
        }
        KeySupply::Cluster => None,
    };
    findings.plain_http(&keys, server, "can read the content keys");
    findings.warn_if(
        server.is_none() && !drm.headers.is_empty(),
        nth("drm.headers", index),
        "are for a key server, but `keys` is not \"cpix:URL\"",
    );
    let request = drm.headers.iter().fold(Builder::new(), |request, header| header.add_to(request));
    let has_authorization =
        request.headers_ref().is_some_and(|all| all.contains_key(AUTHORIZATION));
    findings.warn_if(
        drm.aws_region.is_some() && has_authorization,
        nth("drm.headers", index),
        "the signature for aws_region replaces Authorization: remove one of the two",
    );
    let has_vendor = drm.systems.iter().any(|system| *system != KeySystem::ClearKey);
    let has_clear_key =
        drm.systems.contains(&KeySystem::ClearKey) || drm.systems.is_empty() && server.is_none();
    findings.warn_if(
        has_clear_key && has_vendor,
        systems,
        "\"clearkey\" gives every viewer the key that the other systems protect: remove it",
    );
    findings.warn_if(
        has_clear_key && is_open,
        nth("drm", index),
        "on an open node anyone gets the ClearKey licence: remove auth.open, or add [[auth.rules]]",
    );
}
