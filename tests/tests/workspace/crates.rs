//! Keeps the crate graph as `docs/ARCHITECTURE.md` draws it.

use std::collections::BTreeSet;

use crate::root;

/// Each crate's folder, and the workspace crates that it depends on outside its tests.
const GRAPH: &[(&str, &[&str])] = &[
    ("media", &[]),
    ("sfu", &["media"]),
    ("relay", &["media"]),
    ("cluster", &["media"]),
    ("origin/access", &["media"]),
    ("origin/tls", &[]),
    ("origin/live", &["access", "media"]),
    ("origin/srt", &["access", "live", "media"]),
    ("origin/rtmp", &["access", "live", "media"]),
    ("origin/hls", &["access", "live", "media"]),
    ("origin/transcode", &["live", "media"]),
    ("origin/room", &["access", "media"]),
    ("origin/record", &["hls", "media"]),
    ("origin/config", &["access", "cluster", "media", "tls", "transcode"]),
    ("origin/http", &["access", "hls", "live", "media"]),
    ("origin/whip", &["live", "media", "sfu"]),
    (
        "origin",
        &[
            "access",
            "cluster",
            "config",
            "hls",
            "http",
            "live",
            "media",
            "record",
            "relay",
            "room",
            "rtmp",
            "sfu",
            "srt",
            "tls",
            "transcode",
            "whip",
        ],
    ),
    ("loadtest", &["media", "relay", "rtmp"]),
];

fn manifest(folder: &str) -> toml::Table {
    let text = std::fs::read_to_string(root().join(folder).join("Cargo.toml")).expect("a manifest");
    text.parse().expect("valid TOML")
}

#[test]
fn crates_depend_on_each_other_as_drawn() {
    for (folder, expected) in GRAPH {
        let manifest = manifest(folder);
        let names = manifest["dependencies"].as_table().unwrap().keys();
        let ours = names.filter(|name| name.starts_with("headwater"));
        let ours: BTreeSet<_> = ours.map(|name| name.trim_start_matches("headwater-")).collect();
        assert_eq!(ours, expected.iter().copied().collect(), "{folder}");
    }
}

#[test]
fn every_crate_is_drawn() {
    let workspace = manifest(".");
    let members = workspace["workspace"]["members"].as_array().unwrap();
    let members: BTreeSet<_> = members.iter().filter_map(toml::Value::as_str).collect();
    assert_eq!(members, GRAPH.iter().map(|(folder, _)| *folder).chain(["tests"]).collect());
}
