//! The audio of an MP4 file, and its encoding with a stream's codec, sample rate and channels.

use bytes::Bytes;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::ac3::Ac3Header;
use headwater_media::codec::mpeg_audio::MpegAudioHeader;
use headwater_media::fmp4::{FileTrack, TrackContent};
use headwater_media::ts::StreamFormat;
use headwater_media::{ClockRate, Codec, MediaDuration, MediaTime};

use super::AudioOptions;
use super::codecs::{
    AudioTarget, CodecFailure, Decoder, Encoder, Planes, RATE, RateConverter, downmix,
};

/// The bitrate at low sample rates, for which the usual one is more than AAC can take.
const BITS_PER_SAMPLE_MAX: u32 = 3;
const CHECKED_MICROS: i64 = 500_000;

enum Source {
    Codec(Codec),
    Mpeg(MpegAudioHeader),
    Ac3(Ac3Header),
}

pub(crate) struct Soundtrack {
    source: Source,
    packets: Vec<Bytes>,
    /// From the video's start to the first packet; negative if that comes first.
    offset_micros: i64,
}

impl Soundtrack {
    /// For video that starts at `start`. The error is why it cannot be used.
    pub(crate) fn new(audio: &FileTrack, start: MediaTime) -> Result<Self, String> {
        if let TrackContent::Unusable(why) = &audio.track.content {
            return Err(why.clone());
        }
        let first = audio.frames.first().ok_or("it is empty")?;
        let source = match (&audio.track.content, &first.config) {
            (_, Some(codec)) => Ok(Source::Codec(codec.clone())),
            (TrackContent::Recoded(StreamFormat::Ac3), _) => {
                Ac3Header::parse(&first.payload).map(Source::Ac3)
            }
            _ => MpegAudioHeader::parse(&first.payload).map(Source::Mpeg),
        };
        let first_micros = first.stamp.map_or(0, |stamp| stamp.pts.micros());
        Ok(Self {
            source: source.map_err(|error| error.to_string())?,
            packets: audio.frames.iter().map(|frame| frame.payload.clone()).collect(),
            offset_micros: first_micros.saturating_sub(start.micros()),
        })
    }

    /// Its first `micros` as packets of `codec`, which is AAC-LC or Opus in mono or stereo.
    pub(crate) fn encode(&self, codec: &Codec, micros: i64) -> Result<Vec<Bytes>, String> {
        self.transcode(codec, micros).map_err(|error| format!("it cannot be transcoded ({error})"))
    }

    /// Checks that its beginning can be decoded.
    pub(crate) fn check(&self) -> Result<(), String> {
        let config = AacConfig::lc(RATE, 2).map_err(|error| error.to_string())?;
        self.encode(&Codec::Aac(config), CHECKED_MICROS).map(drop)
    }

    fn transcode(&self, codec: &Codec, micros: i64) -> Result<Vec<Bytes>, CodecFailure> {
        let mut decoder = match &self.source {
            Source::Codec(codec) => Decoder::new(codec)?,
            Source::Mpeg(header) => Decoder::mpeg_audio(header)?,
            Source::Ac3(header) => Decoder::ac3(header)?,
        };
        let mut output = Output::new(codec)?;
        let wanted = samples_in(micros);
        // Where the next decoded sample belongs in the encoder's input, which it delays.
        let mut position = samples_in(self.offset_micros).saturating_sub(output.delay);
        let mut silence = position.min(wanted);
        while silence > 0 {
            let block = silence.min(RATE.into());
            output.write(&[vec![0.0; block as usize]])?;
            silence -= block;
        }
        for packet in &self.packets {
            if position >= wanted {
                break;
            }
            let mut planes = vec![Vec::new(); decoder.channels];
            decoder.decode(packet, &mut planes)?;
            let length = planes.first().map_or(0, Vec::len) as i64;
            let early = position.saturating_neg().clamp(0, length) as usize;
            for plane in &mut planes {
                plane.drain(..early.min(plane.len()));
            }
            output.write(&planes)?;
            position += length;
        }
        Ok(output.packets)
    }
}

/// At [`RATE`].
fn samples_in(micros: i64) -> i64 {
    MediaDuration::new(micros, ClockRate::MICROS).to_rate(ClockRate::OPUS).ticks()
}

/// Mixes, resamples and encodes samples at [`RATE`].
struct Output {
    resampler: Option<RateConverter>,
    encoder: Encoder,
    /// The encoder's, in samples at [`RATE`].
    delay: i64,
    /// Too few for a packet.
    waiting: Planes,
    packets: Vec<Bytes>,
}

impl Output {
    fn new(codec: &Codec) -> Result<Self, CodecFailure> {
        let (rate, channels) = codec.audio().ok_or(CodecFailure::NotAudio(codec.name()))?;
        let target = if AudioTarget::Opus.is(codec) { AudioTarget::Opus } else { AudioTarget::Aac };
        let bitrate_max = BITS_PER_SAMPLE_MAX * rate * u32::from(channels);
        let bitrate_bps = AudioOptions::default().bitrate_bps.min(bitrate_max);
        let channels = usize::from(channels);
        let encoder = Encoder::at_rate(target, rate, channels, bitrate_bps)?;
        let resampler = (rate != RATE).then(|| RateConverter::new((RATE, rate), channels));
        Ok(Self {
            resampler: resampler.transpose()?,
            delay: encoder.delay() as i64 * i64::from(RATE) / i64::from(rate.max(1)),
            encoder,
            waiting: vec![Vec::new(); channels],
            packets: Vec::new(),
        })
    }

    fn write(&mut self, planes: &[Vec<f32>]) -> Result<(), CodecFailure> {
        let sources: Vec<&[f32]> = planes.iter().map(Vec::as_slice).collect();
        match &mut self.resampler {
            Some(resampler) => {
                let mut mixed = vec![Vec::new(); self.waiting.len()];
                downmix(&sources, &mut mixed);
                resampler.run(mixed, &mut self.waiting)?;
            }
            None => downmix(&sources, &mut self.waiting),
        }
        let size = self.encoder.frame_samples();
        while self.waiting.first().is_some_and(|plane| plane.len() >= size) {
            let block: Planes =
                self.waiting.iter_mut().map(|plane| plane.drain(..size).collect()).collect();
            self.packets.extend(self.encoder.encode(&block)?.map(Bytes::from));
        }
        Ok(())
    }
}

/// The first channel of `packets`, at [`RATE`].
#[cfg(test)]
pub(crate) fn decode(codec: &Codec, packets: &[Bytes]) -> Vec<f32> {
    let mut decoder = Decoder::new(codec).unwrap();
    let mut planes = vec![Vec::new(); decoder.channels];
    for packet in packets {
        decoder.decode(packet, &mut planes).unwrap();
    }
    planes.swap_remove(0)
}
