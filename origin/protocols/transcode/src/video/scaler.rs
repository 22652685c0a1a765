//! Scales a plane of 8-bit samples with a bicubic filter (Catmull-Rom).
//!
//! Vector instructions filter across rows well, and along a row badly. So a band of rows is filtered
//! vertically, transposed, filtered the same way again, and transposed back.

use wide::{i16x8, u8x16};

/// Samples that are filtered at once.
const LANES: usize = 16;
/// Vectors of a row that are filtered together: a cache line.
const RUN: usize = 4;
const RUN_SAMPLES: usize = RUN * LANES;
/// Weights add up to two to this power, the most that 16-bit sums allow.
const WEIGHT_BITS: u32 = 7;
/// The filter reaches this many samples to each side, in the smaller of the two planes.
const RADIUS: f64 = 2.0;

type Block = [u8x16; LANES];

/// A plane's width and height.
pub(super) type Size = (usize, usize);

/// One output sample: the first input sample that it draws on, and the weights from there on.
struct Taps {
    first: usize,
    weights: Vec<i16x8>,
}

fn catmull_rom(distance: f64) -> f64 {
    match distance.abs() {
        near @ ..1.0 => (1.5 * near - 2.5) * near * near + 1.0,
        far @ ..RADIUS => ((2.5 - 0.5 * far) * far - 4.0) * far + 2.0,
        _ => 0.0,
    }
}

/// The taps for each of `to` samples that are made of `from`.
fn filter(from: usize, to: usize) -> Vec<Taps> {
    let step = from as f64 / to as f64;
    let stretch = step.max(1.0);
    let taps = |index: usize| {
        let centre = (index as f64 + 0.5) * step;
        let first = (centre - RADIUS * stretch).round().max(0.0) as usize;
        let end = ((centre + RADIUS * stretch).round() as usize).min(from);
        let exact = (first..end).map(|at| catmull_rom((at as f64 + 0.5 - centre) / stretch));
        let unit = f64::from(1 << WEIGHT_BITS) / exact.clone().sum::<f64>();
        // Rounding the running sum keeps the total exact, and with it the brightness.
        let weights = exact.scan(0.0, |sum: &mut f64, weight| {
            let before = sum.round();
            *sum += weight * unit;
            Some(i16x8::splat((sum.round() - before) as i16))
        });
        Taps { first, weights: weights.collect() }
    };
    (0..to).map(taps).collect()
}

/// The weighted sum of `lines`, lane by lane.
#[inline]
fn blend<const N: usize>(
    weights: &[i16x8],
    lines: impl Iterator<Item: IntoIterator<Item = u8x16>>,
) -> [u8x16; N] {
    // Centred on zero, so that the filter's overshoot fits on both sides. Products wrap.
    let mut sums = [[i16x8::splat((-128 << WEIGHT_BITS) + (1 << (WEIGHT_BITS - 1))); 2]; N];
    for (weight, line) in weights.iter().zip(lines) {
        for ([low, high], lanes) in sums.iter_mut().zip(line) {
            *low += i16x8::from_u8x16_low(lanes) * *weight;
            *high += i16x8::from_u8x16_high(lanes) * *weight;
        }
    }
    let sample = |sum: i16x8| (sum >> WEIGHT_BITS) + i16x8::splat(128);
    sums.map(|[low, high]| u8x16::narrow_i16x8(sample(low), sample(high)))
}

/// Each interleaving of the two halves rotates the bits of a sample's index by one.
#[inline]
fn transposed(mut block: Block) -> Block {
    for _ in 0..LANES.ilog2() {
        let before = block;
        for line in 0..LANES / 2 {
            let (upper, lower) = (before[line], before[line + LANES / 2]);
            block[2 * line] = u8x16::interleave_low(upper, lower);
            block[2 * line + 1] = u8x16::interleave_high(upper, lower);
        }
    }
    block
}

/// A plane from which a run can be read anywhere. Samples beyond a row's end are filtered too, but
/// never used.
struct Source<'a> {
    plane: &'a [u8],
    /// The samples from `tail_start` on, followed by zeros.
    tail: [u8; 2 * RUN_SAMPLES],
    tail_start: usize,
}

impl<'a> Source<'a> {
    fn new(plane: &'a [u8]) -> Self {
        let tail_start = plane.len().saturating_sub(RUN_SAMPLES);
        let tail = std::array::from_fn(|at| plane.get(tail_start + at).copied().unwrap_or(0));
        Self { plane, tail, tail_start }
    }

