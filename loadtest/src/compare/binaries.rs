//! Compares two builds of the node, each restarted for every run of the same scenario.

use std::path::{Path, PathBuf};

use clap::Args;

use super::figures::Comparison;
use super::node::{self, Node};
use super::rounds::{Rounds, Side};
use crate::report::Report;
use crate::scenario::{self, Options};

/// See [`super::Command::Headwater`].
#[derive(Args, Clone, Debug)]
pub struct Binaries {
    /// The first build
    #[arg(long, value_name = "PATH")]
    pub a: PathBuf,
    /// The second build
    #[arg(long, value_name = "PATH")]
    pub b: PathBuf,
    #[command(flatten)]
    rounds: Rounds,
    #[command(flatten)]
    options: Options,
}

pub(super) async fn run(binaries: &Binaries) -> anyhow::Result<Comparison> {
    let mut compared = Comparison {
        a: binaries.a.display().to_string(),
        b: binaries.b.display().to_string(),
        what: "the same load on a node restarted for each run".to_owned(),
        ..Comparison::default()
    };
    let run = async |side| {
        let program = if side == Side::A { &binaries.a } else { &binaries.b };
        run_once(program, binaries.rounds.port, &binaries.options).await
    };
    binaries.rounds.run(&mut compared, run).await?;
    Ok(compared)
}

/// Runs a load on a node started for it, on ports from `port` on.
///
/// # Errors
/// The node does not start, or the load cannot run.
pub(super) async fn run_once(
    program: &Path,
    port: u16,
    options: &Options,
) -> anyhow::Result<Report> {
    let port = node::free_ports(port, node::PORTS)?;
    let program = program.to_owned();
    let connections = options.hls.saturating_mul(6);
    let node = tokio::task::spawn_blocking(move || Node::start(&program, port, connections));
    let node = node.await??;
    let options = Options {
        server: vec![node.url()],
        srt: Some(node.srt()),
        rtmp: Some(node.rtmp()),
        pid: Some(node.pid()),
        ..options.clone()
    };
    let report = scenario::run(&options, std::future::pending()).await;
    // Draining blocks, so keep it off the runtime's threads.
    tokio::task::spawn_blocking(move || drop(node)).await?;
    report
}
