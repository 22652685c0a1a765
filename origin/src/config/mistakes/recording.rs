//! Mistakes that lose recordings.

use std::path::Path;
use std::time::Duration;

use super::{Warnings, nth};
use crate::config::{ByteSize, ExtendedConfig, Record};

/// A shorter `keep` is more likely the wrong unit than a wish.
const KEEP_MIN: Duration = Duration::from_secs(3_600);
/// About a minute of one stream.
const SPACE_MIN: ByteSize = ByteSize::mib(64);
const PROVIDER_HOSTS: [&str; 4] =
    [".amazonaws.com", ".googleapis.com", ".core.windows.net", ".cloudflarestorage.com"];

pub(super) fn check(extended: &ExtendedConfig, warnings: &mut Warnings) {
    for (index, record) in extended.record.iter().enumerate() {
        location(&nth("record.to", index), record.to.as_deref().unwrap_or_default(), warnings);
        keep(&nth("record.keep", index), record.keep, warnings);
        options(&nth("record.options", index), record, warnings);
    }
    warnings.add_if(
        extended.recording.spool < SPACE_MIN,
        "recording.spool",
        "is below 64MiB, so segments are lost as soon as the storage is slow",
    );
    warnings.add_if(
        extended.recording.reserve < SPACE_MIN,
        "recording.reserve",
        "is below 64MiB, so recording can fill the disk that the cluster's log and the rooms need",
    );
}

fn location(key: &str, to: &str, warnings: &mut Warnings) {
    let is_host =
        |name: &str| name.contains(':') || PROVIDER_HOSTS.iter().any(|host| name.ends_with(host));
    let first_of = |path: &str| path.split(['/', '\\']).next().unwrap_or_default().to_lowercase();
    match to.split_once("://") {
        Some(("file", folder)) => warnings.temporary(key, Path::new(folder)),
        Some((_, rest)) => warnings.add_if(
            is_host(&first_of(rest)),
            key,
            "has a host where the bucket's name belongs: put \"endpoint=URL\" in `options`",
        ),
        None => {
            let first = first_of(to);
            let is_scheme = ["s3", "gs", "az"].contains(&first.as_str()) && to.contains("//");
            warnings.add_if(
                is_scheme || is_host(&first),
                key,
                "is read as a folder on this machine: for a bucket write s3://BUCKET/PREFIX, gs://… \
                 or az://…, and for such a folder start with ./",
            );
            warnings.temporary(key, Path::new(to));
        }
    }
}

fn keep(key: &str, keep: Duration, warnings: &mut Warnings) {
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
    warnings.add(key, message);
}

fn options(key: &str, record: &Record, warnings: &mut Warnings) {
    let options = &record.options.0;
    let value_of = |suffix: &str| {
        options.iter().find(|(name, _)| name.ends_with(suffix)).map(|(_, value)| value.as_str())
    };
    warnings.add_if(
        value_of("access_key_id").is_some() != value_of("secret_access_key").is_some(),
        key,
        "has only one of access_key_id and secret_access_key: give both, or neither",
    );
    warnings.add_if(
        value_of("endpoint").is_some_and(|url| !url.contains("://")),
        key,
        "the endpoint needs http:// or https://",
    );
    for (index, (name, value)) in options.iter().enumerate() {
        let is_repeated = options[..index].iter().any(|(earlier, _)| earlier == name);
        warnings.add_if(is_repeated, key, format!("has {name} twice, and only the last counts"));
        warnings.add_if(value.is_empty(), key, format!("{name} is empty: remove it, or set it"));
    }
}
