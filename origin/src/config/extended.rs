//! Keys that are not in [`RawConfig`](super::RawConfig). Programs build its sections as literals,
//! so they cannot grow; these can.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use headwater_access::{Audience, ClientLimits, Secret, Settings, StreamGlob};
use headwater_media::StreamName;
use headwater_transcode::video::{Rung, VideoOptions};
use ipnet::IpNet;

use super::access_values::{AcmeChallenge, Country, Domain, EventName, HttpUrl};
use super::header::Header;
use super::page_origin::PageOrigin;
use super::protection::{Ads, Drm};
use super::recording::{Record, Recording};
use super::rendition_values::{EncoderName, When};
use super::schema::{KeyDoc, Section, SetError, all_interfaces, read, secs, section, within};
use super::sources::{ExtendedIngest, Pull, Push};
use super::value::{ByteSize, Input, Value};

/// The player library keeps 45 s of media.
const TARGET_LATENCY_MAX: Duration = Duration::from_secs(30);

section! {
    /// HTTPS with HTTP/1.1 and HTTP/2. It is on once there is a `certificate`, or `domains` in
    /// [http.tls.acme].
    #[non_exhaustive]
    HttpTls ["http.tls"] {
        /// TCP address and port; with `http3` also UDP.
        listen: SocketAddr = all_interfaces(8443);
        /// File with the certificate chain in PEM. It is read again when it changes.
        certificate: Option<PathBuf> = None;
        /// File with the private key in PEM. Empty: it is in the certificate's file.
        key: Option<PathBuf> = None;
        /// Whether HTTP/3 is served too.
        http3: bool = false;
    }
}

section! {
    /// A certificate that is obtained and renewed by ACME, which accepts the issuer's terms. Nodes
    /// with the same `domains` and `directory` share one.
    #[non_exhaustive]
    Acme ["http.tls.acme"] {
        /// The host names in the certificate.
        domains: Vec<Domain> = Vec::new();
        /// The account's contact address.
        email: Option<String> = None;
        /// The issuer's directory. SSL_CERT_FILE adds trusted roots for it.
        directory: HttpUrl = HttpUrl::lets_encrypt();
        /// "tls-alpn-01" needs port 443 to reach `http.tls.listen`, "http-01" needs port 80 to reach
        /// `http.listen`. "any" tries them in this order.
        challenge: AcmeChallenge = AcmeChallenge::Any;
    }
}

section! {
    /// RTMPS, for publishing.
    #[non_exhaustive]
    RtmpTls ["rtmp.tls"] {
        /// Whether the listener is enabled. If this key is missing, the section alone enables it.
        enabled: bool = false;
        /// TCP address and port.
        listen: SocketAddr = all_interfaces(1936);
        /// File with the certificate chain in PEM. Empty: the certificate of [http.tls].
        certificate: Option<PathBuf> = None;
        /// File with the private key in PEM. Empty: it is in the certificate's file.
        key: Option<PathBuf> = None;
    }
}

section! {
    /// Further keys of `[hls]`.
    #[non_exhaustive]
    ExtendedHls ["hls"] {
        /// The only origin, such as "https://www.example.org", whose pages may play from this node
        /// with cookies (`withCredentials`, `crossorigin="use-credentials"`). Empty: pages of any
        /// origin may play, without cookies.
        allow_origin: Option<PageOrigin> = None;
    }
}

