//! A file from which clips are made. Its content decides what it is, not its name.

use std::path::PathBuf;

use bytes::Bytes;
use headwater_media::codec::Resolution;

use super::image::ImageKind;
use super::movie::Movie;
use super::{ClipError, ClipFormat, USUAL_FRAME_TICKS};
use crate::video::colors::Colors;
use crate::video::raw_frame::RawFrame;
use crate::video::thread;

/// The boxes with which MP4 and QuickTime files begin.
const FIRST_BOXES: [&[u8]; 5] = [b"ftyp", b"moov", b"mdat", b"free", b"wide"];
/// The brands of images that are stored like MP4.
const IMAGE_BRANDS: [&[u8]; 4] = [b"avif", b"heic", b"heix", b"mif1"];

enum Content {
    /// It is decoded anew for each clip, since its pixels take far more memory.
    Image(ImageKind, Bytes),
    Movie(Box<Movie>),
}

/// An image or an MP4 file whose first frame can be decoded.
pub struct MediaFile {
    content: Content,
    /// As it is displayed.
    pub(super) size: Resolution,
    bytes: usize,
}

impl MediaFile {
    /// Checks a file, on a thread of low priority. `ffmpeg` is `[transcode] ffmpeg`.
    ///
    /// # Errors
    /// See [`ClipError`].
    pub async fn open(bytes: Bytes, ffmpeg: PathBuf) -> Result<Self, ClipError> {
        thread::spawn("clip", async move { Ok(Self::read(bytes, ffmpeg).await) }).await?
    }

    async fn read(file: Bytes, ffmpeg: PathBuf) -> Result<Self, ClipError> {
        let bytes = file.len();
        if let Some(kind) = ImageKind::of(&file) {
            let size = kind.decode(&file)?.size();
            return Ok(Self { content: Content::Image(kind, file), size, bytes });
        }
        if let Some(name) = other_format(&file) {
            return Err(ClipError::OtherFormat(name));
        }
        let movie = Box::new(Movie::open(&file, ffmpeg).await?);
        Ok(Self { size: movie.size, content: Content::Movie(movie), bytes })
    }

    /// About the memory that it takes.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether it is an MP4 file.
    #[must_use]
    pub fn is_movie(&self) -> bool {
        self.movie().is_some()
    }

    /// The format for its video where there is no stream to follow. It has the frame rate of most
    /// encoders, since a stream's first video fixes its part target.
    #[must_use]
    pub fn video_format(&self) -> ClipFormat {
        ClipFormat::video(self.size, USUAL_FRAME_TICKS)
    }

    pub(super) fn movie(&self) -> Option<&Movie> {
        match &self.content {
            Content::Image(..) => None,
            Content::Movie(movie) => Some(movie),
        }
    }

    pub(super) fn colors(&self) -> Colors {
        self.movie().map_or_else(Colors::bt_709, |movie| movie.colors)
    }

    pub(super) async fn first_frame(&self) -> Result<RawFrame, ClipError> {
        match &self.content {
            Content::Image(kind, file) => kind.decode(file),
            Content::Movie(movie) => movie.first_frame().await,
        }
    }
}

/// What a file is that is no PNG or JPEG image; `None` for MP4.
fn other_format(file: &[u8]) -> Option<&'static str> {
    let has_at =
        |at: usize, any: &[&[u8]]| file.get(at..at + 4).is_some_and(|it| any.contains(&it));
    Some(match file.trim_ascii_start() {
        _ if has_at(4, &FIRST_BOXES) && has_at(8, &IMAGE_BRANDS) => "an AVIF or HEIC image",
        _ if has_at(4, &FIRST_BOXES) => return None,
        _ if has_at(8, &[b"WEBP"]) => "a WebP image",
        [] => "empty",
        [b'G', b'I', b'F', b'8', ..] => "a GIF image",
        [0x1a, 0x45, 0xdf, 0xa3, ..] => "a WebM or Matroska file",
        [b'<', ..] => "a web page or an SVG image",
        _ => "in an unknown format",
    })
}
