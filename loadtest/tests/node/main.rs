//! The load generator against a real node.
#![allow(clippy::disallowed_methods, reason = "driver: waits")]
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a test fails by panicking")]

mod end_to_end;
mod hls;

use std::path::{Path, PathBuf};

/// The node's program: `E2E_HEADWATER`, or the one built beside this test.
fn program() -> PathBuf {
    if let Some(named) = std::env::var_os("E2E_HEADWATER") {
        return named.into();
    }
    let binary = Path::new(env!("CARGO_BIN_EXE_headwater-loadtest")).with_file_name("headwater");
    assert!(binary.exists(), "not built: cargo build --package headwater");
    binary
}
