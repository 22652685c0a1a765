//! Payload encryption (draft-sharabayko-srt-01 §6): AES-CTR, or AES-GCM as in libsrt 1.5.4. Each
//! direction has an even and an odd key, so that keys can rotate with packets in flight.

use aws_lc_rs::{aead, cipher};

use super::key_material::{KeyError, KeyMaterial, Secret};
use super::packet::HEADER_BYTES;
use super::random::Random;

/// Bytes that AES-GCM adds to a payload.
pub(super) const TAG_BYTES: usize = 16;
/// The next key is announced this many packets before its use.
const ANNOUNCED_PACKETS: u64 = 4_096;
/// Microseconds between repeats of an unconfirmed announcement.
const ANNOUNCE_INTERVAL: i64 = 250_000;
/// Sequence numbers wrap after this many packets, which would repeat the key stream.
const PACKETS_MAX: u64 = (1 << 31) - 1;
/// Minimum microseconds between key derivations, which cost 1 ms of CPU each.
const DERIVE_INTERVAL: i64 = 100_000;

enum Cipher {
    Ctr(Box<cipher::EncryptingKey>),
    Gcm(aead::LessSafeKey),
}

/// A session key.
struct Key {
    cipher: Cipher,
    salt: [u8; 16],
}

impl Key {
    /// `None` if the length is not valid for AES.
    fn new(bytes: &[u8], salt: [u8; 16], is_gcm: bool) -> Option<Self> {
        let cipher = if is_gcm {
            let algorithm = match bytes.len() {
                16 => &aead::AES_128_GCM,
                24 => &aead::AES_192_GCM,
                _ => &aead::AES_256_GCM,
            };
            let key = aead::UnboundKey::new(algorithm, bytes).ok()?;
            Cipher::Gcm(aead::LessSafeKey::new(key))
        } else {
            let algorithm = match bytes.len() {
                16 => &cipher::AES_128,
                24 => &cipher::AES_192,
                _ => &cipher::AES_256,
            };
            let key = cipher::UnboundCipherKey::new(algorithm, bytes).ok()?;
            Cipher::Ctr(Box::new(cipher::EncryptingKey::ctr(key).ok()?))
        };
        Some(Self { cipher, salt })
    }

    fn counter(&self, number: u32) -> [u8; 16] {
        let mut counter = self.salt;
        for (byte, number) in counter[10..14].iter_mut().zip(number.to_be_bytes()) {
            *byte ^= number;
        }
        counter[14..].fill(0);
        counter
    }

    fn nonce(&self, number: u32) -> aead::Nonce {
        let mut nonce = [0; 12];
        nonce.copy_from_slice(&self.salt[..12]);
        for (byte, number) in nonce[8..].iter_mut().zip(number.to_be_bytes()) {
            *byte ^= number;
        }
        aead::Nonce::assume_unique_for_key(nonce)
    }

    /// Encrypts or decrypts with AES-CTR.
    fn apply(&self, number: u32, payload: &mut [u8]) -> bool {
        let Cipher::Ctr(key) = &self.cipher else { return false };
        let counter = cipher::EncryptionContext::Iv128(self.counter(number).into());
        key.less_safe_encrypt(payload, counter).is_ok()
    }

    fn seal(&self, number: u32, header: [u8; HEADER_BYTES], payload: &mut Vec<u8>) -> bool {
        let Cipher::Gcm(key) = &self.cipher else {
            return self.apply(number, payload);
        };
        let header = aead::Aad::from(header);
        key.seal_in_place_append_tag(self.nonce(number), header, payload).is_ok()
    }

    fn open(&self, number: u32, header: [u8; HEADER_BYTES], payload: &mut Vec<u8>) -> bool {
        let Cipher::Gcm(key) = &self.cipher else {
            return self.apply(number, payload);
        };
        let header = aead::Aad::from(header);
        let is_authentic = key.open_in_place(self.nonce(number), header, payload).is_ok();
        payload.truncate(payload.len().saturating_sub(TAG_BYTES));
        is_authentic
    }
}

/// The next sending key; usable once the peer confirms it.
struct NextKey {
    key: Key,
    material: Vec<u8>,
    /// When it was last announced.
    announced: Option<i64>,
    is_confirmed: bool,
}

/// The keys of one connection.
pub(super) struct Crypto {
    secret: Secret,
    /// The even and odd receiving keys.
    opening: [Option<Key>; 2],
    /// The sending key: the peer's first key until the first rotation.
    sealing: Option<Key>,
    /// 1 for even, 2 for odd.
    sealing_slot: u8,
    sealed: u64,
    next: Option<NextKey>,
    /// Packets sent per key.
    key_packets: u64,
    /// Length, cipher and salt of the peer's first key; ours use the same.
    length: u8,
    is_gcm: bool,
    salt: [u8; 16],
    /// The last accepted message: peers repeat it until they get a response.
    accepted: Vec<u8>,
    /// When key material was last unwrapped.
    derived: Option<i64>,
}

