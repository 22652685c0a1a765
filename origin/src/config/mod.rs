//! The node's configuration, from a TOML file, flags and `HEADWATER_*` variables. Everything is
//! validated before any listener is bound.

mod access;
mod access_values;
mod check;
mod cluster;
mod confusables;
mod extended;
mod header;
mod ice;
mod key;
mod mistakes;
mod page_origin;
mod placeholders;
mod protection;
mod read;
mod recording;
mod remote_url;
mod rendition_values;
mod schema;
mod secrets;
mod sources;
mod tables;
mod units;
mod value;

use std::collections::BTreeSet;
use std::path::Path;

pub use access_values::{AcmeChallenge, Country, Domain, EventName, HttpUrl};
pub use cluster::{BaseUrl, HostPort};
pub(crate) use extended::matches_any;
pub use extended::{
    Acme, AuthKey, AuthRule, AuthUser, ExtendedAuth, ExtendedCluster, ExtendedConfig, ExtendedHls,
    ExtendedLimits, HttpTls, Pathway, Play, PlayRule, Renditions, Rooms, RtmpTls, Steering,
    Telemetry, Transcode, Webhook,
};
pub use header::Header;
pub use headwater_access::StreamGlob;
pub use ice::IceServer;
pub use page_origin::PageOrigin;
pub(crate) use protection::parse_key;
pub use protection::{Ads, Drm, KeySupply, KeySystem};
pub use read::{ConfigError, ConfigErrors, FlagValue, Origin, Reading};
pub use recording::{Record, Recording, StorageOptions};
pub(crate) use remote_url::RemoteProtocol;
pub use remote_url::RemoteUrl;
pub use rendition_values::{EncoderName, When};
pub use schema::{
    Auth, Cluster, Demo, General, Hls, Http, Ingest, KeyDoc, Limits, Log, Media, RawConfig, Relay,
    Rtmp, Section, SetError, Srt, WebRtc, default_file,
};
pub use sources::{ExtendedIngest, Pull, Push};
pub use value::{
    BitRate, ByteSize, HlsAudio, Input, LogFilter, LogFormat, NodeRole, Passphrase,
    SecondPublisher, Value,
};

