//! In-place SRTP and SRTCP protection (RFC 3711, RFC 7714), and authentication of incoming RTP and RTCP.
//!
//! Only the session's one [`SrtpSender`] sends under its keys, so no packet index is reused:
//! whatever str0m encrypts with them is discarded.

use aws_lc_rs::aead::{AES_128_GCM, AES_256_GCM, Aad, Algorithm, LessSafeKey, Nonce, UnboundKey};
use str0m::crypto::dtls::SrtpProfile;
use str0m::crypto::{
    AeadAes128Gcm, AeadAes256Gcm, Aes128CmSha1_80, Aes128CmSha1_80Cipher, CryptoProvider,
    Sha1HmacProvider, SrtpProvider,
};

use super::keys::SrtpKeys;

/// Key derivation labels (RFC 3711 §4.3.2).
const LABELS_RTP: Labels = Labels { key: 0, authentication: 1, salt: 2 };
const LABELS_RTCP: Labels = Labels { key: 3, authentication: 4, salt: 5 };

/// Unencrypted prefix of an RTCP packet: the header and the sender's SSRC.
const RTCP_CLEAR: usize = 8;
/// The E flag before the SRTCP index (RFC 3711 §3.4).
const RTCP_ENCRYPTED: u32 = 1 << 31;
/// AES block size. The counter-mode implementation may write whole blocks.
const BLOCK: usize = 16;

struct Labels {
    key: u8,
    authentication: u8,
    salt: u8,
}

/// The profile is unknown, or the keying material has the wrong length for it.
#[derive(Debug)]
pub(crate) struct BadKeys;

/// A cipher with its salt.
enum Cipher {
    Counter { salt: [u8; 14], hmac: [u8; 20], cipher: Box<dyn Aes128CmSha1_80Cipher> },
    Gcm(Gcm),
}

/// AES-GCM with either key size. Unlike str0m's, it encrypts without first copying the payload.
struct Gcm {
    salt: [u8; 12],
    key: LessSafeKey,
}

impl Gcm {
    fn new(algorithm: &'static Algorithm, key: &[u8], salt: [u8; 12]) -> Result<Self, BadKeys> {
        let key = UnboundKey::new(algorithm, key).map_err(|_| BadKeys)?;
        Ok(Self { salt, key: LessSafeKey::new(key) })
    }

    fn rtp_nonce(&self, ssrc: u32, index: u64) -> Nonce {
        // RFC 3711 §3.3.1: the index is the roll-over counter and the sequence number.
        let iv = AeadAes128Gcm::rtp_iv(self.salt, ssrc, (index >> 16) as u32, index as u16);
        Nonce::assume_unique_for_key(iv)
    }

    fn rtcp_nonce(&self, ssrc: u32, index: u32) -> Nonce {
        Nonce::assume_unique_for_key(AeadAes128Gcm::rtcp_iv(self.salt, ssrc, index))
    }

    /// Fills `sealed` with the ciphertext and the tag. Returns whether that has worked.
    fn seal(&self, nonce: Nonce, clear: &[u8], plain: &[u8], sealed: &mut [u8]) -> bool {
        let Some((text, tag)) = sealed.split_at_mut_checked(plain.len()) else { return false };
        self.key.seal_out_of_place_scatter(nonce, Aad::from(clear), plain, text, &[], tag).is_ok()
    }

    /// Appends the plaintext to `plain`. Returns whether the packet is authentic.
    fn open(&self, nonce: Nonce, clear: &[u8], sealed: &[u8], plain: &mut Vec<u8>) -> bool {
        let Some((text, tag)) = sealed.split_last_chunk::<BLOCK>() else { return false };
        let start = plain.len();
        plain.resize(start + text.len(), 0);
        self.key
            .open_separate_gather(nonce, Aad::from(clear), text, tag, &mut plain[start..])
            .is_ok()
    }
}

/// Encrypts and authenticates what one session sends.
pub(crate) struct SrtpSender {
    rtp: Cipher,
    rtcp: Cipher,
    sha1: &'static dyn Sha1HmacProvider,
    rtcp_index: u32,
}

impl SrtpSender {
    /// Uses the local side's keys.
    ///
    /// # Errors
    /// [`BadKeys`].
    pub(crate) fn new(crypto: &CryptoProvider, keys: &SrtpKeys) -> Result<Self, BadKeys> {
        let master = Master::of(keys, keys.active)?;
        let make = |labels| master.cipher(crypto.srtp_provider, keys.profile, labels, true);
        let (rtp, rtcp) = (make(&LABELS_RTP)?, make(&LABELS_RTCP)?);
        Ok(Self { rtp, rtcp, sha1: crypto.sha1_hmac_provider, rtcp_index: 0 })
    }

