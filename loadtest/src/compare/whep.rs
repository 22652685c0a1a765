//! Compares a node with any WHIP and WHEP server that is already running on this machine.

use std::path::PathBuf;

use anyhow::{Context as _, bail};
use clap::Args;

use super::figures::Comparison;
use super::rounds::{Rounds, Side};
use super::{binaries, node};
use crate::publish::Protocol;
use crate::scenario::{self, Count, Options};
use crate::view::Signalling;

/// `--server`, `--pid` and the options under "Other servers" describe the other server.
#[derive(Args, Clone, Debug)]
pub(crate) struct AgainstWhep {
    /// The program `headwater` [default: the one beside this program]
    #[arg(long, value_name = "PATH")]
    headwater: Option<PathBuf>,
    #[command(flatten)]
    rounds: Rounds,
    #[command(flatten)]
    options: Options,
}

impl AgainstWhep {
    pub(crate) async fn run(&self) -> anyhow::Result<Comparison> {
        let given = &self.options;
        let pid = given.pid.context("give the other server's --server URL and its --pid")?;
        if given.whep == 0 {
            bail!("give --whep N for the viewers");
        }
        let mut of_other = given.clone();
        if of_other.publish.is_empty() {
            of_other.publish.push(Count { protocol: Protocol::Whip, count: 1 });
        }
        let of_node = Options {
            whip_path: "/whip/{stream}".to_owned(),
            whep_path: "/whep/{stream}".to_owned(),
            hls_path: "/hls/{stream}/index.m3u8".to_owned(),
            srt_streamid: "publish:{stream}".to_owned(),
            signalling: Signalling::default(),
            token: None,
            ..of_other.clone()
        };
        let program = node::program(self.headwater.clone())?;
        let mut compared = Comparison {
            a: format!("{} (process {pid})", given.server.join(", ")),
            b: program.display().to_string(),
            what: format!("{} WebRTC viewers", given.whep),
            notes: vec![
                "the other server keeps running, so its memory per viewer is right only in the \
                 first round"
                    .into(),
            ],
            ..Comparison::default()
        };
        let run = async |side| match side {
            Side::A => scenario::run(&of_other, std::future::pending()).await,
            Side::B => binaries::run_once(&program, self.rounds.port, &of_node).await,
        };
        self.rounds.run(&mut compared, run).await?;
        Ok(compared)
    }
}
