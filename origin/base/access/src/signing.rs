//! Makes keys and tokens, for `headwater token`.

use aws_lc_rs::encoding::AsDer as _;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::Value;

#[doc(hidden)]
pub use crate::identify::unix_now;
use crate::token::decode;

const NO_RANDOMNESS: &str = "the system's random number generator failed";

/// `bytes` random bytes as text that is safe in URLs.
///
/// # Errors
/// The system has no randomness.
pub fn random_text(bytes: usize) -> Result<String, &'static str> {
    let mut random = vec![0; bytes];
    aws_lc_rs::rand::fill(&mut random).map_err(|_| NO_RANDOMNESS)?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(random))
}

/// A new Ed25519 key in PEM: the private part, then the public part.
///
/// # Errors
/// The system has no randomness.
pub fn new_key_pair() -> Result<(String, String), &'static str> {
    in_pem(&Ed25519KeyPair::generate().map_err(|_| NO_RANDOMNESS)?)
}

/// The same for the key that 32 secret bytes give.
#[doc(hidden)]
pub fn key_pair_of(seed: &[u8]) -> Result<(String, String), &'static str> {
    in_pem(&Ed25519KeyPair::from_seed_unchecked(seed).map_err(|_| "a seed has 32 bytes")?)
}

fn in_pem(pair: &Ed25519KeyPair) -> Result<(String, String), &'static str> {
    let private = pair.to_pkcs8v1().map_err(|_| "cannot encode the key")?;
    let public = pair.public_key().as_der().map_err(|_| "cannot encode the key")?;
    // Both fit one line.
    let pem = |label, der: &[u8]| {
        format!("-----BEGIN {label}-----\n{}\n-----END {label}-----\n", BASE64_STANDARD.encode(der))
    };
    Ok((pem("PRIVATE KEY", private.as_ref()), pem("PUBLIC KEY", public.as_ref())))
}

/// Signs `claims`. `key` is a private key in PEM, or an HS256 secret.
///
/// # Errors
/// The key cannot sign.
pub fn sign(key: &str, claims: &Value) -> Result<String, &'static str> {
    let key = key.trim_start_matches('\u{feff}').trim();
    let bytes = key.as_bytes();
    let (algorithm, key) = if !key.contains("-----BEGIN") {
        (Algorithm::HS256, EncodingKey::from_secret(bytes).map_err(|_| "the key is empty")?)
    } else if !key.contains("PRIVATE KEY") {
        return Err("this is a public key; signing needs the private one");
    } else {
        (EncodingKey::from_ed_pem(bytes).map(|key| (Algorithm::EdDSA, key)))
            .or_else(|_| EncodingKey::from_ec_pem(bytes).map(|key| (Algorithm::ES256, key)))
            .or_else(|_| EncodingKey::from_rsa_pem(bytes).map(|key| (Algorithm::RS256, key)))
            .map_err(|_| "expected an Ed25519, P-256 or RSA key; `openssl pkey -in FILE` converts other forms")?
    };
    jsonwebtoken::encode(&Header::new(algorithm), claims, &key)
        .map_err(|_| "the key cannot sign: RSA needs at least 2048 bits, and ES256 the curve P-256")
}

/// The token in a text such as a link or a header. It may be damaged.
#[must_use]
pub fn find_token(text: &str) -> Option<&str> {
    let mut words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_.".contains(c));
    // `{"` in Base64.
    words.find(|word| word.starts_with("eyJ") && word.contains('.'))
}

/// A token's header and claims, without verifying it.
///
/// # Errors
/// It is no JWT.
pub fn inspect(token: &str) -> Result<(Value, Value), String> {
    let [header, claims, _] = token.split('.').collect::<Vec<_>>()[..] else {
        return Err("a token has three parts, separated by dots".into());
    };
    Ok((decode(header)?, decode(claims)?))
}
