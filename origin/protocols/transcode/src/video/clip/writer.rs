//! Encodes raw frames as a clip of H.264, at a constant frame rate.

use futures_util::FutureExt as _;
use headwater_media::codec::{Resolution, h264};
use headwater_media::{ClockRate, Codec, MediaDuration};

use super::framing::Letterbox;
use super::{Clip, ClipError, ClipFrame, Job, frames_in};
use crate::video::TranscodeError;
use crate::video::encoder::Encoder;
use crate::video::raw_frame::RawFrame;

/// A stream starts no segment at a keyframe that follows another within half a second.
const LAST_GROUP_MIN_MICROS: i64 = 600_000;

pub(super) struct VideoWriter<'a> {
    job: &'a Job,
    frame_ticks: u32,
    period_micros: i64,
    letterbox: Letterbox,
    encoder: Encoder,
    units: h264::AccessUnits,
    /// What the next frames show.
    shown: Option<RawFrame>,
    frames: Vec<ClipFrame>,
    bytes: usize,
}

impl<'a> VideoWriter<'a> {
    pub(super) fn new(job: &'a Job, size: Resolution, frame_ticks: u32) -> Result<Self, ClipError> {
        let (colors, movie) = (job.file.colors(), job.movie());
        Ok(Self {
            job,
            frame_ticks,
            period_micros: job.period_micros(),
            letterbox: Letterbox::new(job.file.size, size, colors),
            encoder: Encoder::for_clip(size, frame_ticks, colors, movie.is_none())?,
            units: h264::AccessUnits::default(),
            shown: None,
            frames: Vec::new(),
            bytes: 0,
        })
    }

    /// Takes the next raw frame in display order, with its time in the period.
    pub(super) fn show_from(&mut self, micros: i64, raw_frame: RawFrame) -> Result<(), ClipError> {
        let half_frame = self.micros_of(1) / 2;
        if self.shown.is_some() {
            self.encode_until((micros - half_frame).clamp(0, self.period_micros))?;
        }
        self.shown = self.letterbox.fit(&raw_frame);
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Clip, ClipError> {
        self.encode_until(self.period_micros)?;
        let config = self.units.config().cloned().ok_or(TranscodeError::NoDecoder)?;
        Ok(Clip {
            codec: Codec::H264(config),
            rate: ClockRate::VIDEO,
            frame_ticks: self.frame_ticks,
            period_micros: self.period_micros,
            frames: self.frames,
        })
    }

    fn micros_of(&self, frames: usize) -> i64 {
        MediaDuration::new(frames as i64 * i64::from(self.frame_ticks), ClockRate::VIDEO).micros()
    }

    /// Groups last a whole interval, since a restream's target expects later ones to be no longer than
    /// its first. If the last would be too short, it takes from the one before.
    fn is_keyframe(&self, index: usize) -> bool {
        let interval = self.job.keyframe_interval_micros();
        let last_group = (self.period_micros - 1) / interval;
        let rest = self.period_micros - last_group * interval;
        let last_length = rest.max(LAST_GROUP_MIN_MICROS.min((interval + rest) / 2));
        let group_of = |index: usize| match self.micros_of(index) {
            micros if micros >= self.period_micros - last_length => last_group,
            micros => micros / interval,
        };
        index == 0 || group_of(index) != group_of(index - 1)
    }

    fn encode_until(&mut self, micros: i64) -> Result<(), ClipError> {
        let shown = self.shown.clone().ok_or(TranscodeError::Scale)?;
        for index in self.frames.len()..frames_in(micros, self.frame_ticks, ClockRate::VIDEO) {
            if self.job.cancelled.is_cancelled() {
                return Err(ClipError::Cancelled);
            }
            self.encoder.send(&shown, self.is_keyframe(index))?;
            // The built-in encoder has a frame ready at once.
            let encoded = self.encoder.receive().now_or_never().ok_or(TranscodeError::NoDecoder)?;
            let unit = self.units.annex_b(&encoded?).map_err(TranscodeError::from)?;
            self.bytes += unit.payload.len() + size_of::<ClipFrame>();
            if self.bytes > self.job.bytes_max {
                return Err(ClipError::NoMemory);
            }
            self.frames.push(ClipFrame { payload: unit.payload, keyframe: unit.keyframe });
        }
        Ok(())
    }
}
