//! Thumbnails: a JPEG of a stream's newest keyframe, made when it is requested.

use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_live::layers::{keeps_up, pixels};
use headwater_media::{Broadcast, Group, GroupSeq, MediaKind, StreamName, Track};
use jpeg_encoder::ColorType;
use openh264::formats::YUVSource as _;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, Semaphore};

use super::colors::Colors;
use super::decoder::{Decoder, needs_ffmpeg};
use super::raw_frame::{RawFrame, Scaler};
use super::{TranscodeError, VideoOptions, ffmpeg, ladder, thread};

/// The shorter side of a thumbnail, unless the video is smaller.
const LINES: u32 = 360;
const QUALITY: u8 = 80;
const TIMEOUT: Duration = Duration::from_secs(5);
/// Thumbnails made at once.
const WORKERS: usize = 2;
/// Streams whose newest thumbnail is kept; about 30 KB each.
const CACHED_MAX: usize = 256;

/// Why there is no thumbnail.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ThumbnailError {
    /// There is nothing to show.
    #[error("the stream has no video, or no keyframe yet")]
    NoKeyframe,
    /// The codec needs a program that is missing.
    #[error("this video needs ffmpeg; install that on this node, or set `[transcode] ffmpeg`")]
    NeedsFfmpeg,
    /// The keyframe is broken.
    #[error("cannot decode the keyframe: {0}")]
    Failed(String),
}

type Made = Arc<OnceCell<Result<Bytes, ThumbnailError>>>;

/// A node's thumbnails. Each keyframe is decoded once, however many clients ask.
pub struct Thumbnails {
    ffmpeg: PathBuf,
    workers: Arc<Semaphore>,
    cache: Mutex<HashMap<StreamName, (GroupSeq, Made)>>,
}

impl Thumbnails {
    /// An empty cache.
    #[must_use]
    pub fn new(options: &VideoOptions) -> Self {
        let workers = Arc::new(Semaphore::new(WORKERS));
        Self { ffmpeg: options.ffmpeg.clone(), workers, cache: Mutex::default() }
    }

    /// The JPEG.
    ///
    /// # Errors
    /// See [`ThumbnailError`].
    pub async fn get(&self, broadcast: &Broadcast) -> Result<Bytes, ThumbnailError> {
        let group = newest_keyframe(broadcast).ok_or(ThumbnailError::NoKeyframe)?;
        let made = self.entry(broadcast.name(), group.seq());
        made.get_or_init(|| self.make(group)).await.clone()
    }

    fn entry(&self, stream: &StreamName, group: GroupSeq) -> Made {
        let mut cache = self.cache.lock();
        if cache.len() >= CACHED_MAX {
            cache.retain(|name, _| name == stream);
        }
        let (known, made) = cache.entry(stream.clone()).or_default();
        if std::mem::replace(known, group) != group {
            *made = Made::default();
        }
        Arc::clone(made)
    }

    async fn make(&self, group: Arc<Group>) -> Result<Bytes, ThumbnailError> {
        let program = ffmpeg::is_installed(&self.ffmpeg).then(|| self.ffmpeg.clone());
        if program.is_none() && needs_ffmpeg(&group.header().config.codec) {
            return Err(ThumbnailError::NeedsFfmpeg);
        }
        // The thread holds it: the client may leave first.
        let permit = Arc::clone(&self.workers).acquire_owned().await;
        let made = thread::spawn("thumbnail", async move {
            let _permit = permit;
            let made = tokio::time::timeout(TIMEOUT, jpeg(&group, program)).await;
            made.map_err(std::io::Error::other)?
        });
        made.await.map_err(|error| ThumbnailError::Failed(error.to_string()))
    }
}

/// The newest independent group of the first camera's largest published layer.
fn newest_keyframe(broadcast: &Broadcast) -> Option<Arc<Group>> {
    let tracks = broadcast.tracks();
    let camera = tracks.iter().find(|track| track.kind() == MediaKind::Video)?.name().source_name();
    let is_layer = |track: &&Track| {
        let name = track.name();
        name.source_name() == camera
            && broadcast.rendition(name.as_str()).is_none()
            && keeps_up(track, &tracks)
    };
    let window = tracks.iter().filter(is_layer).max_by_key(|track| pixels(track))?.window();
    window.iter().rfind(|group| group.header().independent && !group.is_empty()).cloned()
}

async fn jpeg(group: &Group, ffmpeg: Option<PathBuf>) -> Result<Bytes, TranscodeError> {
    let codec = &group.header().config.codec;
    let frame = group.frame(0).ok_or(TranscodeError::NoDecoder)?;
    let decode = async |mut decoder: Decoder| {
        decoder.send(frame)?;
        decoder.finish()?;
        decoder.receive().await?.1.ok_or(TranscodeError::NeedsFfmpeg)
    };
    let mut raw_frame = Err(TranscodeError::NoDecoder);
    if !needs_ffmpeg(codec) {
        raw_frame = decode(Decoder::built_in(codec)?).await;
    }
    if let Some(program) = ffmpeg.filter(|_| raw_frame.is_err()) {
        raw_frame = decode(Decoder::ffmpeg(codec, frame, &program)?).await;
    }
    let size = codec.display_size().and_then(|size| ladder::scaled(size, LINES));
    let size = size.ok_or(TranscodeError::Scale)?;
    let pixels = full_range_pixels(
        &Scaler::default().scale(&raw_frame?, size),
        Colors::of(codec, &frame.payload),
    );
    let mut out = Vec::new();
    let encoder = jpeg_encoder::Encoder::new(&mut out, QUALITY);
    let encoded = encoder.encode(&pixels, size.width as u16, size.height as u16, ColorType::Ycbcr);
    encoded.map_err(std::io::Error::other)?;
    Ok(out.into())
}

/// Y, Cb and Cr of each pixel, from 0 to 255 as in JPEG.
fn full_range_pixels(raw_frame: &RawFrame, colors: Colors) -> Vec<u8> {
    let (width, _) = raw_frame.dimensions();
    let (black, luma_span, chroma_span) =
        if colors.full_range { (0.0, 255.0, 255.0) } else { (16.0, 219.0, 224.0) };
    let luma = |value: u8| ((f32::from(value) - black) * 255.0 / luma_span) as u8;
    let chroma = |value: u8| ((f32::from(value) - 128.0) * 255.0 / chroma_span + 128.0) as u8;
    let pixels = raw_frame.y().iter().enumerate().flat_map(|(at, y)| {
        let shared = at / width / 2 * (width / 2) + at % width / 2;
        [luma(*y), chroma(raw_frame.u()[shared]), chroma(raw_frame.v()[shared])]
    });
    pixels.collect()
}
