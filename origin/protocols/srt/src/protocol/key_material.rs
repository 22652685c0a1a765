//! Key material messages: session keys, wrapped under a key that both sides derive from the
//! passphrase (draft-sharabayko-srt-01 §3.2.2, §6.1; RFC 3394).

use std::num::NonZeroU32;
use std::sync::Arc;

use aes_kw::{KeyInit, KwAes128, KwAes192, KwAes256};
use aws_lc_rs::pbkdf2;

use super::reject;

/// Header and salt, before the wrapped keys.
const FIXED_BYTES: usize = 32;
/// Overhead of AES key wrap.
const WRAP_BYTES: usize = 8;
/// PBKDF2 rounds that SRT prescribes.
const DERIVATION_ROUNDS: NonZeroU32 = NonZeroU32::new(2_048).unwrap();
/// Version, packet type and signature.
const SIGNATURE: [u8; 3] = [0x12, 0x20, 0x29];
const AES_CTR: [u8; 2] = [2, 0];
const AES_GCM: [u8; 2] = [4, 1];

/// Why key material cannot be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyError {
    /// Not key material, or truncated.
    Malformed,
    /// An unknown cipher or key length.
    Unsupported,
    /// The passphrases differ.
    WrongSecret,
}

impl KeyError {
    /// The matching reject code.
    pub(super) fn code(self) -> u32 {
        match self {
            Self::Malformed => reject::ROGUE,
            Self::Unsupported => reject::CIPHER,
            Self::WrongSecret => reject::BAD_SECRET,
        }
    }
}

/// The content of a key material message.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct KeyMaterial {
    pub(super) is_gcm: bool,
    pub(super) salt: [u8; 16],
    /// The even and odd keys; at least one is present.
    pub(super) keys: [Option<Vec<u8>>; 2],
}

/// A passphrase.
#[derive(Clone)]
pub(super) struct Secret {
    passphrase: Arc<[u8]>,
    /// The last salt and its derived key, cached because derivation costs 1 ms of CPU.
    derived: Option<([u8; 16], Vec<u8>)>,
}

impl Secret {
    pub(super) fn new(passphrase: &str) -> Self {
        Self { passphrase: passphrase.as_bytes().into(), derived: None }
    }

    fn wrapping_key(&mut self, salt: [u8; 16], length: usize) -> &[u8] {
        let known = self.derived.take().filter(|(of, key)| *of == salt && key.len() == length);
        let (_, key) = self.derived.insert(known.unwrap_or_else(|| {
            let mut key = vec![0; length];
            let salt_half = &salt[8..];
            let algorithm = pbkdf2::PBKDF2_HMAC_SHA1;
            pbkdf2::derive(algorithm, DERIVATION_ROUNDS, salt_half, &self.passphrase, &mut key);
            (salt, key)
        }));
        key
    }

    /// Unwraps a key material message. Success proves that the sender knows the passphrase.
    pub(super) fn open(&mut self, message: &[u8]) -> Result<KeyMaterial, KeyError> {
        let header: &[u8; 16] = message.first_chunk().ok_or(KeyError::Malformed)?;
        let (flags, cipher) = (header[3], [header[8], header[9]]);
        if header[..3] != SIGNATURE || !(1..=3).contains(&flags) {
            return Err(KeyError::Malformed);
        }
        let length = usize::from(header[15]) * 4;
        let is_known = cipher == AES_CTR || cipher == AES_GCM;
        if !is_known || header[14] != 4 || !matches!(length, 16 | 24 | 32) {
            return Err(KeyError::Unsupported);
        }
        let salt = message.get(16..FIXED_BYTES).and_then(|salt| salt.try_into().ok());
        let salt: [u8; 16] = salt.ok_or(KeyError::Malformed)?;
        let wrapped = message.get(FIXED_BYTES..).unwrap_or_default();
        let count = if flags == 3 { 2 } else { 1 };
        if wrapped.len() != WRAP_BYTES + count * length {
            return Err(KeyError::Malformed);
        }
        let mut plain = vec![0; count * length];
        let key = self.wrapping_key(salt, length);
        let opened = match length {
            16 => {
                KwAes128::new_from_slice(key).map(|it| it.unwrap_key(wrapped, &mut plain).is_ok())
            }
            24 => {
                KwAes192::new_from_slice(key).map(|it| it.unwrap_key(wrapped, &mut plain).is_ok())
            }
            _ => KwAes256::new_from_slice(key).map(|it| it.unwrap_key(wrapped, &mut plain).is_ok()),
        };
        if opened != Ok(true) {
            return Err(KeyError::WrongSecret);
        }
        let mut keys = plain.chunks_exact(length).map(<[u8]>::to_vec);
        let mut next = |flag| if flags & flag == 0 { None } else { keys.next() };
        Ok(KeyMaterial { is_gcm: cipher == AES_GCM, salt, keys: [next(1), next(2)] })
    }

