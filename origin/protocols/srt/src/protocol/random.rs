//! Seeded random bytes from an AES-CTR key stream.

use aes::Aes256;
use ctr::cipher::{KeyIvInit, StreamCipher};

pub(super) struct Random(ctr::Ctr128BE<Aes256>);

impl Random {
    pub(super) fn new(seed: [u8; 32]) -> Self {
        Self(ctr::Ctr128BE::new(&seed.into(), &[0; 16].into()))
    }

    pub(super) fn bytes<const N: usize>(&mut self) -> [u8; N] {
        let mut bytes = [0; N];
        self.0.apply_keystream(&mut bytes);
        bytes
    }

    pub(super) fn word(&mut self) -> u32 {
        u32::from_be_bytes(self.bytes())
    }
}
