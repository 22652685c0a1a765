//! `[[record]]`, `[recording]`, and the limits on playing recordings.

use headwater_config::{
    ByteSize, Findings, HIDDEN, Input, List, Schema, Selection, Traits, Tree, Value, nth, quoted,
    quoted_list, require_streams, section,
};
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use headwater_access::StreamGlob;

section! {
    /// Records streams; repeat the section for more. The first whose pattern matches a stream applies.
    /// Set it alike on all origins, and on the relays that serve recordings.
    Record ["record"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// "s3://BUCKET/PREFIX", "gs://…", "az://…", or a folder.
        to: Option<String> = None;
        /// Settings of the storage, such as "endpoint=URL", "region=…", "access_key_id=…" and
        /// "secret_access_key=…". In a file it can be a table, whose values can be { env = "NAME" }
        /// or { file = "PATH" }. The provider's usual environment variables apply too.
        options: StorageOptions = StorageOptions::default();
        /// What is older than this, such as "30d" or "6 months", is deleted. "0s": nothing is.
        keep: Duration = Duration::ZERO;
        /// Whether a recording starts with its stream. Otherwise the API starts it.
        automatic: bool = true;
        /// With false, these streams are not recorded. Their recordings can still be played, and
        /// `keep` still applies.
        enabled: bool = true;
    }
}

section! {
    /// All recordings.
    Recording ["recording"] {
        /// How much may wait in the data folder while the storage is away. Then new segments are lost.
        spool: ByteSize = ByteSize::mib(8_192);
        /// Space that recording leaves free on the data folder's disk, for the cluster's log and the
        /// rooms. On a small disk, a quarter of it.
        reserve: ByteSize = ByteSize::mib(1_024);
        /// Folders below which stored settings may record, besides those in this file's [[record]].
        folders: Vec<PathBuf> = Vec::new();
        /// When a stream's [[fallback]] is recorded: "between" two parts of a show, "always" or "never".
        fallback: RecordedFallback = RecordedFallback::Between;
        /// A fallback that runs longer ends the recording, unless `fallback` is "always". The next
        /// publisher begins a new one.
        longest_break: Duration = Duration::from_secs(1_800);
    }
}

/// When a stream's fallback is recorded.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum RecordedFallback {
    /// If a publisher comes before it and after it.
    Between,
    /// Like a publisher.
    Always,
    /// The recording pauses meanwhile.
    Never,
}

impl RecordedFallback {
    fn name(self) -> &'static str {
        match self {
            Self::Between => "between",
            Self::Always => "always",
            Self::Never => "never",
        }
    }
}

impl Value for RecordedFallback {
    fn allowed() -> String {
        "\"between\", \"always\" or \"never\"".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let all = [Self::Between, Self::Always, Self::Never];
        all.into_iter().find(|choice| input.text() == Some(choice.name()))
    }
    fn render(&self) -> String {
        quoted(self.name())
    }
}

section! {
    /// What the viewers of recordings may take.
    RecordLimits ["limits"] {
        /// MP4 files of recordings that are sent at once.
        downloads: u32 = 32, in (1, 10_000);
        /// Of those, to one subject or client address.
        client_downloads: u32 = 2, in (1, 10_000);
        /// Memory for the indexes and playlists of recordings. One subject or client address may take half.
        playlist_memory: ByteSize = ByteSize::mib(256);
    }
}

impl List for Record {
    const TRAITS: Traits = Traits::ORDERED;

    fn validate(&self, _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        crate::storage::validate_location(
            self.to.as_ref().ok_or("`to` is missing")?,
            &self.options.0,
        )
    }

    fn conflict(&self, other: &Self) -> Option<String> {
        let differs = other.to == self.to && other.options != self.options;
        differs.then(|| "sections with the same `to` need the same `options`".into())
    }