    /// Size of an RTP packet's authentication tag.
    pub(crate) fn tag_bytes(&self) -> usize {
        self.rtp.tag_bytes()
    }

    /// Protects an RTP packet. `packet` starts with a finished header of `header_bytes`; the
    /// encrypted `payload` and the tag fill the rest exactly. `index` is the extended sequence
    /// number. Within an SSRC it may be reused only for an identical packet.
    pub(crate) fn rtp(
        &mut self,
        packet: &mut [u8],
        header_bytes: usize,
        payload: &[u8],
        ssrc: u32,
        index: u64,
    ) {
        let Some((header, body)) = packet.split_at_mut_checked(header_bytes) else { return };
        debug_assert_eq!(body.len(), payload.len() + self.rtp.tag_bytes());
        let is_protected = match &mut self.rtp {
            Cipher::Gcm(gcm) => gcm.seal(gcm.rtp_nonce(ssrc, index), header, payload, body),
            Cipher::Counter { salt, hmac, cipher } => {
                let iv = Aes128CmSha1_80::rtp_iv(*salt, ssrc, index);
                // The cipher may write past the payload, into the space for the tag.
                let protected = cipher.encrypt(&iv, payload, body);
                let end = header_bytes + payload.len();
                let sha1 = |key: &[u8], data: &[&[u8]]| self.sha1.sha1_hmac(key, data);
                Aes128CmSha1_80::rtp_hmac(sha1, hmac, packet, index, end);
                protected.is_ok()
            }
        };
        debug_assert!(is_protected, "cannot encrypt an RTP packet");
        // The cipher may copy before it encrypts, and plaintext must never be sent.
        if !is_protected {
            packet.fill(0);
        }
    }

    /// Protects a compound RTCP packet. Returns the datagram, which is empty on failure.
    pub(crate) fn rtcp(&mut self, plain: &[u8]) -> Vec<u8> {
        let Some((clear, rest)) = plain.split_first_chunk::<RTCP_CLEAR>() else {
            return Vec::new();
        };
        let [.., s0, s1, s2, s3] = *clear;
        let ssrc = u32::from_be_bytes([s0, s1, s2, s3]);
        self.rtcp_index = (self.rtcp_index + 1) & !RTCP_ENCRYPTED;
        let index = self.rtcp_index;
        let trailer = (index | RTCP_ENCRYPTED).to_be_bytes();
        let mut protected = clear.to_vec();
        let mut body = vec![0; rest.len() + BLOCK];
        let is_protected = match &mut self.rtcp {
            Cipher::Gcm(gcm) => {
                let clear = [&clear[..], &trailer].concat();
                gcm.seal(gcm.rtcp_nonce(ssrc, index), &clear, rest, &mut body)
            }
            Cipher::Counter { salt, hmac, cipher } => {
                let iv = Aes128CmSha1_80::rtp_iv(*salt, ssrc, index.into());
                let result = cipher.encrypt(&iv, rest, &mut body);
                body.truncate(rest.len());
                body.extend_from_slice(&trailer);
                let tag = self.sha1.sha1_hmac(hmac, &[clear, &body]);
                body.extend_from_slice(tag.get(..Aes128CmSha1_80::HMAC_TAG_LEN).unwrap_or(&tag));
                protected.append(&mut body);
                debug_assert!(result.is_ok(), "cannot encrypt an RTCP packet: {result:?}");
                return if result.is_ok() { protected } else { Vec::new() };
            }
        };
        debug_assert!(is_protected, "cannot encrypt an RTCP packet");
        if !is_protected {
            return Vec::new();
        }
        protected.append(&mut body);
        protected.extend_from_slice(&trailer);
        protected
    }
}

const _: () = assert!(AeadAes128Gcm::TAG_LEN == BLOCK && AeadAes256Gcm::TAG_LEN == BLOCK);

/// Authenticates the RTP packets that one session receives.
pub(crate) struct SrtpVerifier {
    rtp: Cipher,
    sha1: &'static dyn Sha1HmacProvider,
    /// Scratch buffer for the plaintext, which is not used.
    plaintext: Vec<u8>,
}

impl SrtpVerifier {
    /// Uses the remote side's keys.
    ///
    /// # Errors
    /// [`BadKeys`].
    pub(crate) fn new(crypto: &CryptoProvider, keys: &SrtpKeys) -> Result<Self, BadKeys> {
        let master = Master::of(keys, !keys.active)?;
        let rtp = master.cipher(crypto.srtp_provider, keys.profile, &LABELS_RTP, false)?;
        Ok(Self { rtp, sha1: crypto.sha1_hmac_provider, plaintext: Vec::new() })
    }

