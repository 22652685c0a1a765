//! Turns a raw frame upright, and fits it into a size of another shape.

use headwater_media::codec::Resolution;

use crate::video::colors::Colors;
use crate::video::raw_frame::{RawFrame, Scaler, plane_sizes};

/// The scaler's weights are too coarse for a larger step.
const REDUCTION_MAX: u32 = 4;
const NEUTRAL_CHROMA: u8 = 128;

/// What makes stored pixels upright: the mirrorings, and then the exchange of rows and columns.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Orientation {
    mirrors_columns: bool,
    mirrors_rows: bool,
    transposes: bool,
}

impl Orientation {
    /// From Exif's codes 1 to 8.
    pub(super) fn of_exif(code: u32) -> Self {
        Self {
            mirrors_columns: matches!(code, 2 | 3 | 7 | 8),
            mirrors_rows: matches!(code, 3 | 4 | 6 | 7),
            transposes: matches!(code, 5..=8),
        }
    }

    /// Clockwise.
    pub(super) fn of_quarter_turns(turns: u8) -> Self {
        Self::of_exif([1, 6, 3, 8][usize::from(turns % 4)])
    }

    pub(super) fn upright_size(self, size: Resolution) -> Resolution {
        if self.transposes { Resolution { width: size.height, height: size.width } } else { size }
    }

    pub(super) fn apply(self, source: RawFrame) -> RawFrame {
        if self == Self::default() {
            return source;
        }
        let size = self.upright_size(source.size());
        let mut data = Vec::with_capacity(RawFrame::bytes(size));
        for (plane, (width, height)) in source.planes().into_iter().zip(plane_sizes(source.size()))
        {
            let (columns, rows) = if self.transposes { (height, width) } else { (width, height) };
            for row in 0..rows {
                data.extend((0..columns).map(|column| {
                    let (x, y) = if self.transposes { (row, column) } else { (column, row) };
                    let x = if self.mirrors_columns { width - 1 - x } else { x };
                    let y = if self.mirrors_rows { height - 1 - y } else { y };
                    plane[y * width + x]
                }));
            }
        }
        RawFrame::new(size, data.into()).unwrap_or(source)
    }
}

/// Scales frames to fit a size, and centres them between black bars.
pub(super) struct Letterbox {
    outer: Resolution,
    inner: Resolution,
    black: u8,
    scaler: Scaler,
}

impl Letterbox {
    /// For frames that are displayed in the shape of `source`.
    pub(super) fn new(source: Resolution, outer: Resolution, colors: Colors) -> Self {
        let ratio = |outer: u32, source: u32| f64::from(outer) / f64::from(source.max(1));
        let scale = ratio(outer.width, source.width).min(ratio(outer.height, source.height));
        let side = |source: u32, outer: u32| {
            let even = (f64::from(source) * scale / 2.0).round() as u32 * 2;
            even.max(2).min(outer)
        };
        let width = side(source.width, outer.width);
        let height = side(source.height, outer.height);
        let black = if colors.full_range { 0 } else { 16 };
        Self { outer, inner: Resolution { width, height }, black, scaler: Scaler::default() }
    }

    pub(super) fn fit(&mut self, source: &RawFrame) -> Option<RawFrame> {
        let mut scaled = source.clone();
        while scaled.size() != self.inner {
            let side = |now: u32, wanted: u32| ((now / REDUCTION_MAX) & !1).max(wanted);
            let width = side(scaled.size().width, self.inner.width);
            let height = side(scaled.size().height, self.inner.height);
            scaled = self.scaler.scale(&scaled, Resolution { width, height });
        }
        if self.inner == self.outer {
            return Some(scaled);
        }
        let left = (self.outer.width - self.inner.width) as usize / 4 * 2;
        let top = (self.outer.height - self.inner.height) as usize / 4 * 2;
        let mut data = Vec::with_capacity(RawFrame::bytes(self.outer));
        for (index, plane) in scaled.planes().into_iter().enumerate() {
            let (background, shrink) =
                if index == 0 { (self.black, 1) } else { (NEUTRAL_CHROMA, 2) };
            let (width, height) = plane_sizes(self.outer)[index];
            let (inner_width, _) = plane_sizes(self.inner)[index];
            let mut target = vec![background; width * height];
            let rows = target.chunks_mut(width).skip(top / shrink);
            for (row, source) in rows.zip(plane.chunks(inner_width)) {
                row[left / shrink..][..inner_width].copy_from_slice(source);
            }
            data.append(&mut target);
        }
        RawFrame::new(self.outer, data.into())
    }
}
