//! Maps configuration keys to the options of each component.

use crate::app::App;
use headwater_config::Tree;
use headwater_config::{HlsAudio, HostPort, SecondPublisher, When};
use headwater_http::body::SDP_BYTES_MAX;
use headwater_http::server::{HttpLimits, HttpOptions};
use headwater_mesh::{RelaySection, TreeOverrides};
use headwater_webrtc::TcpLimit;
use headwater_webrtc::WebRtcSection;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::Context as _;
use headwater_cluster::cluster::{ClusterOptions, Join, Timings};
use headwater_cluster::control::holder::Holder;
use headwater_cluster::endpoint::EndpointOptions;
use headwater_cluster::id::{NAME_BYTES_MAX, NodeName};
use headwater_cluster::identity::{Folder, JoinToken};
use headwater_hls::packager::{AudioChoice, PackagerOptions, WindowOptions};
use headwater_hls::service::HlsOptions;
use headwater_live::ingest::IngestOptions;
use headwater_live::listen::available;
use headwater_live::streams::{Policy, StreamsOptions};
use headwater_media::StreamName;
use headwater_media::limits::BusLimits;
use headwater_relay::hop::HopOptions;
use headwater_relay::pulls::PullOptions;
use headwater_rtmp::RtmpOptions;
use headwater_sfu::SfuConfig;
use headwater_srt::SrtOptions;
use headwater_transcode::audio::AudioOptions;
use headwater_transcode::video::{Ladder, VideoOptions};

use crate::fd_limit::Budget;

/// The longest message that RTMP can carry, in bytes.
const RTMP_MESSAGE_BYTES_MAX: usize = (1 << 24) - 1;

/// Converts a limit to `usize`.
pub(super) fn count(limit: u32) -> usize {
    usize::try_from(limit).unwrap_or(usize::MAX)
}

/// A listener's share of a connection limit that it may have to split with a TLS listener.
fn share(connections: usize, is_split: bool) -> usize {
    if is_split { connections.div_ceil(2) } else { connections }
}

pub(super) fn http(config: &Tree) -> HttpOptions {
    HttpOptions {
        listen: available(config.http.listen),
        connections: share(Budget::of(config).http, config.has_https()),
        header_timeout: config.limits.http_header_timeout,
        write_timeout: config.limits.http_write_timeout,
        idle_timeout: config.limits.http_idle_timeout,
    }
}

pub(super) fn http_limits(app: &App) -> HttpLimits {
    HttpLimits {
        share: app.sessions.client_share(&app.access),
        segment_files: Budget::of(app.config.tree()).segment_files,
    }
}

pub(super) fn webrtc_tcp(app: &App) -> TcpLimit {
    let budget = Budget::of(app.config.tree());
    TcpLimit::new(
        budget.webrtc_tcp,
        budget.webrtc_tcp_half_open,
        app.sessions.client_share(&app.access),
    )
}

pub(super) fn sfu(config: &Tree) -> SfuConfig {
    let defaults = SfuConfig::default();
    let workers = config.section::<WebRtcSection>().worker_count();
    SfuConfig {
        listen: available(config.section::<WebRtcSection>().listen),
        workers,
        tcp_half_open_max: Budget::of(config).webrtc_tcp_half_open,
        public_addresses: config.section::<WebRtcSection>().public_addresses.clone(),
        sessions_max: count(config.limits.sessions),
        half_open_max: count(config.limits.webrtc_half_open),
        handshake_timeout: config.limits.webrtc_connect_timeout,
        keyframe_interval: config.ingest.keyframe_interval,
        // Advertise less than the limit, so that a compliant publisher survives a brief overshoot.
        publisher_bitrate_max: config.limits.publisher_bitrate.0 / 5 * 4,
        sdp_bytes_max: SDP_BYTES_MAX,
        ..defaults
    }
}

pub(super) fn audio(config: &Tree) -> AudioOptions {
    AudioOptions {
        part_target: config.hls.part_target,
        bridges_max: count(config.limits.audio_bridges),
        ..AudioOptions::default()
    }
}

pub(crate) fn video(config: &Tree) -> VideoOptions {
    let mut options = VideoOptions::default();
    options.ffmpeg.clone_from(&config.transcode.ffmpeg);
    options.encoder = config.transcode.encoder.as_str().to_owned();
    options.repair = config.transcode.repair;
    options.renditions_max = count(config.limits.renditions);
    options
}

