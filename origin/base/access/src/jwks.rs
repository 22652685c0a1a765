//! A JSON Web Key Set (RFC 7517), fetched from an identity provider and kept fresh.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::sync::Arc;
use std::time::{Duration, Instant};

use arc_swap::ArcSwap;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde::Deserialize;
use serde_json::Value;

use crate::backend::{Backend, url_for_display};
use crate::token::{Token, Verifier};

/// A withdrawn key works for at most this long.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_secs(300);
/// Tokens with unknown keys cause at most one fetch in this time.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(2);
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
const KEYS_MAX: usize = 64;

pub(crate) struct KeySet {
    pub(crate) url: String,
    /// With their `kid`.
    keys: ArcSwap<Vec<(Option<String>, Verifier)>>,
    /// When the last fetch ended. Locked during a fetch, so that requests share it.
    fetched: tokio::sync::Mutex<Option<Instant>>,
}

impl KeySet {
    pub(crate) fn new(url: String) -> Self {
        Self { url, keys: ArcSwap::default(), fetched: tokio::sync::Mutex::default() }
    }

    pub(crate) fn verifies(&self, token: &Token<'_>) -> bool {
        let fits =
            |id: &Option<String>| id.is_none() || token.key_id.is_none() || *id == token.key_id;
        self.keys.load().iter().any(|(id, key)| fits(id) && token.is_signed_by(key))
    }

    /// Fetches the keys unless the last attempt is younger than `max_age`. A failure keeps the old
    /// ones.
    pub(crate) async fn refresh(&self, backend: &dyn Backend, max_age: Duration) {
        let mut fetched = self.fetched.lock().await;
        if fetched.is_some_and(|at| at.elapsed() < max_age) {
            return;
        }
        // Set first too: a client that disconnects cancels this fetch.
        *fetched = Some(Instant::now());
        let response = tokio::time::timeout(FETCH_TIMEOUT, backend.fetch(&self.url, None)).await;
        *fetched = Some(Instant::now());
        let keys = match response {
            Ok(Ok((200, body))) => parse(&body),
            Ok(Ok((status, _))) => Err(format!("status {status}")),
            Ok(Err(error)) => Err(error),
            Err(_) => Err(format!("no answer within {FETCH_TIMEOUT:?}")),
        };
        let result = if keys.is_ok() { "ok" } else { "failed" };
        metrics::counter!("headwater_access_jwks_fetches_total", "result" => result).increment(1);
        match keys {
            Ok(keys) => self.keys.store(Arc::new(keys)),
            Err(error) => {
                let (url, kept) = (url_for_display(&self.url), self.keys.load().len());
                tracing::warn!(
                    url,
                    error,
                    kept,
                    "cannot fetch [auth] jwks; the keys from before stay in use"
                );
            }
        }
    }
}

/// The signing keys of a set. Others, such as encryption keys and secrets, are skipped.
fn parse(body: &[u8]) -> Result<Vec<(Option<String>, Verifier)>, String> {
    #[derive(Deserialize)]
    struct Set {
        keys: Vec<Value>,
    }
    let set: Set =
        serde_json::from_slice(body).map_err(|_| "the response is no JSON Web Key Set")?;
    Ok(set.keys.iter().filter_map(parse_key).take(KEYS_MAX).collect())
}

fn parse_key(key: &Value) -> Option<(Option<String>, Verifier)> {
    let text = |name| key.get(name).and_then(Value::as_str);
    let (algorithm, decoded) = match (text("kty")?, text("crv")) {
        _ if text("use").is_some_and(|purpose| purpose != "sig") => return None,
        ("RSA", _) => (Algorithm::RS256, DecodingKey::from_rsa_components(text("n")?, text("e")?)),
        ("EC", Some("P-256")) => {
            (Algorithm::ES256, DecodingKey::from_ec_components(text("x")?, text("y")?))
        }
        ("OKP", Some("Ed25519")) => (Algorithm::EdDSA, DecodingKey::from_ed_components(text("x")?)),
        _ => return None,
    };
    Some((text("kid").map(str::to_owned), Verifier { algorithm, key: decoded.ok()? }))
}
