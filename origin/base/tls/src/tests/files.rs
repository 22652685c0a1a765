//! Certificates in files, which an operator or a program replaces while the node runs.

use std::fs;
use std::path::PathBuf;

use super::*;
use crate::CertificateFiles;

/// A folder for `chain.pem` and `key.pem`, which is removed on drop.
struct Folder(PathBuf);

impl Folder {
    fn new(test: &str) -> Self {
        let name = format!("headwater-tls-{test}-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        fs::create_dir_all(&path).unwrap();
        Self(path)
    }

    fn write(&self, chain: &str, key: &str) {
        fs::write(self.0.join("chain.pem"), chain).unwrap();
        fs::write(self.0.join("key.pem"), key).unwrap();
    }

    fn files(&self) -> CertificateFiles {
        CertificateFiles::new(&self.0.join("chain.pem"), Some(&self.0.join("key.pem")))
    }

    /// Starts to follow the files.
    fn follow(&self) -> Arc<Certificates> {
        let certificates = Certificates::new("test");
        tokio::spawn(self.files().follow(certificates.clone()).unwrap());
        certificates
    }
}

impl Drop for Folder {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.0).unwrap();
    }
}

/// The certificate in use, once the files have been read a few more times.
async fn settled(certificates: &Certificates) -> CertificateDer<'static> {
    tokio::time::sleep(Duration::from_millis(3_500)).await;
    presented(certificates, DOMAIN, &[]).unwrap()
}

#[test]
fn unusable_files_are_refused_with_their_names_and_the_cause_but_not_the_key() {
    let authority = Authority::new();
    let Issued { chain, key, .. } = authority.issue(DOMAIN, ALWAYS);
    let other_key = authority.issue(DOMAIN, ALWAYS).key;
    let key_line = key.lines().nth(1).unwrap();
    let folder = Folder::new("unusable");
    for (chain, key, cause) in [
        ("", &*key, "no certificate in PEM"),
        (&key, &chain, "no certificate in PEM"),
        (&chain[..chain.len() / 2], &key, "incomplete or damaged"),
        (&key.replace("PRIVATE KEY", "CERTIFICATE"), &key, "the certificate is damaged"),
        (&chain, &key[..key.len() / 2], "no complete private key"),
        (&chain, &key.replace("PRIVATE", "ENCRYPTED PRIVATE"), "has a passphrase"),
        (&chain, &chain.replace("CERTIFICATE", "PRIVATE KEY"), "cannot be used"),
        (&chain, &other_key, "does not belong to the first certificate"),
        (&(authority.0.pem() + &chain), &key, "does not belong to the first certificate"),
    ] {
        folder.write(chain, key);
        let message = format!("{:#}", folder.files().check().unwrap_err());
        assert!(message.contains(cause), "expected {cause:?} in {message:?}");
        assert!(message.contains("chain.pem") && message.contains("key.pem"), "{message}");
        assert!(!message.contains(key_line), "{message}");
    }
}

#[test]
fn a_missing_file_stops_the_start_and_is_named_by_its_whole_path() {
    let files = CertificateFiles::new("missing.pem".as_ref(), None);
    let error = files.follow(Certificates::new("test")).err().unwrap();
    let path = std::env::current_dir().unwrap().join("missing.pem");
    assert!(error.to_string().starts_with(&format!("cannot read {}", path.display())), "{error}");
}

#[test]
fn one_file_may_hold_both_in_either_order_and_come_from_windows() {
    let Issued { chain, key, .. } = Authority::new().issue(DOMAIN, ALWAYS);
    let folder = Folder::new("one");
    let from_windows = format!("\u{feff}{chain}{key}").replace('\n', "\r\n");
    for both in [format!("{chain}{key}"), format!("{key}{chain}"), from_windows] {
        folder.write(&both, "");
        CertificateFiles::new(&folder.0.join("chain.pem"), None).check().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_renewed_certificate_is_used_only_once_its_key_has_followed() {
    let authority = Authority::new();
    let old = authority.issue(DOMAIN, ALWAYS);
    let new = authority.issue(DOMAIN, ALWAYS);
    let folder = Folder::new("renewed");
    folder.write(&old.chain, &old.key);
    let certificates = folder.follow();
    folder.write(&new.chain, &old.key);
    assert_eq!(settled(&certificates).await, old.der);
    folder.write(&new.chain, &new.key);
    assert_eq!(settled(&certificates).await, new.der);
    folder.write(&old.chain, &old.key);
    assert_eq!(settled(&certificates).await, old.der, "a rollback is followed too");
}

#[tokio::test(start_paused = true)]
async fn the_certificate_outlasts_files_that_vanish_or_are_emptied() {
    let authority = Authority::new();
    let old = authority.issue(DOMAIN, ALWAYS);
    let folder = Folder::new("vanished");
    folder.write(&old.chain, &old.key);
    let certificates = folder.follow();
    fs::remove_file(folder.0.join("key.pem")).unwrap();
    assert_eq!(settled(&certificates).await, old.der);
    folder.write("", "");
    assert_eq!(settled(&certificates).await, old.der);
    let new = authority.issue(DOMAIN, ALWAYS);
    folder.write(&new.chain, &new.key);
    assert_eq!(settled(&certificates).await, new.der);
}
