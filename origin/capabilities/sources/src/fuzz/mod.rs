//! Entry points for fuzzing the readers of what sources and targets send. `tests/fuzz` has a target for
//! each.

pub(crate) mod samples;
pub(crate) mod stream;
#[cfg(test)]
mod tests;

pub use crate::remotes::fuzz::{FLV, HTTP, PLAYLIST, RTP, RTSP, SDP, SEGMENT};

/// A reader of untrusted bytes, with valid inputs from which a fuzzer starts.
pub struct Reader {
    /// Returns how many frames, tracks or segments it has found.
    pub read: fn(&[u8]) -> usize,
    pub samples: fn() -> Vec<Vec<u8>>,
}
