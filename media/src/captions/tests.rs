use super::*;
use crate::event::{Content, Event};
use crate::time::WallTime;

const FRAME_MICROS: i64 = 40_000;

/// A pair for each frame.
fn line_21(field: u8, bytes: &[u8]) -> Vec<Vec<[u8; 3]>> {
    let odd = |byte: u8| byte | u8::from(byte.count_ones().is_multiple_of(2)) << 7;
    bytes.chunks(2).map(|pair| vec![[0xfc + field, odd(pair[0]), odd(pair[1])]]).collect()
}

/// One frame's packet for service 2.
fn packet(codes: &[u8]) -> Vec<[u8; 3]> {
    let bytes =
        [&[codes.len().div_ceil(2) as u8 + 1, 2 << 5 | codes.len() as u8], codes, &[0]].concat();
    let pairs = bytes.as_chunks::<2>().0.iter().enumerate();
    pairs
        .map(|(at, [first, second])| [if at == 0 { 0xff } else { 0xfe }, *first, *second])
        .collect()
}

/// Each change with its frame's number. The frames come as with two B-frames between the others.
fn decode(frames: &[Vec<[u8; 3]>], count: usize) -> Vec<(i64, String)> {
    let (mut decoder, mut changes) = (Decoder::default(), Vec::new());
    for at in 0..count {
        let shown = if at % 3 == 0 { at + 2 } else { at - 1 };
        let times = ((shown as i64 + 100) * FRAME_MICROS, (at as i64 + 99) * FRAME_MICROS);
        changes.extend(decoder.push(times, frames.get(shown).cloned().unwrap_or_default()));
    }
    let describe = |(time, Content { track, payload, .. })| {
        (time / FRAME_MICROS - 100, format!("{track} {}", String::from_utf8_lossy(&payload)))
    };
    changes.into_iter().map(describe).collect()
}

#[test]
fn a_pop_on_caption_appears_at_its_frame_and_does_not_stay_for_ever() {
    let bytes = b"\x14\x20\x14\x20\x14\x50GOAL\x14\x70KO\x13\x32LN\x14\x2f\0\0\x14\x2f";
    assert_eq!(
        decode(&line_21(0, bytes), 600),
        [(9, "CC1 GOAL\nKÖLN".into()), (410, "CC1 ".into())]
    );
}

#[test]
fn roll_up_keeps_its_rows_and_leaves_out_programme_data() {
    let bytes = b"\x15\x25AA\x15\x2dBB\x01\x03NEWS\x0f\x1d\x15\x25\x15\x2dCX\x15\x21C.";
    assert_eq!(decode(&line_21(1, bytes), 30).pop().unwrap().1, "CC3 BB\nCC.");
}

#[test]
fn a_window_of_708_is_shown_scrolled_and_deleted() {
    let mut frames = vec![Vec::new(); 20];
    frames[0] = packet(b"\x99\x18\x3c\x00\x01\x1f\x09One\rTw\xf6");
    frames[5] = packet(b"\x89\x02");
    frames[10] = packet(b"\rThree");
    frames[15] = packet(b"\x8c\x02");
    let expected = [(5, "SERVICE2 One\nTwö"), (10, "SERVICE2 Twö\nThree"), (15, "SERVICE2 ")];
    assert_eq!(decode(&frames, 30), expected.map(|(frame, text)| (frame, text.into())));
}

#[test]
fn noise_makes_only_bounded_text() {
    let mut state = 7u64;
    let mut byte = || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (state >> 56) as u8
    };
    let mut frames = Vec::new();
    for _ in 0..30_000 {
        let codes: Vec<_> =
            (0..byte() % 12).map(|_| if byte() < 40 { 0x10 } else { byte() }).collect();
        frames.push(packet(&codes));
        frames.push((0..20).map(|_| [byte(), byte(), byte()]).collect());
    }
    assert!(decode(&frames, frames.len()).iter().all(|(_, text)| text.len() < 1_500));
}

#[test]
fn webvtt_has_each_cue_whole_and_its_text_as_text() {
    let caption = |id, due, language, text| Event {
        id,
        at: WallTime(0),
        due,
        is_repeat: false,
        content: Content::caption(language, text),
    };
    let events = [
        caption(1, 1_000_000, "en", "over"),
        caption(2, 3_599_000_400, "en", "<b>A & B</b>\r\n\n00:01 --> x"),
        caption(3, 3_600_000_000, "de", "Tor"),
    ];
    let cue = "\n2\n00:59:59.000 --> 01:00:02.000\n&lt;b&gt;A &amp; B&lt;/b&gt;\n00:01 --&gt; x\n";
    let twice = [events.clone(), events].concat();
    assert_eq!(webvtt::document(&twice, "en", 3_600_000_000), webvtt::document(&[], "en", 0) + cue);
}

#[test]
fn a_channels_text_is_cut_at_each_part_and_each_change() {
    let events = [(1_040, true, "A"), (1_250, false, "B"), (1_300, false, "")].map(
        |(millis, is_repeat, text)| {
            let content = Content::new("CC1", crate::event::Format::Screen, text);
            Event { id: 1, at: WallTime(0), due: millis * 1_000, is_repeat, content }
        },
    );
    let text =
        webvtt::screens(&events, "CC1", [1_000_000..1_200_000, 1_200_000..1_400_000].into_iter());
    let text = text.replace("00:00:01.", "");
    let cues: Vec<_> =
        text.trim().split("\n\n").skip(1).map(|cue| cue.split_once('\n').unwrap().1).collect();
    assert_eq!(cues, ["000 --> 200\nA", "200 --> 250\nA", "250 --> 300\nB"]);
}
