//! Decodes PNG and JPEG images to raw frames, upright and in the colours of BT.709.

use std::io::Cursor;

use headwater_media::codec::Resolution;
use zune_jpeg::JpegDecoder;
use zune_jpeg::zune_core::colorspace::ColorSpace;
use zune_jpeg::zune_core::options::DecoderOptions;

use super::ClipError;
use super::framing::Orientation;
use crate::video::TranscodeError;
use crate::video::raw_frame::RawFrame;

/// A photo of 50 megapixels fits, and takes 150 MB while it is decoded.
const PIXELS_MAX: u64 = 52_000_000;
/// Exif's tag for the orientation.
const ORIENTATION_TAG: u32 = 0x112;
const EXIF_ENTRY_BYTES: usize = 12;

#[derive(Clone, Copy)]
pub(super) enum ImageKind {
    Png,
    Jpeg,
}

impl ImageKind {
    pub(super) fn of(file: &[u8]) -> Option<Self> {
        match file {
            [0x89, b'P', b'N', b'G', ..] => Some(Self::Png),
            [0xff, 0xd8, 0xff, ..] => Some(Self::Jpeg),
            _ => None,
        }
    }

    pub(super) fn decode(self, file: &[u8]) -> Result<RawFrame, ClipError> {
        let pixels = match self {
            Self::Png => decode_png(file)?,
            Self::Jpeg => decode_jpeg(file)?,
        };
        let raw_frame = pixels.to_raw_frame().ok_or(TranscodeError::Scale)?;
        Ok(pixels.orientation.apply(raw_frame))
    }
}

/// A decoded image.
struct Pixels {
    size: Resolution,
    /// Bytes a pixel: grey or RGB, and then perhaps its opacity.
    channels: usize,
    data: Vec<u8>,
    orientation: Orientation,
}

fn damaged(error: impl std::fmt::Display) -> ClipError {
    ClipError::Damaged(error.to_string().trim().to_owned())
}

fn checked_size(width: u32, height: u32) -> Result<Resolution, ClipError> {
    if u64::from(width) * u64::from(height) > PIXELS_MAX {
        return Err(ClipError::TooManyPixels(width, height));
    }
    Ok(Resolution { width, height })
}

fn decode_png(file: &[u8]) -> Result<Pixels, ClipError> {
    let mut decoder = png::Decoder::new(Cursor::new(file));
    decoder.set_transformations(png::Transformations::normalize_to_color8());
    let header = decoder.read_header_info().map_err(damaged)?;
    let size = checked_size(header.width, header.height)?;
    let mut reader = decoder.read_info().map_err(damaged)?;
    let mut data = vec![0; reader.output_buffer_size().unwrap_or(0)];
    let channels = reader.next_frame(&mut data).map_err(damaged)?.color_type.samples();
    Ok(Pixels { size, channels, data, orientation: Orientation::default() })
}

fn decode_jpeg(file: &[u8]) -> Result<Pixels, ClipError> {
    let options = DecoderOptions::default()
        .set_max_width(u16::MAX.into())
        .set_max_height(u16::MAX.into())
        .set_strict_mode(true)
        .jpeg_set_out_colorspace(ColorSpace::RGB);
    let mut decoder = JpegDecoder::new_with_options(Cursor::new(file), options);
    decoder.decode_headers().map_err(damaged)?;
    let header = decoder.info().ok_or_else(|| damaged("it has no header"))?;
    let size = checked_size(header.width.into(), header.height.into())?;
    let data = decoder.decode().map_err(damaged)?;
    let channels = decoder.output_colorspace().map_or(3, |space| space.num_components());
    let code = decoder.exif().and_then(|exif| exif_orientation(exif));
    Ok(Pixels { size, channels, data, orientation: Orientation::of_exif(code.unwrap_or(1)) })
}

/// The orientation in the first directory of Exif data, which has the structure of TIFF.
fn exif_orientation(exif: &[u8]) -> Option<u32> {
    let is_little_endian = exif.starts_with(b"II");
    let number = |at: usize, bytes: usize| {
        let digits = exif.get(at..at.checked_add(bytes)?)?.iter();
        let append = |number: u32, digit: &u8| number << 8 | u32::from(*digit);
        Some(if is_little_endian { digits.rfold(0, append) } else { digits.fold(0, append) })
    };
    let directory = number(4, 4)? as usize;
    let count = number(directory, 2)? as usize;
    let mut entries = (0..count).map(|index| directory + 2 + index * EXIF_ENTRY_BYTES);
    let entry = entries.find(|entry| number(*entry, 2) == Some(ORIENTATION_TAG))?;
    number(entry + 8, 2)
}

impl Pixels {
    /// Red, green and blue from 0 to 1, over a black background. The edges repeat.
    fn color(&self, x: usize, y: usize) -> [f32; 3] {
        let (width, height) = (self.size.width as usize, self.size.height as usize);
        let at = (y.min(height - 1) * width + x.min(width - 1)) * self.channels;
        let (color, opacity) = match self.data.get(at..at + self.channels) {
            Some(&[grey]) => ([grey; 3], u8::MAX),
            Some(&[grey, opacity]) => ([grey; 3], opacity),
            Some(&[red, green, blue]) => ([red, green, blue], u8::MAX),
            Some(&[red, green, blue, opacity]) => ([red, green, blue], opacity),
            _ => ([0; 3], 0),
        };
        color.map(|value| f32::from(value) * f32::from(opacity) / (255.0 * 255.0))
    }

    /// An odd side grows by one. `None` without pixels.
    fn to_raw_frame(&self) -> Option<RawFrame> {
        let width = self.size.width.next_multiple_of(2) as usize;
        let height = self.size.height.next_multiple_of(2) as usize;
        if width == 0 || height == 0 {
            return None;
        }
        let mut luma = vec![0; width * height];
        let (mut blue, mut red) = (Vec::new(), Vec::new());
        for top in (0..height).step_by(2) {
            for left in (0..width).step_by(2) {
                let (mut blue_sum, mut red_sum) = (0.0, 0.0);
                for (x, y) in [(left, top), (left + 1, top), (left, top + 1), (left + 1, top + 1)] {
                    let [brightness, blueness, redness] = to_bt_709(self.color(x, y));
                    luma[y * width + x] = (brightness + 0.5) as u8;
                    blue_sum += blueness;
                    red_sum += redness;
                }
                blue.push((blue_sum / 4.0 + 0.5) as u8);
                red.push((red_sum / 4.0 + 0.5) as u8);
            }
        }
        let size = Resolution { width: width as u32, height: height as u32 };
        RawFrame::new(size, [luma, blue, red].concat().into())
    }
}

/// Y, Cb and Cr in the limited range (ITU-R BT.709 §3).
fn to_bt_709([red, green, blue]: [f32; 3]) -> [f32; 3] {
    let luma = 0.2126 * red + 0.7152 * green + 0.0722 * blue;
    let blueness = (blue - luma) / 1.8556;
    let redness = (red - luma) / 1.5748;
    [16.0 + 219.0 * luma, 128.0 + 224.0 * blueness, 128.0 + 224.0 * redness]
}
