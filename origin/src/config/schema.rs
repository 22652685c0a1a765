//! The configuration's sections and keys. Their doc comments are the reference that `headwater
//! config default` prints.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_cluster::id::{NodeName, Region};
use headwater_cluster::identity::JoinToken;
use headwater_media::StreamName;

use super::cluster::{BaseUrl, HostPort};
use super::extended::{ExtendedConfig, example_tables};
use super::ice::IceServer;
use super::value::{
    BitRate, ByteSize, HlsAudio, Input, LogFilter, LogFormat, NodeRole, Passphrase,
    SecondPublisher, Value,
};
use crate::demo::DemoOptions;

/// A key with its documentation and value.
pub struct KeyDoc {
    /// Its name within the section.
    pub name: &'static str,
    /// Its doc comment, line by line.
    pub doc: &'static [&'static str],
    /// Its current value, as TOML.
    pub value: String,
}

/// Why a key was not set.
#[derive(Debug, PartialEq, Eq)]
pub enum SetError {
    /// The section has no such key.
    UnknownKey,
    /// The value is invalid. The message says what is allowed and quotes the value unless it is
    /// secret.
    NotAllowed(String),
}

/// A section whose keys are accessible by name.
pub trait Section {
    /// The section's name; empty for top-level keys.
    fn name(&self) -> &'static str;
    /// The section's doc comment, line by line.
    fn doc(&self) -> &'static [&'static str];
    /// Its keys in order.
    fn keys(&self) -> Vec<KeyDoc>;
    /// Sets one key.
    ///
    /// # Errors
    /// The key is unknown, or the value is not allowed.
    fn set(&mut self, key: &str, input: Input<'_>) -> Result<(), SetError>;
    /// Whether the value of `key` may be a secret.
    #[doc(hidden)]
    fn is_secret(&self, _key: &str) -> bool {
        false
    }
}

pub(super) fn read<T: Value>(input: Input<'_>) -> Result<T, SetError> {
    T::read(input).ok_or_else(|| refusal::<T>(input, &T::allowed()))
}

fn refusal<T: Value>(input: Input<'_>, allowed: &str) -> SetError {
    let shown = if T::SECRET { "the value".into() } else { input.shown() };
    SetError::NotAllowed(format!("{shown} is not allowed, expected {allowed}"))
}

/// Checks that a value is within its bounds.
pub(super) fn within<T: Value + PartialOrd>(
    value: T,
    (low, high): (T, T),
    input: Input<'_>,
) -> Result<T, SetError> {
    if (&low..=&high).contains(&&value) {
        return Ok(value);
    }
    let range = format!("between {} and {}", low.render(), high.render()).replace('"', "");
    Err(refusal::<T>(input, &range))
}