section! {
    /// Further keys of `[auth]`.
    #[non_exhaustive]
    ExtendedAuth ["auth"] {
        /// true: every HLS viewer gets a personal pass, which ends with the token. false: viewers
        /// share a pass, which any cache can serve and which lasts 12 to 24 hours.
        strict: bool = false;
        /// A token that expires within this time gets a personal pass even without `strict`.
        short_lived: Duration = Settings::default().short_lived, in (secs(0), secs(86_400));
        /// URLs of JSON Web Key Sets whose keys verify tokens.
        jwks: Vec<HttpUrl> = Vec::new();
        /// The `iss` that tokens must have. Empty: any.
        issuer: Option<String> = None;
        /// The `aud` that tokens must have. Empty: any, but a token from `jwks` needs "headwater" to use
        /// the API.
        audience: Option<String> = None;
        /// URL of your service, which is asked where no token or user decides.
        webhook: Option<HttpUrl> = None;
        /// How long its answers are reused.
        webhook_cache: Duration = Settings::default().webhook_cache, in (secs(0), secs(3_600));
        /// MaxMind DB file with the countries of addresses, for `countries` in rules and tokens.
        geo: Option<PathBuf> = None;
        /// Networks of your proxies and CDN. Their X-Forwarded-For gives the client's address for
        /// rules, tokens and limits.
        proxies: Vec<IpNet> = Vec::new();
    }
}

section! {
    /// Further keys of `[limits]`.
    #[non_exhaustive]
    ExtendedLimits ["limits"] {
        /// Open sessions per client address (per /64 for IPv6). 0, here and below: no limit.
        client_sessions: u32 = ClientLimits::default().sessions;
        /// HTTP requests per second and client address. An LL-HLS player makes about twenty.
        client_requests: u32 = ClientLimits::default().requests;
        /// TLS handshakes, and new sessions on a protected node, per second and client address.
        client_handshakes: u32 = ClientLimits::default().handshakes;
        /// Wrong passwords per minute and client address.
        client_failed_logins: u32 = ClientLimits::default().failed_logins;
        /// Invalid tokens and refusals by the webhook per minute and client address.
        client_refusals: u32 = ClientLimits::default().refusals;
        /// The percentage that one client address may hold of `http_connections`, `rtmp_connections`,
        /// `srt_connections`, `hls_waiting`, `whep_waiting`, viewers' `sessions` and WebRTC's TCP
        /// connections. This machine and [auth] proxies may hold all.
        client_connection_share: u32 = 25, in (1, 100);
        /// MP4 files of recordings that are sent at once.
        downloads: u32 = 32, in (1, 10_000);
        /// Of those, to one subject or client address.
        client_downloads: u32 = 2, in (1, 10_000);
        /// Memory for the indexes and playlists of recordings. One subject or client address may take half.
        playlist_memory: ByteSize = ByteSize::mib(256);
        /// Video renditions that this node transcodes at once.
        renditions: u32 = 64, in (1, 10_000);
        /// Further WebRTC viewers are refused once they would keep every worker busy for more than this
        /// percentage of its time. The rest is for keyframes and retransmissions. 0: no limit.
        webrtc_load: u32 = 60, in (0, 100);
        /// Further WebRTC and HLS viewers are refused while the machine sends more than this
        /// percentage of [cluster] capacity. 0: no limit.
        uplink_load: u32 = 0, in (0, 100);
    }
}

section! {
    /// A key that verifies tokens; repeat the section for more. `headwater token new-key` makes one.
    #[non_exhaustive]
    AuthKey ["auth.keys"] {
        /// A name for your own use.
        id: Option<String> = None;
        /// A public key in PEM, for EdDSA, ES256 or RS256.
        public: Option<String> = None;
        /// Instead of `public`: an HS256 secret. Relays never get it.
        secret: Option<Secret> = None;
    }
}

section! {
    /// A user with a password; repeat the section for more.
    #[non_exhaustive]
    AuthUser ["auth.users"] {
        /// The log-in name.
        name: Option<String> = None;
        /// What `headwater token hash-password` prints, or the password itself.
        password: Option<Secret> = None;
        /// Patterns of the streams that the user may publish (`*` does not match `/`, `**` does).
        publish: Vec<StreamGlob> = Vec::new();
        /// Patterns of the streams that the user may play.
        play: Vec<StreamGlob> = Vec::new();
        /// Whether the user may read the API.
        api: bool = false;
        /// Whether the user may also change the node and its cluster.
        admin: bool = false;
        /// Networks from which the user may connect. Empty: anywhere.
        networks: Vec<IpNet> = Vec::new();
    }
}

