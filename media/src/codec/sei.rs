//! The SEI messages before a frame's slices (ITU-T H.264 §7.3.2.3, H.265 §7.3.5).

use bytes::{BufMut as _, Bytes};

use super::Codec;
use super::nal::unescape;

const REGISTERED_USER_DATA: usize = 4;
/// The country, provider and type of captions (ATSC A/53 part 4).
const CAPTIONS: &[u8] = b"\xb5\0\x31GA94\x03";
const PROCESS_CC_DATA: u8 = 0x40;
const TRIPLETS_MAX: usize = 0x1f;
/// Of a frame's SEI units, this much is read.
const BYTES_MAX: usize = 8 << 10;

/// Calls `visit` with the type and the body of each message. Returns where the first slice begins.
fn walk(is_h265: bool, frame: &[u8], mut visit: impl FnMut(usize, &[u8])) -> usize {
    let (mut rest, mut budget) = (frame, BYTES_MAX);
    while let Some((length, after)) = rest.split_first_chunk()
        && let Some((unit @ [head, ..], after)) =
            after.split_at_checked(u32::from_be_bytes(*length) as usize)
    {
        match (is_h265, if is_h265 { head >> 1 & 0x3f } else { head & 0x1f }) {
            (false, 1..=5) | (true, 0..=31) => break,
            (false, 6) | (true, 39) => {
                let unit = unescape(unit, budget);
                budget -= unit.len();
                let mut messages = unit.get(1 + usize::from(is_h265)..).unwrap_or_default();
                while let Some((kind, body)) = next_message(&mut messages) {
                    visit(kind, body);
                }
            }
            _ => {}
        }
        rest = after;
    }
    frame.len() - rest.len()
}

fn next_message<'a>(rest: &mut &'a [u8]) -> Option<(usize, &'a [u8])> {
    let mut number = || {
        let last = rest.iter().position(|byte| *byte != 0xff)?;
        Some(rest.split_off(..=last)?.iter().copied().map(usize::from).sum::<usize>())
    };
    let (kind, size) = (number()?, number()?);
    Some((kind, rest.split_off(..size)?))
}

/// Calls `visit` with the type and the body of each message of a frame in the bus's format.
pub(super) fn for_each_message(codec: &Codec, frame: &[u8], visit: impl FnMut(usize, &[u8])) {
    if let Codec::H264(_) | Codec::H265(_) = codec {
        walk(matches!(codec, Codec::H265(_)), frame, visit);
    }
}

/// A frame's closed captions: each triplet is a kind and two bytes.
pub fn caption_data(codec: &Codec, frame: &[u8]) -> Vec<[u8; 3]> {
    let mut triplets = Vec::new();
    for_each_message(codec, frame, |kind, body| {
        if let (REGISTERED_USER_DATA, Some([flags, _, data @ ..])) =
            (kind, body.strip_prefix(CAPTIONS))
            && flags & PROCESS_CC_DATA != 0
        {
            triplets
                .extend(data.as_chunks::<3>().0.iter().take(usize::from(*flags) & TRIPLETS_MAX));
        }
    });
    triplets
}

/// An H.264 frame with closed captions put before its first slice.
pub fn with_caption_data(frame: Bytes, triplets: &[[u8; 3]]) -> Bytes {
    if triplets.is_empty() {
        return frame;
    }
    let (before, slices) = frame.split_at(walk(false, &frame, |_, _| {}));
    let mut out = before.to_vec();
    for triplets in triplets.chunks(TRIPLETS_MAX) {
        let flags = [0x80 | PROCESS_CC_DATA | triplets.len() as u8, 0xff];
        let body = [CAPTIONS, &flags, triplets.as_flattened(), &[0xff]].concat();
        let mut unit = vec![6, REGISTERED_USER_DATA as u8, body.len() as u8];
        for byte in body.into_iter().chain([0x80]) {
            if byte <= 3 && unit.ends_with(&[0, 0]) {
                unit.push(3);
            }
            unit.push(byte);
        }
        out.put_u32(unit.len() as u32);
        out.extend(unit);
    }
    out.extend(slices);
    out.into()
}
