//! Stored passwords, and RTMP's challenge (`authmod=adobe`).

use argon2::Argon2;
use argon2::password_hash::phc::PasswordHash;
use argon2::password_hash::{PasswordHasher as _, PasswordVerifier as _};
use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use md5::{Digest as _, Md5};

use crate::credentials::Proof;

/// The forms of a user's `password`, which are MediaMTX's too.
enum Stored<'a> {
    Argon2(&'a str),
    Sha256(&'a str),
    Plain(&'a str),
}

impl<'a> Stored<'a> {
    fn of(text: &'a str) -> Self {
        match text.split_once(':') {
            Some(("argon2", hash)) => Self::Argon2(hash),
            Some(("sha256", hash)) => Self::Sha256(hash),
            // As the `argon2` program prints it.
            _ if text.starts_with("$argon2") => Self::Argon2(text),
            _ => Self::Plain(text),
        }
    }
}

/// Hashes a password for the configuration.
///
/// # Errors
/// The system has no randomness.
pub fn hash(password: &str) -> Result<String, String> {
    let hash = Argon2::default().hash_password(password.as_bytes());
    hash.map(|hash| format!("argon2:{hash}")).map_err(|error| error.to_string())
}

/// Checks that some password can match `stored`.
///
/// # Errors
/// What is wrong with it, without quoting it.
pub fn validate(stored: &str) -> Result<(), &'static str> {
    match Stored::of(stored) {
        Stored::Argon2(hash) if !PasswordHash::new(hash).is_ok_and(|it| it.hash.is_some()) => {
            Err("invalid hash: `headwater token hash-password` makes one")
        }
        Stored::Sha256(hash) if !BASE64_STANDARD.decode(hash).is_ok_and(|it| it.len() == 32) => {
            Err("expected 32 bytes in Base64 after sha256:")
        }
        Stored::Plain("") => Err("a user needs a password"),
        _ => Ok(()),
    }
}

/// Whether `stored` is the password itself, as RTMP's challenge needs it.
pub(crate) fn is_plain(stored: &str) -> bool {
    matches!(Stored::of(stored), Stored::Plain(_))
}

/// Whether `given` is the password. Argon2 takes tens of milliseconds.
pub(crate) fn verify(stored: &str, given: &str) -> bool {
    let sha256 = |text: &str| BASE64_STANDARD.encode(digest(&SHA256, text.as_bytes()));
    match Stored::of(stored) {
        Stored::Argon2(hash) => PasswordHash::new(hash)
            .is_ok_and(|hash| Argon2::default().verify_password(given.as_bytes(), &hash).is_ok()),
        Stored::Sha256(hash) => is_same(hash, &sha256(given)),
        Stored::Plain(password) => is_same(&sha256(password), &sha256(given)),
    }
}

/// Whether `proof` shows that the client knows the password. The node's nonce is also the salt.
pub(crate) fn verify_proof(stored: &str, user: &str, proof: &Proof) -> bool {
    let md5 = |parts: [&str; 3]| BASE64_STANDARD.encode(Md5::digest(parts.concat()));
    let salted = md5([user, &proof.opaque, stored]);
    is_plain(stored) && is_same(&md5([&salted, &proof.opaque, &proof.challenge]), &proof.response)
}

pub(crate) fn is_same(one: &str, other: &str) -> bool {
    verify_slices_are_equal(one.as_bytes(), other.as_bytes()).is_ok()
}