impl Crypto {
    pub(super) fn new(secret: Secret, key_packets: u64) -> Self {
        Self {
            secret,
            opening: [None, None],
            sealing: None,
            sealing_slot: 1,
            sealed: 0,
            next: None,
            key_packets: key_packets.clamp(1, PACKETS_MAX / 2),
            length: 0,
            is_gcm: false,
            salt: [0; 16],
            accepted: Vec::new(),
            derived: None,
        }
    }

    /// For the side that chooses the first key. [`Self::accepted`] is the message that offers it.
    pub(super) fn offering(mut secret: Secret, material: &KeyMaterial, key_packets: u64) -> Self {
        let accepted = secret.seal(material);
        let mut crypto = Self { accepted, ..Self::new(secret, key_packets) };
        crypto.install(material);
        crypto
    }

    /// The key material last accepted.
    pub(super) fn accepted(&self) -> &[u8] {
        &self.accepted
    }

    /// Length of the peer's key in bytes; 0 until one arrives.
    pub(super) fn key_length(&self) -> u8 {
        self.length
    }

    pub(super) fn is_gcm(&self) -> bool {
        self.is_gcm
    }

    /// Bytes that encryption adds to a payload.
    pub(super) fn overhead(&self) -> usize {
        if self.is_gcm { TAG_BYTES } else { 0 }
    }

    /// Installs the peer's key material. `None` if it was ignored by the rate limit.
    pub(super) fn take(&mut self, now: i64, message: &[u8]) -> Option<Result<(), KeyError>> {
        if !self.accepted.is_empty() && self.accepted == message {
            return Some(Ok(()));
        }
        if self.derived.is_some_and(|last| now - last < DERIVE_INTERVAL) {
            return None;
        }
        self.derived = Some(now);
        Some(self.secret.open(message).map(|material| {
            self.install(&material);
            self.accepted = message.to_vec();
        }))
    }

    fn install(&mut self, material: &KeyMaterial) {
        let make = |bytes: &Vec<u8>| Key::new(bytes, material.salt, material.is_gcm);
        for (target, bytes) in self.opening.iter_mut().zip(&material.keys) {
            if let Some(bytes) = bytes {
                *target = make(bytes);
            }
        }
        let first =
            material.keys.iter().zip([1, 2]).find_map(|(key, slot)| Some((key.as_ref()?, slot)));
        if let (None, Some((bytes, slot))) = (&self.sealing, first) {
            (self.sealing, self.sealing_slot) = (make(bytes), slot);
            (self.is_gcm, self.salt) = (material.is_gcm, material.salt);
            self.length = bytes.len() as u8;
        }
    }

    /// Whether the key in `slot` has arrived.
    pub(super) fn has(&self, slot: u8) -> bool {
        self.opening_key(slot).is_some()
    }

    fn opening_key(&self, slot: u8) -> Option<&Key> {
        usize::from(slot).checked_sub(1).and_then(|at| self.opening.get(at)?.as_ref())
    }

    /// Decrypts a payload. Returns false if authentication fails or the key is unknown.
    pub(super) fn open(
        &self,
        slot: u8,
        number: u32,
        header: [u8; HEADER_BYTES],
        payload: &mut Vec<u8>,
    ) -> bool {
        self.opening_key(slot).is_some_and(|key| key.open(number, header, payload))
    }

    /// The key slot for the next payload; `None` if the key is exhausted.
    pub(super) fn sealing_slot(&mut self) -> Option<u8> {
        if self.sealed >= self.key_packets
            && let Some(next) = self.next.take_if(|next| next.is_confirmed)
        {
            (self.sealing, self.sealing_slot) = (Some(next.key), 3 - self.sealing_slot);
            self.sealed = 0;
        }
        (self.sealed < PACKETS_MAX && self.sealing.is_some()).then_some(self.sealing_slot)
    }

    /// Encrypts a payload whose header names the key from [`Self::sealing_slot`].
    pub(super) fn seal(&mut self, number: u32, header: [u8; HEADER_BYTES], payload: &mut Vec<u8>) {
        self.sealed += 1;
        if let Some(key) = &self.sealing {
            // Fails only for payloads of gigabytes.
            key.seal(number, header, payload);
        }
    }

