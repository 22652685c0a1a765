//! Checks of the workspace itself: its sources, its crate graph, its versions and its released Rust API.
#![allow(clippy::expect_used, reason = "a test fails by panicking")]

mod crates;
mod features;
mod released_api;
mod released_media_api;
mod sources;
mod versions;

use std::path::Path;

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the package is inside the workspace")
}

fn read_toml(file: impl AsRef<Path>) -> toml::Table {
    let text = std::fs::read_to_string(root().join(file)).expect("the file exists");
    text.parse().expect("valid TOML")
}