section! {
    /// A rule; repeat the section for more. The first whose pattern matches a stream applies.
    #[non_exhaustive]
    AuthRule ["auth.rules"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// Who may play: "anyone", "token" (whom a token, user or the webhook allows) or "nobody".
        /// Empty: "token".
        play: Option<Audience> = None;
        /// Who may publish, in the same words.
        publish: Option<Audience> = None;
        /// Networks in which viewers must be. Empty: anywhere.
        networks: Vec<IpNet> = Vec::new();
        /// Countries in which viewers must be, such as "DE"; needs `auth.geo`. Empty: anywhere.
        countries: Vec<Country> = Vec::new();
    }
}

section! {
    /// A service that is told of events; repeat the section for more.
    #[non_exhaustive]
    Webhook ["webhooks"] {
        /// Where events are posted.
        url: Option<HttpUrl> = None;
        /// Any of "stream.started", "stream.ended", "session.started", "session.ended",
        /// "lot.closed", "publisher.unhealthy", "recording.finished". Empty: all.
        events: Vec<EventName> = Vec::new();
        /// Patterns of the streams whose events are sent. Empty: all.
        streams: Vec<StreamGlob> = Vec::new();
        /// Signs each event in the Headwater-Signature header. Empty: no signature.
        secret: Option<Secret> = None;
    }
}

section! {
    /// How video is transcoded, for `[[renditions]]` and for WebRTC viewers.
    #[non_exhaustive]
    Transcode ["transcode"] {
        /// Whether video that a WebRTC viewer cannot play, such as H.264 with B-frames or H.265, is
        /// transcoded for it. That takes about half a core for 720p30.
        repair: bool = VideoOptions::default().repair;
        /// "openh264", which is built in, or one of ffmpeg's H.264 encoders, such as "libx264",
        /// "h264_nvenc" or "h264_vaapi".
        encoder: EncoderName = EncoderName::built_in();
        /// The ffmpeg program, for its encoders and for sources other than ordinary H.264.
        ffmpeg: PathBuf = VideoOptions::default().ffmpeg;
    }
}

section! {
    /// Smaller renditions of a stream's video; repeat the section for more. The first whose pattern
    /// matches a stream applies.
    #[non_exhaustive]
    Renditions ["renditions"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// Sizes such as "480p", or with a bitrate, "480p@1Mbps". Those above the source are left out.
        ladder: Vec<Rung> = Vec::new();
        /// "watched": transcode a rendition while it has viewers. "always": also without.
        when: When = When::Watched;
    }
}

section! {
    /// Players.
    #[non_exhaustive]
    Play ["play"] {
        /// The latency that players hold, so that all viewers see the same moment. Set it alike on
        /// all nodes. "0s": each player is as fast as its link allows.
        target_latency: Duration = Duration::ZERO, in (secs(0), TARGET_LATENCY_MAX);
        /// Origins, such as "https://www.example.org", whose pages may show /embed/ in an iframe.
        /// Empty: any.
        frame_ancestors: Vec<PageOrigin> = Vec::new();
    }
}

section! {
    /// Another target latency for some streams; repeat the section for more. The first whose
    /// pattern matches a stream applies.
    #[non_exhaustive]
    PlayRule ["play.rules"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// As in [play].
        target_latency: Duration = Duration::ZERO, in (secs(0), TARGET_LATENCY_MAX);
    }
}

