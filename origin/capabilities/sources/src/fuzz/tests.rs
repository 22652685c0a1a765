use std::panic::catch_unwind;

use super::*;

/// Texts that lie at or beyond the limits of numbers.
const NUMBERS: [&str; 6] = ["0", "-1", "255", "65536", "4294967295", "18446744073709551615"];

/// Xorshift, so that every run makes the same mutations.
struct Random(u64);

impl Random {
    fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 % limit as u64) as usize
    }
}

fn mutate(bytes: &mut Vec<u8>, random: &mut Random) {
    if bytes.is_empty() {
        return;
    }
    let at = random.below(bytes.len());
    let end = bytes.len().min(at + 1 + random.below(16));
    match random.below(6) {
        0 => bytes[at] ^= 1 << random.below(8),
        1 => bytes[at..end].fill([0, 0xff][random.below(2)]),
        2 => bytes.truncate(at),
        3 => drop(bytes.drain(at..end)),
        4 => drop(bytes.splice(at..at, bytes[at..end].to_vec())),
        _ => replace_next_number(bytes, at, NUMBERS[random.below(NUMBERS.len())]),
    }
}

fn replace_next_number(bytes: &mut Vec<u8>, from: usize, number: &str) {
    let Some(start) = (from..bytes.len()).find(|at| bytes[*at].is_ascii_digit()) else { return };
    let digits = bytes[start..].iter().take_while(|byte| byte.is_ascii_digit()).count();
    bytes.splice(start..start + digits, number.bytes());
}

/// Each sample must be read, and none of its mutations may panic.
fn exercise(reader: &Reader, mutations_per_sample: usize) {
    let mut random = Random(0x9e37_79b9_7f4a_7c15);
    for sample in (reader.samples)() {
        assert!((reader.read)(&sample) > 0, "nothing is found in {}", sample.escape_ascii());
        for _ in 0..mutations_per_sample {
            let mut input = sample.clone();
            for _ in 0..=random.below(3) {
                mutate(&mut input, &mut random);
            }
            let outcome = catch_unwind(|| (reader.read)(&input));
            assert!(outcome.is_ok(), "the input was {}", input.escape_ascii());
        }
    }
}

#[test]
fn a_cameras_damaged_responses_are_no_panic() {
    exercise(&RTSP, 100);
}

#[test]
fn a_damaged_description_is_no_panic() {
    exercise(&SDP, 50);
}

#[test]
fn damaged_rtp_of_any_codec_is_no_panic() {
    exercise(&RTP, 30);
}

#[test]
fn a_damaged_playlist_is_no_panic() {
    exercise(&PLAYLIST, 100);
}

#[test]
fn a_damaged_segment_in_any_container_is_no_panic() {
    exercise(&SEGMENT, 100);
}

#[test]
fn damaged_cookies_and_redirects_are_no_panic() {
    exercise(&HTTP, 100);
}

#[test]
fn damaged_flv_by_http_or_rtmp_is_no_panic() {
    exercise(&FLV, 100);
}
