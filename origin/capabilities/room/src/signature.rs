//! Signs receipts as compact JWS (RFC 7515, with the EdDSA of RFC 8037), and checks them.

use aws_lc_rs::signature::{ED25519, Ed25519KeyPair, KeyPair as _, UnparsedPublicKey};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_sale::to_json;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::entry::Hash;
use crate::message::Refused;
use crate::rules::{Limit, Receipt, Refusal};

const ALGORITHM: &str = "EdDSA";

/// A receipt with what proves it.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Signed {
    pub(crate) receipt: Receipt,
    /// `None` until an origin has signed it; for good for a refusal, and from an older origin.
    pub(crate) signature: Option<String>,
    /// The JSON of its entry's `private`.
    pub(crate) private: Option<String>,
    /// What a [`Refusal::Full`] would mean. The node that was asked knows it.
    #[serde(skip)]
    pub(crate) limit: Option<Limit>,
}

impl Signed {
    pub(crate) fn bare(receipt: Receipt) -> Self {
        Self { receipt, signature: None, private: None, limit: None }
    }

    pub(crate) fn is_at_limit(&self) -> bool {
        self.receipt.outcome == Err(Refusal::Full)
    }

    /// The entry's number and hash, or the refusal in words.
    pub(crate) fn outcome(&self) -> Result<(u64, Hash), Refused> {
        self.receipt.outcome.map_err(|refusal| match self.limit {
            Some(limit) if self.is_at_limit() => Refused::new(refusal.reason(), limit.to_string()),
            _ => refusal.into(),
        })
    }

    pub(crate) fn private_members<T: DeserializeOwned>(&self) -> Option<T> {
        serde_json::from_str(self.private.as_ref()?).ok()
    }
}

/// The members of a JWK from which its thumbprint is made (RFC 7638).
#[derive(Serialize)]
struct PublicKey {
    crv: &'static str,
    kty: &'static str,
    x: String,
}

#[derive(Serialize)]
struct Header {
    alg: &'static str,
    kid: String,
}

#[derive(Serialize)]
struct Jwk {
    #[serde(flatten)]
    key: PublicKey,
    #[serde(flatten)]
    header: Header,
    r#use: &'static str,
}

#[derive(Serialize)]
struct KeySet<'a> {
    keys: [&'a Jwk; 1],
}

/// What a signature covers.
#[derive(Serialize)]
struct Statement<'a> {
    hash: String,
    room: &'a str,
    seq: u64,
}

pub(crate) struct Signer {
    key: Ed25519KeyPair,
    jwk: Jwk,
    /// Encoded, with its dot.
    header: String,
}

impl Signer {
    /// `None` unless `seed` has 32 bytes.
    pub(crate) fn new(seed: &[u8]) -> Option<Self> {
        let key = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
        let x = URL_SAFE_NO_PAD.encode(key.public_key());
        let public = PublicKey { crv: "Ed25519", kty: "OKP", x };
        let thumbprint = Hash::of(to_json(&public).to_string().as_bytes());
        let header = Header { alg: ALGORITHM, kid: URL_SAFE_NO_PAD.encode(thumbprint.0) };
        let encoded = URL_SAFE_NO_PAD.encode(to_json(&header).to_string()) + ".";
        Some(Self { key, jwk: Jwk { key: public, header, r#use: "sig" }, header: encoded })
    }

    pub(crate) fn key_set(&self) -> Value {
        to_json(&KeySet { keys: [&self.jwk] })
    }

    pub(crate) fn sign(&self, room: &str, seq: u64, hash: Hash) -> String {
        // Texts and a number always serialize.
        let statement = serde_json::to_vec(&Statement { hash: hash.to_string(), room, seq });
        let mut text = self.header.clone();
        URL_SAFE_NO_PAD.encode_string(statement.unwrap_or_default(), &mut text);
        let signature = self.key.sign(text.as_bytes());
        text.push('.');
        URL_SAFE_NO_PAD.encode_string(signature, &mut text);
        text
    }
}

/// What `signature` states, if a key of the JWK set `keys` has made it.
pub(crate) fn statement_in(signature: &str, keys: &Value) -> Option<Value> {
    let decode = |text: &str| URL_SAFE_NO_PAD.decode(text).ok();
    let (signed, signature) = signature.rsplit_once('.')?;
    let (signature, (_, statement)) = (decode(signature)?, signed.split_once('.')?);
    let mut keys = keys["keys"].as_array()?.iter().filter_map(|key| decode(key["x"].as_str()?));
    keys.find(|key| {
        UnparsedPublicKey::new(&ED25519, key).verify(signed.as_bytes(), &signature).is_ok()
    })?;
    serde_json::from_slice(&decode(statement)?).ok()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_key_of_rfc_8037_gets_its_public_part_and_thumbprint() {
        let seed = URL_SAFE_NO_PAD.decode("nWGxne_9WmC6hEr0kuwsxERJxWl7MmkZcDusAxyuf2A").unwrap();
        let key = &Signer::new(&seed).unwrap().key_set()["keys"][0];
        assert_eq!(key["x"], "11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo");
        assert_eq!(key["kid"], "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
    }

    #[test]
    fn only_the_signers_keys_accept_a_signature_and_only_unchanged() {
        let [signer, other] = [1, 2].map(|seed| Signer::new(&[seed; 32]).unwrap());
        let (signature, keys) = (signer.sign("a/b", 7, Hash([9; 32])), signer.key_set());
        let stated = json!({ "room": "a/b", "seq": 7, "hash": "09".repeat(32) });
        assert_eq!(statement_in(&signature, &keys), Some(stated));
        assert_eq!(statement_in(&signature, &other.key_set()), None);
        let later = signer.sign("a/b", 8, Hash([9; 32]));
        let (statement, old) =
            (later.rsplit_once('.').unwrap().0, signature.rsplit_once('.').unwrap().1);
        assert_eq!(statement_in(&format!("{statement}.{old}"), &keys), None);
    }
}
