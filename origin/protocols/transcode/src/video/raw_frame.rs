//! A decoded frame, and scaling it.

use bytes::Bytes;
use headwater_media::codec::Resolution;
use openh264::formats::YUVSource;

use super::scaler::{PlaneScaler, Size};

/// 8-bit YUV 4:2:0 with even sides: three planes without padding. Cheap to clone.
#[derive(Clone)]
pub(super) struct RawFrame {
    size: Resolution,
    data: Bytes,
}

/// The width and height of each plane.
pub(super) fn plane_sizes(Resolution { width, height }: Resolution) -> [Size; 3] {
    let (width, height) = (width as usize, height as usize);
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
            for row in plane.chunks(stride.max(1)).take(height) {
                data.extend_from_slice(row.get(..width)?);
            }
        }
        Self::new(size, data.into())
    }

    pub(super) fn data(&self) -> &Bytes {
        &self.data
    }

    pub(super) fn size(&self) -> Resolution {
        self.size
    }

    pub(super) fn planes(&self) -> [&[u8]; 3] {
        let (luma, chroma) = self.data.split_at(luma_bytes(self.size));
        let (blue, red) = chroma.split_at(chroma.len() / 2);
        [luma, blue, red]
    }
}

/// Scales raw frames, and keeps its filters while the sizes stay.
#[derive(Default)]
pub(super) struct Scaler(Option<Filters>);

struct Filters {
    sizes: (Resolution, Resolution),
    luma: PlaneScaler,
    chroma: PlaneScaler,
}

impl Scaler {
    /// `source` at another size, which must have even sides.
    pub(super) fn scale(&mut self, source: &RawFrame, size: Resolution) -> RawFrame {
        if size == source.size {
            return source.clone();
        }
        let sizes = (source.size, size);
        self.0.take_if(|filters| filters.sizes != sizes);
        let filters = self.0.get_or_insert_with(|| {
            let (from, to) = (plane_sizes(source.size), plane_sizes(size));
            let [luma, chroma] = [0, 1].map(|plane| PlaneScaler::new(from[plane], to[plane]));
            Filters { sizes, luma, chroma }
        });
        let mut data = vec![0; RawFrame::bytes(size)];
        let (luma, chroma) = data.split_at_mut(luma_bytes(size));
        let (blue, red) = chroma.split_at_mut(chroma.len() / 2);
        filters.luma.scale(source.y(), luma);
        filters.chroma.scale(source.u(), blue);
        filters.chroma.scale(source.v(), red);
        RawFrame { size, data: data.into() }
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
