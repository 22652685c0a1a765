//! Reproducible pseudo-random numbers.

/// A linear congruential generator; the field is its seed.
#[derive(Debug)]
pub struct Random(pub u64);

impl Random {
    /// A number below `limit`, or 0 if `limit` is 0.
    pub fn below(&mut self, limit: usize) -> usize {
        self.0 =
            self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        // The low bits have short periods.
        (self.0 >> 33) as usize % limit.max(1)
    }
}