/// The ladder of the first `[[renditions]]` that matches `stream`.
pub(super) fn ladder(config: &Tree, stream: &StreamName) -> Ladder {
    config
        .first_for::<headwater_config::Renditions>(stream)
        .map(|section| Ladder {
            rungs: section.ladder.clone(),
            always: section.when == When::Always,
        })
        .unwrap_or_default()
}

pub(super) fn rtmp(config: &Tree) -> RtmpOptions {
    let is_split = config.rtmp.enabled && config.rtmp_tls.enabled;
    let defaults = RtmpOptions::default();
    // A message is one frame plus a small header; other messages are buffered alongside it.
    let message_bytes = config.limits.frame_bytes.bytes().min(RTMP_MESSAGE_BYTES_MAX);
    RtmpOptions {
        listen: available(config.rtmp.listen),
        connections: share(Budget::of(config).rtmp, is_split),
        message_bytes,
        buffered_bytes: message_bytes + defaults.buffered_bytes / 4,
        ..defaults
    }
}

pub(super) fn srt(config: &Tree) -> SrtOptions {
    SrtOptions {
        listen: available(config.srt.listen),
        latency: config.srt.latency,
        passphrase: config.srt.passphrase.get().map(str::to_owned),
        default_stream: config.srt.default_stream.clone(),
        connections_max: count(config.limits.srt_connections),
        handshakes_per_second: config.limits.srt_handshakes,
        ..SrtOptions::default()
    }
}

pub(super) fn streams(config: &Tree) -> StreamsOptions {
    StreamsOptions {
        policy: match config.ingest.policy {
            SecondPublisher::Reject => Policy::Reject,
            SecondPublisher::Replace => Policy::Replace,
        },
        reconnect_window: config.ingest.reconnect_window,
        pause_max: config.cluster.suspect_after,
        streams_max: count(config.limits.streams),
        ingest: IngestOptions {
            part_target: config.hls.part_target,
            keyframe_interval: config.ingest.keyframe_interval,
            max_group: config.media.max_group,
            publisher_bitrate_bps: config.limits.publisher_bitrate.0,
        },
        bus: BusLimits {
            window: config.media.window,
            track_bytes: config.limits.track_bytes.bytes(),
            group_frames: config.limits.group_frames,
            frame_bytes: config.limits.frame_bytes.bytes(),
            tracks: count(config.limits.tracks),
        },
        ..StreamsOptions::default()
    }
}

pub(super) fn pulls(config: &Tree) -> PullOptions {
    PullOptions {
        linger: config.section::<RelaySection>().linger,
        // A longer reconnect window must also apply to viewers on other nodes.
        orphaned_after: config.media.window.max(config.ingest.reconnect_window),
        limits: streams(config).bus,
        streams_max: count(config.limits.streams),
        ..PullOptions::default()
    }
}

/// The tree options that are set explicitly.
pub(super) fn tree(config: &Tree) -> TreeOverrides {
    let relay = config.section::<RelaySection>();
    let given = |key, number| config.is_given(key).then_some(number);
    TreeOverrides {
        gateways: given("relay.gateways", relay.gateways),
        max_children: given("relay.max_children", relay.max_children),
    }
}

/// Selects the streams that are pulled before they have a viewer.
pub(super) fn hot(config: &Tree) -> Box<dyn Fn(&StreamName) -> bool + Send + Sync> {
    let patterns = config.section::<RelaySection>().hot.clone();
    Box::new(move |name| patterns.iter().any(|pattern| pattern.matches(name)))
}

/// Hop options for the node called `name`.
pub(super) fn hop(config: &Tree, name: &str) -> HopOptions {
    let defaults = HopOptions::new(name);
    let streams_max = config.limits.streams;
    HopOptions {
        subscriptions_max: count(streams_max).max(defaults.subscriptions_max),
        // Four tracks per stream, each with one group ending while the next starts.
        group_streams_max: streams_max.saturating_mul(8).clamp(defaults.group_streams_max, 1 << 16),
        limits: streams(config).bus,
        ping_interval: config.cluster.keep_alive,
        silent_after: config.cluster.suspect_after,
        ..defaults
    }
}

pub(super) fn packager(config: &Tree) -> PackagerOptions {
    PackagerOptions {
        window: WindowOptions {
            segments: count(config.hls.segments),
            track_bytes: config.limits.hls_track_bytes.0,
        },
        ended_linger: config.hls.ended_linger,
    }
}

