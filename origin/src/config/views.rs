//! [`RawConfig`] and [`ExtendedConfig`]: released views of the configuration's tree. They get no new
//! sections, and the node reads the tree itself.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use headwater_config::{Tree, View};
use headwater_media::StreamName;

use super::*;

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
    source: Source,
}

/// The tree that a view was taken from. It keeps the keys that no view shows, and is not itself compared
/// or printed.
#[derive(Clone, Default)]
struct Source(Option<Arc<Tree>>);

impl PartialEq for Source {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl fmt::Debug for Source {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("..")
    }
}

impl View<Tree> for RawConfig {
    fn of(tree: &Tree) -> Self {
        Self {
            general: View::of(&tree.general),
            http: View::of(&tree.http),
            srt: View::of(&tree.srt),
            rtmp: View::of(&tree.rtmp),
            cluster: View::of(&tree.cluster),
            media: View::of(&tree.media),
            ingest: View::of(&tree.ingest),
            hls: View::of(&tree.hls),
            auth: View::of(&tree.auth),
            limits: View::of(&tree.limits),
            log: View::of(&tree.log),
            webrtc: View::of(&*tree.section::<WebRtcSection>()),
            relay: View::of(&*tree.section::<RelaySection>()),
            demo: View::of(&*tree.section::<DemoSection>()),
        }
    }

    fn apply(self, tree: &mut Tree) {
        self.general.apply(&mut tree.general);
        self.http.apply(&mut tree.http);
        self.srt.apply(&mut tree.srt);
        self.rtmp.apply(&mut tree.rtmp);
        self.cluster.apply(&mut tree.cluster);
        self.media.apply(&mut tree.media);
        self.ingest.apply(&mut tree.ingest);
        self.hls.apply(&mut tree.hls);
        self.auth.apply(&mut tree.auth);
        self.limits.apply(&mut tree.limits);
        self.log.apply(&mut tree.log);
        let mut webrtc = tree.section::<WebRtcSection>().into_owned();
        self.webrtc.apply(&mut webrtc);
        tree.add_section(webrtc);
        let mut relay = tree.section::<RelaySection>().into_owned();
        self.relay.apply(&mut relay);
        tree.add_section(relay);
        let mut demo = tree.section::<DemoSection>().into_owned();
        self.demo.apply(&mut demo);
        tree.add_section(demo);
    }
}

impl View<Tree> for ExtendedConfig {
    fn of(tree: &Tree) -> Self {
        Self {
            http_tls: tree.http_tls.clone(),
            acme: tree.acme.clone(),
            rtmp_tls: tree.rtmp_tls.clone(),
            transcode: tree.transcode.clone(),
            play: tree.play.clone(),
            play_rules: tree.play_rules.clone(),
            renditions: tree.renditions.clone(),
            keys: tree.keys.clone(),
            users: tree.users.clone(),
            rules: tree.rules.clone(),
            hls: View::of(&tree.hls),
            auth: View::of(&tree.auth),
            limits: View::of(&tree.limits),
            cluster: View::of(&tree.cluster),
            telemetry: tree.section::<Telemetry>().into_owned(),
            steering: tree.section::<Steering>().into_owned(),
            rooms: tree.section::<Rooms>().into_owned(),
            ingest: tree.section::<ExtendedIngest>().into_owned(),
            recording: tree.section::<Recording>().into_owned(),
            pathways: tree.list().to_vec(),
            webhooks: tree.list().to_vec(),
            drm: tree.list().to_vec(),
            ads: tree.list().to_vec(),
            record: tree.list().to_vec(),
            pull: tree.list().to_vec(),
            push: tree.list().to_vec(),
            source: Source(Some(Arc::new(tree.clone()))),
        }
    }

    fn apply(self, tree: &mut Tree) {
        tree.http_tls = self.http_tls;
        tree.acme = self.acme;
        tree.rtmp_tls = self.rtmp_tls;
        tree.transcode = self.transcode;
        tree.play = self.play;
        tree.play_rules = self.play_rules;
        tree.renditions = self.renditions;
        tree.keys = self.keys;
        tree.users = self.users;
        tree.rules = self.rules;
        self.hls.apply(&mut tree.hls);
        self.auth.apply(&mut tree.auth);
        self.limits.apply(&mut tree.limits);
        self.cluster.apply(&mut tree.cluster);
        tree.add_section(self.telemetry);
        tree.add_section(self.steering);
        tree.add_section(self.rooms);
        tree.add_section(self.ingest);
        tree.add_section(self.recording);
        tree.add_list(self.pathways);
        tree.add_list(self.webhooks);
        tree.add_list(self.drm);
        tree.add_list(self.ads);
        tree.add_list(self.record);
        tree.add_list(self.pull);
        tree.add_list(self.push);
    }
}

impl ExtendedConfig {
    /// Whether HTTPS is on.
    #[must_use]
    pub fn has_https(&self) -> bool {
        self.tree().has_https()
    }

    /// The latency that players of `stream` hold, if any.
    #[must_use]
    pub fn target_latency(&self, stream: &StreamName) -> Option<Duration> {
        self.tree().target_latency(stream)
    }

    /// The tree that this view was taken from, or the default one, with the view's values.
    pub(super) fn into_tree(mut self) -> Tree {
        let mut tree =
            self.source.0.take().map_or_else(|| Tree::new(SCHEMAS), Arc::unwrap_or_clone);
        self.apply(&mut tree);
        tree
    }

    fn tree(&self) -> Tree {
        let mut tree = Tree::default();
        self.clone().apply(&mut tree);
        tree
    }
}
