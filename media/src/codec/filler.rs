//! The frames with which a stream's owner fills a pause.

use bytes::Bytes;

use super::aac::AacConfig;
use super::bits::BitWriter;
use super::{Codec, h264};

/// A CELT frame with the silence flag.
const CELT_SILENCE: [u8; 2] = [0xff, 0xfe];
/// The configurations of fullband CELT, longest first, with their samples (RFC 6716 §3.1).
const CELT_FRAMES: [(u8, u32); 4] = [(31, 960), (30, 480), (29, 240), (28, 120)];
/// In a packet's first byte: it says how many frames it has. In its second: it has padding.
const OPUS_COUNTED: u8 = 3;
const OPUS_PADDED: u8 = 0x40;
/// 120 ms.
const OPUS_SAMPLES_MAX: u32 = 5_760;

/// AAC's syntactic elements (ISO/IEC 14496-3 Table 4.85).
const SINGLE: u32 = 0;
const PAIR: u32 = 1;
const LOW_FREQUENCY: u32 = 3;
const END: u32 = 7;

/// A frame of `samples` of silence. `None` for AAC whose channels only its own header describes,
/// and for a length that Opus does not have.
#[must_use]
pub fn silence(codec: &Codec, samples: u32) -> Option<Bytes> {
    match codec {
        Codec::Aac(config) => aac_silence(config),
        Codec::Opus(config) if config.channels <= 2 => opus_silence(config.channels, samples),
        _ => None,
    }
}

/// Whether the owner has made this frame of H.264 or Opus. A decoder that can wait does not need it.
#[must_use]
pub fn is_filler(codec: &Codec, payload: &[u8]) -> bool {
    match (codec, payload) {
        (Codec::H264(_), _) => h264::is_repeat(payload),
        (Codec::Opus(_), [first, second, 0, frames @ ..]) => {
            let is_marked = first & OPUS_COUNTED == OPUS_COUNTED && second & OPUS_PADDED != 0;
            is_marked && frames.chunks(2).all(|frame| frame == CELT_SILENCE)
        }
        _ => false,
    }
}

/// It declares padding of no bytes, which tells it from an encoder's own silence.
fn opus_silence(channels: u8, samples: u32) -> Option<Bytes> {
    let fits = |(_, each): &&(u8, u32)| samples.is_multiple_of(*each);
    let (configuration, each) = CELT_FRAMES.iter().find(fits)?;
    let count = u8::try_from(samples / each).ok().filter(|_| samples <= OPUS_SAMPLES_MAX)?;
    let stereo = u8::from(channels == 2);
    let header = [configuration << 3 | stereo << 2 | OPUS_COUNTED, OPUS_PADDED | count, 0];
    (count > 0).then(|| [&header[..], &CELT_SILENCE.repeat(count.into())].concat().into())
}

/// One element without spectral bands for each channel or pair.
fn aac_silence(config: &AacConfig) -> Option<Bytes> {
    let elements: &[u32] = match config.channel_configuration()? {
        1 => &[SINGLE],
        2 => &[PAIR],
        3 => &[SINGLE, PAIR],
        4 => &[SINGLE, PAIR, SINGLE],
        5 => &[SINGLE, PAIR, PAIR],
        6 => &[SINGLE, PAIR, PAIR, LOW_FREQUENCY],
        7 => &[SINGLE, PAIR, PAIR, PAIR, LOW_FREQUENCY],
        _ => return None,
    };
    let (mut w, mut tags) = (BitWriter::default(), [0; 4]);
    for &element in elements {
        w.bits(element, 3);
        w.bits(tags[element as usize], 4);
        tags[element as usize] += 1;
        if element == PAIR {
            w.flag(false); // common_window
            write_empty_channel(&mut w);
        }
        write_empty_channel(&mut w);
    }
    w.bits(END, 3);
    Some(w.finish().into())
}

fn write_empty_channel(w: &mut BitWriter) {
    w.bits(100, 8); // global_gain
    w.bits(0, 11); // ics_info: a long window without bands or prediction
    w.bits(0, 3); // No pulses, noise shaping or gain control.
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::codec::opus::{OpusConfig, packet_duration_samples};
    use crate::codec::silence::Silence;

    #[test]
    fn opus_silence_has_any_length_that_a_packet_can_have() {
        let opus = Codec::Opus(OpusConfig { channels: 2, pre_skip: 0, input_sample_rate: 48_000 });
        for samples in [120, 240, 480, 960, 1_440, 1_920, 2_880, 5_760] {
            let packet = silence(&opus, samples).unwrap();
            assert_eq!(packet_duration_samples(&packet), Ok(samples));
            assert!(is_filler(&opus, &packet));
        }
        for samples in [0, 100, 5_880] {
            assert_eq!(silence(&opus, samples), None, "{samples}");
        }
        assert!(!is_filler(&opus, Silence::of(&opus).unwrap().payload), "an encoder's silence");
    }
}
