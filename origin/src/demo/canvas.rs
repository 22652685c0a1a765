//! A frame to draw on. The layout of the clock's bar code is documented with its reader,
//! `origin/web/js/clockcode.js`.

use openh264::formats::YUVSource;

use super::font;

/// A colour as luma and the two chroma values (BT.601, limited range).
#[derive(Clone, Copy)]
pub(super) struct Colour(pub(super) u8, pub(super) u8, pub(super) u8);

pub(super) const WHITE: Colour = Colour(235, 128, 128);
pub(super) const BLACK: Colour = Colour(16, 128, 128);

const CODE_COLUMNS: usize = 36;
const CODE_BAND_DIVISOR: usize = 12;

/// A YUV 4:2:0 frame.
pub(super) struct Canvas {
    pub(super) width: usize,
    pub(super) height: usize,
    y: Vec<u8>,
    u: Vec<u8>,
    v: Vec<u8>,
}

/// A rectangle in luma samples.
#[derive(Clone, Copy)]
pub(super) struct Area {
    pub(super) left: usize,
    pub(super) top: usize,
    pub(super) right: usize,
    pub(super) bottom: usize,
}

impl Canvas {
    /// A black frame; width and height must be even.
    pub(super) fn new(width: usize, height: usize) -> Self {
        let chroma = (width / 2) * (height / 2);
        Self {
            width,
            height,
            y: vec![16; width * height],
            u: vec![128; chroma],
            v: vec![128; chroma],
        }
    }

    pub(super) fn disc(&mut self, (x, y): (f64, f64), radius: f64, colour: Colour) {
        let (first, last) = ((y - radius).max(0.0) as usize, (y + radius) as usize);
        for row in (first..last.min(self.height)).step_by(2) {
            let off = row as f64 + 1.0 - y;
            let half = (radius * radius - off * off).max(0.0).sqrt();
            let (left, right) = ((x - half).max(0.0) as usize, (x + half) as usize);
            self.fill(Area { left, top: row, right, bottom: row + 2 }, colour);
        }
    }

    pub(super) fn code(&mut self, millis: i64) {
        let bottom = self.height / CODE_BAND_DIVISOR;
        for (n, white) in code_columns(millis).into_iter().enumerate() {
            let left = n * self.width / CODE_COLUMNS;
            let right = (n + 1) * self.width / CODE_COLUMNS;
            let area = Area { left, top: 0, right, bottom };
            self.fill(area, if white { WHITE } else { BLACK });
        }
    }

    /// Draws centred text, with each dot of the font `dot` samples wide.
    pub(super) fn text(&mut self, text: &str, top: usize, dot: usize, colour: Colour) {
        let dot = dot.max(1);
        let width = text.chars().count() * font::ADVANCE * dot;
        let start = self.width.saturating_sub(width) / 2;
        for (n, character) in text.chars().enumerate() {
            for (row, bits) in font::glyph(character).into_iter().enumerate() {
                for column in 0..font::WIDTH {
                    if bits & (1 << (font::WIDTH - 1 - column)) != 0 {
                        let left = start + (n * font::ADVANCE + column) * dot;
                        let top = top + row * dot;
                        let (right, bottom) = (left + dot, top + dot);
                        self.fill(Area { left, top, right, bottom }, colour);
                    }
                }
            }
        }
    }

    pub(super) fn fill(&mut self, area: Area, Colour(y, u, v): Colour) {
        let (right, bottom) = (area.right.min(self.width), area.bottom.min(self.height));
        let rows = |plane: &mut [u8], stride: usize, shift: usize, value: u8| {
            let (left, right) = (area.left >> shift, right.div_ceil(1 << shift).min(stride));
            for row in area.top >> shift..bottom.div_ceil(1 << shift) {
                if let Some(cells) = plane.get_mut(row * stride + left..row * stride + right) {
                    cells.fill(value);
                }
            }
        };
        if area.left >= right || area.top >= bottom {
            return;
        }
        rows(&mut self.y, self.width, 0, y);
        rows(&mut self.u, self.width / 2, 1, u);
        rows(&mut self.v, self.width / 2, 1, v);
    }
}

/// The bar code's columns, true for white.
fn code_columns(millis: i64) -> [bool; CODE_COLUMNS] {
    let value = u32::try_from(millis.rem_euclid(1 << 24)).unwrap_or(0);
    let word = (u64::from(value) << 8) | u64::from(crc8(value));
    let mut columns = [false; CODE_COLUMNS];
    for (n, column) in columns.iter_mut().enumerate() {
        *column = match n {
            0 | 35 => true,
            1 | 34 => false,
            n => word >> (33 - n) & 1 == 1,
        };
    }
    columns
}

/// CRC-8 with polynomial 0x07 and initial value 0xff over the value's three bytes.
fn crc8(value: u32) -> u8 {
    let [_, bytes @ ..] = value.to_be_bytes();
    bytes.into_iter().fold(0xff, |crc: u8, byte| {
        (0..8).fold(crc ^ byte, |crc, _| if crc & 0x80 != 0 { (crc << 1) ^ 0x07 } else { crc << 1 })
    })
}

impl YUVSource for Canvas {
    fn dimensions(&self) -> (usize, usize) {
        (self.width, self.height)
    }

    fn strides(&self) -> (usize, usize, usize) {
        (self.width, self.width / 2, self.width / 2)
    }

    fn y(&self) -> &[u8] {
        &self.y
    }

    fn u(&self) -> &[u8] {
        &self.u
    }

    fn v(&self) -> &[u8] {
        &self.v
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::demo::test_pattern;

    #[test]
    fn the_bar_codes_crc_matches_its_readers() {
        assert_eq!(crc8(0x12_34_56), 0x57);
    }

    #[test]
    fn the_code_can_be_read_back_from_the_frame() {
        let mut pattern = Canvas::new(640, 360);
        test_pattern::draw(&mut pattern, 1_795_384_844_123, 7);
        let row = 10;
        let bits: Vec<bool> = (0..CODE_COLUMNS)
            .map(|n| pattern.y[row * 640 + n * 640 / CODE_COLUMNS + 8] > 128)
            .collect();
        let value = bits[2..26].iter().fold(0i64, |value, bit| value << 1 | i64::from(*bit));
        assert_eq!(value, 1_795_384_844_123 % (1 << 24));
        assert_eq!(bits[..2], [true, false]);
        assert_eq!(bits[34..], [false, true]);
    }

    #[test]
    fn odd_sizes_and_any_time_stay_within_the_frame() {
        for (width, height) in [(2, 2), (64, 36), (320, 180), (1_920, 1_080)] {
            let mut pattern = Canvas::new(width, height);
            for millis in [0, -1, i64::MAX, 999, 3_999] {
                test_pattern::draw(&mut pattern, millis, u64::MAX);
            }
        }
    }
}
