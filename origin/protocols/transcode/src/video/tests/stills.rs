//! The stills of a pause, and the frames that are re-encoded after them.

use headwater_live::still::{Encoded, Job, SourceFrame, StillEncoder, StillError};
use headwater_media::codec::nal;
use tokio::sync::Semaphore;

use super::*;
use crate::video::{Ladder, for_ingest, still};

/// A group's codec and frames.
fn source() -> (Codec, Vec<SourceFrame>) {
    let mut source = Source::new();
    source.write_groups(1);
    let group = source.track().newest().unwrap();
    let of = |frame: &Frame| SourceFrame { pts: frame.pts.ticks(), payload: frame.payload.clone() };
    (group.header().config.codec.clone(), frames(&group).map(of).collect())
}

/// 24 flat frames from x264, in the High and the Main profile, each after an access unit delimiter.
const WITH_B_FRAMES: [&[u8]; 2] =
    [include_bytes!("fixtures/x264-high.h264"), include_bytes!("fixtures/x264-main.h264")];
/// Their numbers, in decode order.
const B_FRAME_ORDER: [i64; 24] =
    [0, 4, 2, 1, 3, 8, 6, 5, 7, 12, 10, 9, 11, 13, 14, 15, 16, 17, 18, 19, 23, 21, 20, 22];

/// A frame's number is its time.
fn source_with_b_frames(file: &[u8]) -> (Codec, Vec<SourceFrame>) {
    let (units, mut reader) =
        (Vec::from_iter(nal::annex_b_units(file)), h264::AccessUnits::default());
    let frames = units.chunk_by(|_, next| h264::unit_type(next) != h264::nal_type::AUD);
    let read = |(units, pts): (&[&[u8]], i64)| {
        let annex_b: Vec<_> = units.iter().flat_map(|unit| [&[0, 0, 1], *unit].concat()).collect();
        SourceFrame { pts, payload: reader.annex_b(&annex_b).unwrap().payload }
    };
    let frames = frames.zip(B_FRAME_ORDER).map(read).collect();
    (Codec::H264(reader.config().unwrap().clone()), frames)
}

/// The number that a player shows for a frame.
fn play(decoder: &mut Decoder, payload: Bytes, keyframe: bool) -> u32 {
    let (pts, capture) = (MediaTime::new(0, ClockRate::VIDEO), WallTime(0));
    let duration = MediaDuration::new(0, ClockRate::VIDEO);
    decoder.send(&Frame { pts, dts: pts, duration, keyframe, capture, payload }).unwrap();
    number_of(&decoder.receive().now_or_never().unwrap().unwrap().1.unwrap())
}

/// Asks for a still. Returns its number, and a player that has started at it.
fn play_still(encoder: &mut dyn StillEncoder) -> (u32, Decoder) {
    let Encoded::Still { codec: Codec::H264(config), payload } = work(encoder, Job::Still).unwrap()
    else {
        panic!("no still")
    };
    let mut decoder = Decoder::in_decode_order(&config).unwrap();
    (play(&mut decoder, payload, true), decoder)
}

fn start(codec: &Codec, frames: &[SourceFrame]) -> Result<Box<dyn StillEncoder>, StillError> {
    still::start(&Arc::new(Semaphore::new(1)), codec, frames.to_vec())
}

fn work(encoder: &mut dyn StillEncoder, job: Job) -> Result<Encoded, StillError> {
    encoder.send(job)?;
    loop {
        match encoder.receive()? {
            Some(encoded) => return Ok(encoded),
            None => std::thread::yield_now(),
        }
    }
}

