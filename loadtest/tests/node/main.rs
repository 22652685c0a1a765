//! The load generator against a real node.
#![allow(clippy::disallowed_methods, reason = "driver: waits")]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod end_to_end;
mod hls;

use std::path::PathBuf;

/// The node's program: `E2E_HEADWATER`, or the one built beside this test.
fn program() -> PathBuf {
    if let Some(named) = std::env::var_os("E2E_HEADWATER") {
        return named.into();
    }
    let test = std::env::current_exe().unwrap();
    let binary = test.ancestors().nth(2).unwrap().join("headwater");
    assert!(binary.exists(), "not built: cargo build --package headwater");
    binary
}
