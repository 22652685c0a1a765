//! Encodes the stills of a pause, and re-encodes the publisher's frames after it: see [`headwater_live::still`].

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use futures_util::FutureExt as _;
use headwater_live::still::{Encoded, Job, SourceFrame, StillEncoder, StillError};
use headwater_media::codec::h264::{self, H264Config};
use headwater_media::codec::{CodecError, sei};
use headwater_media::{ClockRate, Codec, Frame, MediaDuration, MediaTime, WallTime};
use openh264::encoder::{BitRate, Encoder, EncoderConfig, FrameRate, Profile, QpRange};
use tokio::sync::mpsc::error::{TryRecvError, TrySendError};
use tokio::sync::{Semaphore, mpsc};

use super::colors::Colors;
use super::decoder::Decoder;
use super::encoder::openh264_encoder;
use super::ladder::is_plain_h264;
use super::raw_frame::RawFrame;
use super::{TranscodeError, thread};

/// Jobs that may wait: several seconds of video.
const JOBS_MAX: usize = 128;
/// The frames that encoders reorder, for one that does not say.
const USUAL_REORDER_FRAMES: u8 = 2;
/// The range of the quantizer. Its upper end keeps a slide's small print sharp.
const QP: (u8, u8) = (18, 28);
/// The rate that the encoder plans for, and its bits for each pixel of a frame.
const FRAME_RATE: u32 = 30;
const BITS_PER_PIXEL: f64 = 0.08;

/// Starts an encoder on a thread of its own, which holds one of the `permits`.
pub(super) fn start(
    permits: &Arc<Semaphore>,
    source: &Codec,
    frames: Vec<SourceFrame>,
) -> Result<Box<dyn StillEncoder>, StillError> {
    let config = match source {
        Codec::H264(config) if is_plain_h264(config) && source.pixels().is_none() => config.clone(),
        _ => return Err("stills need H.264 in 8 bits and 4:2:0, with square pixels".into()),
    };
    let permit = Arc::clone(permits).try_acquire_owned();
    let permit = permit.map_err(|_| "as many streams as `[limits] renditions` have stills")?;
    let (jobs, waiting) = mpsc::channel(JOBS_MAX);
    let (done, results) = mpsc::channel(JOBS_MAX);
    // The thread's end closes `results`.
    drop(thread::spawn("still", async move {
        let _permit = permit;
        if let Err(error) = work(config, frames, waiting, &done).await {
            // The pause may be over, and then nobody needs to know.
            let _ = done.send(Err(error)).await;
        }
        Ok(())
    }));
    Ok(Box::new(Handle { jobs, results }))
}

async fn work(
    source: H264Config,
    frames: Vec<SourceFrame>,
    mut jobs: mpsc::Receiver<Job>,
    done: &mpsc::Sender<Result<Encoded, TranscodeError>>,
) -> Result<(), TranscodeError> {
    let mut worker = Box::new(Worker::new(source, frames)?);
    while let Some(job) = jobs.recv().await.filter(|_| !done.is_closed()) {
        let encoded = match job {
            Job::Decode(frame) => worker.decode(frame, false).map(|_| None)?,
            Job::Still => Some(worker.still()?),
            Job::Reencode { frame, keyframe } => worker.reencode(frame, keyframe)?,
        };
        if let Some(encoded) = encoded
            && done.send(Ok(encoded)).await.is_err()
        {
            break;
        }
    }
    Ok(())
}

struct Handle {
    jobs: mpsc::Sender<Job>,
    results: mpsc::Receiver<Result<Encoded, TranscodeError>>,
}

impl StillEncoder for Handle {
    fn send(&mut self, job: Job) -> Result<(), StillError> {
        match self.jobs.try_send(job) {
            Err(TrySendError::Full(_)) => Err("the encoder does not keep up".into()),
            // `receive` has the cause.
            Ok(()) | Err(TrySendError::Closed(_)) => Ok(()),
        }
    }

    fn receive(&mut self) -> Result<Option<Encoded>, StillError> {
        match self.results.try_recv() {
            Ok(result) => Ok(Some(result?)),
            Err(TryRecvError::Empty) => Ok(None),
            Err(TryRecvError::Disconnected) => Err("the encoder's thread has ended".into()),
        }
    }
}

struct Worker {
    source: H264Config,
    decoder: Decoder,
    /// Decoded frames by their time, which wait for the B-frames before them.
    held: BTreeMap<i64, RawFrame>,
    held_max: usize,
    /// The last that has left them.
    shown: Option<(i64, RawFrame)>,
    encoder: Encoder,
    units: h264::AccessUnits,
    /// The headers of what is encoded, from the first frame on.
    codec: Option<Codec>,
    /// A keyframe may have to wait for a frame that is held.
    owes_keyframe: bool,
}