    fn warnings_of_change(&self, old: &Self) -> Vec<String> {
        let is_dropped = |old: &&StreamGlob| !self.streams.iter().any(|new| new.covers(old));
        let dropped: Vec<_> =
            old.streams.iter().filter(is_dropped).map(StreamGlob::as_str).collect();
        let mut warnings = Vec::new();
        if !dropped.is_empty() {
            warnings.push(format!(
                "streams: this entry no longer covers all of {}. Their recordings can still be played, \
                 but its `keep` no longer deletes them",
                dropped.join(", ")
            ));
        }
        if let Some(to) = old.to.as_ref().filter(|_| self.to != old.to) {
            warnings.push(format!(
                "to: the recordings in {to} can still be played, but `keep` no longer deletes them"
            ));
        }
        let endpoint = old.options.endpoint();
        if self.to == old.to && self.options.endpoint() != endpoint {
            warnings.push(format!(
                "options: the recordings at {endpoint} can still be played, but `keep` no longer deletes them"
            ));
        }
        warnings
    }

    fn for_owner(&self) -> Option<Self> {
        Some(self.clone())
    }

    fn streams(&self) -> Selection<'_> {
        Selection::matching(&self.streams)
    }

    fn for_relays(&self) -> Option<Self> {
        Some(self.clone())
    }

    fn check_reach(&self, file: &Tree) -> Result<(), String> {
        crate::reach::check(self, file)
    }
}

/// The API shows their values.
const PUBLIC_OPTIONS: [&str; 3] = ["endpoint", "region", "account_name"];

/// Names and values, which may be credentials.
#[derive(Clone, PartialEq, Eq, Default)]
pub struct StorageOptions(pub(crate) Vec<(String, String)>);

impl fmt::Debug for StorageOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.iter().map(|(name, _)| name)).finish()
    }
}

impl Value for StorageOptions {
    const SECRET: bool = true;
    fn allowed() -> String {
        "a list such as [\"region=eu-west-1\"]".into()
    }
    fn read(input: Input<'_>) -> Option<Self> {
        let pair = |text: &str| {
            text.split_once('=')
                .map(|(name, value)| (name.trim().to_lowercase(), value.trim().to_owned()))
        };
        input.items()?.into_iter().map(pair).collect::<Option<_>>().map(Self)
    }
    fn masked(&self) -> String {
        quoted_list(self.0.iter().map(|(name, value)| {
            let is_public = PUBLIC_OPTIONS.contains(&name.as_str()) && !value.contains(['@', '?']);
            format!("{name}={}", if is_public { value } else { HIDDEN })
        }))
    }
    fn render(&self) -> String {
        quoted_list(self.0.iter().map(|(name, value)| format!("{name}={value}")))
    }
}

/// This capability's part of the configuration.
pub const SCHEMA: Schema = Schema {
    add,
    check,
    reloaded: &["recording.fallback", "recording.folders", "recording.longest_break"],
};

fn add(config: &mut Tree) {
    config.add_section(Recording::default());
    config.add_section(RecordLimits::default());
    config.add_list(Vec::<Record>::new());
}

fn check(config: &Tree, findings: &mut Findings) {
    findings.first_match("record.streams", config.list::<Record>(), |record| &record.streams);
    storage(config.list(), &config.section(), findings);
    let limits = config.section::<RecordLimits>();
    let is_changed = limits.client_downloads != RecordLimits::default().client_downloads;
    findings.warn_if(
        is_changed && limits.client_downloads > limits.downloads,
        "limits.client_downloads",
        "cannot be reached, since limits.downloads is lower",
    );
    findings.warn_if(
        limits.playlist_memory < ByteSize::mib(1),
        "limits.playlist_memory",
        "is below 1MiB, so only short recordings can be played",
    );
}

/// A shorter `keep` is more likely the wrong unit than a wish.
const KEEP_MIN: Duration = Duration::from_secs(3_600);
/// About a minute of one stream.
const SPACE_MIN: ByteSize = ByteSize::mib(64);
const PROVIDER_HOSTS: [&str; 4] =
    [".amazonaws.com", ".googleapis.com", ".core.windows.net", ".cloudflarestorage.com"];

