//! Configures str0m, the WebRTC engine, for publishers and viewers.

use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::config::{CryptoProvider, DtlsCert};
use str0m::format::Codec;
use str0m::rtp::Extension;
use str0m::{Rtc, RtcConfig};

use crate::egress::keys;
use crate::error::SfuError;
use crate::sdp::Offer;

/// Disables str0m's reports to viewers, since it does not send their media.
const NEVER: Duration = Duration::from_secs(1 << 31);

/// Interval of str0m's statistics events.
const STATS_INTERVAL: Duration = Duration::from_secs(2);

/// Interval of audio RTCP reports. A player cannot synchronize audio and video before the first
/// one.
const AUDIO_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How many packets of 20 ms a gap in a publisher's audio is awaited: long enough for reordering and
/// RED, or for two retransmissions over a mobile link if the publisher offers them.
const AUDIO_REORDER_PACKETS: u8 = 3;
const AUDIO_RESEND_PACKETS: u8 = 15;
const AUDIO_PACKET: Duration = Duration::from_millis(20);

/// The crypto provider and DTLS certificate that all peers share.
pub(crate) struct Engine {
    pub(crate) crypto: Arc<CryptoProvider>,
    publisher_crypto: Arc<CryptoProvider>,
    certificate: DtlsCert,
}

impl Engine {
    /// An engine with a new certificate.
    ///
    /// # Errors
    /// [`SfuError::Start`] if no certificate can be generated.
    pub(crate) fn new() -> Result<Self, SfuError> {
        let crypto = Arc::new(keys::provider());
        let certificate = crypto
            .dtls_provider
            .generate_certificate()
            .ok_or_else(|| SfuError::Start(String::from("cannot generate a DTLS certificate")))?;
        Ok(Self { crypto, publisher_crypto: Arc::new(keys::publisher_provider()), certificate })
    }

    /// A str0m instance for a publisher; it outputs whole frames.
    ///
    /// `urn:3gpp:video-orientation` is deliberately not negotiated: with it, a browser signals the
    /// rotation instead of rotating the pixels, and our frames carry no rotation.
    pub(crate) fn publisher(&self, offer: &Offer, now: Instant) -> Rtc {
        let wait =
            if offer.has_audio_nack() { AUDIO_RESEND_PACKETS } else { AUDIO_REORDER_PACKETS };
        let mut config = self.base(offer).set_crypto_provider(Arc::clone(&self.publisher_crypto));
        // High profile with packetization mode 0, which str0m's defaults lack.
        config.codec_config().add_h264(37.into(), Some(38.into()), false, 0x64_00_1f);
        config
            .set_reordering_size_audio(wait.into())
            .set_reordering_timeout_audio(Some(AUDIO_PACKET * wait.into()))
            .set_extension(1, Extension::AudioLevel)
            .set_extension(2, Extension::AbsoluteSendTime)
            .set_extension(3, Extension::TransportSequenceNumber)
            .set_extension(4, Extension::RtpMid)
            .set_extension(6, Extension::AbsoluteCaptureTime)
            .set_extension(10, Extension::RtpStreamId)
            .set_extension(11, Extension::RepairedRtpStreamId)
            .set_extension(12, Extension::PlayoutDelay)
            .build(now)
    }

    /// A str0m instance for a viewer. We write the RTP packets and handle the feedback ourselves.
    pub(crate) fn viewer(&self, offer: &Offer, now: Instant) -> Rtc {
        self.base(offer)
            .set_stats_interval(None)
            .set_rtcp_report_interval_audio(NEVER)
            .set_rtcp_report_interval_video(NEVER)
            .set_rtp_mode(true)
            .enable_raw_packets(true)
            .set_extension(3, Extension::TransportSequenceNumber)
            .set_extension(4, Extension::RtpMid)
            .set_extension(12, Extension::PlayoutDelay)
            .build(now)
    }

    /// Settings common to publishers and viewers, without header extensions.
    fn base(&self, offer: &Offer) -> RtcConfig {
        let mut config = RtcConfig::new()
            .set_crypto_provider(Arc::clone(&self.crypto))
            .set_dtls_cert(self.certificate.clone())
            .set_ice_lite(true)
            .set_stats_interval(Some(STATS_INTERVAL))
            .set_rtcp_report_interval_audio(AUDIO_REPORT_INTERVAL)
            .clear_codecs()
            .enable_h264(true)
            .enable_vp8(true)
            .enable_vp9(true)
            .enable_av1(true)
            .enable_opus(true, true)
            .clear_extension_map();
        // str0m answers with its own feedback types, whatever was offered.
        let opus = config.codec_config().iter_mut().filter(|it| it.spec().codec == Codec::Opus);
        opus.for_each(|opus| opus.set_fb_nack(offer.has_audio_nack()));
        config
    }
}

#[cfg(test)]
mod tests {
    use str0m::change::SdpOffer;

    use super::*;

    #[test]
    fn video_orientation_is_not_negotiated_with_publishers() {
        let offer = "v=0\r\no=- 1 2 IN IP4 127.0.0.1\r\ns=-\r\nt=0 0\r\na=group:BUNDLE 0\r\n\
            m=video 9 UDP/TLS/RTP/SAVPF 96\r\nc=IN IP4 0.0.0.0\r\na=ice-ufrag:abcd\r\n\
            a=ice-pwd:0123456789012345678901\r\na=fingerprint:sha-256 \
            6B:8B:5D:EA:59:04:20:23:29:C8:87:1C:CC:87:32:BE:\
            DD:8C:66:A5:8E:50:55:EA:8C:D3:B6:5C:09:5E:D6:BC\r\n\
            a=setup:actpass\r\na=mid:0\r\na=sendonly\r\na=rtcp-mux\r\na=rtpmap:96 VP8/90000\r\n\
            a=extmap:3 urn:3gpp:video-orientation\r\n\
            a=extmap:5 urn:ietf:params:rtp-hdrext:sdes:mid\r\n";
        #[allow(clippy::disallowed_methods, reason = "an origin for virtual time")]
        let mut rtc = Engine::new()
            .unwrap()
            .publisher(&Offer::parse(offer, usize::MAX).unwrap(), Instant::now());
        let offer = SdpOffer::from_sdp_string(offer).unwrap();
        let answer = rtc.sdp_api().accept_offer(offer).unwrap().to_sdp_string();
        assert!(answer.contains("a=extmap:5 urn:ietf:params:rtp-hdrext:sdes:mid"), "{answer}");
        assert!(!answer.contains("video-orientation"), "{answer}");
    }
}
