//! The API's released response types. They cannot grow, so handlers wrap them.

use headwater_context::measure::measure;
use schemars::JsonSchema;
use std::net::SocketAddr;

use headwater_cluster::cluster::NodeStatus;
use headwater_live::sessions::SessionSnapshot;
use headwater_media::{BroadcastState, MediaKind, SessionId, Track};
use serde::{Deserialize, Serialize};

use crate::app::Addresses;

/// `/api/v1/node`.
#[derive(Serialize, Debug)]
pub struct NodeView {
    /// The program's version.
    pub version: &'static str,
    /// `origin` or `relay`.
    pub role: &'static str,
    /// `running` or `draining`.
    pub state: &'static str,
    /// Seconds since the start.
    pub uptime_seconds: i64,
    /// Whether clients on other machines are allowed.
    pub open: bool,
    /// Listener addresses.
    pub listeners: Addresses,
    /// Streams live or waiting for their publisher.
    pub streams: usize,
    /// Sessions of publishers and viewers.
    pub sessions: usize,
}

/// `/api/v1/cluster`.
#[derive(Serialize, Debug, JsonSchema)]
pub struct ClusterView {
    /// The cluster's id.
    pub cluster: String,
    /// The responding node's id.
    pub this: u64,
    /// The leader's id, if there is one.
    pub leader: Option<u64>,
    /// Whether a majority responds now. Without one, the cluster state cannot change.
    pub quorum: bool,
    /// The Raft term, which increases with each election.
    pub term: u64,
    /// Index of the last log entry that this node has applied.
    pub applied: u64,
    /// Why this node is not participating.
    pub fault: Option<String>,
    /// Nodes per region that pull a stream from its owner's region.
    pub gateways: u32,
    /// Maximum children per node in a stream's tree.
    pub max_children: u32,
    /// Local settings that cluster-wide settings override.
    pub warning: Option<String>,
    /// On a relay, the origin that it replicates the directory from.
    pub fed_by: Option<u64>,
    /// All nodes, ordered by id.
    pub nodes: Vec<ClusterNodeView>,
}

/// A node of the cluster.
#[derive(Serialize, Debug, JsonSchema)]
#[schemars(rename = "ClusterNode")]
pub struct ClusterNodeView {
    /// Its status in the cluster.
    #[serde(flatten)]
    pub node: NodeStatus,
    /// Base URLs at which viewers reach it.
    pub http: Vec<String>,
}

/// A new join token.
#[derive(Serialize, Debug, JsonSchema)]
pub struct JoinTokenView {
    /// The token.
    pub token: String,
    /// Expiry time, RFC 3339.
    #[schemars(extend("format" = "date-time"))]
    pub expires: String,
}

/// `/api/v1/streams`.
#[derive(Serialize, Debug)]
pub struct StreamList {
    /// Every stream, by name.
    pub streams: Vec<StreamView>,
}

/// A stream.
#[derive(Serialize, Debug, JsonSchema)]
pub struct StreamView {
    /// Its name.
    pub name: String,
    /// `live`, `waiting` (for its publisher's return) or `ended`.
    #[schemars(extend("enum" = ["live", "waiting", "ended"]))]
    pub state: &'static str,
    /// When it was first published, RFC 3339.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
    /// Its publisher's session, while it has one.
    pub publisher: Option<SessionView>,
    /// The publisher's session id prefix, if it is connected to another node.
    pub publisher_elsewhere: Option<String>,
    /// Connected sessions that receive it (HLS players are not sessions).
    pub viewers: usize,
    /// HLS players, estimated from playlist requests to this node.
    pub hls_viewers: usize,
    /// Its tracks.
    pub tracks: Vec<TrackView>,
    /// Warnings for the operator.
    pub warnings: Vec<String>,
}

/// A video resolution.
#[derive(Serialize, Deserialize, Debug, JsonSchema)]
#[schemars(rename = "Resolution")]
pub struct ResolutionView {
    /// Width in pixels.
    pub width: u32,
    /// Height in pixels.
    pub height: u32,
}

