//! Turns RTP packets of audio into frames. What no output carries becomes AAC.

use bytes::Bytes;
use headwater_live::recode::{Recoder, SourceHeader};
use headwater_media::codec::opus::{OpusConfig, packet_duration_samples};
use headwater_media::codec::{CodecError, FrameStamp, ParsedFrame};
use headwater_media::ts::StreamFormat;
use headwater_media::{ClockRate, Codec, MediaDuration, MediaTime, WallTime};
use headwater_transcode::audio::{PcmFormat, aac_recoder, pcm_recoder};

use super::aac::Aac;
use super::rtp::Packet;
use super::sdp::Media;
use super::video::Parsed;

/// Some cameras stamp PCM as they send it. Within this part of a second, its samples count instead.
const JITTER_PER_SECOND: u32 = 5;
const UNDECODABLE: CodecError = CodecError::Truncated("a frame of audio");

enum Format {
    Aac(Aac),
    Opus,
    /// With the bytes of a sample on all channels, and the timestamp that should come next.
    Pcm(Box<dyn Recoder>, usize, Option<u32>),
    /// MPEG audio (RFC 2250) or AC-3 (RFC 4184), with the frame so far.
    Compressed(StreamFormat, Vec<u8>, Option<(SourceHeader, Box<dyn Recoder>)>),
}

/// One track's depacketizer.
pub(super) struct Audio {
    format: Format,
    rate: u32,
    /// What the stream was last told.
    codec: Option<Codec>,
}

type Timed = Vec<(MediaTime, Bytes)>;

impl Audio {
    /// `None` for a codec that cannot be used.
    pub(super) fn new(media: &Media) -> Option<Self> {
        let pcm = |format, bytes| {
            let recoder = pcm_recoder(format, media.rate, media.channels).ok()?;
            Some(Format::Pcm(recoder, bytes * usize::from(media.channels), None))
        };
        let format = match media.encoding.as_str() {
            "MPEG4-GENERIC" | "MP4A-LATM" | "AAC" => Format::Aac(Aac::new(media)),
            "OPUS" => Format::Opus,
            "PCMA" | "G711A" => pcm(PcmFormat::ALaw, 1)?,
            "PCMU" | "G711U" => pcm(PcmFormat::MuLaw, 1)?,
            "L16" => pcm(PcmFormat::Linear16, 2)?,
            "MPA" => Format::Compressed(StreamFormat::MpegAudio, Vec::new(), None),
            "AC3" => Format::Compressed(StreamFormat::Ac3, Vec::new(), None),
            _ => return None,
        };
        Some(Self { format, rate: media.rate, codec: None })
    }

    /// Packets are missing before the next one.
    pub(super) fn lose(&mut self) {
        match &mut self.format {
            Format::Aac(aac) => aac.lose(),
            Format::Pcm(.., next) => *next = None,
            Format::Compressed(_, partial, _) => partial.clear(),
            Format::Opus => {}
        }
    }

    /// `time` places a timestamp of a clock on the timeline.
    pub(super) fn push(
        &mut self,
        (packet, now): (&Packet, WallTime),
        mut time: impl FnMut(u32, ClockRate) -> Option<MediaTime>,
        out: &mut Parsed,
    ) {
        let time = |timestamp, rate| time(timestamp, ClockRate::new(rate)?);
        let (codec, frames) = match self.frames((packet, now), time) {
            Ok(frames) => frames,
            Err(error) => return out.push(Err(error)),
        };
        for (pts, payload) in frames {
            let config = codec.clone().filter(|codec| self.codec.as_ref() != Some(codec));
            self.codec = config.clone().or(self.codec.take());
            out.push(Ok(ParsedFrame {
                payload,
                keyframe: true,
                config,
                stamp: Some(FrameStamp { pts, dts: pts }),
            }));
        }
    }

    fn frames(
        &mut self,
        (packet, now): (&Packet, WallTime),
        mut time: impl FnMut(u32, u32) -> Option<MediaTime>,
    ) -> Result<(Option<Codec>, Timed), CodecError> {
        let Packet { timestamp, payload, .. } = packet;
        match &mut self.format {
            Format::Aac(aac) => {
                let blocks = aac.push(packet, now)?;
                let Some(config) = aac.config.clone().filter(|_| !blocks.is_empty()) else {
                    return Ok((None, Vec::new()));
                };
                let start = time(*timestamp, aac.rate).zip(ClockRate::new(config.sample_rate));
                let length = i64::from(config.frame_samples);
                let at = |number: i64| {
                    start.map(|(start, rate)| start.plus(MediaDuration::new(number * length, rate)))
                };
                Ok((Some(Codec::Aac(config)), (0..).map_while(at).zip(blocks).collect()))
            }
            Format::Opus => {
                packet_duration_samples(payload)?;
                let config = OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 };
                let frame =
                    time(*timestamp, self.rate).map(|time| (time, Bytes::copy_from_slice(payload)));
                Ok((Some(Codec::Opus(config)), frame.into_iter().collect()))
            }
            Format::Pcm(recoder, sample_bytes, next) => {
                let is_near = |next: &u32| {
                    next.wrapping_sub(*timestamp).cast_signed().unsigned_abs()
                        < self.rate / JITTER_PER_SECOND
                };
                let timestamp = next.filter(is_near).unwrap_or(*timestamp);
                *next = Some(timestamp.wrapping_add((payload.len() / *sample_bytes) as u32));
                let frames =
                    time(timestamp, self.rate).map(|time| recoder.push(payload, time)).transpose();
                Ok((recoder.codec(), frames.map_err(|_| UNDECODABLE)?.unwrap_or_default()))
            }
            Format::Compressed(format, partial, recoder) => {
                let header_bytes = if *format == StreamFormat::Ac3 { 2 } else { 4 };
                partial.extend_from_slice(payload.get(header_bytes..).unwrap_or_default());
                let frames = recode(*format, partial, recoder, time(*timestamp, self.rate));
                let frames = frames.inspect_err(|_| partial.clear())?;
                Ok((recoder.as_ref().and_then(|(_, recoder)| recoder.codec()), frames))
            }
        }
    }
}

/// Takes the whole frames off `data`, the first of which is at `time`.
fn recode(
    format: StreamFormat,
    data: &mut Vec<u8>,
    recoder: &mut Option<(SourceHeader, Box<dyn Recoder>)>,
    mut time: Option<MediaTime>,
) -> Result<Timed, CodecError> {
    let mut frames = Vec::new();
    while !data.is_empty() {
        let header = SourceHeader::parse(format, data)?;
        let Some(frame) = data.get(..header.frame_bytes().max(1)) else { break };
        let (_, recoder) = match recoder.take().filter(|(known, _)| known.is_compatible(&header)) {
            Some(known) => recoder.insert(known),
            None => recoder.insert((header, aac_recoder(&header).map_err(|_| UNDECODABLE)?)),
        };
        let (samples, rate) = header.length();
        if let Some((start, rate)) = time.zip(ClockRate::new(rate)) {
            frames.extend(recoder.push(frame, start).map_err(|_| UNDECODABLE)?);
            time = Some(start.plus(MediaDuration::new(samples.into(), rate)));
        }
        data.drain(..frame.len());
    }
    Ok(frames)
}
