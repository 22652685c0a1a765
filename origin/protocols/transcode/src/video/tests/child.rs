//! An ffmpeg that fails. A shell script stands in for it.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use super::*;
use crate::video::ffmpeg::{Ffmpeg, Input};

/// A program that is removed on drop.
struct Script(PathBuf);

impl Script {
    fn new(name: &str, commands: &str) -> Self {
        let name = format!("headwater-ffmpeg-{name}-{}", std::process::id());
        let path = std::env::temp_dir().join(name);
        std::fs::write(&path, format!("#!/bin/sh\n{commands}\n")).unwrap();
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o700)).unwrap();
        Self(path)
    }

    fn start(&self) -> Ffmpeg {
        let input = Input { tag: *b"I420", size: SIZE, ticks_per_second: 10 };
        Ffmpeg::start(&self.0, &input, ("", "")).unwrap()
    }
}

impl Drop for Script {
    fn drop(&mut self) {
        std::fs::remove_file(&self.0).unwrap();
    }
}

#[tokio::test]
async fn a_child_that_ends_is_reported_with_its_last_messages() {
    let commands = "printf '%05000d\\n' 0 >&2; echo 'Unknown encoder' >&2; exit 1";
    let script = Script::new("ends", commands);
    let mut child = script.start();
    child.send(0, Bytes::from_static(b"a frame"));
    let message = child.receive().await.err().unwrap().to_string();
    assert!(message.ends_with("; Unknown encoder") && message.len() < 1_000, "{message}");
}

#[tokio::test(start_paused = true)]
async fn a_child_hangs_if_it_returns_nothing_for_many_frames_but_not_while_it_waits_for_more() {
    let script = Script::new("hangs", "while read -r line; do :; done");
    let mut child = script.start();
    let minute = Duration::from_secs(60);
    child.send(0, Bytes::new());
    assert!(tokio::time::timeout(minute, child.receive()).await.is_err());
    (1..30).for_each(|ticks| child.send(ticks, Bytes::new()));
    let outcome = tokio::time::timeout(minute, child.receive()).await.unwrap();
    let message = outcome.err().unwrap().to_string();
    assert_eq!(message, "ffmpeg: it has taken frames but returns none");
}
