//! Keeps a stored `[[record]]` out of the node's other folders, files and credentials.

use std::path::{Component, Path, PathBuf};

use headwater_config::Tree;

use crate::config::{Record, Recording};
use crate::storage::folder;

/// Options that name neither a file, a program nor a source of the machine's credentials.
const OPTIONS: [&str; 20] = [
    "access_key_id",
    "secret_access_key",
    "session_token",
    "region",
    "default_region",
    "allow_http",
    "virtual_hosted_style_request",
    "unsigned_payload",
    "checksum_algorithm",
    "request_payer",
    "server_side_encryption",
    "sse_kms_key_id",
    "sse_bucket_key_enabled",
    "skip_signature",
    "account_name",
    "client_id",
    "client_secret",
    "tenant_id",
    "timeout",
    "connect_timeout",
];
const ENDPOINTS: [&str; 3] = ["endpoint", "endpoint_url", "base_url"];
/// Without one of these, Google's and Azure's clients send the machine's own bearer token.
const OWN_CREDENTIALS: [&str; 4] =
    ["service_account_key", "account_key", "access_key", "sas_token"];

/// The folders below which stored settings may record.
pub fn roots(config: &Tree) -> Vec<PathBuf> {
    let in_file =
        config.by_source::<Record>().0.iter().filter_map(|record| folder(record.to.as_deref()?));
    let mut roots = config.section::<Recording>().folders.clone();
    for root in in_file {
        if !roots.iter().any(|known| known == root) {
            roots.push(root.to_owned());
        }
    }
    roots
}

pub(crate) fn check(record: &Record, file: &Tree) -> Result<(), String> {
    let to = record.to.as_deref().unwrap_or_default();
    let Some(folder) = folder(to) else { return check_options(to, &record.options.0) };
    let is_plain =
        !to.contains("://file:") && folder.components().all(|part| part != Component::ParentDir);
    let real = resolve(folder).filter(|_| is_plain);
    let is_below = |root: PathBuf| real.as_ref().is_some_and(|real| real.starts_with(root));
    let roots = roots(file);
    if roots.iter().filter_map(|root| resolve(root)).any(is_below) {
        return Ok(());
    }
    let allowed: String =
        roots.iter().map(|root| format!(", or a folder below {}", root.display())).collect();
    Err(format!(
        "to: use a bucket{allowed}. To allow this folder, add it to [recording] folders in every origin's configuration file"
    ))
}

/// Follows the links in the part of the path that exists.
fn resolve(path: &Path) -> Option<PathBuf> {
    let path = std::path::absolute(path).ok()?;
    let existing = path.ancestors().find(|ancestor| ancestor.symlink_metadata().is_ok())?;
    Some(existing.canonicalize().ok()?.join(path.strip_prefix(existing).ok()?))
}

fn check_options(to: &str, options: &[(String, String)]) -> Result<(), String> {
    let prefixes = ["aws_", "google_", "azure_storage_", "azure_"];
    let names = options.iter().map(|(name, _)| {
        prefixes.iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name)
    });
    let names: Vec<_> = names.collect();
    let allowed = [&OPTIONS[..], &ENDPOINTS, &OWN_CREDENTIALS].concat();
    if let Some(name) = names.iter().find(|name| !allowed.contains(name)) {
        return Err(format!(
            "options: only the configuration file may set {name}; the API takes {}",
            allowed.join(", ")
        ));
    }
    let has = |wanted: &[&str]| names.iter().any(|name| wanted.contains(name));
    if !to.starts_with("s3://") && has(&ENDPOINTS) && !has(&OWN_CREDENTIALS) {
        return Err(format!(
            "options: another endpoint needs one of {}",
            OWN_CREDENTIALS.join(", ")
        ));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_must_be_below_a_root_also_after_links() {
        let base = std::env::temp_dir().join(format!("headwater-reach-{}", std::process::id()));
        std::fs::create_dir_all(base.join("root")).unwrap();
        std::os::unix::fs::symlink(&base, base.join("root/link")).unwrap();
        let base_text = base.display();
        let toml = format!(
            "[recording]\nfolders = '{base_text}/root'\n[[record]]\nstreams = 'a'\nto = '{base_text}/own'"
        );
        let file = Tree::parse(&[crate::SCHEMA], &toml).unwrap();
        for (to, is_allowed) in [
            ("root", true),
            ("root/new/deep", true),
            ("own/more", true),
            ("rootless", false),
            ("root/new/../../x", false),
            ("root/link/x", false),
            ("", false),
        ] {
            for scheme in ["", "file://"] {
                let record =
                    Record { to: Some(format!("{scheme}{base_text}/{to}")), ..Record::default() };
                assert_eq!(check(&record, &file).is_ok(), is_allowed, "{to}");
                assert!(check(&record, &Tree::default()).is_err());
            }
        }
        std::fs::remove_dir_all(base).unwrap();
    }

    #[test]
    fn options_reach_no_file_and_no_credential_of_the_machine() {
        for (to, names, is_allowed) in [
            ("s3://b", "endpoint aws_access_key_id secret_access_key region", true),
            ("s3://b", "web_identity_token_file", false),
            ("s3://b", "aws_metadata_endpoint", false),
            ("gs://b", "google_service_account", false),
            ("gs://b", "base_url", false),
            ("gs://b", "base_url service_account_key", true),
            ("az://b", "use_azure_cli", false),
        ] {
            let options: Vec<_> = names.split(' ').map(|name| (name.into(), "x".into())).collect();
            assert_eq!(check_options(to, &options).is_ok(), is_allowed, "{names}");
        }
    }
}
