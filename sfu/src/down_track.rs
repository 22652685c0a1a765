//! A down track: one track as sent to one viewer, with its clock, RTP stream and payload types.

use std::sync::Arc;

use headwater_media::bus::FrameRef;
use headwater_media::codec::Codec;
use headwater_media::{ClockRate, MediaKind, Track, TrackConfig};
use str0m::Rtc;
use str0m::format::{Codec as Wire, PayloadParams};
use str0m::media::Mid;
use str0m::rtp::Extension;

use crate::config::SfuConfig;
use crate::egress::stream::{Identity, PayloadTypes, Stream};
use crate::egress::{ExtensionIds, RtxBuffer};
use crate::event_feed::EventPosition;
use crate::keyframe_replay::KeyframeReplay;
use crate::loss::LossEstimator;
use crate::rtp_clock::RtpClock;
use crate::sdp;

const KEYFRAME_ONLY_INTERVAL_MICROS: i64 = 900_000;

/// One track as sent to one viewer.
pub(crate) struct DownTrack {
    pub(crate) track: Track,
    pub(crate) mid: Mid,
    /// The MID as written in the offer, which packets carry.
    offered_mid: String,
    pub(crate) clock: RtpClock,
    rate: ClockRate,
    first_sequence: u16,
    /// Set once the viewer is connected.
    pub(crate) stream: Option<Stream>,
    /// The last configuration seen, and its payload types.
    config: Option<(Arc<TrackConfig>, Option<PayloadTypes>)>,
    /// Frames are dropped until the next keyframe.
    pub(crate) waits_for_keyframe: bool,
    /// Set only by the deprecated `Sfu::thin`.
    pub(crate) keyframes_only: bool,
    /// The PTS of the last frame sent in that mode, in microseconds.
    last_keyframe: Option<i64>,
    pub(crate) replay: KeyframeReplay,
    pub(crate) loss: LossEstimator,
    /// Restart from the newest keyframe.
    pub(crate) restart: bool,
    pub(crate) ended: bool,
    pub(crate) events: EventPosition,
}

impl DownTrack {
    /// A down track on the m-line `mid`. Only 15 bits of `first_sequence` are used: the viewer
    /// assumes a roll-over counter of 0 (RFC 3711 §3.3.1), which must hold even if the first
    /// packets are lost.
    pub(crate) fn new(track: Track, mid: &str, first_sequence: u16) -> Self {
        let rate = match track.kind() {
            MediaKind::Video => ClockRate::VIDEO,
            MediaKind::Audio => ClockRate::OPUS,
        };
        Self {
            clock: RtpClock::new(rate),
            rate,
            waits_for_keyframe: track.kind() == MediaKind::Video,
            keyframes_only: false,
            last_keyframe: None,
            replay: KeyframeReplay::default(),
            loss: LossEstimator::default(),
            restart: false,
            track,
            mid: Mid::from(mid),
            offered_mid: mid.to_owned(),
            first_sequence: first_sequence & 0x7fff,
            stream: None,
            config: None,
            ended: false,
            events: EventPosition::default(),
        }
    }

    /// Switches to another track, starting at a keyframe.
    pub(crate) fn switch_track(&mut self, track: Track) {
        self.clock.change_track();
        self.events.is_current = false;
        if let Some(stream) = &mut self.stream {
            stream.forget_sent();
        }
        self.waits_for_keyframe = track.kind() == MediaKind::Video;
        (self.track, self.config, self.ended) = (track, None, false);
    }

    pub(crate) fn has_ssrc(&self, ssrc: u32) -> bool {
        self.stream.as_ref().is_some_and(|stream| stream.ssrc() == ssrc)
    }

    pub(crate) fn is_video(&self) -> bool {
        self.track.kind() == MediaKind::Video
    }

    /// Takes each new frame. Returns false while the track waits for a keyframe.
    pub(crate) fn admits(&mut self, frame: &FrameRef) -> bool {
        let keyframe = frame.frame().filter(|frame| frame.keyframe);
        if keyframe.is_some() {
            self.replay.keyframe_sent();
        }
        if self.waits_for_keyframe {
            if keyframe.is_none_or(|keyframe| self.is_too_soon(keyframe.pts.micros())) {
                return false;
            }
            self.waits_for_keyframe = self.keyframes_only;
        }
        true
    }

    /// Limits keyframe-only mode to about one frame per second: some streams are all keyframes.
    fn is_too_soon(&mut self, micros: i64) -> bool {
        let is_soon = |last: i64| (0..KEYFRAME_ONLY_INTERVAL_MICROS).contains(&(micros - last));
        if self.keyframes_only && self.last_keyframe.is_some_and(is_soon) {
            return true;
        }
        self.last_keyframe = self.keyframes_only.then_some(micros);
        false
    }

