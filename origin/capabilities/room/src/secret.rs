//! Keeps the private members of a sale's entries and messages from all who may not see them.
//!
//! An entry carries them twice. `sealed` is their digest, against which anybody who is given them can
//! check them. `encrypted` is for the origins, which alone have the room's secret. So a log's file, and
//! whatever relays get of it, is as public as the log itself.

use std::fmt;

use aws_lc_rs::aead::{AES_256_GCM_SIV, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::entry::{Hash, Members, canonical, members_of};

/// Texts are padded to a multiple of this, so that their length does not betray an amount's digits.
const BLOCK_BYTES: usize = 256;
const SALT_DIGITS: usize = 32;
pub(crate) const TAG_DIGITS: usize = 24;

/// A room's secret, or a key that is derived from it.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Secret([u8; 32]);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

impl Secret {
    pub(crate) fn random() -> Option<Self> {
        let mut bytes = [0; 32];
        aws_lc_rs::rand::fill(&mut bytes).ok().map(|()| Self(bytes))
    }

    fn derive(&self, purpose: &str, text: &str) -> Self {
        let mut context = hmac::Context::with_key(&hmac::Key::new(hmac::HMAC_SHA256, &self.0));
        for part in [purpose, "\n", text] {
            context.update(part.as_bytes());
        }
        Self(context.sign().as_ref().try_into().unwrap_or_default())
    }

    /// The key of the messages for one bidder. Another account with its paddle has another.
    pub(crate) fn of_bidder(&self, paddle: &str, subject: Option<&str>) -> Self {
        self.derive("bidder", paddle).derive("account", subject.unwrap_or(paddle))
    }

    /// The key of the messages for the clerks.
    pub(crate) fn of_clerks(&self) -> Self {
        self.derive("clerks", "")
    }

    /// Names a key without revealing it.
    pub(crate) fn tag(&self) -> String {
        Hash(self.derive("tag", "").0).to_string()[..TAG_DIGITS].to_owned()
    }

    /// The `private` of entry `seq`. Its salt keeps anybody from finding an amount by trying all.
    pub(crate) fn salted(&self, seq: u64, private: Value) -> Members {
        let mut members = members_of(private);
        // A cluster that was restored from a backup uses a `seq` again, for other members.
        let salt = self.derive("salt", &format!("{seq}\n{}", canonical(&members)));
        members.insert("salt".into(), Hash(salt.0).to_string()[..SALT_DIGITS].into());
        members
    }

    /// Adds `private` to the body of entry `seq`.
    pub(crate) fn seal(&self, seq: u64, body: &mut Value, private: Value) {
        let text = canonical(&self.salted(seq, private));
        body["sealed"] = Hash::of(text.as_bytes()).to_string().into();
        body["encrypted"] = self.derive("entries", "").encrypt(seq.into(), text).into();
    }

    /// The `private` of entry `seq`; `None` if that is another room's.
    pub(crate) fn unseal(&self, seq: u64, encrypted: &str) -> Option<Value> {
        self.derive("entries", "").decrypt(seq.into(), encrypted)
    }

    /// Every origin gets the same result. The cipher is safe also if a `number` is used twice.
    pub(crate) fn encrypt(&self, number: u128, json: String) -> String {
        let mut bytes = json.into_bytes();
        bytes.resize(bytes.len().next_multiple_of(BLOCK_BYTES), b' ');
        let sealed = self.cipher().and_then(|cipher| {
            cipher.seal_in_place_append_tag(nonce(number), Aad::empty(), &mut bytes).ok()
        });
        // Only a key of another length fails.
        sealed.map(|()| URL_SAFE_NO_PAD.encode(bytes)).unwrap_or_default()
    }

    pub(crate) fn decrypt(&self, number: u128, encrypted: &str) -> Option<Value> {
        let mut bytes = URL_SAFE_NO_PAD.decode(encrypted).ok()?;
        let json = self.cipher()?.open_in_place(nonce(number), Aad::empty(), &mut bytes).ok()?;
        serde_json::from_slice(json).ok()
    }

    fn cipher(&self) -> Option<LessSafeKey> {
        UnboundKey::new(&AES_256_GCM_SIV, &self.0).ok().map(LessSafeKey::new)
    }
}

fn nonce(number: u128) -> Nonce {
    let bytes = number.to_le_bytes();
    Nonce::assume_unique_for_key(std::array::from_fn::<u8, NONCE_LEN, _>(|at| bytes[at]))
}

/// Whether `private` is what an entry has sealed.
pub(crate) fn is_sealed_in(private: &Value, entry: &Members) -> bool {
    let digest = Hash::of(private.to_string().as_bytes());
    entry.get("sealed").is_some_and(|sealed| *sealed == digest.to_string())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(secret: Secret, amount: u64) -> Members {
        let mut body = json!({ "seq": 7 });
        secret.seal(7, &mut body, json!({ "amount": amount }));
        members_of(body)
    }

    fn unseal(secret: Secret, entry: &Members) -> Option<Value> {
        secret.unseal(7, entry["encrypted"].as_str().unwrap())
    }

    #[test]
    fn only_the_rooms_secret_opens_an_entry_and_anybody_can_check_the_result() {
        let (secret, other) = (Secret([1; 32]), Secret([2; 32]));
        let entry = entry(secret, 4_500);
        let mut private = unseal(secret, &entry).unwrap();
        assert_eq!(private["amount"], 4_500);
        assert!(is_sealed_in(&private, &entry));
        assert_eq!([other, secret.of_clerks()].map(|key| unseal(key, &entry)), [None, None]);
        private["amount"] = json!(4_600);
        assert!(!is_sealed_in(&private, &entry));
    }

    #[test]
    fn neither_the_length_nor_a_known_salt_betrays_an_amount() {
        let secret = Secret([1; 32]);
        let [low, high] = [5, 5_000_000_000_000].map(|amount| entry(secret, amount));
        assert_eq!(canonical(&low).len(), canonical(&high).len());
        assert_ne!(unseal(secret, &low).unwrap()["salt"], unseal(secret, &high).unwrap()["salt"]);
    }
}
