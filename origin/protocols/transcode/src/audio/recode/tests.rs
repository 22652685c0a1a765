use super::*;

const AAC_FRAME_TICKS: i64 = 1_024;

/// The times of the AAC frames, at 48 kHz, for packets of 20 ms of G.711 at these milliseconds.
fn recoded_times(packets: impl Iterator<Item = i64>) -> Vec<i64> {
    let mut recoder = pcm_recoder(PcmFormat::MuLaw, 8_000, 1).unwrap();
    let mut times = Vec::new();
    for milliseconds in packets {
        let time = MediaTime::new(milliseconds * 1_000, ClockRate::MICROS);
        let frames = recoder.push(&[0xff; 160], time).unwrap();
        times.extend(frames.iter().map(|(time, _)| time.to_rate(ClockRate::OPUS).ticks()));
    }
    times
}

#[test]
fn jitter_in_the_timestamps_leaves_the_frames_evenly_spaced() {
    let times = recoded_times((0..20).map(|packet| packet * 20 + packet % 3 * 9));
    assert!(times.len() > 10);
    assert!(times.windows(2).all(|pair| pair[1] - pair[0] == AAC_FRAME_TICKS), "{times:?}");
}

#[test]
fn after_a_jump_in_either_direction_the_frames_follow_the_new_timestamps() {
    let steady = *recoded_times((0..20).map(|packet| packet * 20)).last().unwrap();
    for jump_ms in [5_000, -5_000] {
        let packets = (0..20).map(|packet| packet * 20 + if packet < 10 { 0 } else { jump_ms });
        let error = recoded_times(packets).last().unwrap() - steady - jump_ms * 48;
        assert!(error.abs() <= 2 * AAC_FRAME_TICKS, "{error} after {jump_ms} ms");
    }
}

#[test]
fn a_format_that_a_camera_has_made_up_is_refused() {
    for (rate, channels) in [(0, 1), (u32::MAX, 2), (8_000, 0), (8_000, 6)] {
        assert!(pcm_recoder(PcmFormat::Linear16, rate, channels).is_err(), "{channels} at {rate}");
    }
}