    /// Whether an RTP packet with a header of `header_bytes` is authentic, assuming a roll-over
    /// counter of 0.
    pub(crate) fn is_authentic(
        &mut self,
        packet: &[u8],
        header_bytes: usize,
        ssrc: u32,
        sequence: u16,
    ) -> bool {
        let Some((header, body)) = packet.split_at_checked(header_bytes) else { return false };
        let Some(media) = body.len().checked_sub(self.rtp.tag_bytes()) else { return false };
        self.plaintext.clear();
        match &mut self.rtp {
            Cipher::Gcm(gcm) => {
                gcm.open(gcm.rtp_nonce(ssrc, sequence.into()), header, body, &mut self.plaintext)
            }
            Cipher::Counter { hmac, .. } => {
                let sha1 = |key: &[u8], data: &[&[u8]]| self.sha1.sha1_hmac(key, data);
                let Some((protected, tag)) = packet.split_at_checked(header_bytes + media) else {
                    return false;
                };
                Aes128CmSha1_80::rtp_verify(sha1, hmac, protected, sequence.into(), tag)
            }
        }
    }
}

/// Decrypts the RTCP that one session receives, if its profile is AES-GCM.
pub(crate) struct SrtcpOpener(Gcm);

impl SrtcpOpener {
    /// Uses the remote side's keys. `None` for another profile.
    pub(crate) fn new(crypto: &CryptoProvider, keys: &SrtpKeys) -> Option<Self> {
        let master = Master::of(keys, !keys.active).ok()?;
        match master.cipher(crypto.srtp_provider, keys.profile, &LABELS_RTCP, false).ok()? {
            Cipher::Gcm(gcm) => Some(Self(gcm)),
            Cipher::Counter { .. } => None,
        }
    }

    /// The compound packet in a datagram, if that is encrypted and authentic (RFC 7714 §9.2).
    pub(crate) fn open(&self, datagram: &[u8]) -> Option<Vec<u8>> {
        let (clear, rest) = datagram.split_first_chunk::<RTCP_CLEAR>()?;
        let (sealed, trailer) = rest.split_last_chunk::<4>()?;
        let index = u32::from_be_bytes(*trailer).checked_sub(RTCP_ENCRYPTED)?;
        let ([h0, h1, h2, h3, s0, s1, s2, s3], [t0, t1, t2, t3]) = (*clear, *trailer);
        let nonce = self.0.rtcp_nonce(u32::from_be_bytes([s0, s1, s2, s3]), index);
        let mut plain = Vec::with_capacity(datagram.len());
        plain.extend_from_slice(clear);
        let clear = [h0, h1, h2, h3, s0, s1, s2, s3, t0, t1, t2, t3];
        self.0.open(nonce, &clear, sealed, &mut plain).then_some(plain)
    }
}

impl Cipher {
    fn tag_bytes(&self) -> usize {
        match self {
            Self::Counter { .. } => Aes128CmSha1_80::HMAC_TAG_LEN,
            Self::Gcm(_) => AeadAes128Gcm::TAG_LEN,
        }
    }
}

/// One side's master key and salt.
struct Master<'a> {
    key: &'a [u8],
    salt: &'a [u8],
}

impl<'a> Master<'a> {
    /// The DTLS client's or server's part of the keying material.
    fn of(keys: &'a SrtpKeys, client: bool) -> Result<Self, BadKeys> {
        let (key, salt) = match keys.profile {
            SrtpProfile::AES128_CM_SHA1_80 => (Aes128CmSha1_80::KEY_LEN, Aes128CmSha1_80::SALT_LEN),
            SrtpProfile::AEAD_AES_128_GCM => (AeadAes128Gcm::KEY_LEN, AeadAes128Gcm::SALT_LEN),
            SrtpProfile::AEAD_AES_256_GCM => (AeadAes256Gcm::KEY_LEN, AeadAes256Gcm::SALT_LEN),
            _ => return Err(BadKeys),
        };
        let (all_keys, salts) = keys.material.split_at_checked(2 * key).ok_or(BadKeys)?;
        if salts.len() != 2 * salt {
            return Err(BadKeys);
        }
        let side = usize::from(!client);
        let share = |from: &'a [u8], length| from.chunks(length).nth(side).ok_or(BadKeys);
        Ok(Self { key: share(all_keys, key)?, salt: share(salts, salt)? })
    }

