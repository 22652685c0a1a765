//! Keeps the crate graph as `docs/ARCHITECTURE.md` draws it.

use std::collections::BTreeSet;
use std::path::Path;

use crate::read_toml;

/// The folders of the crates, from the bottom up. A crate depends only on those in earlier layers.
const LAYERS: &[&[&str]] = &[
    &["media", "origin/tls", "cluster/histogram"],
    &["sfu", "relay", "cluster", "origin/access"],
    &["origin/live"],
    &["origin/srt", "origin/rtmp", "origin/whip", "origin/hls", "origin/transcode"],
    &["origin/config", "origin/http"],
    &["origin/context"],
    CAPABILITIES,
    &["origin", "loadtest"],
    &["tests", "tests/simulation"],
    &["tests/features"],
];

const CAPABILITIES: &[&str] = &[
    "origin/webrtc",
    "origin/mesh",
    "origin/room",
    "origin/record",
    "origin/sources",
    "origin/drm",
    "origin/ads",
    "origin/sports",
    "origin/observe",
    "origin/settings",
];

/// Crates that may use less than the layers below them.
const NARROW: &[(&str, &[&str])] = &[
    ("origin/tls", &[]),
    ("sfu", &["media"]),
    ("relay", &["media"]),
    ("cluster", &["media"]),
    ("origin/access", &["media"]),
    ("origin/live", &["access", "media"]),
    ("origin/srt", &["access", "live", "media"]),
    ("origin/rtmp", &["access", "live", "media"]),
    ("origin/hls", &["access", "live", "media"]),
    ("origin/transcode", &["live", "media"]),
    ("origin/http", &["access", "hls", "live", "media"]),
    ("loadtest", &["media", "relay", "rtmp"]),
];

fn manifest(folder: &str) -> toml::Table {
    read_toml(Path::new(folder).join("Cargo.toml"))
}

/// The workspace crates in a table of a crate's manifest, without `headwater-`.
fn listed(folder: &str, table: &str) -> BTreeSet<String> {
    let manifest = manifest(folder);
    let names =
        manifest.get(table).into_iter().flat_map(|table| table.as_table().expect("a table").keys());
    let ours = names.filter(|name| name.starts_with("headwater"));
    ours.map(|name| name.strip_prefix("headwater-").unwrap_or("origin").to_owned()).collect()
}

#[test]
fn a_crate_depends_only_on_lower_layers() {
    let mut below = BTreeSet::new();
    for layer in LAYERS {
        for folder in *layer {
            let upward: Vec<_> =
                listed(folder, "dependencies").difference(&below).cloned().collect();
            assert!(upward.is_empty(), "{folder} depends on {upward:?}");
        }
        below.extend(layer.iter().map(|folder| folder.trim_start_matches("origin/").to_owned()));
    }
}

#[test]
fn the_cores_know_no_more_than_they_must() {
    for (folder, expected) in NARROW {
        assert_eq!(Vec::from_iter(listed(folder, "dependencies")), *expected, "{folder}");
    }
}

#[test]
fn every_crate_is_drawn() {
    let workspace = manifest(".");
    let members = workspace["workspace"]["members"].as_array().unwrap();
    let members: BTreeSet<_> = members.iter().filter_map(toml::Value::as_str).collect();
    assert_eq!(members, LAYERS.concat().into_iter().collect());
}

#[test]
fn the_cluster_knows_nothing_above_it_even_in_its_tests() {
    assert_eq!(listed("cluster", "dev-dependencies"), BTreeSet::new());
}
