//! A decoded frame, and scaling it.

use bytes::Bytes;
use fast_image_resize::images::{TypedImage, TypedImageRef};
use fast_image_resize::pixels::U8;
use fast_image_resize::{FilterType, ResizeAlg, ResizeOptions, Resizer};
use headwater_media::codec::Resolution;
use openh264::formats::YUVSource;

use super::TranscodeError;

/// 8-bit YUV 4:2:0 with even sides: three planes without padding. Cheap to clone.
#[derive(Clone)]
pub(super) struct RawFrame {
    size: Resolution,
    data: Bytes,
}

/// The width and height of each plane.
fn plane_sizes(Resolution { width, height }: Resolution) -> [(u32, u32); 3] {
    [(width, height), (width / 2, height / 2), (width / 2, height / 2)]
}

fn luma_bytes(size: Resolution) -> usize {
    size.width as usize * size.height as usize
}

impl RawFrame {
    /// `None` unless `data` has the length that `size` needs.
    pub(super) fn new(size: Resolution, data: Bytes) -> Option<Self> {
        (data.len() == Self::bytes(size)).then_some(Self { size, data })
    }

    /// The length of a raw frame's data.
    pub(super) fn bytes(size: Resolution) -> usize {
        luma_bytes(size) * 3 / 2
    }

    /// Copies openh264's output, which it will overwrite.
    pub(super) fn copy_of(source: &impl YUVSource) -> Option<Self> {
        let ((width, height), strides) = (source.dimensions(), source.strides());
        let size = Resolution { width: width as u32 & !1, height: height as u32 & !1 };
        let planes = [(source.y(), strides.0), (source.u(), strides.1), (source.v(), strides.2)];
        Self::from_planes(size, planes)
    }

    /// Copies the VP8 decoder's output, without the last row and column of odd sides.
    pub(super) fn from_vp8(frame: &oxideav_vp8::Vp8DecodedFrame) -> Option<Self> {
        let size = Resolution { width: frame.width & !1, height: frame.height & !1 };
        let (luma, chroma) = (frame.width as usize, frame.width.div_ceil(2) as usize);
        Self::from_planes(size, [(&frame.y, luma), (&frame.u, chroma), (&frame.v, chroma)])
    }

    /// Each plane comes with its stride.
    fn from_planes(size: Resolution, planes: [(&[u8], usize); 3]) -> Option<Self> {
        let mut data = Vec::with_capacity(Self::bytes(size));
        for ((plane, stride), (width, height)) in planes.into_iter().zip(plane_sizes(size)) {
            for row in plane.chunks(stride.max(1)).take(height as usize) {
                data.extend_from_slice(row.get(..width as usize)?);
            }
        }
        Self::new(size, data.into())
    }

    pub(super) fn data(&self) -> &Bytes {
        &self.data
    }

    fn planes(&self) -> [&[u8]; 3] {
        let (luma, chroma) = self.data.split_at(luma_bytes(self.size));
        let (blue, red) = chroma.split_at(chroma.len() / 2);
        [luma, blue, red]
    }

    /// The raw frame at another size, which must have even sides.
    pub(super) fn scaled(
        &self,
        size: Resolution,
        resizer: &mut Resizer,
    ) -> Result<Self, TranscodeError> {
        if size == self.size {
            return Ok(self.clone());
        }
        let failed = |error: &dyn std::error::Error| TranscodeError::Scale(error.to_string());
        let options =
            ResizeOptions::new().resize_alg(ResizeAlg::Convolution(FilterType::CatmullRom));
        let mut data = vec![0; Self::bytes(size)];
        let (luma, chroma) = data.split_at_mut(luma_bytes(size));
        let (blue, red) = chroma.split_at_mut(chroma.len() / 2);
        let sources = self.planes().into_iter().zip(plane_sizes(self.size));
        let targets = [luma, blue, red].into_iter().zip(plane_sizes(size));
        for ((source, from), (target, to)) in sources.zip(targets) {
            let source = TypedImageRef::<U8>::from_buffer(from.0, from.1, source);
            let source = source.map_err(|error| failed(&error))?;
            let target = TypedImage::<U8>::from_buffer(to.0, to.1, target);
            let mut target = target.map_err(|error| failed(&error))?;
            resizer.resize_typed(&source, &mut target, &options).map_err(|error| failed(&error))?;
        }
        Ok(Self { size, data: data.into() })
    }
}

impl YUVSource for RawFrame {
    fn dimensions(&self) -> (usize, usize) {
        (self.size.width as usize, self.size.height as usize)
    }

    fn strides(&self) -> (usize, usize, usize) {
        let width = self.size.width as usize;
        (width, width / 2, width / 2)
    }

    fn y(&self) -> &[u8] {
        self.planes()[0]
    }

    fn u(&self) -> &[u8] {
        self.planes()[1]
    }

    fn v(&self) -> &[u8] {
        self.planes()[2]
    }
}