    fn cipher(
        &self,
        provider: &dyn SrtpProvider,
        profile: SrtpProfile,
        labels: &Labels,
        encrypts: bool,
    ) -> Result<Cipher, BadKeys> {
        Ok(match profile {
            SrtpProfile::AES128_CM_SHA1_80 => Cipher::Counter {
                salt: self.derive(provider, labels.salt),
                hmac: self.derive(provider, labels.authentication),
                cipher: provider
                    .aes_128_cm_sha1_80()
                    .create_cipher(self.derive(provider, labels.key), encrypts),
            },
            SrtpProfile::AEAD_AES_128_GCM => {
                let key: [u8; AeadAes128Gcm::KEY_LEN] = self.derive(provider, labels.key);
                Cipher::Gcm(Gcm::new(&AES_128_GCM, &key, self.derive(provider, labels.salt))?)
            }
            SrtpProfile::AEAD_AES_256_GCM => {
                let key: [u8; AeadAes256Gcm::KEY_LEN] = self.derive(provider, labels.key);
                Cipher::Gcm(Gcm::new(&AES_256_GCM, &key, self.derive(provider, labels.salt))?)
            }
            _ => return Err(BadKeys),
        })
    }

    /// Derives a session key or salt (RFC 3711 §4.3.1, key derivation rate 0): AES in counter mode
    /// over the master salt and the label.
    fn derive<const N: usize>(&self, provider: &dyn SrtpProvider, label: u8) -> [u8; N] {
        let mut input = [0; BLOCK];
        for (to, from) in input.iter_mut().zip(self.salt) {
            *to = *from;
        }
        input[7] ^= label;
        let mut derived = [0; N];
        for (round, chunk) in derived.chunks_mut(BLOCK).enumerate() {
            // At most two rounds: no key here is longer than 32 bytes.
            let [.., high, low] = &mut input;
            (*high, *low) = (0, round as u8);
            // The implementation pads, which takes a second block.
            let mut output = [0; 2 * BLOCK];
            match self.key.len() {
                AeadAes256Gcm::KEY_LEN => {
                    provider.srtp_aes_256_ecb_round(self.key, &input, &mut output);
                }
                _ => provider.srtp_aes_128_ecb_round(self.key, &input, &mut output),
            }
            for (to, from) in chunk.iter_mut().zip(output) {
                *to = from;
            }
        }
        derived
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::egress::keys;

    /// Test vectors from RFC 3711 §B.3.
    #[test]
    fn keys_are_derived_as_the_rfc_shows() {
        let hex = |text: &str| -> Vec<u8> {
            let digits = text.as_bytes().chunks(2);
            digits
                .map(|d| u8::from_str_radix(std::str::from_utf8(d).unwrap(), 16).unwrap())
                .collect()
        };
        let (key, salt) =
            (hex("E1F97A0D3E018BE0D64FA32C06DE4139"), hex("0EC675AD498AFEEBB6960B3AABE6"));
        let master = Master { key: &key, salt: &salt };
        let provider = keys::provider().srtp_provider;
        let cipher: [u8; 16] = master.derive(provider, LABELS_RTP.key);
        assert_eq!(cipher[..], hex("C61E7A93744F39EE10734AFE3FF7A087"));
        let salt: [u8; 14] = master.derive(provider, LABELS_RTP.salt);
        assert_eq!(salt[..], hex("30CBBC08863D8C85D49DB34A9AE1"));
        let hmac: [u8; 20] = master.derive(provider, LABELS_RTP.authentication);
        assert_eq!(hmac[..], hex("CEBE321F6FF7716B6FD4AB49AF256A156D38BAA4"));
    }

    #[test]
    fn rtcp_opens_only_unchanged_and_with_the_other_sides_key() {
        let crypto = keys::provider();
        for (profile, bytes) in
            [(SrtpProfile::AEAD_AES_128_GCM, 56), (SrtpProfile::AEAD_AES_256_GCM, 88)]
        {
            let keys = |active| SrtpKeys { profile, material: (0..bytes).collect(), active };
            let plain = b"\x81\xce\x00\x02ssrcssrc";
            let datagram = SrtpSender::new(&crypto, &keys(true)).unwrap().rtcp(plain);
            assert_eq!(SrtcpOpener::new(&crypto, &keys(true)).unwrap().open(&datagram), None);
            let opener = SrtcpOpener::new(&crypto, &keys(false)).unwrap();
            assert_eq!(opener.open(&datagram).unwrap(), plain);
            for at in 0..datagram.len() {
                let mut changed = datagram.clone();
                changed[at] ^= 0x80;
                assert_eq!((opener.open(&changed), opener.open(&datagram[..at])), (None, None));
            }
        }
    }

    #[test]
    fn keying_material_of_a_wrong_length_is_refused() {
        for (profile, good) in [
            (SrtpProfile::AES128_CM_SHA1_80, 60),
            (SrtpProfile::AEAD_AES_128_GCM, 56),
            (SrtpProfile::AEAD_AES_256_GCM, 88),
        ] {
            for length in [0, good - 1, good, good + 1, 200] {
                let keys = SrtpKeys { profile, material: vec![1; length], active: false };
                assert_eq!(SrtpSender::new(&keys::provider(), &keys).is_ok(), length == good);
            }
        }
    }
}
