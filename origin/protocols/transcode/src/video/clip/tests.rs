//! Files that the tests make themselves, encoded as clips and decoded again without ffmpeg.

use std::f32::consts::TAU;
use std::path::PathBuf;

use headwater_media::fmp4::{Movie, Samples, fragment, init_section, read_file};
use headwater_media::{ConfigVersion, Frame, MediaDuration, MediaTime, PartPlan, WallTime};
use openh264::formats::YUVSource as _;

use super::framing::Orientation;
use super::*;
use crate::audio::{PcmFormat, pcm_recoder};
use crate::video::colors::Colors;
use crate::video::decoder::Decoder;
use crate::video::encoder::Encoder;
use crate::video::raw_frame::RawFrame;

const SIZE: Resolution = Resolution { width: 64, height: 48 };
/// The movie has 25 frames a second, for 2.4 s. Its tone begins after a second.
const MOVIE_FRAME_TICKS: u32 = 3_600;
const MOVIE_FRAMES: u32 = 60;
const BRIGHTNESS_STEP: u32 = 3;

async fn open(bytes: impl Into<Bytes>) -> Result<Arc<MediaFile>, ClipError> {
    MediaFile::open(bytes.into(), PathBuf::from("./missing/ffmpeg")).await.map(Arc::new)
}

fn job(file: &Arc<MediaFile>, format: ClipFormat, extent: Extent) -> Job {
    let (file, cancelled) = (Arc::clone(file), CancellationToken::new());
    Job { file, format, extent, keyframe_interval_s: 1, bytes_max: usize::MAX, cancelled }
}

fn h264(width: u32, height: u32) -> ClipFormat {
    ClipFormat::H264 { width, height, frame_ticks: USUAL_FRAME_TICKS }
}

fn png(width: u32, height: u32, rgba: [u8; 4]) -> Vec<u8> {
    let mut file = Vec::new();
    let mut encoder = png::Encoder::new(&mut file, width, height);
    encoder.set_color(png::ColorType::Rgba);
    let pixels = rgba.repeat((width * height) as usize);
    encoder.write_header().unwrap().write_image_data(&pixels).unwrap();
    file
}

/// 64 × 32 pixels as it is stored, white on the left and black on the right.
fn jpeg(orientation: u8) -> Vec<u8> {
    let exif =
        [b"Exif\0\0MM\0*\0\0\0\x08\0\x01\x01\x12\0\x03\0\0\0\x01\0", &[orientation, 0, 0][..]];
    let pixels: Vec<u8> = (0..64 * 32).map(|at| if at % 64 < 32 { 255 } else { 0 }).collect();
    let mut file = Vec::new();
    let mut encoder = jpeg_encoder::Encoder::new(&mut file, 90);
    encoder.add_app_segment(1, exif.concat()).unwrap();
    encoder.encode(&pixels, 64, 32, jpeg_encoder::ColorType::Luma).unwrap();
    file
}

fn frame(
    index: usize,
    ticks: u32,
    rate: ClockRate,
    ClipFrame { payload, keyframe }: ClipFrame,
) -> Frame {
    let time = MediaTime::new(index as i64 * i64::from(ticks), rate);
    let duration = MediaDuration::new(ticks.into(), rate);
    Frame { pts: time, dts: time, duration, keyframe, capture: WallTime::default(), payload }
}

fn config(codec: Codec, rate: ClockRate, frame_ticks: u32) -> TrackConfig {
    let parts = PartPlan { target_ticks: frame_ticks, frame_ticks };
    TrackConfig { version: ConfigVersion(0), codec, rate, parts }
}

/// Flat frames that grow brighter.
async fn movie_video() -> (TrackConfig, Vec<Frame>) {
    let mut encoder = Encoder::for_clip(SIZE, MOVIE_FRAME_TICKS, Colors::bt_709(), true).unwrap();
    let mut units = headwater_media::codec::h264::AccessUnits::default();
    let mut frames = Vec::new();
    for index in 0..MOVIE_FRAMES {
        let mut data = vec![128; RawFrame::bytes(SIZE)];
        data[..64 * 48].fill((20 + index * BRIGHTNESS_STEP) as u8);
        encoder.send(&RawFrame::new(SIZE, data.into()).unwrap(), index % 5 == 0).unwrap();
        let unit = units.annex_b(&encoder.receive().await.unwrap()).unwrap();
        let encoded = ClipFrame { payload: unit.payload, keyframe: unit.keyframe };
        frames.push(frame(index as usize, MOVIE_FRAME_TICKS, ClockRate::VIDEO, encoded));
    }
    let codec = Codec::H264(units.config().unwrap().clone());
    (config(codec, ClockRate::VIDEO, MOVIE_FRAME_TICKS), frames)
}

