//! The keyframes of a long pause, from an encoder that the tests can make slow or fail.

use std::collections::VecDeque;

use parking_lot::Mutex;

use super::sender::{Played, SECOND, Sender, captured, real_h264, slice};
use super::*;
use crate::still::{Encoded, Job, SourceFrame, StillEncoder, StillError};
use crate::video_transcoder::VideoTranscoder;

/// It tells the encoder's headers from the publisher's.
const STILL_LEVEL: u8 = 31;

#[derive(Default)]
struct Control {
    refuses: bool,
    is_busy: bool,
    has_failed: bool,
    started: u32,
}

struct Encoder {
    control: Arc<Mutex<Control>>,
    jobs: VecDeque<Job>,
    newest: SourceFrame,
}

impl Encoder {
    /// Its frames say when their source was captured.
    fn encode(&self, keyframe: bool) -> Bytes {
        slice(keyframe, i64::from_be_bytes(*self.newest.payload.last_chunk().unwrap()))
    }
}

impl StillEncoder for Encoder {
    fn send(&mut self, job: Job) -> Result<(), StillError> {
        self.jobs.push_back(job);
        Ok(())
    }

    fn receive(&mut self) -> Result<Option<Encoded>, StillError> {
        if self.control.lock().has_failed {
            return Err("a frame cannot be decoded".into());
        }
        while let Some(job) = self.jobs.pop_front_if(|_| !self.control.lock().is_busy) {
            match job {
                Job::Decode(frame) => self.newest = frame,
                Job::Still => {
                    return Ok(Some(Encoded::Still {
                        codec: real_h264(STILL_LEVEL),
                        payload: self.encode(true),
                    }));
                }
                Job::Reencode { frame, keyframe } => {
                    self.newest = frame;
                    let frame =
                        SourceFrame { pts: self.newest.pts, payload: self.encode(keyframe) };
                    return Ok(Some(Encoded::Frame { frame, keyframe }));
                }
            }
        }
        Ok(None)
    }
}

pub(super) fn with_stills(sender: &mut Sender) {
    with_control(sender);
}

fn with_control(sender: &mut Sender) -> Arc<Mutex<Control>> {
    let control = Arc::new(Mutex::new(Control::default()));
    let shared = Arc::clone(&control);
    let start = move |_: &Codec,
                      mut frames: Vec<SourceFrame>|
          -> Result<Box<dyn StillEncoder>, StillError> {
        shared.lock().started += 1;
        if shared.lock().refuses {
            return Err("no permit".into());
        }
        assert_eq!(frames[0].payload[4], 0x65, "it begins with a keyframe");
        let (control, newest) = (Arc::clone(&shared), frames.pop().unwrap());
        Ok(Box::new(Encoder { control, jobs: VecDeque::new(), newest }))
    };
    let transcoder =
        VideoTranscoder { has_ladder: Box::new(|_, _| false), stills: Some(Box::new(start)) };
    sender.rig.core.use_transcoder(Arc::new(transcoder.into()));
    control
}

/// A publisher whose pause begins one second after a keyframe.
fn before_a_pause() -> (Sender, Arc<Mutex<Control>>) {
    let mut sender = Sender::new(true);
    let control = with_control(&mut sender);
    sender.run(5 * SECOND);
    (sender, control)
}

fn pause(sender: &mut Sender, seconds: i64) {
    sender.run_with(seconds * SECOND, |conduct| conduct.is_video_paused = true);
}

fn is_from_encoder(played: &Played) -> bool {
    played.header.config.codec == real_h264(STILL_LEVEL)
}

fn stills(sender: &Sender) -> Vec<&Played> {
    sender.video.played.iter().filter(|it| it.frame.keyframe && is_from_encoder(it)).collect()
}

/// The times of capture of the frames that are shown for the first time, and whether they were re-encoded.
fn new_frames(sender: &Sender, after: i64) -> Vec<(i64, bool)> {
    let frames = sender
        .video
        .played
        .iter()
        .filter_map(|it| Some((captured(&it.frame)?, is_from_encoder(it))));
    frames.filter(|(at, _)| *at > after).collect()
}

#[test]
fn a_long_pause_has_a_keyframe_in_each_group_and_the_frames_after_it_are_reencoded() {
    let (mut sender, control) = before_a_pause();
    pause(&mut sender, 20);
    let groups = sender.rig.groups("video");
    assert_eq!(groups.iter().filter(|group| !group.header().independent).count(), 1);
    let made = stills(&sender);
    assert!(made.len() >= 8 && made.iter().all(|it| captured(&it.frame) == Some(5 * SECOND)));
    sender.run(3 * SECOND);
    let after = new_frames(&sender, 5 * SECOND);
    assert_eq!(after.len(), 90);
    let reencoded = after.iter().take_while(|(_, is_reencoded)| *is_reencoded).count();
    assert_eq!(reencoded, 29, "up to the publisher's keyframe");
    assert!(after[reencoded..].iter().all(|(_, is_reencoded)| !is_reencoded));
    assert!(sender.lip_sync_error(25_200_000) < 100);
    assert_eq!((control.lock().started, sender.video.holes), (1, 0));
    let [video, audio] = ["video", "audio"].map(|name| sender.rig.groups(name));
    assert!(video.windows(2).chain(audio.windows(2)).all(|it| it[1].seq() == it[0].seq().next()));
    assert!(
        video.iter().all(|group| group.header().discontinuity == video[0].header().discontinuity)
    );
}

#[test]
fn short_pauses_and_a_low_rate_with_keyframes_start_no_encoder() {
    let (mut sender, control) = before_a_pause();
    pause(&mut sender, 1);
    sender.run(4 * SECOND);
    sender.run_with(20 * SECOND, |conduct| conduct.video_one_in = Some(30));
    assert_eq!(control.lock().started, 0);
}

#[test]
fn a_still_that_a_later_frame_has_outdated_is_not_shown() {
    let (mut sender, control) = before_a_pause();
    control.lock().is_busy = true;
    pause(&mut sender, 5);
    sender.run(200_000);
    control.lock().is_busy = false;
    pause(&mut sender, 3);
    assert_eq!(captured(&stills(&sender)[0].frame), Some(10_200_000));
}

#[test]
fn without_an_encoder_a_pause_is_still_filled_and_the_publisher_goes_on() {
    for fail in [|it: &mut Control| it.refuses = true, |it: &mut Control| it.has_failed = true] {
        let (mut sender, control) = before_a_pause();
        fail(&mut control.lock());
        pause(&mut sender, 20);
        sender.run(3 * SECOND);
        assert_eq!((stills(&sender).len(), control.lock().started), (0, 1));
        assert_eq!((new_frames(&sender, 5 * SECOND).len(), sender.video.repeats()), (90, 600));
    }
}

#[test]
fn after_an_encoder_has_failed_the_still_stays_until_the_publishers_keyframe() {
    let (mut sender, control) = before_a_pause();
    pause(&mut sender, 10);
    control.lock().has_failed = true;
    sender.run(500_000);
    assert!(sender.rig.core.keyframe_due(sender.rig.epoch, sender.rig.now));
    assert!(sender.audio.end() - sender.video.end() < 300_000);
    sender.run(2_500_000);
    assert_eq!(new_frames(&sender, 5 * SECOND)[0], (16 * SECOND, false));
    assert_eq!(sender.video.holes, 0);
}