pub(super) fn hls(config: &Tree) -> HlsOptions {
    HlsOptions {
        audio: match config.hls.audio {
            HlsAudio::Opus => AudioChoice::Opus,
            HlsAudio::Aac => AudioChoice::Aac,
            HlsAudio::Both => AudioChoice::Both,
        },
        waiting: count(config.limits.hls_waiting),
        ..HlsOptions::default()
    }
}

/// # Errors
/// The node must join a cluster and has no token.
pub(super) fn cluster(config: &Tree, holder: Arc<dyn Holder>) -> anyhow::Result<ClusterOptions> {
    let own = &config.cluster;
    let defaults = EndpointOptions::new(own.listen);
    let endpoint = EndpointOptions {
        keep_alive: own.keep_alive,
        // Keep the connection at least until the peer is suspected.
        idle_timeout: defaults.idle_timeout.max(own.suspect_after + own.keep_alive),
        connections_max: count(config.limits.cluster_connections),
        strangers_max: count(config.limits.cluster_strangers),
        ..defaults
    };
    Ok(ClusterOptions {
        data: config.general.data.clone(),
        name: own.name.clone().unwrap_or_else(|| node_name(&host_name())),
        region: own.region.clone(),
        role: own.role.into(),
        http: base_urls(config),
        capacity_mbps: u32::try_from(own.capacity.0 / 1_000_000).unwrap_or(u32::MAX),
        endpoint: own.enabled.then_some(endpoint),
        advertise: own.advertise.as_ref().map(|address| address.as_str().to_owned()),
        join: join(config)?,
        meeting: own.join.as_ref().map(|address| address.as_str().to_owned()),
        timings: Timings {
            heartbeat: own.heartbeat,
            election: (own.election_min, own.election_max),
            propose_within: own.propose_within,
            suspect_after: own.suspect_after,
        },
        proposals_max: count(config.limits.cluster_proposals),
        holder,
    })
}

/// The join settings, if any. Once the data folder belongs to a cluster, the token only verifies
/// that it is the same cluster, and may be missing.
fn join(config: &Tree) -> anyhow::Result<Option<Join>> {
    let Some(address) = &config.cluster.join else { return Ok(None) };
    match join_token(config, address) {
        Ok(token) => Ok(Some(Join { address: address.as_str().to_owned(), token })),
        Err(_) if Folder::exists(&config.general.data) => Ok(None),
        Err(error) => Err(error),
    }
}

fn join_token(config: &Tree, address: &HostPort) -> anyhow::Result<JoinToken> {
    let own = &config.cluster;
    Ok(match (&own.join_token, &own.join_token_file) {
        (Some(token), _) => token.clone(),
        (None, Some(path)) => {
            let shown = path.display();
            let text = std::fs::read_to_string(path)
                .with_context(|| format!("cannot read the join token in {shown}"))?;
            text.parse().with_context(|| format!("{shown}"))?
        }
        (None, None) => anyhow::bail!(
            "to join {} this node needs a token: run `headwater cluster join-token` on a node of \
             that cluster, and pass its output with --join-token, --join-token-file or \
             HEADWATER_JOIN_TOKEN",
            address.as_str()
        ),
    })
}

/// The URLs at which viewers reach the node. Empty for port 0, which is not known in advance.
fn base_urls(config: &Tree) -> Vec<String> {
    let own = &config.cluster;
    let listen = config.http.listen;
    if !own.http.is_empty() {
        return own.http.iter().map(|url| url.as_str().to_owned()).collect();
    }
    if !config.http.enabled || listen.port() == 0 {
        return Vec::new();
    }
    let here = match (&own.advertise, listen.ip().is_unspecified()) {
        (_, false) => listen.to_string(),
        (Some(advertise), true) => format!("{}:{}", advertise.host(), listen.port()),
        (None, true) => SocketAddr::new(own.listen.ip(), listen.port()).to_string(),
    };
    vec![format!("http://{here}")]
}

pub(super) fn host_name() -> String {
    rustix::system::uname().nodename().to_string_lossy().into_owned()
}

/// Derives a valid node name from a host name.
fn node_name(host: &str) -> NodeName {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let name: String = host.chars().filter(|c| allowed(*c)).take(NAME_BYTES_MAX).collect();
    NodeName::parse(&name).unwrap_or_else(|_| unnamed())
}