fn movie_audio() -> (TrackConfig, Vec<Frame>) {
    let sample = |at: i32| if at < 48_000 { 0.0 } else { (at as f32 * 440.0 * TAU / 48e3).sin() };
    let samples = (0..115_200).flat_map(|at| ((sample(at) * 16e3) as i16).to_be_bytes());
    let mut recoder = pcm_recoder(PcmFormat::Linear16, 48_000, 1).unwrap();
    let start = MediaTime::new(0, ClockRate::OPUS);
    let packets = recoder.push(&samples.collect::<Vec<_>>(), start).unwrap();
    let as_frame = |(index, (_, payload))| {
        frame(index, 1_024, ClockRate::OPUS, ClipFrame { payload, keyframe: true })
    };
    let frames = packets.into_iter().enumerate().map(as_frame).collect();
    (config(recoder.codec().unwrap(), ClockRate::OPUS, 1_024), frames)
}

/// An MP4 file with its index at the end, and several chunks a track.
fn mp4(tracks: &[(TrackConfig, Vec<Frame>)]) -> Vec<u8> {
    let (mut movie, mut file) = (Movie::default(), Vec::new());
    for (config, frames) in tracks {
        let track = movie.add_track(init_section(config).unwrap(), config.rate);
        for chunk in frames.chunks(25) {
            let samples = Samples::parse(&fragment_of(config, chunk).into()).unwrap();
            file.extend(movie.append(track, samples, 0));
        }
    }
    file.extend(movie.finish(MediaTime::new(2_400_000, ClockRate::MICROS)).unwrap());
    file
}

fn fragment_of(config: &TrackConfig, frames: &[Frame]) -> Vec<u8> {
    fragment(1, frames, config).unwrap().to_bytes().to_vec()
}

async fn decoded(clip: &Clip) -> Vec<RawFrame> {
    let (mut decoder, mut raw_frames) = (Decoder::built_in(&clip.codec).unwrap(), Vec::new());
    for (index, encoded) in clip.frames.iter().enumerate() {
        decoder.send(&frame(index, clip.frame_ticks, clip.rate, encoded.clone())).unwrap();
    }
    decoder.finish().unwrap();
    for _ in &clip.frames {
        raw_frames.push(decoder.receive().await.unwrap().1.unwrap());
    }
    raw_frames
}

/// Y, Cb and Cr.
fn color_at(raw_frame: &RawFrame, x: usize, y: usize) -> [u8; 3] {
    let (width, _) = raw_frame.dimensions();
    let chroma = y / 2 * width / 2 + x / 2;
    [raw_frame.y()[y * width + x], raw_frame.u()[chroma], raw_frame.v()[chroma]]
}

#[track_caller]
fn assert_near(found: [u8; 3], wanted: [u8; 3]) {
    let is_near = found.iter().zip(wanted).all(|(found, wanted)| found.abs_diff(wanted) <= 4);
    assert!(is_near, "{found:?} is not {wanted:?}");
}

const BLACK: [u8; 3] = [16, 128, 128];
const WHITE: [u8; 3] = [235, 128, 128];

#[tokio::test]
async fn an_image_is_a_second_of_video_between_black_bars_whose_repeats_cost_little() {
    let file = open(png(901, 901, [255, 0, 0, 255])).await.unwrap();
    assert_eq!(file.video_format(), h264(902, 902));
    let clip = job(&file, h264(320, 180), Extent::Whole).run().await.unwrap();
    assert_eq!(clip.codec.resolution(), Some(Resolution { width: 320, height: 180 }));
    assert_eq!((clip.frames.len(), clip.period_micros), (30, SECOND_MICROS));
    assert!(clip.frames[0].keyframe);
    assert!(clip.frames[1..].iter().all(|frame| !frame.keyframe && frame.payload.len() < 100));
    let last = decoded(&clip).await.pop().unwrap();
    assert_near(color_at(&last, 160, 4), [63, 102, 240]);
    assert_near(color_at(&last, 60, 90), BLACK);
    assert_near(color_at(&last, 260, 90), BLACK);
}

#[tokio::test]
async fn what_is_transparent_is_black_and_the_smallest_image_plays() {
    let file = open(png(1, 1, [255, 255, 255, 0])).await.unwrap();
    let clip = job(&file, file.video_format(), Extent::Still).run().await.unwrap();
    assert_near(color_at(&decoded(&clip).await[0], 8, 8), BLACK);
}