section! {
    /// Bids, chat, polls and reactions.
    #[non_exhaustive]
    Rooms ["rooms"] {
        /// Listeners on this node, in all rooms.
        listeners: u32 = 20_000, in (0, 10_000_000);
        /// Of those, with one subject. Never more than a quarter of `listeners`.
        subject_listeners: u32 = 1_000, in (1, 10_000_000);
        /// The percentage of `listeners` that one client address may hold. This machine may hold all.
        address_share: u32 = 25, in (1, 100);
        /// Log entries that may wait in memory while an origin cannot write its rooms' files. Then
        /// bids are answered with `unavailable`.
        unwritten: u32 = 50_000, in (1, 1_000_000);
        /// Rooms that have listeners or recent messages on this node. Set it alike on all nodes.
        open_rooms: u32 = 100_000, in (1, 10_000_000);
        /// Memory for the recent messages of all rooms. Beyond it the longest histories are shortened.
        history: ByteSize = ByteSize::mib(256);
        /// Messages per second and subject, each for bids and votes, for chat, and for reactions; ten
        /// seconds' worth may come at once. 0: no limit.
        subject_rate: u32 = 10;
        /// Messages per second and client address. 0: no limit.
        address_rate: u32 = 200;
        /// URL of your word filter, which is asked about each chat message and question.
        filter: Option<HttpUrl> = None;
        /// Patterns of the streams in whose rooms clients without credentials may chat and bid under any
        /// name. For trying things out.
        guests: Vec<StreamGlob> = Vec::new();
    }
}

section! {
    /// Further keys of `[cluster]`.
    #[non_exhaustive]
    ExtendedCluster ["cluster"] {
        /// HTTP address of an origin, or of a balancer over the origins. With an empty data folder, the
        /// node waits for it and fetches its own join token. Replaces `join`.
        join_url: Option<HttpUrl> = None;
        /// Shared by the origins: whoever has it may add nodes. It is sent to `join_url`, so use HTTPS
        /// or a private network.
        join_secret: Option<Secret> = None;
        /// The same, but it admits only relays. Origins and relays need it.
        relay_secret: Option<Secret> = None;
        /// The name of the origin that begins a cluster if no node answers at `join_url`.
        first: Option<String> = None;
        /// Whether this relay joins as a new node at every start, as in an autoscaling group.
        ephemeral: bool = false;
        /// Relays that are down for this long are removed. Set it on the origins. "0s": never.
        forget_relays_after: Duration = Duration::ZERO, in (secs(0), secs(30 * 86_400));
    }
}

section! {
    /// OpenTelemetry.
    #[non_exhaustive]
    Telemetry ["telemetry"] {
        /// Base URL of a receiver of OTLP over HTTP, such as "http://127.0.0.1:4318". Empty: off.
        otlp: Option<HttpUrl> = None;
        /// Headers for it, such as "api-key: KEY".
        headers: Vec<Header> = Vec::new();
        /// How often metrics are sent.
        interval: Duration = secs(15), in (secs(1), secs(3_600));
        /// WebRTC starts that are traced per second, at most.
        traces_per_second: u32 = 10, in (0, 1_000);
    }
}

section! {
    /// Content steering: spreads HLS and DASH players over [[steering.pathways]].
    #[non_exhaustive]
    Steering ["steering"] {
        /// Where players reach /steering.json of a node, such as
        /// "https://live.example.org/steering.json". Empty: off.
        url: Option<HttpUrl> = None;
        /// How often players ask.
        interval: Duration = secs(30), in (secs(1), secs(3_600));
    }
}

section! {
    /// A CDN, or a group of relays; repeat the section for more.
    #[non_exhaustive]
    Pathway ["steering.pathways"] {
        /// Letters, digits, `-` and `_`.
        name: Option<String> = None;
        /// Such as "https://cdn.example.org". HLS players take only its host.
        url: Option<PageOrigin> = None;
        /// Its share of the players, against the others' weights. 0: none.
        weight: u32 = 1, in (0, 1_000_000);
    }
}