    #[inline]
    fn run_at(&self, at: usize) -> impl Iterator<Item = u8x16> {
        let run = match at.checked_sub(self.tail_start) {
            None => &self.plane[at..][..RUN_SAMPLES],
            Some(at) => &self.tail[at..][..RUN_SAMPLES],
        };
        run.as_chunks().0.iter().map(|lanes| u8x16::from_array(*lanes))
    }
}

/// Scales planes of one size to another.
pub(super) struct PlaneScaler {
    from_width: usize,
    vertical: Vec<Taps>,
    horizontal: Vec<Taps>,
    /// The columns of a band after the vertical pass.
    columns: Vec<Block>,
}

impl PlaneScaler {
    pub(super) fn new(from: Size, to: Size) -> Self {
        Self {
            from_width: from.0,
            vertical: filter(from.1, to.1),
            horizontal: filter(from.0, to.0),
            columns: vec![Block::default(); from.0.div_ceil(LANES).next_multiple_of(RUN)],
        }
    }

    /// Fills `target` from `source`. The rows of both are without padding.
    pub(super) fn scale(&mut self, source: &[u8], target: &mut [u8]) {
        let source = Source::new(source);
        let (width, mut block) = (self.horizontal.len().max(1), Block::default());
        for (band, vertical) in target.chunks_mut(width * LANES).zip(self.vertical.chunks(LANES)) {
            for (line, Taps { first, weights }) in vertical.iter().enumerate() {
                for (index, blocks) in self.columns.as_chunks_mut::<RUN>().0.iter_mut().enumerate()
                {
                    let starts = (*first..).map(|row| row * self.from_width + index * RUN_SAMPLES);
                    let run = blend::<RUN>(weights, starts.map(|at| source.run_at(at)));
                    blocks.iter_mut().zip(run).for_each(|(block, lanes)| block[line] = lanes);
                }
            }
            self.columns.iter_mut().for_each(|block| *block = transposed(*block));
            let columns = self.columns.as_flattened();
            for (index, horizontal) in self.horizontal.chunks(LANES).enumerate() {
                for (line, Taps { first, weights }) in block.iter_mut().zip(horizontal) {
                    [*line] = blend(weights, columns[*first..].iter().map(|column| [*column]));
                }
                for (row, line) in band.chunks_mut(width).zip(transposed(block)) {
                    let rest = &mut row[index * LANES..];
                    match rest.first_chunk_mut() {
                        Some(whole) => *whole = line.to_array(),
                        None => rest.copy_from_slice(&line.as_array()[..horizontal.len()]),
                    }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scaled(from: Size, to: Size, sample: impl Fn(usize, usize) -> u8) -> Vec<u8> {
        let source = (0..from.0 * from.1).map(|at| sample(at % from.0, at / from.0));
        let mut target = vec![7; to.0 * to.1];
        PlaneScaler::new(from, to).scale(&source.collect::<Vec<_>>(), &mut target);
        target
    }

    #[test]
    fn a_flat_plane_keeps_its_value_at_any_size() {
        let sizes = [(1, 1), (2, 50), (15, 17), (16, 16), (33, 9), (427, 240), (2_048, 3)];
        for (from, to) in sizes.iter().flat_map(|from| sizes.map(|to| (*from, to))) {
            for value in [0, 16, 255] {
                let is_flat = scaled(from, to, |_, _| value).iter().all(|found| *found == value);
                assert!(is_flat, "{value} from {from:?} to {to:?}");
            }
        }
    }

    #[test]
    fn a_gradient_is_sampled_at_the_centres_of_the_new_samples() {
        let (from, to) = ((90, 60), (50, 40));
        let target = scaled(from, to, |x, y| (2 * x + y) as u8);
        for (x, y) in (2..48).flat_map(|x| (2..38).map(move |y| (x, y))) {
            let exact = 2.0 * ((x as f64 + 0.5) * 1.8 - 0.5) + (y as f64 + 0.5) * 1.5 - 0.5;
            let found = f64::from(target[y * to.0 + x]);
            assert!((found - exact).abs() <= 1.1, "{found} for {exact} at {x}, {y}");
        }
    }

    #[test]
    fn the_overshoot_at_an_edge_is_clipped_and_fine_stripes_become_grey() {
        for to in [(43, 43), (100, 100)] {
            let target = scaled((64, 64), to, |x, y| if x >= 32 && y >= 32 { 255 } else { 0 });
            let diagonal: Vec<_> = target.iter().step_by(to.0 + 1).collect();
            assert!(diagonal.is_sorted() && diagonal.ends_with(&[&255]), "{diagonal:?}");
        }
        let stripes = scaled((96, 8), (32, 4), |x, _| if x % 2 == 0 { 255 } else { 0 });
        assert!(stripes[2..30].iter().all(|found| (120..=135).contains(found)), "{stripes:?}");
    }
}