    /// Creates the RTP stream that the answer described.
    pub(crate) fn open(&mut self, rtc: &mut Rtc, config: &SfuConfig, cname: &str) {
        let mut direct = rtc.direct_api();
        let Some(stream) = direct.stream_tx_by_mid(self.mid, None) else { return };
        let (ssrc, rtx_ssrc) = (*stream.ssrc(), stream.rtx().map(|ssrc| *ssrc));
        let Some(media) = rtc.media(self.mid) else { return };
        let negotiated = media.remote_extmap();
        let identity = Identity {
            ssrc,
            rtx_ssrc,
            mid: self.offered_mid.clone(),
            extensions: ExtensionIds {
                mid: negotiated.id_of(Extension::RtpMid),
                playout_delay: negotiated.id_of(Extension::PlayoutDelay),
                transport: negotiated.id_of(Extension::TransportSequenceNumber),
            },
            cname: cname.to_owned(),
            rate_hz: self.rate.hz(),
        };
        let rtx_buffer = RtxBuffer::new(config.rtx_packets, config.rtx_age, config.rtx_ratio);
        let mut stream = Stream::new(identity, self.first_sequence, rtx_buffer);
        let has_audio_nack = |it: &PayloadParams| it.spec().codec == Wire::Opus && it.fb_nack();
        if !self.is_video() && rtc.codec_config().iter().any(has_audio_nack) {
            stream.keep_audio();
        }
        self.stream = Some(stream);
    }

    /// The payload types for a configuration, cached until it changes.
    pub(crate) fn payload_types(
        &mut self,
        rtc: &Rtc,
        config: &Arc<TrackConfig>,
    ) -> Option<PayloadTypes> {
        if let Some((known, types)) = &self.config
            && Arc::ptr_eq(known, config)
        {
            return *types;
        }
        let refused = sdp::cannot_carry(&self.track, &config.codec);
        let types = if refused.is_none() { choose(rtc, self.mid, &config.codec) } else { None };
        if types.is_none() {
            let why = refused.unwrap_or_else(|| String::from("the codec was not negotiated"));
            tracing::warn!(track = %self.track.name(), %why, "cannot send a track to a viewer");
        }
        self.config = Some((Arc::clone(config), types));
        types
    }

    pub(crate) fn current_payload_type(&self) -> Option<u8> {
        self.config.as_ref().and_then(|(_, types)| *types).map(|types| types.media)
    }

    /// Whether the track has ended or its codec cannot be sent to this viewer.
    pub(crate) fn is_refused(&self) -> bool {
        matches!(&self.config, Some((_, None))) || self.ended
    }

    /// Whether the current codec cannot be sent to any WebRTC player.
    pub(crate) fn is_unsupported(&self) -> bool {
        let config = self.config.as_ref().map(|(config, _)| config);
        config.is_some_and(|config| sdp::cannot_carry(&self.track, &config.codec).is_some())
    }
}

/// The negotiated payload types that best match a codec.
fn choose(rtc: &Rtc, mid: Mid, codec: &Codec) -> Option<PayloadTypes> {
    let media = rtc.media(mid)?;
    let wanted = match codec {
        Codec::H264(_) => Wire::H264,
        Codec::Vp8(_) => Wire::Vp8,
        Codec::Vp9(_) => Wire::Vp9,
        Codec::Av1(_) => Wire::Av1,
        Codec::Opus(_) => Wire::Opus,
        Codec::H265(_) | Codec::Aac(_) => return None,
    };
    let fits = |p: &&PayloadParams| {
        let mode = wanted != Wire::H264 || p.spec().format.packetization_mode == Some(1);
        p.spec().codec == wanted && mode && media.remote_pts().contains(&p.pt())
    };
    let rank = |p: &&PayloadParams| {
        let format = p.spec().format;
        match codec {
            // The nearest profile: browsers decode more than they list.
            Codec::H264(config) => {
                let profile = format.profile_level_id.unwrap_or_default() >> 16;
                profile.abs_diff(u32::from(config.profile))
            }
            Codec::Vp9(config) => {
                format.profile_id.unwrap_or_default().abs_diff(u32::from(config.profile))
            }
            _ => 0,
        }
    };
    let best = rtc.codec_config().params().iter().filter(fits).min_by_key(rank)?;
    Some(PayloadTypes {
        media: *best.pt(),
        rtx: best.resend().map(|pt| *pt),
        red: best.red().map(|pt| *pt),
    })
}
