//! Syntax that x264 and x265 never write. `tests/e2e/specs/subsamples.test.mjs` has what they do.

use super::*;
use crate::codec::testing::{BitWriter, torture};

/// A NAL unit from its fields: `WIDTH:VALUE`, or the value of an Exp-Golomb code. `|` only groups them.
fn unit(fields: &str) -> Vec<u8> {
    let fields = fields.split_whitespace().filter(|field| *field != "|");
    let bits = fields.fold(BitWriter::default(), |bits, field| match field.split_once(':') {
        Some((width, value)) => bits.bits(value.parse().unwrap(), width.parse().unwrap()),
        None => bits.ue(field.parse().unwrap()),
    });
    let mut escaped = Vec::new();
    for byte in bits.done() {
        if escaped.ends_with(&[0, 0]) && byte <= 3 {
            escaped.push(3);
        }
        escaped.push(byte);
    }
    escaped
}

/// Checks a header that ends at each bit of a byte: `QP` is a code of varying length, and `PAD` some of
/// either parity. The last bit of a header is the 1 that [`unit`] adds.
fn check(syntax: Syntax, sets: [&str; 2], header: &str, pads: [&str; 2]) {
    let mut headers = SliceHeaders(syntax);
    let variants =
        ["0", "1", "3", "7"].map(|qp| pads.map(|pad| header.replace("QP", qp).replace("PAD", pad)));
    let first = unit(&variants[0][0]);
    assert!(matches!(headers.length(&first), Err(CodecError::Unsupported(_))));
    sets.into_iter().for_each(|set| headers.observe(&unit(set)));
    for fields in variants.as_flattened() {
        let header = unit(fields);
        assert_eq!(
            headers.length(&[&header[..], &[0x55; 90]].concat()),
            Ok(header.len()),
            "{fields}"
        );
    }
    torture(&first, |slice| assert!(headers.length(slice).ok() <= Some(slice.len())));
    torture(&unit(sets[1]), |set| {
        headers.observe(set);
        assert!(headers.length(&first).ok() <= Some(first.len()));
    });
}

#[test]
fn an_h264_field_with_order_deltas_two_lists_of_weights_and_long_term_references() {
    let sps = "8:103 8:77 8:0 8:30 0 | 0 | 1 1:0 0 0 0 | 4 1:0 19 5 1:0 1:0 1:1 1:0 1:0";
    let pps = "8:104 3 0 1:1 1:1 0 | 0 0 1:0 2:1 | 0 0 0 | 1:1 1:0 1:1";
    let weights = "1:1 200 200 1:1 90 90 90 90 ".repeat(8);
    let header = format!(
        "8:65 0 1 3 4:2 1:1 1:1 | 4 0 | 1:1 1:1 6 1 | 1:1 0 2 2 1 3 1:0 | 5 5 {weights} 1:0 1:0 \
         | 1:1 3 1 1 PAD 0 | 1 QP | 0 2"
    );
    check(Syntax::H264(Default::default()), [sps, pps], &header, ["5", "4 1"]);
}

/// 20 by 12 tree blocks, two short-term sets of which the second is predicted, and two long-term references.
const H265_SPS: &str = "16:16897 4:0 3:0 1:1 8:1 32:1610612736 32:0 16:0 8:93 | 0 1 320 192 1:0 0 0 4 \
    | 1:1 5 2 0 | 0 1 0 2 0 0 | 1:0 1:0 1:1 1:0 | 2 | 2 0 0 1:1 0 1:1 | 1:1 1:1 0 1:1 1:0 1:1 1:1 \
    | 1:1 2 8:1 1:1 8:2 1:0 | 1:1 1:0 1:0 1:0";
/// With uneven tiles, and all that adds a field to a slice.
const H265_PPS: &str = "16:17409 0 0 1:1 1:1 3:2 1:0 1:1 0 0 | 0 1:0 1:1 1:1 0 0 0 1:1 | 1:0 1:0 1:0 \
    | 1:1 1:0 1 1 1:0 4 4 1:1 | 1:1 | 1:1 1:1 1:1 | 1:0 1:1 0 1:1 | 1:1 8:128 0 1:0 1:1 0 0 0 0 0 0";

#[test]
fn an_h265_slice_with_tiles_changed_lists_and_long_term_references() {
    // Each has two short-term references in use.
    for short_term in ["1:1 1:1", "1:0 1:1 1 1:1 0 1:1 1:0 1:0 1:1"] {
        let header = format!(
            "16:513 1:0 0 1:0 8:100 | 2:0 0 1:1 8:9 {short_term} | 1 1 1:0 1:0 8:3 1:0 1:1 2 | 1:1 2:0 \
             | 1:1 2 1 1:1 2:0 2:1 2:2 1:0 | 1:0 1:1 1:0 1 | 0 | QP 0 0 1:1 | 1:1 1:0 1 1 1:1 | 1 PAD | 1 8:7"
        );
        check(Syntax::H265(Default::default()), [H265_SPS, H265_PPS], &header, ["3 4:9", "4 5:9"]);
    }
}

#[test]
fn emulation_prevention_within_the_header_of_a_dependent_segment_stays_clear() {
    let header = "16:513 1:0 0 1:1 8:100 | 2 31 32:0 32:QP | PAD";
    check(Syntax::H265(Default::default()), [H265_SPS, H265_PPS], header, ["0", "3 24:0"]);
}
