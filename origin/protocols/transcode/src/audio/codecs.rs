//! A common interface to the audio codecs: packets to planar samples at 48 kHz, and back.

use headwater_live::streams::TRANSCODED_TRACKS;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::ac3::Ac3Header;
use headwater_media::codec::mpeg_audio::MpegAudioHeader;
use headwater_media::codec::opus::{OpusConfig, PACKET_SAMPLES_MAX};
use headwater_media::{Codec, TrackName};
use oxideav_core::{CodecId, CodecParameters, Frame, Packet, TimeBase};
use rubato::audioadapter_buffers::direct::SequentialSliceOfVecs;
use rubato::{Fft, FixedSync, Resampler};
use symphonia_bundle_mp3::MpaDecoder;
use symphonia_core::audio::{Audio, GenericAudioBufferRef};
use symphonia_core::codecs::audio::well_known::{CODEC_ID_MP1, CODEC_ID_MP2, CODEC_ID_MP3};
use symphonia_core::codecs::audio::{AudioCodecParameters, AudioDecoder, AudioDecoderOptions};
use symphonia_core::packet::PacketRef;
use symphonia_core::units::{Duration, Timestamp};
use thiserror::Error;

use super::PcmFormat;

/// Sample rate of all decoded audio.
pub(super) const RATE: u32 = 48_000;
/// Maximum size of an encoded Opus packet: the codec's limit for one frame.
const OPUS_PACKET_BYTES_MAX: usize = 1_275;
/// Resampler chunk size at the source rate. Small, because a chunk adds its length in latency.
const RESAMPLE_STEP: usize = 256;
/// Channels beyond 7.1 are ignored.
const CHANNELS_MAX: usize = 8;

/// The output codec of a bridge.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub enum AudioTarget {
    /// For WebRTC.
    Opus,
    /// For players without Opus.
    Aac,
}

impl AudioTarget {
    /// Every variant.
    pub const ALL: [Self; 2] = [Self::Opus, Self::Aac];

    /// Whether `codec` is this codec.
    #[must_use]
    pub fn is(self, codec: &Codec) -> bool {
        matches!((self, codec), (Self::Opus, Codec::Opus(_)) | (Self::Aac, Codec::Aac(_)))
    }

    /// Whether a bridge can decode `codec`.
    #[must_use]
    pub fn can_read(codec: &Codec) -> bool {
        matches!(codec, Codec::Opus(_) | Codec::Aac(_))
    }

    /// `opus` or `aac`.
    #[must_use]
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Opus => "opus",
            Self::Aac => "aac",
        }
    }

    /// Samples per packet and channel, as the encoders make them.
    pub(super) fn frame_samples(self) -> u16 {
        match self {
            Self::Opus => 960,
            Self::Aac => 1_024,
        }
    }

    /// The name of the transcoded track: `audio-opus` or `audio-aac`.
    #[must_use]
    pub fn track_name(self) -> TrackName {
        let [opus, aac] = TRANSCODED_TRACKS;
        let name = match self {
            Self::Opus => opus,
            Self::Aac => aac,
        };
        TrackName::parse(name).unwrap_or_else(|_| TrackName::audio())
    }
}