impl Worker {
    fn new(source: H264Config, frames: Vec<SourceFrame>) -> Result<Self, TranscodeError> {
        let codec = Codec::H264(source.clone());
        let reordered =
            if source.reorder_is_open() { USUAL_REORDER_FRAMES } else { source.reorder_frames };
        let mut worker = Self {
            decoder: Decoder::in_decode_order(&source)?,
            held: BTreeMap::new(),
            held_max: reordered.into(),
            shown: None,
            encoder: encoder_for(&source, Colors::of(&codec, &[]))?,
            source,
            units: h264::AccessUnits::default(),
            codec: None,
            owes_keyframe: false,
        };
        for (index, frame) in frames.into_iter().enumerate() {
            worker.decode(frame, index == 0)?;
        }
        Ok(worker)
    }

    /// Returns the time of a frame whose turn to be shown has come.
    fn decode(
        &mut self,
        frame: SourceFrame,
        keyframe: bool,
    ) -> Result<Option<i64>, TranscodeError> {
        let (pts, payload) = (MediaTime::new(frame.pts, ClockRate::VIDEO), frame.payload);
        let (duration, capture) = (MediaDuration::new(0, ClockRate::VIDEO), WallTime::default());
        self.decoder.send(&Frame { pts, dts: pts, duration, keyframe, capture, payload })?;
        let Some(decoded) = self.decoder.receive().now_or_never() else { return Ok(None) };
        let raw_frame = decoded?.1.ok_or(TranscodeError::NoDecoder)?;
        let is_overtaken = self.shown.as_ref().is_some_and(|(shown, _)| frame.pts < *shown);
        if self.held_max == 0 || !is_overtaken {
            self.held.insert(frame.pts, raw_frame);
        }
        if self.held.len() <= self.held_max {
            return Ok(None);
        }
        self.shown = self.held.pop_first();
        Ok(self.shown.as_ref().map(|(pts, _)| *pts))
    }

    fn still(&mut self) -> Result<Encoded, TranscodeError> {
        self.shown = std::mem::take(&mut self.held).pop_last().or(self.shown.take());
        let (payload, _) = self.encode(true)?;
        let codec = self.codec.clone().ok_or(CodecError::Truncated("the encoder's headers"))?;
        Ok(Encoded::Still { codec, payload })
    }

    fn reencode(
        &mut self,
        frame: SourceFrame,
        keyframe: bool,
    ) -> Result<Option<Encoded>, TranscodeError> {
        self.owes_keyframe |= keyframe;
        let captions = sei::caption_data(&Codec::H264(self.source.clone()), &frame.payload);
        let Some(pts) = self.decode(frame, false)? else { return Ok(None) };
        let is_keyframe_due = std::mem::take(&mut self.owes_keyframe);
        let (payload, keyframe) = self.encode(is_keyframe_due)?;
        let payload = sei::with_caption_data(payload, &captions);
        Ok(Some(Encoded::Frame { frame: SourceFrame { pts, payload }, keyframe }))
    }

    /// Encodes the frame that is shown. Also returns whether it has become a keyframe.
    fn encode(&mut self, keyframe: bool) -> Result<(Bytes, bool), TranscodeError> {
        let (_, raw_frame) = self.shown.as_ref().ok_or(TranscodeError::NoDecoder)?;
        if keyframe {
            self.encoder.force_intra_frame();
        }
        let unit = self.units.annex_b(&self.encoder.encode(raw_frame)?.to_vec())?;
        if let Some(config) = unit.config_changed {
            // Viewers who play a rendition because of the source's B-frames stay on it.
            let reorder_frames = self.source.reorder_frames;
            self.codec = Some(Codec::H264(H264Config { reorder_frames, ..config }));
        }
        Ok((unit.payload, unit.keyframe))
    }
}

/// It keeps the source's profile, for which WebRTC viewers have negotiated.
fn encoder_for(source: &H264Config, colors: Colors) -> Result<Encoder, TranscodeError> {
    let pixels = f64::from(source.resolution.width) * f64::from(source.resolution.height);
    let config = EncoderConfig::new()
        .max_frame_rate(FrameRate::from_hz(FRAME_RATE as f32))
        .bitrate(BitRate::from_bps((pixels * BITS_PER_PIXEL) as u32 * FRAME_RATE))
        .profile(match source.profile {
            100 => Profile::High,
            77 => Profile::Main,
            _ => Profile::Baseline,
        })
        .qp(QpRange::new(QP.0, QP.1));
    openh264_encoder(config, colors)
}
