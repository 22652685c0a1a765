//! Keeps `tests/features` complete, so that a build of one crate compiles no dependency again.

use std::collections::BTreeSet;
use std::process::Command;

use crate::root;

/// Each package in the dependency tree of the selection, with its features.
fn packages(selection: &[&str]) -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .current_dir(root())
        .args(["tree", "--locked", "--offline", "--prefix=none", "--format={p} {f}"])
        .args(selection)
        .output()
        .expect("cargo starts");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let tree = String::from_utf8(output.stdout).expect("UTF-8 text");
    let lines = tree.lines().filter(|line| !line.is_empty());
    lines.map(|line| line.trim_end_matches("(*)").trim_end().to_owned()).collect()
}

#[test]
fn one_crate_is_built_with_the_features_of_the_whole_workspace() {
    let mut wanted = packages(&["--workspace"]);
    // It has only tests, so nothing can depend on it.
    wanted.retain(|package| !package.starts_with("headwater-simulation "));
    let offered = packages(&["--package=headwater-features"]);
    let missing: Vec<_> = wanted.difference(&offered).collect();
    assert!(missing.is_empty(), "add to tests/features/Cargo.toml: {missing:#?}");
}
