//! The first video and audio track of an MP4 file, and their decoding.

use std::path::PathBuf;

use bytes::Bytes;
use futures_util::FutureExt as _;
use headwater_media::codec::{MediaKind, Resolution};
use headwater_media::fmp4::{FileTrack, TrackContent, read_file};
use headwater_media::{ClockRate, Codec, Frame, MediaDuration, MediaTime, WallTime};

use super::framing::Orientation;
use super::{ClipError, SECOND_MICROS, USUAL_FRAME_TICKS};
use crate::audio::soundtrack::Soundtrack;
use crate::video::colors::Colors;
use crate::video::decoder::{Decoder, needs_ffmpeg};
use crate::video::ffmpeg::{IN_FLIGHT_MAX, is_installed};
use crate::video::raw_frame::RawFrame;

/// It bounds the work of encoding, which the file's size does not.
const MINUTES_MAX: i64 = 60;
/// The frames that are decoded to check a file. They include the first B-frames.
const CHECKED_FRAMES: usize = 16;

pub(super) struct Movie {
    codec: Codec,
    /// In decode order, from the first keyframe on. Times are at 90 kHz, and 0 where the period begins.
    frames: Vec<Frame>,
    soundtrack: Option<Soundtrack>,
    orientation: Orientation,
    /// `None` for the built-in decoder.
    ffmpeg: Option<PathBuf>,
    /// As it is displayed.
    pub(super) size: Resolution,
    pub(super) colors: Colors,
    pub(super) period_micros: i64,
}

impl Movie {
    /// Reads a file, and decodes its beginning.
    pub(super) async fn open(file: &Bytes, ffmpeg: PathBuf) -> Result<Self, ClipError> {
        let mut movie = Self::read(file)?;
        if is_installed(&ffmpeg) {
            movie.ffmpeg = Some(ffmpeg);
        } else if needs_ffmpeg(&movie.codec) {
            return Err(movie.needs_ffmpeg());
        }
        movie.decode_first(CHECKED_FRAMES, |_, _| Ok(())).await?;
        if let Some(soundtrack) = &movie.soundtrack {
            soundtrack.check().map_err(unusable_audio)?;
        }
        Ok(movie)
    }

    fn read(file: &Bytes) -> Result<Self, ClipError> {
        let tracks = read_file(file)?;
        let first = |kind| tracks.iter().find(|track| track.track.kind == kind);
        let video = first(MediaKind::Video).ok_or(ClipError::NoVideo)?;
        if let TrackContent::Unusable(why) = &video.track.content {
            return Err(ClipError::Track("video", why.clone()));
        }
        let codec = video.frames.iter().find_map(|frame| frame.config.clone());
        let codec = codec.ok_or(ClipError::NoVideo)?;
        let (frames, start) = timed_frames(video);
        let keyframe = frames.first().ok_or(ClipError::NoVideo)?;
        let last_ticks = frames.iter().map(|frame| frame.pts.ticks()).max().unwrap_or(0);
        let shown = frames.iter().filter(|frame| frame.pts.ticks() >= 0).count() as i64;
        let mean_ticks = last_ticks.checked_div(shown - 1).filter(|ticks| *ticks > 0);
        let frame_ticks = mean_ticks.unwrap_or(USUAL_FRAME_TICKS.into());
        let period_ticks = last_ticks.max(0).saturating_add(frame_ticks);
        let period_micros = MediaDuration::new(period_ticks, ClockRate::VIDEO).micros();
        if period_micros > MINUTES_MAX * 60 * SECOND_MICROS {
            return Err(ClipError::TooLong(MINUTES_MAX));
        }
        let audio = first(MediaKind::Audio).map(|audio| Soundtrack::new(audio, start));
        let orientation = Orientation::of_quarter_turns(video.quarter_turns);
        Ok(Self {
            soundtrack: audio.transpose().map_err(unusable_audio)?,
            orientation,
            ffmpeg: None,
            size: orientation.upright_size(codec.display_size().ok_or(ClipError::NoVideo)?),
            colors: Colors::of(&codec, &keyframe.payload),
            period_micros,
            codec,
            frames,
        })
    }

