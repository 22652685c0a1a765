//! `[[record]]` and `[recording]`.

use std::fmt;
use std::time::Duration;

use headwater_access::StreamGlob;

use super::schema::{KeyDoc, Section, SetError, read, section};
use super::tables::{Table, require_streams};
use super::value::{ByteSize, Input, Value, quoted_list};

section! {
    /// Records streams; repeat the section for more. The first whose pattern matches a stream applies.
    /// Set it alike on all origins, and on the relays that serve recordings.
    #[non_exhaustive]
    Record ["record"] {
        /// One or more patterns of stream names.
        streams: Vec<StreamGlob> = Vec::new();
        /// "s3://BUCKET/PREFIX", "gs://…", "az://…", or a folder.
        to: Option<String> = None;
        /// Settings of the storage, such as "endpoint=URL", "region=…", "access_key_id=…" and
        /// "secret_access_key=…"; or a table, whose values can be { env = "NAME" } or
        /// { file = "PATH" }. The provider's usual environment variables apply too.
        options: StorageOptions = StorageOptions::default();
        /// What is older than this, such as "30d" or "6 months", is deleted. "0s": nothing is.
        keep: Duration = Duration::ZERO;
        /// Whether a recording starts with its stream. Otherwise the API starts it.
        automatic: bool = true;
    }
}

section! {
    /// All recordings.
    #[non_exhaustive]
    Recording ["recording"] {
        /// How much may wait in the data folder while the storage is away. Then new segments are lost.
        spool: ByteSize = ByteSize::mib(8_192);
        /// Space that recording leaves free on the data folder's disk, for the cluster's log and the
        /// rooms. On a small disk, a quarter of it.
        reserve: ByteSize = ByteSize::mib(1_024);
    }
}

impl Table for Record {
    fn validate(&self, earlier: &[Self], _: &mut Vec<String>) -> Result<(), String> {
        require_streams(&self.streams)?;
        if earlier.iter().any(|other| other.to == self.to && other.options != self.options) {
            return Err("sections with the same `to` need the same `options`".into());
        }
        headwater_record::validate_location(
            self.to.as_ref().ok_or("`to` is missing")?,
            &self.options.0,
        )
    }
}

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
    fn render(&self) -> String {
        quoted_list(self.0.iter().map(|(name, value)| format!("{name}={value}")))
    }
}
