//! Recognizes AV1 in a stream that the PMT calls private data, as ffmpeg's does.

use crate::codec::av1::Av1Config;

/// An empty temporal delimiter OBU.
const TEMPORAL_DELIMITER: [u8; 2] = [0x12, 0];

/// Whether the start of a PES is that of an AV1 keyframe: a valid sequence header.
pub(super) fn starts_sequence(pes: &[u8]) -> bool {
    let [0, 0, 1, _, _, _, _, _, header_bytes, rest @ ..] = pes else { return false };
    let data = rest.get(usize::from(*header_bytes)..).unwrap_or_default();
    Av1Config::from_sequence_header(data.strip_prefix(&TEMPORAL_DELIMITER).unwrap_or(data)).is_ok()
}