/// A track.
#[derive(Serialize, Debug, JsonSchema)]
#[schemars(rename = "Track")]
pub struct TrackView {
    /// Its name, which is also its rendition name.
    pub name: String,
    /// `video` or `audio`.
    #[schemars(extend("enum" = ["video", "audio"]))]
    pub kind: &'static str,
    /// `h264`, `h265`, `av1`, `vp8`, `vp9`, `aac` or `opus`; none before the first frame.
    pub codec: Option<&'static str>,
    /// The codec with its profile, as in `CODECS`.
    pub codecs: Option<String>,
    /// Video resolution.
    pub resolution: Option<ResolutionView>,
    /// Measured frames per second.
    pub frame_rate: Option<f64>,
    /// Measured bits per second.
    pub bitrate: Option<u64>,
    /// Audio sample rate in Hz.
    pub sample_rate: Option<u32>,
    /// Audio channel count.
    pub channels: Option<u8>,
    /// Sequence number of the newest group.
    pub group: Option<u64>,
    /// Groups skipped by slow readers.
    pub groups_skipped: u64,
}

impl TrackView {
    pub(super) fn of(track: &Track) -> Self {
        let config = track.config();
        let codec = config.as_ref().map(|config| &config.codec);
        let measured = measure(track);
        let resolution = codec.and_then(|codec| codec.resolution());
        let audio = codec.and_then(|codec| codec.audio());
        Self {
            name: track.name().to_string(),
            kind: match track.kind() {
                MediaKind::Video => "video",
                MediaKind::Audio => "audio",
            },
            codec: codec.map(|codec| codec.name()),
            codecs: codec.map(|codec| codec.codecs_string()),
            resolution: resolution
                .map(|size| ResolutionView { width: size.width, height: size.height }),
            frame_rate: measured.map(|rates| rates.frame_rate),
            bitrate: measured.map(|rates| rates.bitrate),
            sample_rate: audio.map(|(rate, _)| rate),
            channels: audio.map(|(_, channels)| channels),
            group: track.newest().map(|group| group.seq().0),
            groups_skipped: track.groups_skipped(),
        }
    }
}

/// `/api/v1/sessions`.
#[derive(Serialize, Debug)]
pub struct SessionList {
    /// The oldest sessions, up to the limit.
    pub sessions: Vec<SessionView>,
    /// The count before the limit is applied.
    pub total: usize,
}

/// A session.
#[derive(Serialize, Debug, JsonSchema)]
#[schemars(rename = "Session")]
pub struct SessionView {
    /// Its id.
    pub id: String,
    /// `publisher` or `viewer`.
    #[schemars(extend("enum" = ["publisher", "viewer"]))]
    pub role: &'static str,
    /// Such as `whip`, `whep`, `srt`, `rtmp`, `pull` or `demo`.
    pub protocol: &'static str,
    /// The stream's name.
    pub stream: String,
    /// The peer's address.
    pub peer: String,
    /// When it opened, RFC 3339.
    #[schemars(extend("format" = "date-time"))]
    pub since: String,
    /// Bytes received from the peer.
    pub bytes_in: u64,
    /// Bytes sent to the peer.
    pub bytes_out: u64,
    /// Frames received.
    pub frames_in: u64,
    /// Frames sent.
    pub frames_out: u64,
    /// Frames dropped.
    pub frames_dropped: u64,
}

/// The prefix of a session id that is safe to show to anyone.
pub(super) fn short(id: SessionId) -> String {
    let mut id = id.to_string();
    id.truncate(ID_SHOWN);
    id
}

impl SessionView {
    /// Only operators see the peer address and the full id, which is enough to end the session.
    pub(super) fn of(session: SessionSnapshot, is_operator: bool) -> Self {
        // A dual-stack socket reports IPv4 peers as ::ffff:127.0.0.1.
        let ip = session.info.peer.ip().to_canonical();
        let mut peer = SocketAddr::new(ip, session.info.peer.port()).to_string();
        if !is_operator {
            peer = HIDDEN.to_owned();
        }
        Self {
            id: if is_operator { session.id.to_string() } else { short(session.id) },
            role: session.info.role.as_str(),
            protocol: session.info.protocol,
            stream: session.info.stream.to_string(),
            peer,
            since: session.since.to_rfc3339_millis(),
            bytes_in: session.bytes_in,
            bytes_out: session.bytes_out,
            frames_in: session.frames_in,
            frames_out: session.frames_out,
            frames_dropped: session.frames_dropped,
        }
    }
}

/// Public digits of a session id: enough to distinguish sessions.
const ID_SHOWN: usize = 8;
/// Shown instead of the peer address.
const HIDDEN: &str = "hidden";

/// The API's name for a broadcast state.
pub(super) fn state_name(state: BroadcastState) -> &'static str {
    match state {
        BroadcastState::Live => "live",
        BroadcastState::Waiting => "waiting",
        BroadcastState::Ended => "ended",
    }
}
