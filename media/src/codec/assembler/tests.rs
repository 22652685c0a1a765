use super::*;
use crate::codec::h264;
use crate::codec::testing::{TestSlice, h264_sets, torture};
use crate::time::{ClockRate, MediaTime};

type H264 = Assembler<h264::ParameterSets>;

const INTERVAL: i64 = 3_000;

fn annex_b(units: &[Vec<u8>]) -> Vec<u8> {
    units.iter().flat_map(|unit| [&[0, 0, 0, 1][..], unit].concat()).collect()
}

fn stamp(ticks: i64) -> Option<FrameStamp> {
    let time = MediaTime::new(ticks, ClockRate::VIDEO);
    Some(FrameStamp { pts: time, dts: time })
}

/// The NAL units of frame `n`: two slices; every tenth frame is a keyframe.
fn frame(n: u32) -> Vec<Vec<u8>> {
    let is_idr = n.is_multiple_of(10);
    let first = TestSlice { is_idr, frame: n % 10, order: n % 10 * 2, ..TestSlice::default() };
    let second = TestSlice { first_macroblock: 1, ..first };
    let size = if is_idr { 900 } else { 100 };
    let mut units = vec![vec![9, 0x10]];
    units.extend(is_idr.then(|| h264_sets(false)).into_iter().flatten());
    units.extend([first, second].map(|slice| slice.write(&vec![0x80 | n as u8; size])));
    units
}

/// Each frame's PTS and the frame numbers found in its slices.
fn drain(assembler: &mut H264) -> Vec<(i64, Vec<u8>)> {
    let frames = std::iter::from_fn(|| assembler.poll()).map(|found| {
        let TimedUnit { unit, stamp } = found.unwrap();
        let units = crate::codec::nal::length_prefixed_units(&unit.payload, 4).unwrap();
        let numbers = units.iter().map(|unit| unit.last().unwrap() & 0x7f).collect();
        (stamp.unwrap().pts.ticks(), numbers)
    });
    frames.collect()
}

fn expected(count: u32) -> Vec<(i64, Vec<u8>)> {
    (0..count).map(|n| (i64::from(n) * INTERVAL, vec![n as u8; 2])).collect()
}

#[test]
fn bytes_cut_anywhere_give_every_frame_its_time() {
    let starts: Vec<usize> = (0..60)
        .scan(0, |at, n| Some(std::mem::replace(at, *at + annex_b(&frame(n)).len())))
        .collect();
    let stream: Vec<u8> = (0..60).flat_map(|n| annex_b(&frame(n))).collect();
    for size in [3, 5, 97, 233, 400, 1_000, 4_001] {
        let mut assembler = H264::default();
        for (number, chunk) in stream.chunks(size).enumerate() {
            let begin = number * size;
            // A timestamp belongs to the first frame that starts in the chunk.
            let first = starts.iter().position(|at| (begin..begin + size).contains(at));
            assembler.push_bytes(chunk, first.and_then(|n| stamp(n as i64 * INTERVAL)));
        }
        assembler.finish();
        assert_eq!(drain(&mut assembler), expected(60), "chunks of {size}");
    }
}

#[test]
fn aligned_chunks_are_emitted_without_delay_once_proven() {
    for as_bytes in [true, false] {
        let mut assembler = H264::default();
        let mut found = Vec::new();
        for n in 0..20 {
            let data = annex_b(&frame(n));
            match as_bytes {
                true => assembler.push_bytes(&data, stamp(i64::from(n) * INTERVAL)),
                false => assembler.push_annex_b(&data, stamp(i64::from(n) * INTERVAL)),
            }
            found.extend(drain(&mut assembler));
            assert!(n < 3 || found.len() == n as usize + 1, "frame {n}: {}", found.len());
        }
        assert_eq!(found, expected(20));
    }
}

#[test]
fn several_frames_in_a_chunk_get_interpolated_timestamps() {
    let mut assembler = H264::default();
    for n in (0..60).step_by(3) {
        let data: Vec<u8> = (n..n + 3).flat_map(|n| annex_b(&frame(n))).collect();
        assembler.push_bytes(&data, stamp(i64::from(n) * INTERVAL));
        assert!(n < 9 || assembler.buffered() == 0);
    }
    assert_eq!(drain(&mut assembler), expected(60));
}

