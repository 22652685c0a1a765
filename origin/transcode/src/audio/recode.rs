//! Transcodes MPEG audio and AC-3, which no output carries, to AAC at ingest. Keeps the publisher's
//! timestamps.

use bytes::Bytes;
use headwater_live::recode::{RecodeError, Recoder, SourceHeader};
use headwater_media::{ClockRate, Codec, MediaTime};

use super::AudioOptions;
use super::codecs::{AudioTarget, Decoder, Encoder, Planes, RATE};

/// Maximum deviation of a timestamp from the sample count before resynchronising. Muxers round, and
/// some do not align PES packets with frames.
const SLACK_TICKS: i64 = RATE as i64 / 25;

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
    let bitrate_bps = AudioOptions::default().bitrate_bps;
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
