//! Keeps the crate graph as `docs/ARCHITECTURE.md` draws it.

use std::collections::BTreeSet;
use std::path::Path;

use crate::{read_toml, root};

/// The folders of the crates, from the bottom up. A crate depends only on those in earlier layers.
const LAYERS: &[&[&str]] = &[
    &["media", "origin/base/system", "origin/base/tls", "origin/base/sale", "origin/base/balancer"],
    &["sfu", "relay", "cluster", "origin/base/access"],
    &["origin/base/live"],
    &[
        "origin/protocols/srt",
        "origin/protocols/rtmp",
        "origin/protocols/whip",
        "origin/protocols/hls",
        "origin/protocols/transcode",
    ],
    &["origin/node/config", "origin/node/http"],
    &["origin/node/context"],
    CAPABILITIES,
    &["origin", "loadtest"],
    &["tests", "tests/simulation"],
    &["tests/features"],
];

const CAPABILITIES: &[&str] = &[
    "origin/capabilities/webrtc",
    "origin/capabilities/mesh",
    "origin/capabilities/room",
    "origin/capabilities/record",
    "origin/capabilities/sources",
    "origin/capabilities/drm",
    "origin/capabilities/ads",
    "origin/capabilities/sports",
    "origin/capabilities/observe",
    "origin/capabilities/settings",
    "origin/capabilities/placement",
];

/// Crates that may use less than the layers below them.
const NARROW: &[(&str, &[&str])] = &[
    ("origin/base/system", &[]),
    ("origin/base/tls", &[]),
    ("origin/base/sale", &[]),
    ("origin/base/balancer", &[]),
    ("sfu", &["media", "system"]),
    ("relay", &["media"]),
    ("cluster", &["media", "system"]),
    ("origin/base/access", &["media"]),
    ("origin/base/live", &["access", "media"]),
    ("origin/protocols/srt", &["access", "live", "media", "system"]),
    ("origin/protocols/rtmp", &["access", "live", "media"]),
    ("origin/protocols/hls", &["access", "live", "media"]),
    ("origin/protocols/transcode", &["live", "media", "system"]),
    ("origin/node/http", &["access", "hls", "live", "media", "system"]),
    ("loadtest", &["balancer", "media", "relay", "rtmp", "system"]),
];

fn manifest(folder: &str) -> toml::Table {
    read_toml(Path::new(folder).join("Cargo.toml"))
}

/// A crate's name without `headwater-`, which is also the name of its folder.
fn short_name(folder: &str) -> &str {
    folder.rsplit_once('/').map_or(folder, |(_, name)| name)
}

/// The folders that an entry of the workspace's `members` stands for.
fn expand(member: &str) -> Vec<String> {
    let Some(floor) = member.strip_suffix("/*") else {
        return vec![member.to_owned()];
    };
    let entries = std::fs::read_dir(root().join(floor)).expect("the folder exists");
    let names = entries.map(|entry| entry.expect("the folder is readable").file_name());
    names.map(|name| format!("{floor}/{}", name.display())).collect()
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
        below.extend(layer.iter().map(|folder| short_name(folder).to_owned()));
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
    let members = members.iter().filter_map(toml::Value::as_str);
    let folders: BTreeSet<_> = members.flat_map(expand).collect();
    assert_eq!(folders, LAYERS.concat().into_iter().map(str::to_owned).collect());
}

#[test]
fn the_cluster_knows_nothing_above_it_even_in_its_tests() {
    assert_eq!(listed("cluster", "dev-dependencies"), BTreeSet::new());
}
