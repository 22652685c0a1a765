//! Transcodes MPEG audio, AC-3 and PCM, which no output carries, to AAC at ingest. Keeps the
//! publisher's timestamps.

use bytes::Bytes;
use headwater_live::recode::{RecodeError, Recoder, SourceHeader};
use headwater_media::{ClockRate, Codec, MediaTime};

use super::codecs::{AudioTarget, Decoder, Encoder, Planes, RATE};
use super::{AudioOptions, PcmFormat};

/// Maximum deviation of a timestamp from the sample count before resynchronising. Muxers round, and
/// some do not align PES packets with frames.
const SLACK_TICKS: i64 = RATE as i64 / 25;

/// 48 kb/s for G.711, whose narrow band needs no more.
const PCM_BITS_PER_SAMPLE: u32 = 6;

/// One track's decoder and encoder.
struct AacRecoder {
    decoder: Decoder,
    encoder: Encoder,
    planes: Planes,
    /// Expected timestamp of the next input packet, at [`RATE`]; `out` is that of the next output.
    next: Option<i64>,
    out: i64,
    /// Timestamp of the last decoder restart, at [`RATE`], and the samples decoded since.
    since: Option<(i64, u64)>,
}

/// Creates a transcoder from MPEG audio or AC-3 to AAC.
///
/// # Errors
/// There is no decoder for frames with this header.
pub fn aac_recoder(header: &SourceHeader) -> Result<Box<dyn Recoder>, RecodeError> {
    let decoder = match header {
        SourceHeader::Mpeg(header) => Decoder::mpeg_audio(header)?,
        SourceHeader::Ac3(header) => Decoder::ac3(header)?,
    };
    recoder(decoder, AudioOptions::default().bitrate_bps)
}

/// Creates a transcoder from interleaved PCM to AAC.
///
/// # Errors
/// There are more than two channels, or the sample rate is none that audio has.
pub fn pcm_recoder(
    format: PcmFormat,
    rate: u32,
    channels: u8,
) -> Result<Box<dyn Recoder>, RecodeError> {
    if !(1..=2).contains(&channels) || !(8_000..=96_000).contains(&rate) {
        return Err(format!("{channels} channels at {rate} Hz are not supported").into());
    }
    let bitrate_bps = PCM_BITS_PER_SAMPLE * rate * u32::from(channels);
    let bitrate_bps = bitrate_bps.min(AudioOptions::default().bitrate_bps);
    recoder(Decoder::pcm(format, rate, channels.into()), bitrate_bps)
}

fn recoder(decoder: Decoder, bitrate_bps: u32) -> Result<Box<dyn Recoder>, RecodeError> {
    let encoder = Encoder::new(AudioTarget::Aac, decoder.channels, bitrate_bps)?;
    let planes = vec![Vec::new(); decoder.channels];
    Ok(Box::new(AacRecoder { decoder, encoder, planes, next: None, since: None, out: 0 }))
}

impl Recoder for AacRecoder {
    fn codec(&self) -> Option<Codec> {
        self.encoder.codec().ok()
    }

    fn push(
        &mut self,
        packet: &[u8],
        time: MediaTime,
    ) -> Result<Vec<(MediaTime, Bytes)>, RecodeError> {
        let at = time.to_rate(ClockRate::OPUS).ticks();
        let next = self.next.filter(|next| at.abs_diff(*next) <= SLACK_TICKS.unsigned_abs());
        if next.is_none() {
            self.planes.iter_mut().for_each(Vec::clear);
            self.decoder.restart();
        }
        let (samples, rate) = self.decoder.decode(packet, &mut self.planes)?;
        if next.is_none() {
            let delay = self.encoder.delay() + self.decoder.delay();
            self.out = at - i64::try_from(delay).unwrap_or(0);
        }
        // Count from the last restart: at 44.1 kHz a packet is not a whole number of ticks.
        self.since = match (next, self.since) {
            (Some(_), Some((start, before))) => Some((start, before + samples as u64)),
            _ => Some((at, samples as u64)),
        };
        self.next = self.since.map(|(start, samples)| {
            let ticks = samples * u64::from(RATE) / u64::from(rate.max(1));
            start.saturating_add_unsigned(ticks)
        });
        let mut packets = Vec::new();
        let size = self.encoder.frame_samples();
        while self.planes.first().is_some_and(|plane| plane.len() >= size) {
            let block: Planes =
                self.planes.iter_mut().map(|plane| plane.drain(..size).collect()).collect();
            let time = MediaTime::new(self.out, ClockRate::OPUS);
            self.out += i64::try_from(size).unwrap_or(0);
            packets.extend(self.encoder.encode(&block)?.map(|packet| (time, packet.into())));
        }
        Ok(packets)
    }
}

#[cfg(test)]
mod tests;
