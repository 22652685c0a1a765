//! Encodes raw frames as H.264 without B-frames, one frame for each: with openh264 or with ffmpeg.

use std::collections::VecDeque;

use bytes::Bytes;
use headwater_media::codec::Resolution;
use headwater_media::{ClockRate, PlannedRendition, TrackConfig};
use openh264::OpenH264API;
use openh264::encoder::{
    BitRate, Complexity, EncoderConfig, FrameRate, Level, Profile, QpRange, RateControlMode,
};

use super::colors::Colors;
use super::ffmpeg::{Ffmpeg, Input};
use super::ladder::BITS_PER_PIXEL;
use super::raw_frame::RawFrame;
use super::{BUILT_IN_ENCODER, TranscodeError, VideoOptions};

/// ffmpeg makes a keyframe where the timestamp, in frames, is a multiple of this. Its encoders
/// control the bitrate by the frame rate, and ignore the jump.
const KEYFRAME_TICKS: i64 = 1 << 14;
/// The range of the quantizer. No frame may be skipped, so only its upper end can hold the bitrate.
const QP: (u8, u8) = (12, 51);
/// Text stays sharp, and a photo takes about one bit a pixel.
const STILL_QP: u8 = 26;

/// Pixels per second that x264 encodes on one thread. More threads cut each frame into slices, which
/// costs CPU and bits.
const ONE_THREAD_PIXEL_RATE_MAX: u64 = 960 * 540 * 30;

/// An encoder for one size and bitrate.
pub(super) enum Encoder {
    /// With the frames that were not yet received.
    BuiltIn(Box<openh264::encoder::Encoder>, VecDeque<Bytes>),
    /// With the next frame's timestamp.
    Ffmpeg(Box<Ffmpeg>, i64),
}

impl Encoder {
    pub(super) fn new(
        options: &VideoOptions,
        plan: &PlannedRendition,
        source: &TrackConfig,
        colors: Colors,
    ) -> Result<Self, TranscodeError> {
        let fps = f64::from(source.rate.hz()) / f64::from(source.parts.frame_ticks.max(1));
        let fps = fps.round().clamp(1.0, 240.0) as u32;
        if options.encoder != BUILT_IN_ENCODER {
            let input = Input { tag: *b"I420", size: plan.resolution, ticks_per_second: fps };
            let (before, after) = ffmpeg_arguments(&options.encoder, plan, fps, colors);
            let child = Ffmpeg::start(&options.ffmpeg, &input, (before, &after))?;
            return Ok(Self::Ffmpeg(Box::new(child), 0));
        }
        // openh264 plans for 60 fps at most.
        let planned_fps = fps.min(60);
        let config = EncoderConfig::new()
            .max_frame_rate(FrameRate::from_hz(planned_fps as f32))
            .bitrate(BitRate::from_bps(plan.bitrate / fps * planned_fps))
            .qp(QpRange::new(QP.0, QP.1))
            .level(match plan.level() {
                31 => Level::Level_3_1,
                32 => Level::Level_3_2,
                42 => Level::Level_4_2,
                _ => Level::Level_5_2,
            });
        Self::built_in(config, colors)
    }

    /// The built-in encoder, at the level that it needs. A still has a constant quality, since it
    /// would else grow sharper after each keyframe.
    pub(super) fn for_clip(
        size: Resolution,
        frame_ticks: u32,
        colors: Colors,
        is_still: bool,
    ) -> Result<Self, TranscodeError> {
        let fps = ClockRate::VIDEO.hz() as f32 / frame_ticks.max(1) as f32;
        let bitrate = (f64::from(size.width * size.height) * BITS_PER_PIXEL) as u32;
        let (finest, coarsest) = if is_still { (STILL_QP, STILL_QP) } else { QP };
        let config = EncoderConfig::new()
            .max_frame_rate(FrameRate::from_hz(fps))
            .bitrate(BitRate::from_bps(bitrate))
            .qp(QpRange::new(finest, coarsest));
        Self::built_in(config, colors)
    }

    fn built_in(config: EncoderConfig, colors: Colors) -> Result<Self, TranscodeError> {
        let encoder = openh264_encoder(config.profile(Profile::Baseline), colors)?;
        Ok(Self::BuiltIn(Box::new(encoder), VecDeque::new()))
    }