fn storage(records: &[Record], recording: &Recording, findings: &mut Findings) {
    for (index, record) in records.iter().enumerate() {
        location(&nth("record.to", index), record.to.as_deref().unwrap_or_default(), findings);
        keep(&nth("record.keep", index), record.keep, findings);
        options(&nth("record.options", index), record, findings);
    }
    findings.warn_if(
        recording.spool < SPACE_MIN,
        "recording.spool",
        "is below 64MiB, so segments are lost as soon as the storage is slow",
    );
    findings.warn_if(
        recording.reserve < SPACE_MIN,
        "recording.reserve",
        "is below 64MiB, so recording can fill the disk that the cluster's log and the rooms need",
    );
}

fn location(key: &str, to: &str, findings: &mut Findings) {
    let is_host =
        |name: &str| name.contains(':') || PROVIDER_HOSTS.iter().any(|host| name.ends_with(host));
    let first_of = |path: &str| path.split(['/', '\\']).next().unwrap_or_default().to_lowercase();
    match to.split_once("://") {
        Some(("file", folder)) => findings.temporary(key, Path::new(folder)),
        Some((_, rest)) => findings.warn_if(
            is_host(&first_of(rest)),
            key,
            "has a host where the bucket's name belongs: put \"endpoint=URL\" in `options`",
        ),
        None => {
            let first = first_of(to);
            let is_scheme = ["s3", "gs", "az"].contains(&first.as_str()) && to.contains("//");
            findings.warn_if(
                is_scheme || is_host(&first),
                key,
                "is read as a folder on this machine: for a bucket write s3://BUCKET/PREFIX, gs://… \
                 or az://…, and for such a folder start with ./",
            );
            findings.temporary(key, Path::new(to));
        }
    }
}

fn keep(key: &str, keep: Duration, findings: &mut Findings) {
    if keep.is_zero() || keep >= KEEP_MIN {
        return;
    }
    let (count, unit) = match keep.as_secs() {
        seconds @ 60.. if seconds.is_multiple_of(60) => (seconds / 60, "minute"),
        seconds => (seconds, "second"),
    };
    let plural = if count == 1 { "" } else { "s" };
    let message = format!(
        "recordings are deleted after {count} {unit}{plural}: to keep them longer, write \"30d\" or \
         \"6 months\", for example"
    );
    findings.warn(key, message);
}

fn options(key: &str, record: &Record, findings: &mut Findings) {
    let options = &record.options.0;
    let value_of = |suffix: &str| {
        options.iter().find(|(name, _)| name.ends_with(suffix)).map(|(_, value)| value.as_str())
    };
    findings.warn_if(
        value_of("access_key_id").is_some() != value_of("secret_access_key").is_some(),
        key,
        "has only one of access_key_id and secret_access_key: give both, or neither",
    );
    findings.warn_if(
        value_of("endpoint").is_some_and(|url| !url.contains("://")),
        key,
        "the endpoint needs http:// or https://",
    );
    for (index, (name, value)) in options.iter().enumerate() {
        let is_repeated = options[..index].iter().any(|(earlier, _)| earlier == name);
        findings.warn_if(is_repeated, key, format!("has {name} twice, and only the last counts"));
        findings.warn_if(value.is_empty(), key, format!("{name} is empty: remove it, or set it"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(streams: &str, to: &str) -> Record {
        let toml = format!("[[record]]\nstreams = [{streams}]\nto = '{to}'");
        Tree::parse(&[SCHEMA], &toml).unwrap().list::<Record>()[0].clone()
    }

    #[test]
    fn a_change_that_ends_the_retention_of_recordings_is_warned_of() {
        let old = record("'cam/*', 'hall'", "s3://old");
        let warnings = |streams, to| record(streams, to).warnings_of_change(&old).join("\n");
        for streams in ["'hall', 'cam/*'", "'cam/**', 'hall', 'more'", "'**'"] {
            assert_eq!(warnings(streams, "s3://old"), "");
        }
        for streams in ["'cams/*', 'hall'", "'cam/gate', 'hall'"] {
            assert!(warnings(streams, "s3://old").contains("all of cam/*. Their"), "{streams}");
        }
        assert!(warnings("'**'", "s3://new").starts_with("to: the recordings in s3://old can"));
    }
}
