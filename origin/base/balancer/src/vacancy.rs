//! What a node tells the others that it can still take.

use serde::{Deserialize, Serialize};

use crate::random::mix;

/// A node is full at this share of its uplink, CPU or connections. The rest is for keyframes and starts.
pub const FULL_SHARE: f64 = 0.9;
/// The share at which a node is full for a client that has been sent on so often. A second redirect
/// costs the client three more round trips, so the node gives it some of the rest.
pub fn full_share(redirects: u8) -> f64 {
    if redirects == 0 { FULL_SHARE } else { 0.97 }
}

/// In a cluster with relays, an origin takes other nodes' viewers only up to this share. The rest is for
/// its streams, which more relays pull as a crowd grows.
pub const ORIGIN_OFFER_SHARE: f64 = 0.5;

/// Streams that all nodes together name in their reports, which every node gets.
const REPORTED_STREAMS: usize = 4_000;

/// How many of its streams a node names, in a cluster of `nodes`.
pub fn reported_streams_max(nodes: usize) -> usize {
    (REPORTED_STREAMS / nodes.max(1)).clamp(1, 256)
}

/// What a client needs of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ClientKind {
    /// Plays by HLS or DASH, without a session.
    HttpViewer,
    WebRtcViewer,
    Publisher,
}

/// A short hash of a stream's name.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StreamKey(u32);

impl StreamKey {
    pub fn of(name: &str) -> Self {
        let hash = name.bytes().fold(0, |hash, byte| mix(hash ^ u64::from(byte)).wrapping_add(1));
        Self(hash as u32)
    }

    /// A node's place in this stream's own order of the nodes.
    pub(crate) fn rank_of(self, node: u64) -> u64 {
        mix(mix(node) ^ u64::from(self.0))
    }
}

/// What a node can still take. The default is nothing.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Vacancy {
    /// Kilobits per second for further viewers, until it is full. It serves more if it must.
    pub kilobits: u32,
    /// Further WebRTC viewers, until it refuses them.
    pub sessions: u32,
    /// Further publishers, until it refuses them.
    pub publishers: u32,
    /// Whether it serves further HTTP viewers, even when it is full.
    pub serves_http: bool,
}

impl Vacancy {
    /// How many such clients it takes until it is full. `bitrate` is what each is sent.
    pub fn room(self, kind: ClientKind, bitrate: u64) -> u64 {
        let by_bitrate = match bitrate {
            0 => u32::MAX.into(),
            _ => (u64::from(self.kilobits) * 1_000).div_ceil(bitrate),
        };
        match kind {
            ClientKind::HttpViewer if self.serves_http => by_bitrate,
            ClientKind::HttpViewer => 0,
            ClientKind::WebRtcViewer => by_bitrate.min(self.sessions.into()),
            ClientKind::Publisher => self.publishers.into(),
        }
    }

    /// Whether it would refuse such a client, and not merely send it on.
    pub fn refuses(self, kind: ClientKind) -> bool {
        match kind {
            ClientKind::HttpViewer => !self.serves_http,
            ClientKind::WebRtcViewer => self.sessions == 0,
            ClientKind::Publisher => self.publishers == 0,
        }
    }

    /// Whether the others should hear of it sooner than usual, when they know `reported`.
    pub fn differs_much_from(self, reported: Self) -> bool {
        let differs = |new: u32, old: u32| new.abs_diff(old) > new.max(old) / 4;
        differs(self.kilobits, reported.kilobits)
            || differs(self.sessions, reported.sessions)
            || differs(self.publishers, reported.publishers)
            || self.serves_http != reported.serves_http
    }
}
