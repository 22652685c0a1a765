//! Splits a JWT and verifies its signature. What it allows is in `claims`.

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use crate::claims::{Claims, RawClaims};
use crate::refusal::{Reason, Refusal};
use crate::settings::Key;

/// Identity providers' tokens have up to 4 KiB.
pub(crate) const TOKEN_BYTES_MAX: usize = 8 << 10;

#[derive(Deserialize)]
struct Header {
    alg: String,
    kid: Option<String>,
    crit: Option<IgnoredAny>,
}

/// A token whose signature has not been verified.
pub(crate) struct Token<'a> {
    algorithm: Algorithm,
    pub(crate) key_id: Option<String>,
    /// The header and the claims, as signed.
    signed: &'a str,
    claims: &'a str,
    signature: &'a str,
}

impl<'a> Token<'a> {
    pub(crate) fn parse(text: &'a str) -> Result<Self, Refusal> {
        let no_jwt = || Reason::TokenMalformed.because("the token is no JWT");
        let (signed, signature) = text.rsplit_once('.').ok_or_else(no_jwt)?;
        let (header, claims) = signed.split_once('.').ok_or_else(no_jwt)?;
        let header: Header = decode(header).map_err(|_| no_jwt())?;
        let algorithm = match header.alg.as_str() {
            _ if header.crit.is_some() => {
                let why = "the token's header has extensions (crit), which are not supported";
                return Err(Reason::TokenMalformed.because(why));
            }
            "HS256" => Algorithm::HS256,
            "EdDSA" | "Ed25519" => Algorithm::EdDSA,
            "ES256" => Algorithm::ES256,
            "RS256" => Algorithm::RS256,
            _ => {
                let why = "the token's algorithm is not HS256, EdDSA, ES256 or RS256";
                return Err(Reason::TokenMalformed.because(why));
            }
        };
        Ok(Self { algorithm, key_id: header.kid, signed, claims, signature })
    }

    /// Whether `key` signed it. The key fixes the algorithm, so a public key never serves as a
    /// secret.
    pub(crate) fn is_signed_by(&self, key: &Verifier) -> bool {
        let verify = jsonwebtoken::crypto::verify;
        key.algorithm == self.algorithm
            && verify(self.signature, self.signed.as_bytes(), &key.key, key.algorithm)
                .unwrap_or(false)
    }

    /// Whether a public key could verify it.
    pub(crate) fn is_asymmetric(&self) -> bool {
        self.algorithm != Algorithm::HS256
    }

    pub(crate) fn unverified_claims(&self) -> Result<Claims, Refusal> {
        decode(self.claims).and_then(RawClaims::read).map_err(|error| {
            Reason::TokenMalformed.because(format!("the token's claims are invalid: {error}"))
        })
    }
}

/// Decodes the header or the claims.
pub(crate) fn decode<T: DeserializeOwned>(part: &str) -> Result<T, String> {
    let json = BASE64_URL_SAFE_NO_PAD.decode(part).map_err(|_| "not Base64".to_owned())?;
    serde_json::from_slice(&json).map_err(|error| error.to_string())
}

/// A key, and the one algorithm that it verifies.
#[derive(Clone)]
pub(crate) struct Verifier {
    pub(crate) algorithm: Algorithm,
    pub(crate) key: DecodingKey,
}

impl Verifier {
    pub(crate) fn new(key: &Key) -> Result<Self, &'static str> {
        let of = |algorithm| move |key| Self { algorithm, key };
        match key {
            Key::Secret(secret) if secret.0.contains("-----BEGIN") => {
                Err("the secret is a PEM key: give the public key as `public`")
            }
            Key::Secret(secret) => DecodingKey::from_secret(secret.0.as_bytes())
                .map(of(Algorithm::HS256))
                .map_err(|_| "the secret is empty"),
            Key::Public(pem) if pem.contains("PRIVATE KEY") => {
                Err("this is a private key: give the public one (openssl pkey -pubout -in FILE)")
            }
            Key::Public(pem) => {
                // Keys in a configuration file are often indented.
                let pem = pem.lines().map(str::trim).collect::<Vec<_>>().join("\n");
                let pem = pem.as_bytes();
                (DecodingKey::from_ed_pem(pem).map(of(Algorithm::EdDSA)))
                    .or_else(|_| DecodingKey::from_ec_pem(pem).map(of(Algorithm::ES256)))
                    .or_else(|_| DecodingKey::from_rsa_pem(pem).map(of(Algorithm::RS256)))
                    .map_err(|_| "expected the text of an Ed25519, P-256 or RSA key, from -----BEGIN PUBLIC KEY----- on")
            }
        }
    }
}

impl Key {
    /// Checks that the key can verify tokens.
    ///
    /// # Errors
    /// What is wrong with it, without quoting it.
    pub fn validate(&self) -> Result<(), &'static str> {
        Verifier::new(self).map(drop)
    }
}