#[test]
fn a_player_that_starts_at_a_still_shows_the_last_frame_and_those_after_it() {
    let (codec, sent) = source();
    let mut encoder = start(&codec, &sent[..1]).unwrap();
    encoder.send(Job::Decode(sent[1].clone())).unwrap();
    let Ok(Encoded::Still { codec: Codec::H264(config), payload }) =
        work(&mut *encoder, Job::Still)
    else {
        panic!("no still")
    };
    let repeat = h264::repeat_after(&config, [&payload[..]]).unwrap();
    let mut played = vec![(payload, true), (repeat.clone(), false), (repeat, false)];
    for (source, is_due) in sent[2..].iter().zip([false, true]) {
        let job = Job::Reencode { frame: source.clone(), keyframe: is_due };
        let Ok(Encoded::Frame { frame, keyframe }) = work(&mut *encoder, job) else { panic!() };
        assert_eq!((frame.pts, keyframe), (source.pts, is_due));
        played.push((frame.payload, keyframe));
    }
    let mut decoder = Decoder::built_in(&Codec::H264(config)).unwrap();
    let shown = played.into_iter().map(|(payload, keyframe)| play(&mut decoder, payload, keyframe));
    assert_eq!(shown.collect::<Vec<_>>(), [1, 1, 1, 2, 3]);
}

#[test]
fn video_with_b_frames_gets_a_still_of_its_last_frame_in_each_of_many_pauses() {
    for (codec, sent) in WITH_B_FRAMES.map(source_with_b_frames) {
        let mut encoder = start(&codec, &sent[..1]).unwrap();
        for (index, frame) in (1..).zip(&sent[1..]) {
            encoder.send(Job::Decode(frame.clone())).unwrap();
            let may_pause = sent[..=index].iter().all(|frame| frame.pts <= index as i64);
            if may_pause {
                assert_eq!(play_still(&mut *encoder).0, index as u32);
            }
        }
    }
}

#[test]
fn b_frames_after_a_still_are_encoded_anew_in_the_order_in_which_they_are_shown() {
    for (codec, sent) in WITH_B_FRAMES.map(source_with_b_frames) {
        // The still overtakes three B-frames.
        let mut encoder = start(&codec, &sent[..2]).unwrap();
        let (still, mut player) = play_still(&mut *encoder);
        assert_eq!(still, 4);
        let mut jobs =
            sent[2..].iter().map(|it| Job::Reencode { frame: it.clone(), keyframe: false });
        jobs.by_ref().take(5).for_each(|job| encoder.send(job).unwrap());
        for (number, job) in (5..).zip(jobs) {
            let Ok(Encoded::Frame { frame, .. }) = work(&mut *encoder, job) else { panic!() };
            assert_eq!(
                (frame.pts, play(&mut player, frame.payload, false)),
                (number.into(), number)
            );
        }
        assert_eq!(play_still(&mut *encoder).0, 23);
    }
}

#[test]
fn a_damaged_frame_ends_the_encoder_with_an_error() {
    let (codec, sent) = source();
    let damaged = SourceFrame { pts: 0, payload: Bytes::from_static(DAMAGED) };
    assert!(
        work(&mut *start(&codec, std::slice::from_ref(&damaged)).unwrap(), Job::Still).is_err()
    );
    let job = Job::Reencode { frame: damaged, keyframe: false };
    assert!(work(&mut *start(&codec, &sent).unwrap(), job).is_err());
}

#[test]
fn an_encoder_that_falls_behind_refuses_further_jobs() {
    let (codec, sent) = source();
    let mut encoder = start(&codec, &sent).unwrap();
    // Its results are not collected, so it stops.
    assert!((0..1_000).any(|_| encoder.send(Job::Still).is_err()));
}

#[test]
fn stills_need_a_permit_plain_video_and_the_operators_consent() {
    let (codec, sent) = source();
    let options = VideoOptions { renditions_max: 1, ..VideoOptions::default() };
    let stills = for_ingest(&options, |_| Ladder::default()).stills.unwrap();
    let _running = stills(&codec, sent.clone()).unwrap();
    assert!(stills(&codec, sent.clone()).is_err());
    let Codec::H264(config) = codec else { unreachable!() };
    assert!(start(&Codec::H264(h264::H264Config { profile: 110, ..config }), &sent).is_err());
    let options = VideoOptions { repair: false, ..options };
    assert!(for_ingest(&options, |_| Ladder::default()).stills.is_none());
}
