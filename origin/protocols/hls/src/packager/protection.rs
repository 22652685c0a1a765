//! Where the packager gets content keys, and how playlists and manifests name them.

use std::fmt::Write as _;
use std::sync::Arc;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use futures_util::future::BoxFuture;
use headwater_media::fmp4::cenc::{Encryption, Scheme, pssh_data};
use headwater_media::fmp4::subsamples::Layout;
use headwater_media::{GroupHeader, GroupSeq, StreamName, TrackName, WallTime};
use serde::{Deserialize, Serialize};

const PLAYREADY: &str = "com.microsoft.playready";
const CLEARKEY: &str = "org.w3.clearkey";

/// The keys of one protected stream. Every node must get the same key for a period.
pub trait KeySource: Send + Sync + std::fmt::Debug {
    /// The period of a segment with this date.
    fn period(&self, date: WallTime) -> u64;

    /// A period's key, or why there is none now.
    fn key(&self, period: u64) -> BoxFuture<'static, Result<Arc<Key>, String>>;

    /// What stays clear in a broadcast that began at this time.
    #[doc(hidden)]
    fn layout(&self, _began: WallTime) -> Layout {
        Layout::default()
    }
}

/// Gives a stream's keys, if it is protected.
pub type Protector = Arc<dyn Fn(&StreamName) -> Option<Arc<dyn KeySource>> + Send + Sync>;

/// A content key with its signalling.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Key {
    /// The key itself.
    pub encryption: Encryption,
    /// One for each key system.
    pub signals: Vec<Signal>,
}

/// What tells one key system about a key. No text needs escaping in quotes or in XML.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Signal {
    /// `KEYFORMAT` of `EXT-X-KEY`.
    pub key_format: String,
    /// Its `URI`.
    pub uri: String,
    /// The system's ids in a DASH manifest.
    pub dash_ids: Vec<[u8; 16]>,
    /// Its `pssh` box.
    pub pssh: Vec<u8>,
}

/// A rendition's keys, each with the first segment that uses it, oldest first.
#[derive(Clone, Debug, Default)]
pub struct Keys(Vec<(GroupSeq, Arc<Key>)>);

impl Keys {
    /// The key of a segment.
    #[must_use]
    pub fn of(&self, segment: GroupSeq) -> Option<&Arc<Key>> {
        self.0.iter().rfind(|(first, _)| *first <= segment).map(|(_, key)| key)
    }

    /// Whether one of them has this id.
    #[doc(hidden)]
    #[must_use]
    pub fn contains(&self, id: &[u8; 16]) -> bool {
        self.0.iter().any(|(_, key)| key.encryption.id == *id)
    }

    pub(crate) fn newest(&self) -> Option<&Arc<Key>> {
        self.0.last().map(|(_, key)| key)
    }

    /// Adds the key from segment `first` on, and forgets those before the `oldest` segment's.
    pub(super) fn push(&mut self, first: GroupSeq, key: Arc<Key>, oldest: GroupSeq) {
        self.0.drain(..self.0.iter().rposition(|(first, _)| *first <= oldest).unwrap_or(0));
        self.0.push((first, key));
    }
}

/// The initialisation vector of a group's first frame; the others count up. Two owners of a stream
/// have different epochs, so they share none even if they use the same group number.
pub(super) fn first_iv(stream: &StreamName, track: &TrackName, group: &GroupHeader) -> u64 {
    let name = format!("{stream} {} {track} {}", group.epoch.0, group.seq);
    u64::from_be_bytes(
        digest(&SHA256, name.as_bytes()).as_ref().first_chunk().copied().unwrap_or_default(),
    )
}

/// Sixteen bytes as a UUID.
#[must_use]
pub fn uuid(id: &[u8; 16]) -> String {
    let hex = format!("{:032x}", u128::from_be_bytes(*id));
    [0..8, 8..12, 12..16, 16..20, 20..32].map(|range| &hex[range]).join("-")
}

/// What follows a playlist's first `EXT-X-MAP` if its key's `tags` name ClearKey alone.
///
/// Shaka refuses a playlist with no key that it knows, and hls.js knows no other form of ClearKey. So
/// this names an `AES-128` key, and replaces it before it applies to any segment (RFC 8216bis, 4.4.4.4).
/// Shaka then takes the keys' ids from the media.
#[doc(hidden)]
#[must_use]
pub fn tags_for_shaka(tags: &str) -> String {
    let format = format!("KEYFORMAT=\"{CLEARKEY}\"");
    if tags.lines().count() != 1 || !tags.contains(&format) {
        return String::new();
    }
    let unused = BASE64_STANDARD.encode([0; 16]);
    format!("#EXT-X-KEY:METHOD=AES-128,URI=\"data:text/plain;base64,{unused}\",{format}\n{tags}")
}

impl Signal {
    /// The children of its `ContentProtection`. Some PlayReady clients read only `mspr:pro`.
    fn manifest_data(&self) -> String {
        let mut out = format!("<cenc:pssh>{}</cenc:pssh>", BASE64_STANDARD.encode(&self.pssh));
        if let Some(object) = pssh_data(&self.pssh).filter(|_| self.key_format == PLAYREADY) {
            let object = BASE64_STANDARD.encode(object);
            let _ =
                write!(out, "<mspr:pro xmlns:mspr=\"urn:microsoft:playready\">{object}</mspr:pro>");
        }
        out
    }
}

impl Key {
    /// Its `EXT-X-KEY` lines.
    #[must_use]
    pub fn playlist_tags(&self) -> String {
        let method =
            if self.encryption.scheme == Scheme::Cbcs { "SAMPLE-AES" } else { "SAMPLE-AES-CTR" };
        let (id, mut out) = (u128::from_be_bytes(self.encryption.id), String::new());
        for Signal { key_format, uri, .. } in &self.signals {
            let _ = writeln!(
                out,
                "#EXT-X-KEY:METHOD={method},URI=\"{uri}\",KEYID=0x{id:032X},KEYFORMAT=\"{key_format}\",KEYFORMATVERSIONS=\"1\""
            );
        }
        out
    }

    /// Its `ContentProtection` elements. Keys that rotate are named in the segments instead.
    pub(super) fn manifest_elements(&self) -> String {
        let Encryption { scheme, id, rotates, .. } = &self.encryption;
        let start = "      <ContentProtection xmlns:cenc=\"urn:mpeg:cenc:2013\" schemeIdUri=";
        let key =
            if *rotates { String::new() } else { format!(" cenc:default_KID=\"{}\"", uuid(id)) };
        let mut out = format!(
            "{start}\"urn:mpeg:dash:mp4protection:2011\" value=\"{}\"{key}/>\n",
            scheme.as_str()
        );
        for signal in &self.signals {
            let data = if *rotates { String::new() } else { signal.manifest_data() };
            let value = match signal.key_format.as_str() {
                PLAYREADY => " value=\"MSPR 2.0\"",
                _ => "",
            };
            for system in &signal.dash_ids {
                let _ = writeln!(
                    out,
                    "{start}\"urn:uuid:{}\"{value}>{data}</ContentProtection>",
                    uuid(system)
                );
            }
        }
        out
    }
}
