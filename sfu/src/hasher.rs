//! Hashes keys that nobody else can choose.
//!
//! Not here: what comes off the network, which needs a seed.

use std::hash::Hasher;

/// A fast, unseeded hasher. Safe because peer keys come from our own counter, so an attacker cannot
/// choose colliding ones.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyHasher(u64);

impl Hasher for KeyHasher {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, bytes: &[u8]) {
        bytes.iter().for_each(|byte| self.write_u64(u64::from(*byte)));
    }
    fn write_u64(&mut self, key: u64) {
        // Fibonacci hashing: 2^64 over the golden ratio.
        self.0 = (self.0 ^ key).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    }
}