    fn needs_ffmpeg(&self) -> ClipError {
        ClipError::NeedsFfmpeg(self.codec.codecs_string())
    }

    /// One period of its audio as packets of `codec`, or less if the audio ends earlier.
    pub(super) fn encode_audio(&self, codec: &Codec) -> Result<Vec<Bytes>, ClipError> {
        let Some(soundtrack) = &self.soundtrack else { return Ok(Vec::new()) };
        soundtrack.encode(codec, self.period_micros).map_err(unusable_audio)
    }

    pub(super) async fn first_frame(&self) -> Result<RawFrame, ClipError> {
        let mut first = None;
        let keep = |_, raw_frame| {
            first = Some(raw_frame);
            Ok(())
        };
        self.decode_first(1, keep).await?;
        first.ok_or(ClipError::NoVideo)
    }

    /// Gives `show` each upright frame in display order, with its time in microseconds.
    pub(super) async fn decode(
        &self,
        show: impl FnMut(i64, RawFrame) -> Result<(), ClipError>,
    ) -> Result<(), ClipError> {
        self.decode_first(self.frames.len(), show).await
    }

    async fn decode_first(
        &self,
        count: usize,
        mut show: impl FnMut(i64, RawFrame) -> Result<(), ClipError>,
    ) -> Result<(), ClipError> {
        let mut unsent = self.frames.iter().take(count).peekable();
        let mut decoder = match (&self.ffmpeg, unsent.peek()) {
            (Some(program), Some(keyframe)) => Decoder::ffmpeg(&self.codec, keyframe, program)?,
            _ => Decoder::built_in(&self.codec)?,
        };
        // The times of the frames that are in the decoder.
        let mut in_flight = Vec::new();
        let mut has_output = false;
        while unsent.peek().is_some() || !in_flight.is_empty() {
            let decoded = match unsent.next_if(|_| in_flight.len() < IN_FLIGHT_MAX) {
                Some(frame) => {
                    in_flight.push(frame.pts.ticks());
                    decoder.send(frame)?;
                    if unsent.peek().is_none() {
                        decoder.finish()?;
                    }
                    let Some(decoded) = decoder.receive().now_or_never() else { continue };
                    decoded
                }
                None => {
                    decoder.expect_output();
                    decoder.receive().await
                }
            };
            let (ticks, raw_frame) = match decoded {
                Ok((ticks, Some(raw_frame))) => (ticks, raw_frame),
                Ok((_, None)) => return Err(self.needs_ffmpeg()),
                // ffmpeg has left out the last frames, and ended.
                Err(_) if has_output && unsent.peek().is_none() => return Ok(()),
                Err(error) => return Err(error.into()),
            };
            has_output = true;
            in_flight.retain(|waiting| *waiting > ticks);
            let micros = MediaTime::new(ticks, ClockRate::VIDEO).micros();
            show(micros, self.orientation.apply(raw_frame))?;
        }
        Ok(())
    }
}

fn unusable_audio(why: String) -> ClipError {
    ClipError::Track("audio", why)
}

/// The frames from the first keyframe on, and the file's time at which the period begins. An edit
/// list may hide frames before that.
fn timed_frames(video: &FileTrack) -> (Vec<Frame>, MediaTime) {
    let decodable = video.frames.iter().skip_while(|frame| !frame.keyframe);
    let stamped = decodable.filter(|frame| !frame.payload.is_empty());
    let stamped = stamped.filter_map(|frame| Some((frame, frame.stamp?)));
    let ticks = |time: MediaTime| time.to_rate(ClockRate::VIDEO).ticks();
    let start = stamped.clone().next().map_or(0, |(_, stamp)| ticks(stamp.pts).max(0));
    let in_period = |time| MediaTime::new(ticks(time).saturating_sub(start), ClockRate::VIDEO);
    let frames = stamped.map(|(frame, stamp)| Frame {
        pts: in_period(stamp.pts),
        dts: in_period(stamp.dts),
        duration: MediaDuration::new(0, ClockRate::VIDEO),
        keyframe: frame.keyframe,
        capture: WallTime::default(),
        payload: frame.payload.clone(),
    });
    (frames.collect(), MediaTime::new(start, ClockRate::VIDEO))
}
