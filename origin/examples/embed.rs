//! Runs a node inside a program, and prints its streams whenever they change.
//!
//! `cargo run --example embed`, then publish to `rtmp://127.0.0.1/live/cam1`.
#![allow(clippy::print_stdout, reason = "an example prints")]

use headwater::config::{Config, RawConfig};
use headwater::node::Node;
use tokio_util::sync::CancellationToken;

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    // The fields are the keys of the config file.
    let mut settings = RawConfig::default();
    settings.srt.enabled = false;
    let node = Node::bind(Config::from_raw(settings)?).await?;
    println!("listening: {:?}", node.addresses());

    let streams = node.app().streams.clone();
    let shutdown = CancellationToken::new();
    let running = tokio::spawn(node.run(shutdown.clone()));

    let mut changes = streams.watch();
    while tokio::select! {
        changed = changes.changed() => changed.is_ok(),
        _ = tokio::signal::ctrl_c() => false,
    } {
        let live: Vec<_> = streams.list().iter().map(|stream| stream.name().to_string()).collect();
        println!("live: {live:?}");
    }
    shutdown.cancel();
    running.await?
}
