//! Turns RTP packets of AAC into frames: MPEG4-GENERIC (RFC 3640) or MP4A-LATM (RFC 6416). Cameras
//! often describe their AAC wrongly, so the frames have the last word.

use bytes::Bytes;
use headwater_media::WallTime;
use headwater_media::codec::aac::AacConfig;
use headwater_media::codec::aac::adts::{AdtsFrames, AdtsHeader};
use headwater_media::codec::aac::latm::LatmStream;
use headwater_media::codec::{BitReader, CodecError};

use super::message::field;
use super::rtp::Packet;
use super::sdp::Media;

/// More than any frame of eight channels.
const FRAME_BYTES_MAX: usize = 16 << 10;
/// How long frames are counted to tell which of two sample rates is true.
const PROBE_MICROS: i64 = 1_000_000;
const OBJECT_LC: u8 = 2;

enum Framing {
    /// The bits of an AU header's size, its first index, and the later ones.
    Generic([u32; 3]),
    /// With whether the configuration is in band.
    Latm(LatmStream, bool),
}

/// The first packet's arrival and timestamp, and the frames since.
struct Probe(WallTime, u32, usize);

/// One track's depacketizer.
pub(super) struct Aac {
    framing: Framing,
    /// A frame that goes on in the next packet.
    partial: Vec<u8>,
    pub(super) config: Option<AacConfig>,
    /// Of the RTP clock.
    pub(super) rate: u32,
    channels: u8,
    probe: Option<Probe>,
    is_settled: bool,
}

fn hex(digits: &str) -> Option<Vec<u8>> {
    let pairs = digits.as_bytes().chunks(2);
    pairs.map(|pair| u8::from_str_radix(str::from_utf8(pair).ok()?, 16).ok()).collect()
}

/// Of two rates, the one that differs from `measured` by the smaller factor.
fn nearer(measured: f64, one: u32, other: u32) -> u32 {
    let distance = |rate: u32| (measured / f64::from(rate)).ln().abs();
    if distance(one) <= distance(other) { one } else { other }
}

impl Aac {
    pub(super) fn new(media: &Media) -> Self {
        let described = field(&media.parameters, "config").and_then(hex).unwrap_or_default();
        let (framing, config) = if media.encoding == "MP4A-LATM" {
            let mut stream = LatmStream::default();
            let is_described = stream.configure(&described).is_ok();
            let is_in_band =
                field(&media.parameters, "cpresent").map_or(!is_described, |flag| flag != "0");
            (Framing::Latm(stream, is_in_band), None)
        } else {
            let bits = |name, usual| {
                field(&media.parameters, name)
                    .and_then(|bits| bits.parse().ok())
                    .filter(|bits| *bits <= 16)
                    .unwrap_or(usual)
            };
            let lengths = [
                bits("sizelength", 13).max(1),
                bits("indexlength", 3),
                bits("indexdeltalength", 3),
            ];
            (Framing::Generic(lengths), AacConfig::from_asc(&described).ok())
        };
        let (rate, channels) = (media.rate, media.channels);
        Self {
            framing,
            partial: Vec::new(),
            config,
            rate,
            channels,
            probe: None,
            is_settled: false,
        }
    }

    pub(super) fn lose(&mut self) {
        self.partial.clear();
    }

    /// The frames that a packet completes. There are none while the configuration is in doubt.
    pub(super) fn push(
        &mut self,
        packet: &Packet,
        now: WallTime,
    ) -> Result<Vec<Bytes>, CodecError> {
        let mut frames = Vec::new();
        for unit in self.units(packet)? {
            if !has_adts(&unit) {
                frames.push(unit);
                continue;
            }
            for frame in AdtsFrames::new(&unit) {
                let (config, block) = AacConfig::from_adts(&frame?, self.config.as_ref())?;
                self.config = Some(config);
                frames.push(unit.slice_ref(block));
            }
        }
        frames.retain(|frame| !frame.is_empty());
        if let Some(first) = frames.first().filter(|_| !self.is_settled) {
            self.settle(first, (packet.timestamp, frames.len()), now)?;
        }
        Ok(if self.is_settled { frames } else { Vec::new() })
    }