    /// The key material to announce now, if any.
    pub(super) fn announcement(&mut self, now: i64, random: &mut Random) -> Option<Vec<u8>> {
        if self.sealed + ANNOUNCED_PACKETS.min(self.key_packets / 2) < self.key_packets {
            return None;
        }
        if self.next.is_none() {
            let mut bytes = random.bytes::<32>().to_vec();
            bytes.truncate(usize::from(self.length));
            let key = Key::new(&bytes, self.salt, self.is_gcm)?;
            let mut keys = [None, None];
            *keys.get_mut(usize::from(2 - self.sealing_slot))? = Some(bytes);
            let material = KeyMaterial { is_gcm: self.is_gcm, salt: self.salt, keys };
            let material = self.secret.seal(&material);
            self.next = Some(NextKey { key, material, announced: None, is_confirmed: false });
        }
        let next = self.next.as_mut().filter(|next| !next.is_confirmed)?;
        if next.announced.is_some_and(|last| now - last < ANNOUNCE_INTERVAL) {
            return None;
        }
        next.announced = Some(now);
        Some(next.material.clone())
    }

    /// Records the peer's confirmation of `material`.
    pub(super) fn confirmed(&mut self, material: &[u8]) {
        if let Some(next) = &mut self.next {
            next.is_confirmed |= next.material == material;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: [u8; HEADER_BYTES] = [7; HEADER_BYTES];

    fn pair(length: usize, is_gcm: bool) -> (Crypto, Crypto) {
        let mut secret = Secret::new("correct horse battery");
        let keys = [Some(vec![length as u8; length]), None];
        let message = secret.seal(&KeyMaterial { is_gcm, salt: [9; 16], keys });
        let make = || {
            let mut crypto = Crypto::new(secret.clone(), 20);
            assert_eq!(crypto.take(0, &message), Some(Ok(())));
            crypto
        };
        (make(), make())
    }

    #[test]
    fn payloads_round_trip_with_every_cipher() {
        for (length, is_gcm) in
            [(16, false), (24, false), (32, false), (16, true), (24, true), (32, true)]
        {
            let (mut one, other) = pair(length, is_gcm);
            let slot = one.sealing_slot().unwrap();
            let mut payload = b"seven packets".to_vec();
            one.seal(5, HEADER, &mut payload);
            assert_eq!(payload.len(), 13 + one.overhead());
            let mut again = payload.clone();
            assert!(other.open(slot, 5, HEADER, &mut payload));
            assert_eq!(payload, b"seven packets");
            assert!(!other.open(3 - slot, 5, HEADER, &mut again.clone()), "no such key");
            // Only AES-GCM detects tampering.
            assert_eq!(other.open(slot, 6, HEADER, &mut again), !is_gcm);
            assert_ne!(again, b"seven packets");
        }
    }

    #[test]
    fn counter_mode_agrees_with_another_implementation() {
        use ctr::cipher::{KeyIvInit, StreamCipher};

        fn compare<Other: KeyIvInit + StreamCipher>(bytes: &[u8]) {
            let key = Key::new(bytes, [9; 16], false).unwrap();
            for (number, length) in [(0, 1), (5, 188), (0x7fff_ffff, 1_316)] {
                let (mut ours, mut theirs) = (vec![7; length], vec![7; length]);
                assert!(key.seal(number, HEADER, &mut ours));
                let mut other = Other::new_from_slices(bytes, &key.counter(number)).unwrap();
                other.apply_keystream(&mut theirs);
                assert_eq!(ours, theirs);
            }
        }
        compare::<ctr::Ctr128BE<aes::Aes128>>(&[1; 16]);
        compare::<ctr::Ctr128BE<aes::Aes192>>(&[2; 24]);
        compare::<ctr::Ctr128BE<aes::Aes256>>(&[3; 32]);
        assert!(Key::new(&[4; 20], [9; 16], false).is_none());
    }

    #[test]
    fn a_new_key_takes_over_once_it_is_confirmed() {
        let (mut one, mut other) = pair(32, false);
        let mut random = Random::new([3; 32]);
        let (mut slots, mut material) = (Vec::new(), None);
        for number in 0..60 {
            slots.push(one.sealing_slot().unwrap());
            let mut payload = vec![1, 2, 3];
            one.seal(number, HEADER, &mut payload);
            assert!(other.open(slots[number as usize], number, HEADER, &mut payload));
            assert_eq!(payload, [1, 2, 3]);
            let now = i64::from(number) * ANNOUNCE_INTERVAL;
            material = one.announcement(now, &mut random).or(material);
            if number >= 25
                && let Some(material) = material.take()
            {
                assert_eq!(other.take(now, &material), Some(Ok(())));
                one.confirmed(&material);
            }
        }
        let expected = [vec![1; 26], vec![2; 20], vec![1; 14]].concat();
        assert_eq!(slots, expected);
    }

    #[test]
    fn key_derivation_is_rate_limited() {
        let (mut crypto, _) = pair(16, false);
        assert_eq!(crypto.take(DERIVE_INTERVAL, &[0; 72]), Some(Err(KeyError::Malformed)));
        assert_eq!(crypto.take(DERIVE_INTERVAL + 1, &[1; 72]), None);
    }
}
