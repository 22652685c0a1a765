//! The stills of a pause, and the frames that are re-encoded after them.

use headwater_live::still::{Encoded, Job, SourceFrame, StillEncoder, StillError};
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
    let shown = played.into_iter().map(|(payload, keyframe)| {
        let (pts, capture) = (MediaTime::new(0, ClockRate::VIDEO), WallTime(0));
        let duration = MediaDuration::new(0, ClockRate::VIDEO);
        decoder.send(&Frame { pts, dts: pts, duration, keyframe, capture, payload }).unwrap();
        number_of(&decoder.receive().now_or_never().unwrap().unwrap().1.unwrap())
    });
    assert_eq!(shown.collect::<Vec<_>>(), [1, 1, 1, 2, 3]);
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