/// A decoder, encoder or resampler error.
#[derive(Debug, Error)]
#[non_exhaustive]
pub(super) enum CodecFailure {
    #[error("Opus: {0}")]
    Opus(#[from] opus::Error),
    #[error("AAC: {0}")]
    Aac(#[from] syom::AacError),
    #[error("MPEG audio: {0}")]
    MpegAudio(#[from] symphonia_core::errors::Error),
    #[error("AC-3: {0}")]
    Ac3(#[from] oxideav_core::Error),
    #[error("resampling: {0}")]
    Resample(String),
    #[error("no decoder for {0}")]
    NotAudio(&'static str),
}

/// Planar samples: one vector per channel, all of equal length.
pub(super) type Planes = Vec<Vec<f32>>;

enum AnyDecoder {
    Opus {
        decoder: Box<opus::Decoder>,
        interleaved: Vec<f32>,
    },
    Aac {
        decoder: Box<syom::Decoder>,
        asc: Vec<u8>,
    },
    MpegAudio(Box<MpaDecoder>),
    /// With the sample rate, which only the frame headers carry.
    Ac3(Box<dyn oxideav_core::Decoder>, u32),
    /// With the sample rate.
    Pcm(PcmFormat, u32),
}

/// Decodes packets of one configuration to mono or stereo at [`RATE`].
pub(super) struct Decoder {
    inner: AnyDecoder,
    pub(super) channels: usize,
    resampler: Option<RateConverter>,
}

impl Decoder {
    pub(super) fn new(codec: &Codec) -> Result<Self, CodecFailure> {
        let (inner, channels) = match codec {
            Codec::Opus(config) => {
                let (layout, channels) = opus_channels(usize::from(config.channels));
                let decoder = Box::new(opus::Decoder::new(RATE, layout)?);
                let interleaved = vec![0.0; PACKET_SAMPLES_MAX as usize * channels];
                (AnyDecoder::Opus { decoder, interleaved }, channels)
            }
            Codec::Aac(config) => {
                let asc = config.asc.to_vec();
                let decoder = Box::new(aac_decoder(&asc)?);
                // Parametric stereo decodes one channel to two.
                let stereo = config.channels != 1 || config.object_type == 29;
                (AnyDecoder::Aac { decoder, asc }, if stereo { 2 } else { 1 })
            }
            other => return Err(CodecFailure::NotAudio(other.name())),
        };
        Ok(Self { inner, channels, resampler: None })
    }

    /// For MP1, MP2 or MP3 with this header.
    pub(super) fn mpeg_audio(header: &MpegAudioHeader) -> Result<Self, CodecFailure> {
        let mut parameters = AudioCodecParameters::new();
        parameters.codec = match header.layer {
            1 => CODEC_ID_MP1,
            2 => CODEC_ID_MP2,
            _ => CODEC_ID_MP3,
        };
        let decoder = MpaDecoder::try_new(&parameters, &AudioDecoderOptions::default())?;
        let inner = AnyDecoder::MpegAudio(Box::new(decoder));
        Ok(Self { inner, channels: usize::from(header.channels), resampler: None })
    }

    /// For AC-3 or E-AC-3 with this header. Surround is downmixed with the stream's own
    /// coefficients.
    pub(super) fn ac3(header: &Ac3Header) -> Result<Self, CodecFailure> {
        let mut parameters = CodecParameters::audio(CodecId::new("ac3"));
        let channels = if header.mono { 1 } else { 2 };
        parameters.channels = Some(channels);
        let decoder = oxideav_ac3::decoder::make_decoder(&parameters)?;
        let inner = AnyDecoder::Ac3(decoder, header.sample_rate);
        Ok(Self { inner, channels: channels.into(), resampler: None })
    }

    /// For interleaved samples in mono or stereo.
    pub(super) fn pcm(format: PcmFormat, rate: u32, channels: usize) -> Self {
        Self { inner: AnyDecoder::Pcm(format, rate), channels, resampler: None }
    }

    /// The resampler's delay, in samples at [`RATE`].
    pub(super) fn delay(&self) -> usize {
        self.resampler.as_ref().map_or(0, |resampler| resampler.fft.output_delay())
    }

    /// Discards the resampler's state after a timeline jump.
    pub(super) fn restart(&mut self) {
        self.resampler = None;
    }

    /// Decodes a packet and appends its samples to `planes`. Returns the packet's samples per
    /// channel and sample rate, before resampling.
    pub(super) fn decode(
        &mut self,
        packet: &[u8],
        planes: &mut Planes,
    ) -> Result<(usize, u32), CodecFailure> {
        let channels = self.channels;
        let (rate, decoded) = match &mut self.inner {
            AnyDecoder::Opus { decoder, interleaved } => {
                let samples = decoder.decode_float(packet, interleaved, false)?;
                for (channel, plane) in planes.iter_mut().enumerate().take(channels) {
                    let own = interleaved.iter().skip(channel).step_by(channels);
                    plane.extend(own.take(samples));
                }
                return Ok((samples, RATE));
            }
            AnyDecoder::Aac { decoder, asc } => {
                let (mut rate, mut decoded) = (RATE, vec![Vec::new(); channels]);
                let result = decoder.decode_au(packet, |frame| {
                    rate = frame.sample_rate;
                    downmix(frame.planar, &mut decoded);
                    Ok(())
                });
                if let Err(error) = result {
                    // The decoder does not recover from errors, so replace it.
                    **decoder = aac_decoder(asc)?;
                    return Err(error.into());
                }
                (rate, decoded)
            }
            AnyDecoder::Ac3(decoder, rate) => {
                let (rate, clock) = (*rate, TimeBase::new(1, i64::from(*rate)));
                decoder.send_packet(&Packet::new(0, clock, packet.to_vec()))?;
                let mut decoded = vec![Vec::new(); channels];
                if let Frame::Audio(frame) = decoder.receive_frame()? {
                    let (samples, _) =
                        frame.data.first().map_or(&[][..], Vec::as_slice).as_chunks();
                    for (at, sample) in samples.iter().enumerate() {
                        let sample = f32::from(i16::from_le_bytes(*sample)) / 32_768.0;
                        decoded.get_mut(at % channels).into_iter().for_each(|it| it.push(sample));
                    }
                }
                (rate, decoded)
            }
            AnyDecoder::Pcm(format, rate) => {
                let samples = format.decode(packet);
                let plane = |at| samples.chunks_exact(channels).map(|all| all[at]).collect();
                (*rate, (0..channels).map(plane).collect())
            }
            AnyDecoder::MpegAudio(decoder) => {
                let packet = PacketRef::new(0, Timestamp::new(0), Duration::new(0), packet);
                let mut decoded = vec![Vec::new(); channels];
                let mut rate = RATE;
                if let GenericAudioBufferRef::F32(buffer) = decoder.decode_ref(&packet)? {
                    rate = buffer.spec().rate();
                    let sources: Vec<&[f32]> = buffer.iter_planes().collect();
                    downmix(&sources, &mut decoded);
                }
                (rate, decoded)
            }
        };
        let samples = decoded.first().map_or(0, Vec::len);
        self.resample(rate, decoded, planes)?;
        Ok((samples, rate))
    }

    fn resample(&mut self, rate: u32, from: Planes, to: &mut Planes) -> Result<(), CodecFailure> {
        if rate == RATE {
            for (plane, mut samples) in to.iter_mut().zip(from) {
                plane.append(&mut samples);
            }
            return Ok(());
        }
        if self.resampler.as_ref().is_none_or(|resampler| resampler.from != rate) {
            self.resampler = Some(RateConverter::new((rate, RATE), self.channels)?);
        }
        match &mut self.resampler {
            Some(resampler) => resampler.run(from, to),
            None => Ok(()),
        }
    }
}

fn aac_decoder(asc: &[u8]) -> Result<syom::Decoder, syom::AacError> {
    let options = syom::DecodeOptions::unbounded().with_max_sample_rate(96_000);
    syom::Decoder::from_asc(asc, options)
}

fn opus_channels(channels: usize) -> (opus::Channels, usize) {
    if channels == 1 { (opus::Channels::Mono, 1) } else { (opus::Channels::Stereo, 2) }
}

/// Downmixes to mono or stereo with the weights of ITU-R BS.775-3 (Annex 4) minus 3 dB, and clips.
/// Dividing by the channel count instead would make centre-only speech too quiet.
pub(super) fn downmix(from: &[&[f32]], to: &mut Planes) {
    let from = from.get(..from.len().min(CHANNELS_MAX)).unwrap_or(from);
    let samples = from.first().map_or(0, |plane| plane.len());
    let outputs = to.len();
    for (output, plane) in to.iter_mut().enumerate() {
        let weighted: Vec<(&[f32], f32)> = from
            .iter()
            .enumerate()
            .map(|(input, plane)| (*plane, weight(from.len(), input, outputs, output)))
            .filter(|(_, weight)| *weight > 0.0)
            .collect();
        plane.extend((0..samples).map(|n| {
            let each = weighted
                .iter()
                .map(|(plane, weight)| plane.get(n).copied().unwrap_or(0.0) * weight);
            each.sum::<f32>().clamp(-1.0, 1.0)
        }));
    }
}

/// The gain from an input channel to an output channel. Input order: front left, front right,
/// centre, LFE (with six or more channels), then surround pairs, left first.
fn weight(inputs: usize, input: usize, outputs: usize, output: usize) -> f32 {
    const FRONT: f32 = std::f32::consts::FRAC_1_SQRT_2;
    const OTHER: f32 = 0.5;
    if outputs == 1 && inputs > 1 {
        return (weight(inputs, input, 2, 0) + weight(inputs, input, 2, 1)) / 2.0;
    }
    let on_side = |left: usize, weight: f32| if left % 2 == output { weight } else { 0.0 };
    match (inputs, input) {
        (1, _) => 1.0,
        (2, _) => on_side(input, 1.0),
        (_, 0 | 1) => on_side(input, FRONT),
        // Front centre, or a single rear centre.
        (_, 2) | (4, 3) | (7, 6) => OTHER,
        (5, 3 | 4) => on_side(input - 3, OTHER),
        (_, 3) => 0.0,
        _ => on_side(input, OTHER),
    }
}

/// Resamples from one rate to another.
pub(super) struct RateConverter {
    from: u32,
    fft: Fft<f32>,
    waiting: Planes,
}

impl RateConverter {
    pub(super) fn new((from, to): (u32, u32), channels: usize) -> Result<Self, CodecFailure> {
        let fft = Fft::new(from as usize, to as usize, RESAMPLE_STEP, channels, FixedSync::Input)
            .map_err(|error| CodecFailure::Resample(error.to_string()))?;
        Ok(Self { from, fft, waiting: vec![Vec::new(); channels] })
    }

    pub(super) fn run(&mut self, from: Planes, to: &mut Planes) -> Result<(), CodecFailure> {
        for (plane, mut samples) in self.waiting.iter_mut().zip(from) {
            plane.append(&mut samples);
        }
        let failed = |error: String| CodecFailure::Resample(error);
        loop {
            let step = self.fft.input_frames_next();
            if self.waiting.first().is_none_or(|plane| plane.len() < step) {
                return Ok(());
            }
            let mut resampled: Planes = vec![vec![0.0; self.fft.output_frames_next()]; to.len()];
            let (frames_in, frames_out) = (step, self.fft.output_frames_next());
            let channels = to.len();
            let input = SequentialSliceOfVecs::new(&self.waiting, channels, frames_in)
                .map_err(|error| failed(error.to_string()))?;
            let mut output = SequentialSliceOfVecs::new_mut(&mut resampled, channels, frames_out)
                .map_err(|error| failed(error.to_string()))?;
            let (used, out) = self
                .fft
                .process_into_buffer(&input, &mut output, None)
                .map_err(|error| failed(error.to_string()))?;
            for plane in &mut self.waiting {
                plane.drain(..used.min(plane.len()));
            }
            for (plane, samples) in to.iter_mut().zip(&resampled) {
                plane.extend(samples.iter().take(out));
            }
        }
    }
}

enum AnyEncoder {
    Opus { encoder: Box<opus::Encoder>, delay: usize },
    Aac { encoder: Box<syom::Encoder> },
}

/// Encodes planar samples at [`RATE`].
pub(super) struct Encoder {
    inner: AnyEncoder,
    channels: usize,
}

impl Encoder {
    pub(super) fn new(
        target: AudioTarget,
        channels: usize,
        bitrate_bps: u32,
    ) -> Result<Self, CodecFailure> {
        Self::at_rate(target, RATE, channels, bitrate_bps)
    }

    /// For samples at another `rate`, which only AAC can have.
    pub(super) fn at_rate(
        target: AudioTarget,
        rate: u32,
        channels: usize,
        bitrate_bps: u32,
    ) -> Result<Self, CodecFailure> {
        let inner = match target {
            AudioTarget::Opus => {
                let (layout, _) = opus_channels(channels);
                let mode = opus::Application::Audio;
                let mut encoder = Box::new(opus::Encoder::new(RATE, layout, mode)?);
                let bits = i32::try_from(bitrate_bps).unwrap_or(i32::MAX);
                encoder.set_bitrate(opus::Bitrate::Bits(bits))?;
                let delay = usize::try_from(encoder.get_lookahead()?).unwrap_or(0);
                AnyEncoder::Opus { encoder, delay }
            }
            AudioTarget::Aac => {
                let options = syom::EncodeOptions::raw().with_bitrate_bps(bitrate_bps);
                let encoder = Box::new(syom::Encoder::new(rate, channels, &options)?);
                AnyEncoder::Aac { encoder }
            }
        };
        Ok(Self { inner, channels })
    }

    /// Samples per packet and channel.
    pub(super) fn frame_samples(&self) -> usize {
        let target = match self.inner {
            AnyEncoder::Opus { .. } => AudioTarget::Opus,
            AnyEncoder::Aac { .. } => AudioTarget::Aac,
        };
        target.frame_samples().into()
    }

    /// The encoder's delay, in samples.
    pub(super) fn delay(&self) -> usize {
        match self.inner {
            AnyEncoder::Opus { delay, .. } => delay,
            // One frame of overlap, as the encoder documents for LC.
            AnyEncoder::Aac { .. } => 1_024,
        }
    }

    /// The output's codec configuration.
    pub(super) fn codec(&self) -> Result<Codec, headwater_media::codec::CodecError> {
        match &self.inner {
            AnyEncoder::Opus { .. } => Ok(Codec::Opus(OpusConfig {
                channels: if self.channels == 1 { 1 } else { 2 },
                // The timestamps already compensate for the delay.
                pre_skip: 0,
                input_sample_rate: RATE,
            })),
            AnyEncoder::Aac { encoder } => AacConfig::from_asc(encoder.asc()).map(Codec::Aac),
        }
    }

    /// Encodes exactly [`Self::frame_samples`] per channel. `None` while the encoder is priming.
    pub(super) fn encode(&mut self, planes: &[Vec<f32>]) -> Result<Option<Vec<u8>>, CodecFailure> {
        match &mut self.inner {
            AnyEncoder::Opus { encoder, .. } => {
                let samples = planes.first().map_or(0, Vec::len);
                let mut interleaved = Vec::with_capacity(samples * planes.len());
                for n in 0..samples {
                    let at = planes.iter().map(|plane| plane.get(n).copied().unwrap_or(0.0));
                    interleaved.extend(at.map(sanitize));
                }
                Ok(Some(encoder.encode_vec_float(&interleaved, OPUS_PACKET_BYTES_MAX)?))
            }
            AnyEncoder::Aac { encoder } => {
                let sanitized: Planes = planes
                    .iter()
                    .map(|plane| plane.iter().copied().map(sanitize).collect())
                    .collect();
                let views: Vec<&[f32]> = sanitized.iter().map(Vec::as_slice).collect();
                let mut packet = None;
                encoder.feed(&views, |frame| {
                    packet = Some(frame.au.to_vec());
                    Ok(())
                })?;
                Ok(packet)
            }
        }
    }
}

/// Makes a sample finite and within -1 to 1, as the encoders require.
fn sanitize(sample: f32) -> f32 {
    if sample.is_finite() { sample.clamp(-1.0, 1.0) } else { 0.0 }
}
