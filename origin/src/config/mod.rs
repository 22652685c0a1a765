//! The node's configuration, from a TOML file, flags and `HEADWATER_*` variables. Everything is
//! validated before any listener is bound.

mod demo;
mod reading;
#[cfg(test)]
mod tests;
mod views;

use std::path::Path;
use std::sync::Arc;

pub use headwater_access::StreamGlob;
pub use headwater_ads::Ads;
pub use headwater_config::{
    Acme, AcmeChallenge, Auth, AuthKey, AuthRule, AuthUser, BaseUrl, BitRate, ByteSize, Cluster,
    ConfigError, ConfigErrors, Country, Domain, EncoderName, ExtendedAuth, ExtendedCluster,
    ExtendedHls, ExtendedLimits, FlagValue, General, Header, Hls, HlsAudio, HostPort, Http,
    HttpTls, HttpUrl, Ingest, Input, KeyDoc, Limits, Log, LogFilter, LogFormat, Media, NodeRole,
    Origin, PageOrigin, Passphrase, Play, PlayRule, Renditions, Rtmp, RtmpTls, SecondPublisher,
    Section, SetError, Srt, Transcode, Value, When,
};
use headwater_config::{Schema, Sources, Tree, View as _};
pub use headwater_drm::{Drm, KeySupply, KeySystem};
pub use headwater_mesh::Relay;
use headwater_mesh::RelaySection;
pub use headwater_observe::{EventName, Pathway, Steering, Telemetry, Webhook};
pub use headwater_record::{Record, Recording, StorageOptions};
pub use headwater_room::Rooms;
pub use headwater_sources::{Backups as ExtendedIngest, Pull, Push, RemoteUrl};
use headwater_webrtc::WebRtcSection;
pub use headwater_webrtc::{IceServer, WebRtc};

pub use self::demo::Demo;
pub(crate) use self::demo::{DemoMatch, DemoSection};
pub use self::reading::Reading;
pub use self::views::{ExtendedConfig, RawConfig};

/// What the capabilities add to the tree.
pub(crate) const SCHEMAS: &[Schema] = &[
    headwater_webrtc::SCHEMA,
    headwater_mesh::SCHEMA,
    demo::SCHEMA,
    headwater_room::SCHEMA,
    headwater_observe::SCHEMA,
    headwater_drm::SCHEMA,
    headwater_ads::SCHEMA,
    headwater_record::SCHEMA,
    headwater_sources::SCHEMA,
    headwater_sports::SCHEMA,
    headwater_placement::SCHEMA,
];

/// A validated configuration, required to start a node.
#[derive(Clone, PartialEq, Debug)]
pub struct Config {
    values: RawConfig,
    extended: ExtendedConfig,
    tree: Arc<Tree>,
}

impl Config {
    /// Reads `file` (its name for messages, and its text), then `flags`, then `variables`, in which
    /// `{ env = "NAME" }` is looked up too.
    ///
    /// # Errors
    /// Returns all errors at once.
    pub fn read(
        file: Option<(&str, &str)>,
        flags: &[FlagValue],
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, ConfigErrors> {
        let variables = variables.into_iter().collect();
        Tree::read(SCHEMAS, Sources { file, flags, variables, is_partial: false }).map(Self::of)
    }

    fn of(tree: Tree) -> Self {
        Self {
            values: RawConfig::of(&tree),
            extended: ExtendedConfig::of(&tree),
            tree: tree.into(),
        }
    }

    /// Validates values built in code. A value that differs from its default counts as given.
    ///
    /// # Errors
    /// Values conflict with each other.
    pub fn from_raw(raw: RawConfig) -> Result<Self, ConfigErrors> {
        Self::from_parts(raw, ExtendedConfig::default())
    }

    /// Like [`Self::from_raw`], with the keys that are not in [`RawConfig`].
    ///
    /// # Errors
    /// Values conflict with each other.
    pub fn from_parts(raw: RawConfig, extended: ExtendedConfig) -> Result<Self, ConfigErrors> {
        let mut tree = extended.into_tree();
        raw.apply(&mut tree);
        tree.validate(SCHEMAS).map(Self::of)
    }

    /// Reads the file at `path`, if any, then `flags` and the process's environment.
    ///
    /// # Errors
    /// The file cannot be read, or as [`Self::read`].
    pub fn load(path: Option<&Path>, flags: &[FlagValue]) -> anyhow::Result<Self> {
        Self::load_with(path, flags, true)
    }

    /// Like [`Self::load`], without validation across keys. For commands that only locate a running
    /// node, which may have been started with more settings. Secrets that cannot be read stay unset.
    ///
    /// # Errors
    /// The file cannot be read, or a single value is invalid.
    pub fn load_parts(path: Option<&Path>) -> anyhow::Result<Self> {
        Self::load_with(path, &[], false)
    }

    fn load_with(
        path: Option<&Path>,
        flags: &[FlagValue],
        cross_check: bool,
    ) -> anyhow::Result<Self> {
        let name = path.map(|path| path.display().to_string()).unwrap_or_default();
        let text = match path {
            Some(path) => {
                let read = std::fs::read(path);
                let bytes = read.map_err(|error| anyhow::anyhow!("cannot read {name}: {error}"))?;
                let in_file = |error| ConfigErrors { file: name.clone(), errors: vec![error] };
                Some(text(bytes).map_err(in_file)?)
            }
            None => None,
        };
        let file = text.as_deref().map(|text| (name.as_str(), text));
        // A variable that is not Unicode cannot be one of ours.
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        let sources =
            Sources { file, flags, variables: variables.collect(), is_partial: !cross_check };
        Ok(Self::of(Tree::read(SCHEMAS, sources)?))
    }

    /// The values.
    #[must_use]
    pub fn values(&self) -> &RawConfig {
        &self.values
    }

    /// The values that are not in [`RawConfig`].
    #[must_use]
    pub fn extended(&self) -> &ExtendedConfig {
        &self.extended
    }

    /// All sections, of which [`Self::values`] and [`Self::extended`] are views.
    pub(crate) fn tree(&self) -> &Arc<Tree> {
        &self.tree
    }

    /// The node's own access settings.
    ///
    /// # Errors
    /// The file in `auth.geo` cannot be used.
    pub fn access_settings(&self) -> anyhow::Result<headwater_access::Settings> {
        self.tree.access_settings()
    }

    /// Whether a key such as `cluster.listen` was set by file, flag or variable.
    #[must_use]
    pub fn is_given(&self, key: &str) -> bool {
        self.tree.is_given(key)
    }

    /// Warnings to log at startup.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        self.tree.warnings()
    }

    /// The number of SFU workers: as configured, otherwise one per core.
    #[must_use]
    pub fn webrtc_workers(&self) -> usize {
        self.tree.section::<WebRtcSection>().worker_count()
    }
}

/// Decodes a file as UTF-8; the error names the line.
fn text(bytes: Vec<u8>) -> Result<String, ConfigError> {
    String::from_utf8(bytes).map_err(|error| {
        let before = error.as_bytes().iter().take(error.utf8_error().valid_up_to());
        let line = before.filter(|byte| **byte == b'\n').count() + 1;
        let message = "invalid UTF-8: save the file as UTF-8".to_owned();
        ConfigError { origin: Origin::Line(line), key: String::new(), message }
    })
}

/// The default configuration as an annotated file.
#[must_use]
pub fn default_file() -> String {
    let first: Vec<_> = RawConfig::default().sections().into_iter().map(Section::name).collect();
    headwater_config::reference(&Tree::new(SCHEMAS), &first)
}