fn unnamed() -> NodeName {
    #[allow(clippy::expect_used, reason = "a constant")]
    NodeName::parse("node").expect("a name")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use headwater_cluster::control::holder::HoldsNothing;
    use headwater_media::WallTime;
    use headwater_relay::hop::WallClock;

    use super::*;
    use crate::config::SCHEMAS;

    fn read(text: &str) -> anyhow::Result<ClusterOptions> {
        cluster(&Tree::parse(SCHEMAS, text)?, Arc::new(HoldsNothing))
    }

    #[test]
    fn defaults_of_the_configuration_and_of_the_cluster_agree() {
        let ours = read("[cluster]\nname = \"a\"").unwrap();
        let theirs = ClusterOptions::alone(
            "./headwater-data",
            NodeName::parse("a").unwrap(),
            ours.region.clone(),
        );
        assert_eq!(format!("{:?}", ours.timings), format!("{:?}", theirs.timings));
        assert_eq!(ours.proposals_max, theirs.proposals_max);
        let endpoint = EndpointOptions::new("127.0.0.1:4443".parse().unwrap());
        assert_eq!(format!("{:?}", ours.endpoint), format!("{:?}", Some(endpoint)));
        assert!(ours.join.is_none());
    }

    #[test]
    fn base_urls_default_to_the_http_listener() {
        for (text, urls) in [
            ("", &["http://127.0.0.1:8080"][..]),
            ("bind = \"127.0.0.2\"", &["http://127.0.0.2:8080"]),
            ("[cluster]\nlisten = \"10.0.0.1:1\"", &["http://10.0.0.1:8080"]),
            ("[cluster]\nadvertise = \"[::1]:1\"", &["http://[::1]:8080"]),
            ("[http]\nlisten = \"127.0.0.1:0\"", &[]),
            ("[cluster]\nhttp = [\"https://a/\"]", &["https://a"]),
        ] {
            assert_eq!(read(text).unwrap().http, urls, "{text}");
        }
        assert!(read("[cluster]\nenabled = false").unwrap().endpoint.is_none());
    }

    #[test]
    fn joining_without_a_token_explains_how_to_get_one() {
        let text = "data = \"/nowhere\"\n[cluster]\njoin = \"127.0.0.1:1\"";
        let error = read(text).err().unwrap().to_string();
        assert!(error.contains("headwater cluster join-token"), "{error}");
        let text = format!("{text}\njoin_token_file = \"/nowhere/token\"");
        let error = format!("{:#}", read(&text).err().unwrap());
        assert!(error.contains("cannot read the join token in /nowhere/token"), "{error}");
    }

    #[test]
    fn a_host_name_becomes_a_valid_node_name() {
        for (host, name) in [("box-1.example", "box-1.example"), ("b\u{f6}x", "bx"), ("", "node")] {
            assert_eq!(node_name(host).as_str(), name);
        }
        assert_eq!(node_name(&"a".repeat(100)).as_str().len(), NAME_BYTES_MAX);
    }

    #[test]
    fn defaults_of_the_configuration_and_of_the_components_agree() {
        let raw = Tree::new(SCHEMAS);
        let (ours, theirs) = (streams(&raw), StreamsOptions::default());
        assert_eq!(format!("{ours:?}"), format!("{theirs:?}"));
        assert_eq!(packager(&raw), PackagerOptions::default());
        assert_eq!(hls(&raw), HlsOptions::default());
    }

    #[test]
    fn a_parent_is_silent_when_a_node_would_be_suspected() {
        let mut raw = Tree::new(SCHEMAS);
        raw.cluster.suspect_after = Duration::from_millis(1_234);
        assert_eq!(hop(&raw, "a").silent_after, Duration::from_millis(1_234));
    }

    /// Renders the options of one component.
    type Component = fn(&Tree) -> String;

    fn hop_text(config: &Tree) -> String {
        // A fixed clock keeps the text stable.
        let wall = WallClock::new(|| WallTime(0));
        format!("{:?}", HopOptions { wall, ..hop(config, "a") })
    }

    fn cluster_text(config: &Tree) -> String {
        let options = cluster(config, Arc::new(HoldsNothing)).unwrap();
        let node = (
            options.name,
            options.region,
            options.capacity_mbps,
            options.role,
            options.advertise,
            options.http,
        );
        format!("{node:?} {:?} {:?} {}", options.endpoint, options.timings, options.proposals_max)
    }

    #[test]
    fn every_key_reaches_its_components() {
        let parts: [(Component, &[&str]); 13] = [
            (
                |config| format!("{:?}", http(config)),
                &[
                    "http.listen = \"127.0.0.1:1\"",
                    "limits.http_connections = 1",
                    "limits.http_header_timeout = \"1s\"",
                    "limits.http_write_timeout = \"1s\"",
                    "limits.http_idle_timeout = \"1s\"",
                ],
            ),
            (
                |config| format!("{:?}", sfu(config)),
                &[
                    "webrtc.listen = \"127.0.0.1:1\"",
                    "webrtc.workers = 200",
                    "webrtc.public_addresses = [\"192.0.2.1\"]",
                    "ingest.keyframe_interval = \"1s\"",
                    "limits.sessions = 1",
                    "limits.publisher_bitrate = \"1Mbps\"",
                    "limits.webrtc_half_open = 1",
                    "limits.webrtc_connect_timeout = \"1s\"",
                ],
            ),
            (
                |config| format!("{:?}", audio(config)),
                &["hls.part_target = \"100ms\"", "limits.audio_bridges = 1"],
            ),
            (
                |config| format!("{:?}", rtmp(config)),
                &[
                    "rtmp.listen = \"127.0.0.1:1\"",
                    "limits.rtmp_connections = 1",
                    "limits.frame_bytes = \"1MiB\"",
                ],
            ),
            (
                |config| format!("{:?}", srt(config)),
                &[
                    "srt.listen = \"127.0.0.1:1\"",
                    "srt.latency = \"1s\"",
                    "srt.passphrase = \"ten letters or more\"",
                    "limits.srt_connections = 1",
                ],
            ),
            (
                |config| format!("{:?}", streams(config)),
                &[
                    "cluster.suspect_after = \"1s\"",
                    "media.window = \"60s\"",
                    "media.max_group = \"5s\"",
                    "ingest.policy = \"replace\"",
                    "ingest.reconnect_window = \"1s\"",
                    "ingest.keyframe_interval = \"1s\"",
                    "hls.part_target = \"100ms\"",
                    "limits.streams = 1",
                    "limits.tracks = 1",
                    "limits.track_bytes = \"32MiB\"",
                    "limits.frame_bytes = \"1MiB\"",
                    "limits.group_frames = 256",
                    "limits.publisher_bitrate = \"1Mbps\"",
                ],
            ),
            (
                |config| format!("{:?}", pulls(config)),
                &[
                    "relay.linger = \"1s\"",
                    "media.window = \"60s\"",
                    "ingest.reconnect_window = \"60s\"",
                    "limits.streams = 1",
                    "limits.track_bytes = \"32MiB\"",
                ],
            ),
            (
                |config| format!("{:?}", tree(config)),
                &["relay.gateways = 3", "relay.max_children = 3"],
            ),
            (
                |config| hot(config)(&StreamName::parse("a/b").unwrap()).to_string(),
                &["relay.hot = [\"a/*\"]"],
            ),
            (
                hop_text,
                &[
                    "cluster.keep_alive = \"50ms\"",
                    "cluster.suspect_after = \"1s\"",
                    "limits.track_bytes = \"32MiB\"",
                ],
            ),
            (
                |config| format!("{:?}", packager(config)),
                &[
                    "hls.segments = 3",
                    "hls.ended_linger = \"1s\"",
                    "limits.hls_track_bytes = \"1MiB\"",
                ],
            ),
            (
                |config| format!("{:?}", hls(config)),
                &["hls.audio = \"both\"", "limits.hls_waiting = 1"],
            ),
            (
                cluster_text,
                &[
                    "cluster.listen = \"127.0.0.1:1\"",
                    "cluster.advertise = \"127.0.0.1:1\"",
                    "cluster.http = [\"https://a\"]",
                    "cluster.name = \"another\"",
                    "cluster.region = \"another\"",
                    "cluster.capacity = \"10Gbps\"",
                    "cluster.role = \"relay\"",
                    "cluster.heartbeat = \"20ms\"",
                    "cluster.election_min = \"300ms\"",
                    "cluster.election_max = \"1s\"",
                    "cluster.propose_within = \"1s\"",
                    "cluster.keep_alive = \"50ms\"",
                    "cluster.suspect_after = \"1s\"",
                    "limits.cluster_connections = 16",
                    "limits.cluster_strangers = 1",
                    "limits.cluster_proposals = 16",
                ],
            ),
        ];
        let read = |text: &str| Tree::parse(SCHEMAS, text).unwrap();
        let defaults = read("");
        for (part, keys) in parts {
            let baseline = part(&defaults);
            assert_eq!(baseline, part(&defaults));
            for key in keys {
                let (section, line) = key.split_once('.').unwrap();
                let config = read(&format!("[{section}]\n{line}"));
                assert_ne!(part(&config), baseline, "{key} changes nothing");
            }
        }
    }
}
