//! How far the system clock has been set since this process began.
//!
//! The node's clocks are monotonic between two such steps, and all add this one value, so they agree.

use std::sync::atomic::{AtomicI64, Ordering};

static MICROS: AtomicI64 = AtomicI64::new(0);

/// The sum of all steps that the node has followed.
#[must_use]
pub fn micros() -> i64 {
    MICROS.load(Ordering::Relaxed)
}

/// Sets that sum.
pub fn set_micros(micros: i64) {
    MICROS.store(micros, Ordering::Relaxed);
}