#[tokio::test]
async fn a_photo_is_turned_as_its_camera_says() {
    for (orientation, format, white, black) in [
        (1, h264(64, 32), (8, 16), (56, 16)),
        (3, h264(64, 32), (56, 16), (8, 16)),
        (6, h264(32, 64), (16, 8), (16, 56)),
        (8, h264(32, 64), (16, 56), (16, 8)),
    ] {
        let file = open(jpeg(orientation)).await.unwrap();
        assert_eq!(file.video_format(), format);
        let first = file.first_frame().await.unwrap();
        assert_near(color_at(&first, white.0, white.1), WHITE);
        assert_near(color_at(&first, black.0, black.1), BLACK);
    }
    assert!(Orientation::of_quarter_turns(1) == Orientation::of_exif(6));
}

#[tokio::test]
async fn a_movie_keeps_its_pace_at_another_size_and_frame_rate() {
    let (config, frames) = movie_video().await;
    let fragmented = [init_section(&config).unwrap().to_vec(), fragment_of(&config, &frames)];
    for bytes in [mp4(&[(config, frames)]), fragmented.concat()] {
        let file = open(bytes).await.unwrap();
        assert_eq!(file.video_format(), h264(64, 48));
        let clip = job(&file, h264(128, 96), Extent::Whole).run().await.unwrap();
        assert_eq!((clip.frames.len(), clip.period_micros), (72, 2_400_000));
        for (index, raw_frame) in (0..).zip(decoded(&clip).await).step_by(6) {
            let brightness = 20 + index * 5 / 6 * BRIGHTNESS_STEP;
            assert_near(color_at(&raw_frame, 64, 48), [brightness as u8, 128, 128]);
        }
        let still = job(&file, h264(128, 96), Extent::Still).run().await.unwrap();
        assert_near(color_at(&decoded(&still).await[29], 64, 48), [20, 128, 128]);
    }
}

#[tokio::test]
async fn keyframes_are_a_whole_interval_apart_and_no_group_is_left_too_short() {
    let (config, frames) = movie_video().await;
    let init = init_section(&config).unwrap().to_vec();
    for (movie_frames, extent, keyframe_interval_s, groups) in [
        (60, Extent::Still, 2, &[60][..]),
        (60, Extent::Whole, 4, &[72]),
        (60, Extent::Whole, 2, &[54, 18]),
        (60, Extent::Whole, 1, &[30, 24, 18]),
        (50, Extent::Whole, 1, &[30, 30]),
        (45, Extent::Whole, 1, &[30, 24]),
        (26, Extent::Whole, 1, &[16, 16]),
        (5, Extent::Whole, 2, &[6]),
    ] {
        let file = [init.clone(), fragment_of(&config, &frames[..movie_frames])].concat();
        let usual = job(&open(file).await.unwrap(), h264(64, 48), extent);
        let clip = Job { keyframe_interval_s, ..usual }.run().await.unwrap();
        let found: Vec<_> =
            clip.frames.chunk_by(|_, next| !next.keyframe).map(<[_]>::len).collect();
        assert_eq!(found, groups, "{movie_frames} frames, {keyframe_interval_s} s");
    }
}

#[tokio::test]
async fn a_movies_audio_plays_in_time_in_the_streams_codec_and_a_still_is_silent() {
    let file = open(mp4(&[movie_video().await, movie_audio()])).await.unwrap();
    let aac = |rate, channels| ClipFormat::Aac(AacConfig::lc(rate, channels).unwrap().asc.to_vec());
    let opus = ClipFormat::Opus { channels: 2, pre_skip: 312, input_sample_rate: 48_000 };
    for format in [aac(48_000, 2), aac(44_100, 1), aac(16_000, 1), opus] {
        let clip = job(&file, format.clone(), Extent::Whole).run().await.unwrap();
        assert_eq!(ClipFormat::closest_to(&config(clip.codec.clone(), clip.rate, 1)), format);
        let packets: Vec<_> = clip.frames.iter().map(|frame| frame.payload.clone()).collect();
        let samples = crate::audio::soundtrack::decode(&clip.codec, &packets);
        assert!((115_200..119_000).contains(&(samples.len() + 1_000)), "{}", samples.len());
        let tone = samples.iter().position(|sample| sample.abs() > 0.2).unwrap();
        // The file's own encoder has delayed the tone by 1,024 samples.
        assert!(tone.abs_diff(49_024) < 1_500, "{format:?}: the tone begins at {tone}");
        let still = job(&file, format, Extent::Still).run().await.unwrap();
        let silence = Silence::of(&still.codec).unwrap().payload;
        assert!(still.frames.iter().all(|frame| frame.payload == silence));
    }
}

