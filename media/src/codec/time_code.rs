//! Reads the encoder's own clock from a frame: a time code, or a precision time stamp (MISB ST 0604).

use super::bits::BitReader;
use super::h264::TimingLayout;
use super::{Codec, CodecError, sei};

const PICTURE_TIMING: usize = 1;
const UNREGISTERED_USER_DATA: usize = 5;
const TIME_CODE: usize = 136;
const PRECISION_TIME_STAMP: &[u8] = b"MISPmicrosectime";

/// The time in microseconds, from a full hour of any time zone. Frames last `frame_micros`.
pub fn read(codec: &Codec, frame: &[u8], frame_micros: i64) -> Option<i64> {
    let (mut precise, mut code) = (None, None);
    sei::for_each_message(codec, frame, |kind, body| {
        let bits = &mut BitReader::new(body, "time code");
        // A message that ends early has no time.
        match (kind, codec) {
            (UNREGISTERED_USER_DATA, _) => precise = precise.or(precision_time_stamp(body)),
            (PICTURE_TIMING, Codec::H264(config)) => {
                let layout = config.sps.first().and_then(|sps| TimingLayout::of(sps));
                code = layout.and_then(|layout| picture_timing(bits, layout).ok()?);
            }
            (TIME_CODE, Codec::H265(_)) => code = time_code(bits).ok().flatten(),
            _ => {}
        }
    });
    precise.or(code
        .map(|(seconds, frames)| i64::from(seconds) * 1_000_000 + i64::from(frames) * frame_micros))
}

/// Every third byte only keeps start codes out.
fn precision_time_stamp(body: &[u8]) -> Option<i64> {
    let [_status, a, b, _, c, d, _, e, f, _, g, h] =
        *body.strip_prefix(PRECISION_TIME_STAMP)?.first_chunk()?;
    Some(i64::from_be_bytes([a, b, c, d, e, f, g, h]).rem_euclid(3_600_000_000))
}

/// Seconds of the hour, and frames.
type Code = Result<Option<(u32, u32)>, CodecError>;

/// ITU-T H.264 §D.1.3.
fn picture_timing(bits: &mut BitReader<'_>, layout: TimingLayout) -> Code {
    bits.skip(layout.delay_bits + 4)?; // and pic_struct
    if !bits.flag()? {
        return Ok(None);
    }
    bits.skip(2)?; // ct_type
    clock_timestamp(bits, 8)
}

/// ITU-T H.265 §D.2.27.
fn time_code(bits: &mut BitReader<'_>) -> Code {
    if bits.bits(2)? == 0 || !bits.flag()? { Ok(None) } else { clock_timestamp(bits, 9) }
}

fn clock_timestamp(bits: &mut BitReader<'_>, frame_bits: u32) -> Code {
    bits.skip(6)?; // field based, counting_type
    let is_full = bits.flag()?;
    bits.skip(2)?; // discontinuity_flag, cnt_dropped_flag
    let (frames, mut seconds) = (bits.bits(frame_bits)?, 0);
    for unit in [1, 60] {
        if !is_full && !bits.flag()? {
            return Ok(None);
        }
        seconds += unit * bits.bits(6)?;
    }
    Ok(Some((seconds, frames)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(bits: &str) -> Vec<u8> {
        let bits: Vec<u8> = bits.bytes().filter(|bit| *bit != b' ').collect();
        bits.chunks(8)
            .map(|byte| (0..8).fold(0, |sum, at| sum << 1 | byte.get(at).map_or(0, |bit| bit & 1)))
            .collect()
    }

    #[test]
    fn a_time_code_is_read_in_its_full_and_its_flagged_form() {
        // 10:02:03, frame 4.
        for (code, wanted) in [
            ("1 00 000000100 000011 000010 01010", Some((123, 4))),
            ("0 00 000000100 1 000011 1 000010 0", Some((123, 4))),
            ("0 00 000000100 1 000011 0", None),
        ] {
            let body = bytes(&format!("01 1 0 00000 {code}"));
            assert_eq!(time_code(&mut BitReader::new(&body, "test")), Ok(wanted));
            assert!(time_code(&mut BitReader::new(&body[..2], "test")).is_err());
        }
        let body = bytes("111111 0000 1 00 0 00000 1 00 00000100 000011 000010 01010");
        let read =
            picture_timing(&mut BitReader::new(&body, "test"), TimingLayout { delay_bits: 6 });
        assert_eq!(read, Ok(Some((123, 4))));
    }
}
