//! The command line of `headwater-loadtest`.
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "results go to stdout")]

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Context as _;
use clap::{Parser, Subcommand};
use tracing_subscriber::EnvFilter;

use crate::clock;
use crate::compare;
use crate::process;
use crate::room;
use crate::scenario::{self, Options};
use crate::simulate;

/// Exit code of a program ended by SIGINT, as shells report it.
const INTERRUPTED: i32 = 130;
/// Signals closer together than this count as one.
const SIGNALS_TOGETHER: Duration = Duration::from_millis(500);

/// Publishers and viewers by the thousand for live servers, with a latency meter and a report.
#[derive(Debug, Parser)]
#[command(name = "headwater-loadtest", version)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Runs publishers and viewers against a server, and reports
    ///
    /// With `--pid`, CPU and memory figures are the server's own. Latency runs from handing a frame
    /// to the publisher's protocol to receiving it whole, by one clock: run both sides on one
    /// machine, or keep the machines' clocks in sync.
    Run(Box<LoadArgs>),
    /// Only publishes, until interrupted or for `--hold`
    Publish(Box<LoadArgs>),
    /// Only views streams that are already live
    View(Box<LoadArgs>),
    /// Runs two servers in turn and prints the ratios of their figures
    Compare {
        /// What to compare
        #[command(subcommand)]
        what: Compare,
        /// Writes the figures as JSON
        #[arg(long, value_name = "FILE")]
        json: Option<PathBuf>,
    },
    /// Runs bidders, chatters and listeners in a stream's room
    ///
    /// They are guests, so the nodes need `[rooms] guests`; and `subject_rate = 0` for more than ten
    /// messages a second each.
    Room {
        #[command(flatten)]
        options: Box<room::Options>,
        /// Writes the figures as JSON
        #[arg(long, value_name = "FILE")]
        json: Option<PathBuf>,
    },
    /// Simulates a cluster with up to a thousand relays and a million viewers
    Simulate(Box<SimulateArgs>),
}

#[derive(Debug, Subcommand)]
enum Compare {
    #[command(flatten)]
    Started(compare::Command),
    /// WebRTC viewers of a node, and of any WHIP and WHEP server that runs on this machine
    Whep(Box<compare::AgainstWhep>),
}

#[derive(Debug, clap::Args)]
struct SimulateArgs {
    #[command(flatten)]
    options: simulate::Options,
    /// Writes the report as JSON
    #[arg(long, value_name = "FILE")]
    json: Option<PathBuf>,
    /// Writes the report as one HTML page with plots
    #[arg(long, value_name = "FILE")]
    html: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
struct LoadArgs {
    #[command(flatten)]
    options: Options,
    /// Writes the report as JSON
    #[arg(long, value_name = "FILE", help_heading = "Report")]
    json: Option<PathBuf>,
    /// Writes the report as one HTML page with plots
    #[arg(long, value_name = "FILE", help_heading = "Report")]
    html: Option<PathBuf>,
}

/// Runs the program. Exit codes: 0, 1 for errors and missed limits, 2 for bad usage.
pub fn main() -> ExitCode {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("warn"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    let cli = Cli::parse();
    process::open_many_files();
    let result = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .context("no event loop")
        .and_then(|runtime| runtime.block_on(command(cli.command)));
    match result {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Runs a command and returns whether it stayed within every limit.
async fn command(command: Command) -> anyhow::Result<bool> {
    let load = match command {
        Command::Run(load) => load,
        Command::Publish(mut load) => {
            (load.options.whep, load.options.hls, load.options.flash) = (0, 0, 0);
            load.options.waiting = 0;
            load
        }
        Command::View(mut load) => {
            load.options.publish.clear();
            load
        }
        Command::Compare { what, json } => {
            let compared = match &what {
                Compare::Started(what) => Box::pin(compare::run(what, interrupt())).await?,
                Compare::Whep(what) => {
                    Box::pin(compare::unless_stopped(what.run(), interrupt())).await?
                }
            };
            println!("{compared}");
            if let Some(file) = &json {
                write(file, serde_json::to_string_pretty(&compared)?)?;
            }
            return Ok(compared.broken.is_empty());
        }
        Command::Room { options, json } => {
            let report = room::run(&options, interrupt()).await?;
            print!("{report}");
            if let Some(file) = &json {
                write(file, serde_json::to_string_pretty(&report)?)?;
            }
            return Ok(report.is_complete());
        }
        Command::Simulate(args) => return run_simulation(&args),
    };
    let report = Box::pin(scenario::run(&load.options, interrupt())).await?;
    println!("{}", report.text());
    if let Some(file) = &load.json {
        write(file, report.json()?)?;
    }
    if let Some(file) = &load.html {
        write(file, report.html()?)?;
    }
    Ok(report.broken.is_empty())
}

fn run_simulation(args: &SimulateArgs) -> anyhow::Result<bool> {
    let began_us = clock::now_us();
    let report = simulate::run(&args.options)?;
    print!("{}", report.text());
    println!("simulated in {:.1} s", clock::now_us().saturating_sub(began_us) as f64 / 1e6);
    if let Some(file) = &args.json {
        write(file, report.json()?)?;
    }
    if let Some(file) = &args.html {
        write(file, report.html()?)?;
    }
    Ok(true)
}

/// Resolves when the user interrupts the program. A second interrupt exits at once, without waiting
/// for servers that no longer answer.
async fn interrupt() {
    // Without a handler the signal ends the program at once, which is fine too.
    if tokio::signal::ctrl_c().await.is_err() {
        std::future::pending::<()>().await;
    }
    tokio::spawn(async {
        // Ctrl-C may arrive twice: at the process and at its group.
        let _ = tokio::time::timeout(SIGNALS_TOGETHER, tokio::signal::ctrl_c()).await;
        if tokio::signal::ctrl_c().await.is_ok() {
            std::process::exit(INTERRUPTED);
        }
    });
}

fn write(file: &Path, text: String) -> anyhow::Result<()> {
    std::fs::write(file, text).with_context(|| format!("cannot write {}", file.display()))
}