#[tokio::test]
async fn a_file_that_cannot_be_used_is_refused_with_the_cause() {
    let (mut other_codec, frames) = movie_video().await;
    let movie = mp4(&[(other_codec.clone(), frames.clone())]);
    let mut huge = png(1, 1, [0; 4]);
    huge.splice(16..33, *b"\0\0\x4e\x20\0\0\x4e\x20\x08\x06\0\0\0\xe3\x70\x46\x39");
    other_codec.codec =
        Codec::Vp9(headwater_media::codec::vp9::Vp9Config::from_keyframe(VP9).unwrap().unwrap());
    let vp9 = frame(0, 3_000, ClockRate::VIDEO, ClipFrame { payload: VP9.into(), keyframe: true });
    let endless =
        frames.iter().map(|it| ClipFrame { payload: it.payload.clone(), keyframe: it.keyframe });
    let endless =
        endless.enumerate().map(|(index, it)| frame(index, 9_000_000, ClockRate::VIDEO, it));
    let slow = movie_video().await.0;
    let endless =
        [init_section(&slow).unwrap().to_vec(), fragment_of(&slow, &Vec::from_iter(endless))];
    for (bytes, cause) in [
        (Vec::new(), "it is empty"),
        (b"<!doctype html>".to_vec(), "a web page"),
        (b"GIF89a".to_vec(), "a GIF image"),
        (b"RIFF\0\0\0\0WEBPVP8 ".to_vec(), "a WebP image"),
        (b"\0\0\0\x18ftypheic".to_vec(), "HEIC"),
        (b"secret = 1".to_vec(), "unknown format"),
        (png(64, 64, [9; 4])[..60].to_vec(), "damaged"),
        (jpeg(1)[..200].to_vec(), "damaged"),
        (huge, "20000 × 20000 pixels"),
        (movie[..movie.len() / 3].to_vec(), "no index"),
        (mp4(&[movie_audio()]), "no video"),
        (mp4(&[(other_codec, vec![vp9])]), "needs ffmpeg"),
        (endless.concat(), "longer than 60 minutes"),
    ] {
        let message = open(bytes).await.err().unwrap().to_string();
        assert!(message.contains(cause), "{message} lacks {cause}");
    }
}

/// The header of a VP9 keyframe of 64 × 48 pixels.
const VP9: &[u8] = b"\x82\x49\x83\x42\x00\x03\xf0\x02\xf6\x00\x38\x24";

#[tokio::test]
async fn a_damaged_index_is_no_panic() {
    let movie = mp4(&[movie_video().await, movie_audio()]);
    let index = movie.windows(4).rposition(|kind| kind == b"moov").unwrap();
    let mut refused = 0;
    for (at, value) in (index..movie.len()).flat_map(|at| [(at, 0), (at, 0xff)]) {
        let mut damaged = movie.clone();
        damaged[at] = value;
        refused += usize::from(read_file(&damaged.into()).is_err());
    }
    assert!(refused > 100, "{refused}");
}

#[tokio::test]
async fn a_job_ends_when_it_is_cancelled_or_outgrows_its_memory() {
    let file = open(png(64, 64, [9; 4])).await.unwrap();
    for format in [h264(64, 64), ClipFormat::usual_audio()] {
        let small = Job { bytes_max: 100, ..job(&file, format, Extent::Still) };
        assert_eq!(small.run().await.err(), Some(ClipError::NoMemory));
    }
    let cancelled = job(&file, h264(64, 64), Extent::Still);
    cancelled.cancelled.cancel();
    assert_eq!(cancelled.run().await.err(), Some(ClipError::Cancelled));
    assert!(job(&file, h264(1 << 20, 1 << 20), Extent::Still).run().await.is_err());
}

#[test]
fn a_format_that_cannot_be_encoded_gets_the_closest_that_can() {
    let video = |width, height, ticks| ClipFormat::video(Resolution { width, height }, ticks);
    assert_eq!(video(7_680, 4_320, 3_000), h264(3_840, 2_160));
    assert_eq!(video(3_000, 4_000, 3_000), h264(2_160, 2_880));
    assert_eq!(video(641, 361, 90_000), h264(640, 360));
    let surround = Codec::Aac(AacConfig::lc(48_000, 6).unwrap());
    let closest = ClipFormat::closest_to(&config(surround, ClockRate::OPUS, 1_024));
    assert_eq!(closest, ClipFormat::Aac(AacConfig::lc(48_000, 2).unwrap().asc.to_vec()));
}