    /// Writes a key material message.
    pub(super) fn seal(&mut self, material: &KeyMaterial) -> Vec<u8> {
        let keys: Vec<_> = material.keys.iter().flatten().collect();
        let length = keys.first().map_or(0, |key| key.len());
        let flags = material.keys.iter().zip([1, 2]).filter(|(key, _)| key.is_some());
        let flags = flags.fold(0, |flags, (_, flag)| flags | flag);
        let [cipher, authentication] = if material.is_gcm { AES_GCM } else { AES_CTR };
        let [version, sign, sign_end] = SIGNATURE;
        let mut message = vec![version, sign, sign_end, flags, 0, 0, 0, 0];
        message.extend([cipher, authentication, 2, 0, 0, 0, 4, (length / 4) as u8]);
        message.extend(material.salt);
        let plain: Vec<u8> = keys.into_iter().flatten().copied().collect();
        let mut wrapped = vec![0; plain.len() + WRAP_BYTES];
        let key = self.wrapping_key(material.salt, length);
        // Cannot fail: the buffer and the derived key are sized for these keys.
        let _ = match length {
            16 => KwAes128::new_from_slice(key).map(|it| it.wrap_key(&plain, &mut wrapped).is_ok()),
            24 => KwAes192::new_from_slice(key).map(|it| it.wrap_key(&plain, &mut wrapped).is_ok()),
            _ => KwAes256::new_from_slice(key).map(|it| it.wrap_key(&plain, &mut wrapped).is_ok()),
        };
        message.extend(wrapped);
        message
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSPHRASE: &str = "correct horse battery";

    fn material(length: usize, is_gcm: bool, flags: u8) -> KeyMaterial {
        let key = |flag| (flags & flag != 0).then(|| vec![flag; length]);
        KeyMaterial { is_gcm, salt: std::array::from_fn(|at| at as u8), keys: [key(1), key(2)] }
    }

    #[test]
    fn keys_of_every_length_unwrap_only_with_the_passphrase() {
        for (length, is_gcm, flags) in
            [(16, false, 1), (24, false, 2), (32, false, 3), (16, true, 3), (32, true, 1)]
        {
            let material = material(length, is_gcm, flags);
            let message = Secret::new(PASSPHRASE).seal(&material);
            assert!(Secret::new(PASSPHRASE).open(&message) == Ok(material));
            let wrong = Secret::new("correct horse batterz").open(&message);
            assert!(wrong == Err(KeyError::WrongSecret));
        }
    }

    #[test]
    fn damaged_key_material_is_an_error() {
        let mut secret = Secret::new(PASSPHRASE);
        let good = secret.seal(&material(16, false, 1));
        for cut in 0..good.len() {
            assert!(secret.open(&good[..cut]).is_err(), "{cut} bytes");
        }
        for (at, value, error) in [
            (0, 0, KeyError::Malformed),
            (3, 0, KeyError::Malformed),
            (3, 4, KeyError::Malformed),
            (8, 1, KeyError::Unsupported),
            (9, 1, KeyError::Unsupported),
            (14, 3, KeyError::Unsupported),
            (15, 5, KeyError::Unsupported),
            (15, 255, KeyError::Unsupported),
            (15, 8, KeyError::Malformed),
            (40, 0xff, KeyError::WrongSecret),
        ] {
            let mut message = good.clone();
            message[at] = value;
            assert!(secret.open(&message) == Err(error), "byte {at}");
        }
    }
}