#[test]
fn slices_in_separate_chunks_form_one_frame() {
    let mut assembler = H264::default();
    for n in 0..30 {
        let (head, last) = (frame(n), frame(n).pop().unwrap());
        let stamp = stamp(i64::from(n) * INTERVAL);
        assembler.push_annex_b(&annex_b(&head[..head.len() - 1]), stamp);
        let data = [&u32::try_from(last.len()).unwrap().to_be_bytes()[..], &last].concat();
        assembler.push_length_prefixed(&data.into(), 4, stamp);
    }
    assembler.finish();
    assert_eq!(drain(&mut assembler), expected(30));
}

#[test]
fn headers_in_a_separate_chunk_belong_to_the_next_frame() {
    let mut assembler = H264::default();
    for n in 0..30 {
        let units = frame(n);
        let slices = units.len() - 2;
        let time = i64::from(n) * INTERVAL;
        // The headers' timestamp may be wrong or missing.
        assembler.push_bytes(&annex_b(&units[..slices]), stamp(time - 700).filter(|_| n % 20 == 0));
        assembler.push_bytes(&annex_b(&units[slices..]), stamp(time));
    }
    assembler.finish();
    assert_eq!(drain(&mut assembler), expected(30));
}

#[test]
fn both_fields_of_a_frame_are_one_frame() {
    let mut assembler = H264::default();
    let field = |n: u32, bottom: bool| {
        let is_idr = n == 0 && !bottom;
        let order = n * 2 + u32::from(bottom);
        let slice = TestSlice {
            is_idr,
            frame: n,
            field: Some(Some(bottom)),
            order,
            ..TestSlice::default()
        };
        slice.write(&[0x80 | n as u8; 50])
    };
    for n in 0..8 {
        let mut units = vec![vec![9, 0x10]];
        units.extend((n == 0).then(|| h264_sets(true)).into_iter().flatten());
        units.push(field(n, false));
        assembler.push_bytes(&annex_b(&units), stamp(i64::from(n) * INTERVAL));
        assembler.push_bytes(&annex_b(&[vec![9, 0x10], field(n, true)]), None);
    }
    assembler.finish();
    assert_eq!(drain(&mut assembler), expected(8));
}

#[test]
fn after_a_loss_only_the_frame_without_its_first_slice_is_dropped() {
    let mut assembler = H264::default();
    for n in 0..5 {
        assembler.push_bytes(&annex_b(&frame(n)), stamp(i64::from(n) * INTERVAL));
    }
    assert_eq!(drain(&mut assembler).len(), 5);
    assembler.reset();
    assembler.push_bytes(&annex_b(&frame(5)[2..]), stamp(5 * INTERVAL));
    assert_eq!(assembler.poll(), Some(Err(CodecError::Headless)));
    assembler.push_bytes(&annex_b(&frame(6)), stamp(6 * INTERVAL));
    assert_eq!(drain(&mut assembler), expected(7)[6..], "without delay");
}

#[test]
fn an_endless_frame_is_dropped() {
    let mut assembler = H264::default();
    assembler.push_bytes(&annex_b(&frame(0)), stamp(0));
    let mut errors = 0;
    for _ in 0..40 {
        assembler.push_bytes(&vec![0x80; 1 << 20], None);
        errors += std::iter::from_fn(|| assembler.poll()).filter(Result::is_err).count();
        assert!(assembler.buffered() <= BYTES_MAX);
    }
    assert_eq!(errors, 1);
}

#[test]
fn hostile_bytes_never_panic() {
    let stream: Vec<u8> = (9..12).flat_map(|n| annex_b(&frame(n))).collect();
    let mut assembler = H264::default();
    torture(&stream[..400], |data| {
        assembler.push_bytes(data, stamp(0));
        assembler.push_annex_b(data, None);
        assembler.push_length_prefixed(&Bytes::copy_from_slice(data), 4, stamp(1));
        while assembler.poll().is_some() {}
    });
}