/// Declares a section: struct, defaults, documentation and setter from one list.
macro_rules! section {
    (
        $(#[doc = $section_doc:literal])*
        $(#[non_exhaustive$($extensible:tt)?])?
        $name:ident [$path:literal] {
            $(
                $(#[doc = $doc:literal])*
                $key:ident: $ty:ty = $default:expr $(, in $bounds:expr)?;
            )*
        }
    ) => {
        $(#[doc = $section_doc])*
        $(#[non_exhaustive$($extensible)?])?
        #[derive(Clone, PartialEq, Debug)]
        pub struct $name {
            $($(#[doc = $doc])* pub $key: $ty,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self { $($key: $default,)* }
            }
        }

        impl Section for $name {
            fn name(&self) -> &'static str {
                $path
            }

            fn doc(&self) -> &'static [&'static str] {
                &[$($section_doc),*]
            }

            fn keys(&self) -> Vec<KeyDoc> {
                vec![$(KeyDoc {
                    name: stringify!($key),
                    doc: &[$($doc),*],
                    value: self.$key.render(),
                },)*]
            }

            fn set(&mut self, key: &str, input: Input<'_>) -> Result<(), SetError> {
                match key {
                    $(stringify!($key) => {
                        let value = read::<$ty>(input)?;
                        $(let value = within(value, $bounds, input)?;)?
                        self.$key = value;
                    })*
                    _ => return Err(SetError::UnknownKey),
                }
                Ok(())
            }

            fn is_secret(&self, key: &str) -> bool {
                $((key == stringify!($key) && <$ty as Value>::SECRET))||*
            }
        }
    };
}

pub(super) use section;

/// The dual-stack wildcard address.
pub(super) const fn all_interfaces(port: u16) -> SocketAddr {
    SocketAddr::new(IpAddr::V6(Ipv6Addr::UNSPECIFIED), port)
}

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

pub(super) const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn default_region() -> Region {
    #[allow(clippy::expect_used, reason = "a constant")]
    Region::parse("default").expect("a name")
}

section! {
    /// General settings.
    General [""] {
        /// Folder for the node's state. It also records the running node's API address, so that
        /// commands given the same folder find the node.
        data: PathBuf = PathBuf::from("./headwater-data");
        /// IP address of every listener whose own `listen` is not set; ports are unchanged. Lets
        /// several nodes run on one machine (127.0.0.1, 127.0.0.2 ...). Empty: each listener's
        /// default.
        bind: Option<IpAddr> = None;
        /// Maximum time to shut down after SIGTERM or SIGINT. Longer lets more requests finish. A
        /// second signal exits immediately.
        drain_timeout: Duration = secs(10), in (ms(0), secs(3_600));
    }
}

section! {
    /// HTTP/1.1 and HTTP/2 (h2c): WHIP, WHEP, HLS, the API, the pages and metrics.
    Http ["http"] {
        /// Whether the listener is enabled.
        enabled: bool = true;
        /// TCP address and port. "[::]" is all interfaces over IPv6 and IPv4 (IPv4 only if the
        /// system has no IPv6); "0.0.0.0" is all interfaces over IPv4.
        listen: SocketAddr = all_interfaces(8080);
    }
}

section! {
    /// WebRTC media for WHIP and WHEP.
    WebRtc ["webrtc"] {
        /// Whether WHIP and WHEP are served.
        enabled: bool = true;
        /// UDP and TCP address and port of the first worker; further workers use the following
        /// ports.
        listen: SocketAddr = all_interfaces(8189);
        /// Addresses at which clients reach this node, if they differ from those of its interfaces
        /// (NAT, containers). Empty: the interfaces' addresses.
        public_addresses: Vec<IpAddr> = Vec::new();
        /// STUN and TURN servers advertised to clients: "stun:HOST:PORT" or "turn:HOST:PORT USER
        /// CREDENTIAL". The node itself needs none.
        ice_servers: Vec<IceServer> = Vec::new();
        /// Worker threads, each with its own port. More serve more viewers, up to the number of
        /// cores. 0: one per core.
        workers: u32 = 0, in (0, 256);
    }
}

section! {
    /// SRT with MPEG-TS, for publishing and playing.
    Srt ["srt"] {
        /// Whether the listener is enabled.
        enabled: bool = true;
        /// UDP address and port.
        listen: SocketAddr = all_interfaces(8890);
        /// Time allowed for a packet to arrive, including retransmissions; the caller's value
        /// applies if it is higher. Longer survives more loss and adds as much latency.
        latency: Duration = ms(120), in (ms(20), secs(8));
        /// Passphrase of 10 to 79 characters with which every caller must encrypt. Empty:
        /// encryption is not required.
        passphrase: Passphrase = Passphrase::default();
        /// Stream published by callers that send no stream id, such as encoders without a field for
        /// it. Empty: they are refused.
        default_stream: Option<StreamName> = None;
    }
}

section! {
    /// RTMP and enhanced RTMP, for publishing.
    Rtmp ["rtmp"] {
        /// Whether the listener is enabled.
        enabled: bool = true;
        /// TCP address and port.
        listen: SocketAddr = all_interfaces(1935);
    }
}

section! {
    /// The node's identity and the port for traffic between nodes (QUIC with mutual TLS, using the
    /// cluster's own certificates). A standalone node needs none of this.
    Cluster ["cluster"] {
        /// Whether the cluster port is open. Without it the node is standalone.
        enabled: bool = true;
        /// UDP address and port; set it to an address that the other nodes can reach. If it is not
        /// set, the default port is in use and no other node is known, the node starts without it.
        listen: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 4443);
        /// "HOST:PORT" at which the other nodes reach this one, if it differs from `listen` (NAT,
        /// containers, a wildcard address). Empty: `listen`.
        advertise: Option<HostPort> = None;
        /// Base URLs at which viewers reach this node, such as "https://eu-1.example.org". Empty:
        /// `http.listen`, with the cluster address as host if that is a wildcard address.
        http: Vec<BaseUrl> = Vec::new();
        /// The node's display name. Empty: the host name.
        name: Option<NodeName> = None;
        /// The node's region: a group of nodes with low latency between them. A stream enters a
        /// region through a few gateways, which pass it on to the other nodes.
        region: Region = default_region();
        /// Bandwidth of the node's network link. Nodes with more capacity act as their region's
        /// gateway for more streams. Only the ratio between nodes matters.
        capacity: BitRate = BitRate::mbps(1_000), in (BitRate::mbps(1), BitRate::mbps(1_000_000));
        /// "origin" votes and accepts publishers; "relay" joins a cluster of origins and serves
        /// nearby viewers. Applies only while the data folder is empty; then it is stored there.
        role: NodeRole = NodeRole::Origin;
        /// "HOST:PORT" of the cluster port of any origin in the cluster to join. Applies only while
        /// the data folder is empty; then membership is stored there. Empty: start a new cluster.
        join: Option<HostPort> = None;
        /// Join token, printed by `headwater cluster join-token` on a node of that cluster. Also
        /// HEADWATER_JOIN_TOKEN.
        join_token: Option<JoinToken> = None;
        /// File that contains the join token, to keep it off the command line. Read only when the
        /// node joins.
        join_token_file: Option<PathBuf> = None;
        /// Interval of the leader's heartbeats. Shorter, together with shorter `election_min` and
        /// `election_max`, detects a dead leader sooner and causes more traffic.
        heartbeat: Duration = ms(50), in (ms(10), secs(5));
        /// A node starts an election after hearing no leader for a random time between this and
        /// `election_max`. The default is four heartbeats, so that packet loss causes no needless
        /// elections; distant nodes need it well above their round-trip time.
        election_min: Duration = ms(200), in (ms(20), secs(30));
        /// Maximum election timeout, and the leader's lease: a dead leader is replaced within twice
        /// this time. A larger gap to `election_min` makes split votes rarer.
        election_max: Duration = ms(400), in (ms(40), secs(60));
        /// Maximum time a claim or other change waits for a quorum before it is refused. Keep it
        /// longer than an election, so that publishers do not notice one.
        propose_within: Duration = secs(2), in (ms(100), secs(60));
        /// Keep-alive interval of idle connections between nodes.
        keep_alive: Duration = ms(100), in (ms(10), secs(10));
        /// A node is suspected after this much silence; once a second node suspects it too, its
        /// streams may be taken over. The default is three keep-alives: one may be lost and one
        /// late. Shorter fails over sooner, but may mistake a busy machine for a dead one.
        suspect_after: Duration = ms(300), in (ms(50), secs(60));
    }
}

section! {
    /// Streams that this node pulls from other nodes for its viewers.
    Relay ["relay"] {
        /// How long a stream is still pulled after ten seconds without viewers. HLS viewers take a
        /// few more seconds to time out, and each relay on the route adds its own linger. Longer
        /// lets the next viewer start at once and costs the stream's bitrate between nodes
        /// meanwhile.
        linger: Duration = secs(30), in (ms(0), secs(3_600));
        /// Nodes per region that pull a stream from its owner's region and pass it on to the rest.
        /// With two, one may fail; each further one spreads the load and costs the stream's bitrate
        /// between regions. A new cluster uses its first node's value; after that, change it with
        /// `headwater cluster set`.
        gateways: u32 = 2, in (1, 16);
        /// Maximum nodes that pull one stream from one node; further nodes go one level deeper.
        /// More makes trees flatter and costs the parent the stream's bitrate per child.
        /// Cluster-wide, like `gateways`.
        max_children: u32 = 32, in (3, 1_000);
        /// Patterns of streams to pull as soon as they are live, before they have a viewer here,
        /// such as "auction/*" (`*` does not match `/`, `**` does). Their first viewer starts at
        /// once, but they cost their bitrate all the time.
        hot: Vec<StreamGlob> = Vec::new();
    }
}

section! {
    /// How much of each track is buffered.
    Media ["media"] {
        /// Media kept behind the newest group. Longer lets players seek further back and costs
        /// memory in proportion.
        window: Duration = secs(30), in (secs(2), secs(3_600));
        /// Maximum group duration. If keyframes are further apart, the group is split and the rest
        /// becomes a continuation, at which players cannot start.
        max_group: Duration = secs(10), in (secs(1), secs(60));
    }
}

section! {
    /// Publishers.
    Ingest ["ingest"] {
        /// A second publisher on a live stream: "reject" refuses it, "replace" lets it take over.
        policy: SecondPublisher = SecondPublisher::Reject;
        /// How long a stream waits for its publisher to reconnect before it ends. Longer keeps
        /// viewers connected through longer outages.
        reconnect_window: Duration = secs(10), in (ms(0), secs(600));
        /// How often a browser is asked for a keyframe. Shorter gives shorter segments and faster
        /// switching, and costs bitrate.
        keyframe_interval: Duration = secs(2), in (ms(500), secs(10));
    }
}

section! {
    /// Low-latency HLS.
    Hls ["hls"] {
        /// Maximum part duration. Shorter lowers latency and causes more requests.
        part_target: Duration = ms(200), in (ms(50), secs(2));
        /// Audio renditions: "aac", "opus" or "both". A codec that the publisher does not send is
        /// transcoded on demand. Players that cannot switch codecs do not play "both".
        audio: HlsAudio = HlsAudio::Aac;
        /// Segments in a playlist. More lets players start further back.
        segments: u32 = 10, in (3, 512);
        /// How long the playlists and media of an ended stream stay available, so that its viewers
        /// see the end. Longer holds memory longer.
        ended_linger: Duration = secs(60), in (ms(0), secs(3_600));
    }
}

section! {
    /// Who may publish, play and administer. `headwater check` says it in words.
    Auth ["auth"] {
        /// true: any client from any address, except for streams that a rule matches. false: only
        /// this machine, until there is a key, user, rule or webhook; then whom those allow.
        open: bool = false;
    }
}

section! {
    /// Logging to standard error.
    Log ["log"] {
        /// "text" for people, "json" for machines.
        format: LogFormat = LogFormat::Text;
        /// Log filter in the syntax of RUST_LOG; that variable takes precedence if set.
        filter: LogFilter = LogFilter("info".into());
    }
}

section! {
    /// Resource limits. A client that hits one is refused with a clear error; existing sessions
    /// continue.
    Limits ["limits"] {
        /// Publishers and viewers together; a sixteenth is reserved for publishers.
        sessions: u32 = 20_000, in (1, 10_000_000);
        /// Streams that are live or waiting for their publisher.
        streams: u32 = 1_000, in (1, 1_000_000);
        /// Tracks per stream.
        tracks: u32 = 16, in (1, 256);
        /// Payload bytes buffered per track; the oldest groups are dropped first.
        track_bytes: ByteSize = ByteSize::mib(64), in (ByteSize::mib(1), ByteSize::mib(1 << 14));
        /// Size of one frame; a publisher that sends a larger one is disconnected.
        frame_bytes: ByteSize = ByteSize::mib(16), in (ByteSize(64 << 10), ByteSize::mib(256));
        /// Frames per group; a longer group is split as at `media.max_group`.
        group_frames: u32 = 8_192, in (256, 1 << 20);
        /// A publisher's bitrate, averaged over a few seconds; above it the publisher is
        /// disconnected.
        publisher_bitrate: BitRate = BitRate::mbps(100), in (BitRate(100_000), BitRate::mbps(10_000));
        /// Open HTTP connections, with rooms' WebSockets; local clients may open a few more. At the
        /// limit an idle connection is evicted. With HTTPS, each of the two listeners gets half.
        http_connections: u32 = 20_000, in (1, 10_000_000);
        /// Maximum time from connecting until the first request's header is complete.
        http_header_timeout: Duration = secs(10), in (ms(100), secs(300));
        /// Maximum time a client may stall while reading a response before it is disconnected. The
        /// whole response must also finish within this time plus one second per 64 KiB.
        http_write_timeout: Duration = secs(30), in (secs(1), secs(3_600));
        /// Maximum idle time between requests. Shorter frees the connection's slot sooner; longer
        /// saves players a reconnect. Keep it above the idle timeout of a proxy in front, usually
        /// 60 s.
        http_idle_timeout: Duration = secs(75), in (ms(100), secs(3_600));
        /// Maximum time to receive a request body (SDP).
        http_body_timeout: Duration = secs(10), in (ms(100), secs(300));
        /// Total size of large API and `/metrics` responses being sent; local clients are exempt.
        api_answers: ByteSize = ByteSize::mib(64), in (ByteSize::mib(1), ByteSize::mib(1 << 14));
        /// Concurrent audio transcodes (AAC to Opus or Opus to AAC); each uses about 1 % of a core.
        audio_bridges: u32 = 256, in (0, 100_000);
        /// Media bytes kept per HLS rendition; the oldest segments are dropped first.
        hls_track_bytes: ByteSize = ByteSize::mib(128), in (ByteSize::mib(1), ByteSize::mib(1 << 14));
        /// HLS requests waiting for a part or playlist that does not exist yet.
        hls_waiting: u32 = 100_000, in (1, 10_000_000);
        /// WHEP players waiting for their stream to start (`?wait=`).
        whep_waiting: u32 = 10_000, in (1, 10_000_000);
        /// WebRTC sessions that have not connected yet.
        webrtc_half_open: u32 = 1_000, in (1, 1_000_000);
        /// TCP connections per WebRTC worker that have not identified their session yet.
        webrtc_tcp_half_open: u32 = 128, in (1, 100_000);
        /// Maximum time for a WebRTC session to connect. The built-in pages retry after 15 s.
        webrtc_connect_timeout: Duration = secs(15), in (secs(1), secs(300));
        /// SRT connections; readers may use at most three quarters of them.
        srt_connections: u32 = 1_000, in (1, 100_000);
        /// SRT handshakes answered per second.
        srt_handshakes: u32 = 400, in (1, 100_000);
        /// RTMP connections. At the limit a connection that is not publishing is evicted. With
        /// RTMPS, each of the two listeners gets half.
        rtmp_connections: u32 = 1_000, in (1, 100_000);
        /// Connections with other nodes; each pair of nodes has up to four.
        cluster_connections: u32 = 4_096, in (16, 100_000);
        /// Unauthenticated connections on the cluster port. The same limit applies to joining
        /// nodes.
        cluster_strangers: u32 = 64, in (1, 10_000);
        /// Claims and other changes waiting for the cluster's answer.
        cluster_proposals: u32 = 4_096, in (16, 1_000_000);
    }
}

section! {
    /// The test stream of `headwater demo`.
    Demo ["demo"] {
        /// The stream's name.
        stream: StreamName = DemoOptions::default().stream;
        /// Video width in pixels, an even number.
        width: u32 = 1_280, in (64, 3_840);
        /// Video height in pixels, an even number.
        height: u32 = 720, in (64, 2_160);
        /// Frame rate. Higher is smoother and uses more CPU.
        frame_rate: u32 = 30, in (1, 60);
        /// Video bitrate.
        bitrate: BitRate = BitRate(2_500_000), in (BitRate(100_000), BitRate::mbps(50));
    }
}

/// Declares [`RawConfig`] and the access to its sections from one list.
macro_rules! raw_config {
    ($($(#[$doc:meta])* $field:ident: $section:ty,)*) => {
        /// The whole configuration, parsed but not yet validated across keys.
        #[derive(Clone, PartialEq, Debug, Default)]
        pub struct RawConfig {
            $($(#[$doc])* pub $field: $section,)*
        }

        impl RawConfig {
            /// All sections in the order of the default file.
            #[must_use]
            pub fn sections(&self) -> Vec<&dyn Section> {
                vec![$(&self.$field),*]
            }

            /// The section called `name`.
            pub fn section_mut(&mut self, name: &str) -> Option<&mut dyn Section> {
                let all = [$(&mut self.$field as &mut dyn Section),*];
                all.into_iter().find(|section| section.name() == name)
            }
        }
    };
}

raw_config! {
    /// Top-level keys.
    general: General,
    /// `[http]`
    http: Http,
    /// `[webrtc]`
    webrtc: WebRtc,
    /// `[srt]`
    srt: Srt,
    /// `[rtmp]`
    rtmp: Rtmp,
    /// `[cluster]`
    cluster: Cluster,
    /// `[relay]`
    relay: Relay,
    /// `[media]`
    media: Media,
    /// `[ingest]`
    ingest: Ingest,
    /// `[hls]`
    hls: Hls,
    /// `[auth]`
    auth: Auth,
    /// `[limits]`
    limits: Limits,
    /// `[log]`
    log: Log,
    /// `[demo]`
    demo: Demo,
}

/// The default configuration as an annotated file.
#[must_use]
pub fn default_file() -> String {
    let mut text = String::from(
        "# The configuration of Headwater with every key at its default. All keys are optional.\n\
         # Environment variables override this file: HEADWATER_HTTP__LISTEN sets http.listen;\n\
         # their lists are comma-separated. A secret can be { env = \"NAME\" } or { file = \"PATH\" }.\n",
    );
    let (config, extended) = (RawConfig::default(), ExtendedConfig::default());
    let more = extended.sections();
    for section in config.sections() {
        let name = section.name();
        text += &heading(section);
        text += &keys(section);
        for other in &more {
            if other.name() == name {
                text += &keys(*other);
            } else if other.name().split('.').next() == Some(name) {
                text += &(heading(*other) + &keys(*other));
            }
        }
    }
    let is_new = |other: &&&dyn Section| {
        config.sections().iter().all(|it| other.name().split('.').next() != Some(it.name()))
    };
    for section in more.iter().filter(is_new) {
        text += &(heading(*section) + &keys(*section));
    }
    for table in example_tables() {
        text += &format!("\n{}# [[{}]]\n", comment(table.doc()), table.name());
        for key in table.keys() {
            text += &format!("{}# {} = {}\n", comment(key.doc), key.name, key.value);
        }
    }
    text
}

fn comment(doc: &[&str]) -> String {
    doc.iter().map(|line| format!("#{line}\n")).collect()
}

fn heading(section: &dyn Section) -> String {
    let name = section.name();
    let header = if name.is_empty() { String::new() } else { format!("[{name}]\n") };
    format!("\n{}{header}", comment(section.doc()))
}

fn keys(section: &dyn Section) -> String {
    let line = |key: KeyDoc| format!("{}{} = {}\n", comment(key.doc), key.name, key.value);
    section.keys().into_iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_and_section_is_documented() {
        let config = RawConfig::default();
        for section in config.sections() {
            assert!(!section.doc().is_empty(), "[{}]", section.name());
            for key in section.keys() {
                let doc = key.doc.concat();
                assert!(doc.trim().len() > 8, "{}.{}", section.name(), key.name);
            }
        }
    }

    #[test]
    fn every_section_is_found_by_its_name_and_accepts_its_own_defaults() {
        let mut config = RawConfig::default();
        let names: Vec<_> = config.sections().iter().map(|section| section.name()).collect();
        for name in names {
            let keys = config.section_mut(name).unwrap().keys();
            for key in keys {
                let text = format!("k = {}", key.value);
                let table = toml::de::DeTable::parse(&text).unwrap();
                let value = table.get_ref().get("k").unwrap().get_ref();
                let set = config.section_mut(name).unwrap().set(key.name, Input::Toml(value));
                assert_eq!(set, Ok(()), "{name}.{}", key.name);
            }
        }
        assert_eq!(config, RawConfig::default());
    }
}