    /// Takes the next raw frame, which must have the planned size.
    pub(super) fn send(
        &mut self,
        raw_frame: &RawFrame,
        keyframe: bool,
    ) -> Result<(), TranscodeError> {
        match self {
            Self::BuiltIn(encoder, ready) => {
                if keyframe {
                    encoder.force_intra_frame();
                }
                ready.push_back(encoder.encode(raw_frame)?.to_vec().into());
            }
            Self::Ffmpeg(child, ticks) => {
                if keyframe {
                    *ticks += (-*ticks).rem_euclid(KEYFRAME_TICKS);
                }
                child.send(*ticks, raw_frame.data().clone());
                *ticks += 1;
            }
        }
        Ok(())
    }

    /// Ends the input, so that all frames come out.
    pub(super) fn finish(&mut self) {
        if let Self::Ffmpeg(child, _) = self {
            child.finish();
        }
    }

    /// See [`Ffmpeg::expect_output`].
    pub(super) fn expect_output(&mut self) {
        if let Self::Ffmpeg(child, _) = self {
            child.expect_output();
        }
    }

    /// Waits for the next frame, in Annex B. Cancel-safe.
    pub(super) async fn receive(&mut self) -> Result<Bytes, TranscodeError> {
        match self {
            Self::BuiltIn(_, ready) => match ready.pop_front() {
                Some(frame) => Ok(frame),
                None => std::future::pending().await,
            },
            Self::Ffmpeg(child, _) => Ok(child.receive().await?.data),
        }
    }
}

/// The library's encoder, which makes one frame for each, and keyframes only on request.
pub(super) fn openh264_encoder(
    config: EncoderConfig,
    colors: Colors,
) -> Result<openh264::encoder::Encoder, TranscodeError> {
    let config = config
        .rate_control_mode(RateControlMode::Bitrate)
        .vui(colors.vui())
        // A sixth less CPU than `Medium`, for 0.01 dB.
        .complexity(Complexity::Low)
        .skip_frames(false)
        .scene_change_detect(false)
        .num_threads(1);
    let mut encoder =
        openh264::encoder::Encoder::with_api_config(OpenH264API::from_source(), config)?;
    silence(&mut encoder);
    Ok(encoder)
}

/// Keeps openh264 from writing a warning about `skip_frames` into the node's log. The crate turns its
/// messages off only after that one.
#[allow(unsafe_code, reason = "the crate has no safe way to set this option in time")]
fn silence(encoder: &mut openh264::encoder::Encoder) {
    let mut level = openh264_sys2::WELS_LOG_QUIET;
    // SAFETY: this option reads one `int` during the call, and is allowed before initialization.
    unsafe {
        encoder
            .raw_api()
            .set_option(openh264_sys2::ENCODER_OPTION_TRACE_LEVEL, (&raw mut level).cast())
    };
}

/// The arguments for the input and for the output.
fn ffmpeg_arguments(
    encoder: &str,
    plan: &PlannedRendition,
    fps: u32,
    colors: Colors,
) -> (&'static str, String) {
    let filter = if encoder == "h264_vaapi" { ",format=nv12,hwupload" } else { "" };
    let (before, own) = match encoder {
        "libx264" => (
            "",
            // The smaller motion search saves a tenth, for 0.01 dB.
            "-preset veryfast -tune zerolatency -x264-params me=dia -profile:v baseline \
             -sc_threshold 0 -forced-idr 1",
        ),
        "h264_nvenc" => {
            ("", "-preset p4 -tune ll -profile:v baseline -delay 0 -zerolatency 1 -forced-idr 1")
        }
        "h264_vaapi" => (
            "-init_hw_device vaapi=gpu -filter_hw_device gpu",
            "-profile:v constrained_baseline -async_depth 1",
        ),
        _ => ("", ""),
    };
    let pixel_rate = u64::from(plan.resolution.width * plan.resolution.height) * u64::from(fps);
    let threads = if pixel_rate <= ONE_THREAD_PIXEL_RATE_MAX { "-threads 1" } else { "" };
    let (bitrate, colors) = (plan.bitrate, colors.filter());
    // With NUT the parameter sets are global; `dump_extra` repeats them before each keyframe.
    let after = format!(
        "-c:v {encoder} {own} {threads} -bf 0 -g {KEYFRAME_TICKS} -b:v {bitrate} -maxrate {bitrate} \
         -bufsize {bitrate} -filter_threads 1 -vf {colors}{filter} \
         -enc_time_base 1:{fps} \
         -force_key_frames expr:lt(mod(round(t*{fps}),{KEYFRAME_TICKS}),1) -bsf:v dump_extra"
    );
    (before, after)
}
