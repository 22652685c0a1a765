//! Opens a bucket or a folder.

mod failure;
mod settings;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::prefix::PrefixStore;
use object_store::{ObjectStore, RetryConfig};

pub(crate) use self::failure::NO_ANSWER;

const SCHEMES: [&str; 3] = ["s3", "gs", "az"];

/// Why the storage has failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StorageError {
    /// There is no such object.
    #[error("there is no such object")]
    NotFound,
    /// Any other cause, without credentials.
    #[error("{0}")]
    Failed(String),
}

impl From<object_store::Error> for StorageError {
    fn from(error: object_store::Error) -> Self {
        Self::Failed(failure::in_words(&error))
    }
}

/// Checks a location and its options, without a request.
///
/// # Errors
/// What is wrong with them.
pub fn validate_location(location: &str, options: &[(String, String)]) -> Result<(), String> {
    let Some((scheme, rest)) = location.split_once("://").filter(|(scheme, _)| *scheme != "file")
    else {
        return if options.is_empty() { Ok(()) } else { Err("a folder takes no `options`".into()) };
    };
    if !SCHEMES.contains(&scheme)
        || rest.starts_with('/')
        || rest.is_empty()
        || rest.contains(['@', '?'])
    {
        return Err("`to` is a folder, or s3://, gs:// or az:// with BUCKET/PREFIX; credentials go in `options`".into());
    }
    let is_known = |name: &str| match scheme {
        "s3" => name.parse::<object_store::aws::AmazonS3ConfigKey>().is_ok(),
        "gs" => name.parse::<object_store::gcp::GoogleConfigKey>().is_ok(),
        _ => name.parse::<object_store::azure::AzureConfigKey>().is_ok(),
    };
    options
        .iter()
        .find(|(name, _)| !is_known(name))
        .map_or(Ok(()), |(name, _)| Err(format!("{scheme}:// has no option {name:?}")))
}

/// The folder that a location names, unless it is a bucket.
pub(crate) fn folder(location: &str) -> Option<&Path> {
    match location.split_once("://") {
        Some(("file", folder)) => Some(Path::new(folder)),
        Some(_) => None,
        None => Some(Path::new(location)),
    }
}

/// Like [`open`], without the client's limit on a request's time, which a slow link would exceed.
pub(crate) fn open_for_uploads(
    location: &str,
    options: &[(String, String)],
) -> Result<Arc<dyn ObjectStore>, StorageError> {
    open(location, &[&[("timeout".into(), "24h".into())], options].concat())
}

/// `options` override the provider's usual environment variables.
pub(crate) fn open(
    location: &str,
    options: &[(String, String)],
) -> Result<Arc<dyn ObjectStore>, StorageError> {
    let Some((scheme, rest)) = location.split_once("://").filter(|(scheme, _)| *scheme != "file")
    else {
        let folder = location.trim_start_matches("file://");
        std::fs::create_dir_all(folder)
            .map_err(|error| StorageError::Failed(format!("cannot create {folder}: {error}")))?;
        // A segment is on the disk before an index lists it, and that before the spool forgets it.
        let files = LocalFileSystem::new_with_prefix(folder)?.with_fsync(true);
        return Ok(Arc::new(files.with_automatic_cleanup(true)));
    };
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    // Uploads retry by themselves, and players must not wait for minutes.
    let retry = RetryConfig {
        max_retries: 2,
        retry_timeout: Duration::from_secs(5),
        ..RetryConfig::default()
    };
    macro_rules! build {
        ($builder:ty) => {{
            let builder =
                <$builder>::from_env().with_url(format!("{scheme}://{bucket}")).with_retry(retry);
            // Only an endpoint that the operator names can be plain HTTP.
            let mut builder = builder.with_config("allow_http".parse()?, "true");
            for (name, value) in options {
                builder = builder.with_config(name.parse()?, value);
            }
            settings::check(bucket, |name| builder.get_config_value(&name.parse().ok()?))
                .map_err(StorageError::Failed)?;
            Ok(Arc::new(PrefixStore::new(builder.build()?, prefix)))
        }};
    }
    match scheme {
        "s3" => build!(AmazonS3Builder),
        "gs" => build!(GoogleCloudStorageBuilder),
        _ => build!(MicrosoftAzureBuilder),
    }
}