    fn units(&mut self, packet: &Packet) -> Result<Vec<Bytes>, CodecError> {
        if self.partial.len() > FRAME_BYTES_MAX {
            self.partial.clear();
        }
        let [size_bits, first_index, later_index] = match &mut self.framing {
            _ if has_adts(&packet.payload) => {
                return Ok(vec![Bytes::copy_from_slice(&packet.payload)]);
            }
            Framing::Generic(lengths) => *lengths,
            Framing::Latm(stream, is_in_band) => {
                self.partial.extend_from_slice(&packet.payload);
                let blocks = stream.take_element(&self.partial, *is_in_band);
                if !packet.marker && matches!(blocks, Err(CodecError::Truncated(_))) {
                    return Ok(Vec::new());
                }
                self.partial.clear();
                if !self.is_settled || *is_in_band {
                    self.config = stream.config().cloned();
                }
                return blocks;
            }
        };
        let mut headers = BitReader::new(&packet.payload, "an AAC packet");
        let header_bits = headers.bits(16)? as usize;
        let mut data = packet
            .payload
            .get(2 + header_bits.div_ceil(8)..)
            .ok_or(CodecError::Truncated("an AAC packet"))?;
        let (mut units, mut index_bits) = (Vec::new(), first_index);
        while headers.position() + (size_bits + index_bits) as usize <= 16 + header_bits {
            let size = headers.bits(size_bits)? as usize;
            headers.skip(std::mem::replace(&mut index_bits, later_index) as usize)?;
            let (part, rest) =
                data.split_at(size.saturating_sub(self.partial.len()).min(data.len()));
            self.partial.extend_from_slice(part);
            data = rest;
            // Some cameras state a size that counts the headers too.
            if self.partial.len() >= size || packet.marker && self.partial.len() + 8 >= size {
                units.push(std::mem::take(&mut self.partial).into_boxed_slice().into());
            }
        }
        if packet.marker {
            self.partial.clear();
        }
        Ok(units)
    }

    /// Decides the configuration and the clock's rate from the first frames.
    fn settle(
        &mut self,
        frame: &[u8],
        (timestamp, count): (u32, usize),
        now: WallTime,
    ) -> Result<(), CodecError> {
        // A frame begins with the element of one channel, or of a pair, unless with a filler.
        let channels = match (
            frame[0] >> 5,
            self.config.as_ref().map_or(self.channels, |config| config.channels),
        ) {
            (element @ (0 | 1), 1 | 2) => element + 1,
            (_, described) => described,
        };
        let config = match self.config.take() {
            Some(config) if config.object_type != OBJECT_LC || config.channels == channels => {
                config
            }
            other => AacConfig::lc(other.map_or(self.rate, |config| config.sample_rate), channels)?,
        };
        let described = config.sample_rate;
        let is_plain = self.config.insert(config).object_type == OBJECT_LC;
        if described != self.rate && is_plain {
            let Probe(since, first, frames) = self.probe.get_or_insert(Probe(now, timestamp, 0));
            let (elapsed, samples) = (now.micros_since(*since), 1_024.0 * *frames as f64);
            *frames += count;
            if elapsed < PROBE_MICROS {
                return Ok(());
            }
            let real = nearer(samples * 1e6 / elapsed as f64, described, self.rate);
            if real != described {
                self.config = Some(AacConfig::lc(real, channels)?);
            }
            let ticks_per_sample = f64::from(timestamp.wrapping_sub(*first)) / samples;
            self.rate = nearer(ticks_per_sample * f64::from(real), self.rate, described);
        }
        self.is_settled = true;
        Ok(())
    }
}

/// Raw AAC never starts with that sync word.
fn has_adts(data: &[u8]) -> bool {
    AdtsHeader::parse(data).is_ok_and(|header| header.frame_bytes <= data.len())
}