/// The keys that are not in [`RawConfig`](super::RawConfig).
#[derive(Clone, PartialEq, Debug, Default)]
#[non_exhaustive]
pub struct ExtendedConfig {
    /// `[http.tls]`
    pub http_tls: HttpTls,
    /// `[http.tls.acme]`
    pub acme: Acme,
    /// `[rtmp.tls]`
    pub rtmp_tls: RtmpTls,
    /// `[hls]`
    pub hls: ExtendedHls,
    /// `[auth]`
    pub auth: ExtendedAuth,
    /// `[limits]`
    pub limits: ExtendedLimits,
    /// `[transcode]`
    pub transcode: Transcode,
    /// `[cluster]`
    pub cluster: ExtendedCluster,
    /// `[telemetry]`
    pub telemetry: Telemetry,
    /// `[steering]`
    pub steering: Steering,
    /// `[[steering.pathways]]`
    pub pathways: Vec<Pathway>,
    /// `[rooms]`
    pub rooms: Rooms,
    /// `[play]`
    pub play: Play,
    /// `[[play.rules]]`
    pub play_rules: Vec<PlayRule>,
    /// `[[renditions]]`
    pub renditions: Vec<Renditions>,
    /// `[[auth.keys]]`
    pub keys: Vec<AuthKey>,
    /// `[[auth.users]]`
    pub users: Vec<AuthUser>,
    /// `[[auth.rules]]`
    pub rules: Vec<AuthRule>,
    /// `[[webhooks]]`
    pub webhooks: Vec<Webhook>,
    /// `[[drm]]`
    pub drm: Vec<Drm>,
    /// `[[ads]]`
    pub ads: Vec<Ads>,
    /// `[ingest]`
    pub ingest: ExtendedIngest,
    /// `[recording]`
    pub recording: Recording,
    /// `[[record]]`
    pub record: Vec<Record>,
    /// `[[pull]]`
    pub pull: Vec<Pull>,
    /// `[[push]]`
    pub push: Vec<Push>,
}

/// Whether one of a section's `streams` matches.
pub(crate) fn matches_any(patterns: &[StreamGlob], stream: &StreamName) -> bool {
    patterns.iter().any(|pattern| pattern.matches(stream))
}

impl ExtendedConfig {
    /// Whether HTTPS is on.
    #[must_use]
    pub fn has_https(&self) -> bool {
        self.http_tls.certificate.is_some() || !self.acme.domains.is_empty()
    }

    /// The latency that players of `stream` hold, if any.
    #[must_use]
    pub fn target_latency(&self, stream: &StreamName) -> Option<Duration> {
        let rule = self.play_rules.iter().find(|rule| matches_any(&rule.streams, stream));
        Some(rule.map_or(self.play.target_latency, |rule| rule.target_latency))
            .filter(|it| !it.is_zero())
    }

    /// The sections that occur once.
    pub(super) fn sections(&self) -> [&dyn Section; 14] {
        [
            &self.http_tls,
            &self.acme,
            &self.rtmp_tls,
            &self.hls,
            &self.auth,
            &self.limits,
            &self.transcode,
            &self.play,
            &self.rooms,
            &self.cluster,
            &self.telemetry,
            &self.steering,
            &self.ingest,
            &self.recording,
        ]
    }

    pub(super) fn section_mut(&mut self, name: &str) -> Option<&mut dyn Section> {
        let Self {
            http_tls,
            acme,
            rtmp_tls,
            hls,
            auth,
            limits,
            transcode,
            play,
            rooms,
            cluster,
            telemetry,
            steering,
            ingest,
            recording,
            ..
        } = self;
        let all: [&mut dyn Section; 14] = [
            http_tls, acme, rtmp_tls, hls, auth, limits, transcode, play, rooms, cluster,
            telemetry, steering, ingest, recording,
        ];
        all.into_iter().find(|section| section.name() == name)
    }
}

/// One of each section that can be repeated.
pub(super) fn example_tables() -> [Box<dyn Section>; 12] {
    [
        Box::new(AuthKey::default()),
        Box::new(AuthUser::default()),
        Box::new(AuthRule::default()),
        Box::new(Webhook::default()),
        Box::new(Renditions::default()),
        Box::new(PlayRule::default()),
        Box::new(Pathway::default()),
        Box::new(Drm::default()),
        Box::new(Ads::default()),
        Box::new(Record::default()),
        Box::new(Pull::default()),
        Box::new(Push::default()),
    ]
}
