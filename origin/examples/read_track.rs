//! Reads a track from the bus, without a node: prints the first two groups of the demo's video.
//!
//! `cargo run --example read_track`
#![allow(clippy::print_stdout, reason = "an example prints")]

use std::time::Duration;

use anyhow::Context as _;
use headwater::demo::{self, DemoOptions};
use headwater_live::clock::Clock;
use headwater_live::ownership::Standalone;
use headwater_live::sessions::Sessions;
use headwater_live::streams::{Streams, StreamsOptions};
use headwater_media::upstream::NoUpstream;
use headwater_media::{Item, Start, TrackName};
use tokio_util::sync::CancellationToken;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // In an embedded node, `node.app().streams` is this registry.
    let clock = Clock::start();
    let streams = Streams::new(clock, StreamsOptions::default(), Standalone::new(), NoUpstream);
    let (options, shutdown) = (DemoOptions::default(), CancellationToken::new());
    let name = options.stream.clone();
    let sessions = Sessions::new(clock, 1);
    let demo = tokio::spawn(demo::run(options, streams.clone(), sessions, clock, shutdown.clone()));

    let broadcast = streams.wait(&name, Duration::from_secs(5)).await.context("no stream")?;
    let mut changes = broadcast.watch();
    let track = loop {
        match broadcast.track(&TrackName::video()) {
            Some(track) => break track,
            None => anyhow::ensure!(changes.changed().await, "the stream ended without video"),
        }
    };

    let mut cursor = track.read(Start::Newest);
    let mut groups = 0;
    while groups < 2 {
        match cursor.next().await {
            Item::Group { group, .. } => println!("group {}", group.seq()),
            Item::Frame(at) => {
                let frame = at.frame().context("the frame is gone")?;
                println!("  {} ms, {} bytes", frame.pts.micros() / 1_000, frame.payload.len());
            }
            Item::GroupEnd(_) => groups += 1,
            Item::End => break,
        }
    }
    shutdown.cancel();
    Ok(demo.await??)
}