/// A validated configuration, required to start a node.
#[derive(Clone, PartialEq, Debug)]
pub struct Config {
    values: RawConfig,
    extended: ExtendedConfig,
    warnings: Vec<String>,
    given: BTreeSet<String>,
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
        Self::read_with(file, flags, variables, true)
    }

    fn read_with(
        file: Option<(&str, &str)>,
        flags: &[FlagValue],
        variables: impl IntoIterator<Item = (String, String)>,
        cross_check: bool,
    ) -> Result<Self, ConfigErrors> {
        let variables: Vec<_> = variables.into_iter().collect();
        let mut reading = Reading::default();
        reading.secrets = secrets::Secrets::new(&variables);
        reading.needs_no_secrets = !cross_check;
        if let Some((_, text)) = file {
            reading.file(text);
        }
        reading.flags(flags);
        reading.variables(variables);
        let given = reading.given();
        reading.extended.rtmp_tls.enabled |=
            reading.has_rtmp_tls && !given.contains("rtmp.tls.enabled");
        check::bind(&mut reading);
        if cross_check {
            check::check(&mut reading);
        }
        let Reading { raw, extended, mut errors, warnings, .. } = reading;
        if errors.is_empty() {
            return Ok(Self { values: raw, extended, warnings, given });
        }
        errors.sort_by_key(|error| match error.origin {
            Origin::Line(line) => line,
            Origin::Flag(_) | Origin::Variable(_) | Origin::Default => usize::MAX,
        });
        let file = file.map_or_else(String::new, |(name, _)| name.to_owned());
        Err(ConfigErrors { file, errors })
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
        let mut reading = Reading::default();
        let given = different((&raw, &extended), (&reading.raw, &reading.extended));
        (reading.raw, reading.extended) = (raw, extended);
        check::bind(&mut reading);
        check::check(&mut reading);
        let Reading { raw, extended, errors, warnings, .. } = reading;
        if errors.is_empty() {
            Ok(Self { values: raw, extended, warnings, given })
        } else {
            Err(ConfigErrors { file: String::new(), errors })
        }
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
        Ok(Self::read_with(file, flags, variables, cross_check)?)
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

    /// The keys whose value differs in `other`, apart from repeated sections.
    pub(crate) fn differences(&self, other: &Self) -> BTreeSet<String> {
        different((&self.values, &self.extended), (&other.values, &other.extended))
    }

    /// Whether a key such as `cluster.listen` was set by file, flag or variable.
    #[must_use]
    pub fn is_given(&self, key: &str) -> bool {
        self.given.contains(key)
    }

    /// Warnings to log at startup.
    #[must_use]
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The number of SFU workers: as configured, otherwise one per core.
    #[must_use]
    pub fn webrtc_workers(&self) -> usize {
        workers(&self.values)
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

fn workers(values: &RawConfig) -> usize {
    match values.webrtc.workers {
        0 => std::thread::available_parallelism().map_or(1, std::num::NonZero::get),
        count => usize::try_from(count).unwrap_or(usize::MAX),
    }
}

/// The full names of the keys whose values differ.
fn different<'a>(
    one: (&'a RawConfig, &'a ExtendedConfig),
    other: (&'a RawConfig, &'a ExtendedConfig),
) -> BTreeSet<String> {
    let sections = |(raw, extended): (&'a RawConfig, &'a ExtendedConfig)| {
        raw.sections().into_iter().chain(extended.sections())
    };
    let mut keys = BTreeSet::new();
    for (one, other) in sections(one).zip(sections(other)) {
        let changed = one.keys().into_iter().zip(other.keys()).filter(|(a, b)| a.value != b.value);
        keys.extend(changed.map(|(key, _)| read::full_key(one.name(), key.name)));
    }
    keys
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_utf8_is_reported_with_its_line() {
        assert_eq!(text("[http]\n# für alle".into()).unwrap(), "[http]\n# für alle");
        let error = text(b"[http]\n# f\xfcr alle\n".to_vec()).unwrap_err();
        assert_eq!(error.origin, Origin::Line(2));
    }

    #[test]
    fn a_key_is_given_by_file_flag_or_variable_or_by_differing_from_its_default() {
        let variable = ("HEADWATER_CLUSTER__LISTEN".to_owned(), "127.0.0.1:4443".to_owned());
        let config = Config::read(Some(("f", "[http]\nenabled = true")), &[], [variable]).unwrap();
        for (key, given) in [("cluster.listen", true), ("http.enabled", true), ("data", false)] {
            assert_eq!(config.is_given(key), given, "{key}");
        }
        let mut raw = RawConfig::default();
        raw.cluster.listen.set_port(0);
        let config = Config::from_raw(raw).unwrap();
        assert!(config.is_given("cluster.listen") && !config.is_given("http.listen"));
    }

    #[test]
    fn bind_moves_every_listener_that_is_not_given() {
        let text = "bind = \"127.0.0.2\"\n[srt]\nlisten = \"0.0.0.0:8890\"";
        let config = Config::read(Some(("f", text)), &[], []).unwrap();
        let values = config.values();
        for (listen, expected) in [
            (values.http.listen, "127.0.0.2:8080"),
            (values.webrtc.listen, "127.0.0.2:8189"),
            (values.rtmp.listen, "127.0.0.2:1935"),
            (values.cluster.listen, "127.0.0.2:4443"),
            (values.srt.listen, "0.0.0.0:8890"),
        ] {
            assert_eq!(listen.to_string(), expected);
        }
        assert!(!config.is_given("cluster.listen"));
        let everywhere = Config::read(Some(("f", "bind = \"::\"")), &[], []).unwrap();
        assert_eq!(everywhere.values().http.listen.to_string(), "[::]:8080");
        assert_eq!(everywhere.values().cluster.listen.to_string(), "127.0.0.1:4443");
    }

    #[test]
    fn the_default_file_reads_back_as_the_defaults() {
        let text = default_file();
        let config = Config::read(Some(("default", &text)), &[], []).unwrap();
        assert_eq!(*config.values(), RawConfig::default());
        assert_eq!(*config.extended(), ExtendedConfig::default());
        assert!(config.warnings().is_empty());
    }

    #[test]
    fn nested_and_repeated_sections_come_from_the_file_or_from_variables() {
        let text = "[rtmp.tls]\n[[auth.users]]\nname = 'a'\npassword = 'hidden'\nplay = '**'";
        let variables = [
            ("HEADWATER_HTTP__TLS__ACME__DOMAINS", "a.example, b.example"),
            ("HEADWATER_AUTH__KEYS", "[{ secret = 'hidden' }]"),
        ];
        let variables = variables.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let config = Config::read(Some(("f", text)), &[], variables).unwrap();
        let extended = config.extended();
        assert!(extended.has_https() && extended.rtmp_tls.enabled);
        assert_eq!((extended.acme.domains.len(), extended.keys.len()), (2, 1));
        assert_eq!(config.access_settings().unwrap().users[0].play.len(), 1);
        assert!(config.warnings()[0].contains("shorter than 32 bytes"));
        assert!(!format!("{config:?}").contains("hidden"));
    }

    #[test]
    fn errors_are_listed_by_line_with_the_files_name() {
        let text = "[srt]\nlatency = 1\n[http]\nlisten = 2\n";
        let errors = Config::read(Some(("node.toml", text)), &[], []).unwrap_err();
        let shown = errors.to_string();
        let lines: Vec<_> = shown.lines().collect();
        assert_eq!(lines.len(), 2);
        assert!(lines[0].starts_with("node.toml:2: srt.latency: 1 is not allowed"), "{shown}");
        assert!(lines[1].starts_with("node.toml:4: http.listen: 2 is not allowed"), "{shown}");
    }
}
