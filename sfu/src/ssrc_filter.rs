//! Authenticates the first RTP packet of each SSRC before str0m sees it.
//!
//! str0m registers a new stream from the header, before it decrypts the packet, so a forged packet
//! with a publisher's `mid` could replace the publisher's stream. Later packets of an accepted SSRC
//! are authenticated by str0m.

use str0m::config::CryptoProvider;

use crate::egress::{SrtpKeys, SrtpVerifier};

/// Maximum SSRCs per peer: the simulcast layers and RTX streams of a few cameras, restarted a few
/// times.
const STREAMS_MAX: usize = 64;
/// Range of the first byte of SRTP and SRTCP packets (RFC 7983 §7).
pub(crate) const SRTP_FIRST_BYTES: std::ops::RangeInclusive<u8> = 128..=191;
/// Range of the second byte of RTCP packets, without the highest bit (RFC 5761 §4).
const REPORT_TYPES: std::ops::RangeInclusive<u8> = 64..=95;
/// Chromium sends bandwidth probes on this SSRC before any media.
const PROBES: u32 = 0;

/// Whether a datagram is SRTCP, by its first two bytes.
pub(crate) fn is_rtcp(datagram: &[u8]) -> bool {
    let [first, second, ..] = datagram else { return false };
    SRTP_FIRST_BYTES.contains(first) && REPORT_TYPES.contains(&(second & 0x7f))
}

/// The SSRCs accepted from one peer.
#[derive(Default)]
pub(crate) struct SsrcFilter {
    verifier: Option<SrtpVerifier>,
    streams: Vec<u32>,
    /// The most recently accepted stream, until it is taken.
    new: Option<NewStream>,
}

/// An RTP stream, as identified by its first packet.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct NewStream {
    pub(crate) ssrc: u32,
    pub(crate) payload_type: u8,
}

impl SsrcFilter {
    /// Starts accepting authentic RTP after the handshake. Returns false if it produced no usable
    /// keys.
    pub(crate) fn open(&mut self, crypto: &CryptoProvider, keys: Option<&SrtpKeys>) -> bool {
        self.verifier = keys.and_then(|keys| SrtpVerifier::new(crypto, keys).ok());
        self.verifier.is_some()
    }

    /// Whether a datagram may be passed to str0m.
    pub(crate) fn admits(&mut self, packet: &[u8]) -> bool {
        let [first, second, ..] = packet else { return true };
        if !SRTP_FIRST_BYTES.contains(first) || is_rtcp(packet) {
            return true;
        }
        let Some(verifier) = &mut self.verifier else { return false };
        let Some(header) = Header::of(packet) else { return false };
        if header.ssrc == PROBES || self.streams.contains(&header.ssrc) {
            return true;
        }
        let new = self.streams.len() < STREAMS_MAX
            && verifier.is_authentic(packet, header.bytes, header.ssrc, header.sequence);
        if new {
            self.streams.push(header.ssrc);
            self.new = Some(NewStream { ssrc: header.ssrc, payload_type: second & 0x7f });
        }
        new
    }

    /// The stream whose first packet was just accepted.
    pub(crate) fn take_new(&mut self) -> Option<NewStream> {
        self.new.take()
    }
}

/// The RTP header fields needed to authenticate a packet (RFC 3550 §5.1).
#[derive(Debug, PartialEq)]
struct Header {
    bytes: usize,
    ssrc: u32,
    sequence: u16,
}

impl Header {
    fn of(packet: &[u8]) -> Option<Self> {
        let (&[first, _, q0, q1, _, _, _, _, s0, s1, s2, s3], rest) = packet.split_first_chunk()?;
        let mut bytes = 12 + 4 * usize::from(first & 0x0f);
        if first & 0x10 != 0 {
            let words = rest.get(bytes - 10..bytes - 8)?;
            bytes += 4 + 4 * usize::from(u16::from_be_bytes(words.try_into().ok()?));
        }
        let ssrc = u32::from_be_bytes([s0, s1, s2, s3]);
        (bytes <= packet.len()).then_some(Self {
            bytes,
            ssrc,
            sequence: u16::from_be_bytes([q0, q1]),
        })
    }
}

#[cfg(test)]
mod tests {
    use str0m::crypto::dtls::SrtpProfile;

    use super::*;
    use crate::egress::{SrtpSender, keys};

    const HEADER: [u8; 20] =
        [0x90, 96, 0, 7, 0, 0, 0, 0, 0, 0, 0, 9, 0xbe, 0xde, 0, 1, 0x10, b'1', 0, 0];

    fn keys_of(profile: SrtpProfile, bytes: usize, active: bool) -> SrtpKeys {
        let material = (0..bytes).map(|n| n as u8).collect();
        SrtpKeys { profile, material, active }
    }

    #[test]
    fn an_ssrc_is_accepted_only_after_an_authentic_packet() {
        let crypto = keys::provider();
        for (profile, bytes) in [
            (SrtpProfile::AES128_CM_SHA1_80, 60),
            (SrtpProfile::AEAD_AES_128_GCM, 56),
            (SrtpProfile::AEAD_AES_256_GCM, 88),
        ] {
            let mut ssrc_filter = SsrcFilter::default();
            let mut peer = SrtpSender::new(&crypto, &keys_of(profile, bytes, true)).unwrap();
            let mut packet = HEADER.to_vec();
            packet.resize(HEADER.len() + 5 + peer.tag_bytes(), 0);
            peer.rtp(&mut packet, HEADER.len(), b"media", 9, 7);
            assert!(!ssrc_filter.admits(&packet), "no RTP passes before the handshake");

            assert!(ssrc_filter.open(&crypto, Some(&keys_of(profile, bytes, false))));
            let mut forged = packet.clone();
            forged[11] = 10;
            assert!(!ssrc_filter.admits(&forged), "a modified SSRC fails authentication");
            assert!(ssrc_filter.admits(&packet), "{profile:?}");
            assert_eq!(ssrc_filter.take_new(), Some(NewStream { ssrc: 9, payload_type: 96 }));
            packet[30] ^= 1;
            assert!(ssrc_filter.admits(&packet), "str0m authenticates later packets");
            assert!(!ssrc_filter.admits(&forged));
        }
    }

    #[test]
    fn non_rtp_packets_pass() {
        let mut ssrc_filter = SsrcFilter::default();
        for packet in [&[][..], &[0x80], &[0, 1, 0, 0], &[22, 254, 253], &[0x81, 201, 0, 1]] {
            assert!(ssrc_filter.admits(packet), "{packet:?}");
        }
    }

    #[test]
    fn truncated_headers_are_refused() {
        assert_eq!(Header::of(&HEADER), Some(Header { bytes: 20, ssrc: 9, sequence: 7 }));
        for length in 0..HEADER.len() {
            assert_eq!(Header::of(&HEADER[..length]), None, "{length}");
        }
        let mut sources = HEADER;
        sources[0] = 0x8f;
        assert_eq!(Header::of(&sources), None);
    }
}
