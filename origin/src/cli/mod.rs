//! The command line. Exit codes: 0 success, 1 error, 2 bad usage. Results go to standard output,
//! everything else to standard error.

mod backup;
mod client;
mod cluster;
mod cluster_status;
#[cfg(test)]
mod commit;
mod demo_ports;
mod help_files;
mod live;
mod room;
mod serve;
mod settings;
mod table;
mod token;
mod tree;

use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use anyhow::Context as _;
use clap::{Args, Parser, Subcommand};
use headwater_media::{SessionId, StreamName};
use headwater_sources::Fallbacks;

use crate::config::{Config, ConfigErrors, FlagValue, default_file};

/// The exit code for bad usage, the same as clap's.
const BAD_USAGE: u8 = 2;
/// The version and the commit, from `build.rs`.
const VERSION: &str = include_str!(concat!(env!("OUT_DIR"), "/version.txt"));

/// Low-latency live streaming: WHIP, SRT and RTMP in, WHEP and LL-HLS out.
#[derive(Parser, Debug)]
#[command(name = "headwater", version = VERSION, args_conflicts_with_subcommands = true)]
struct Cli {
    #[command(subcommand)]
    command: Option<Command>,
    #[command(flatten)]
    serve: ServeArgs,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Run a node (the default)
    Serve(ServeArgs),
    /// Run a node with a built-in test stream and an auction, and print their URLs
    Demo(ServeArgs),
    /// Check a configuration file: report errors and likely mistakes, and say what is open to whom
    Check(CheckArgs),
    /// Show the configuration reference
    #[command(subcommand)]
    Config(ConfigCommand),
    /// Apply a running node's changed configuration file, and name the keys that need a restart
    Reload(FindArgs),
    /// List and change the settings that the cluster stores for all nodes
    #[command(subcommand)]
    Settings(settings::SettingsCommand),
    /// Make keys, and sign, show and revoke tokens
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Check the log of a room's bids and votes
    #[command(subcommand)]
    Room(room::RoomCommand),
    /// Create, grow, inspect and repair a cluster
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// List the streams of a running node, or show one with its sessions
    Streams {
        /// A stream's name
        #[arg(value_parser = StreamName::parse)]
        name: Option<StreamName>,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        find: FindArgs,
    },
    /// End a session of a running node
    Kick {
        /// The session's id
        session: SessionId,
        /// Print JSON
        #[arg(long)]
        json: bool,
        #[command(flatten)]
        find: FindArgs,
    },
    /// Print the script with which a shell completes these commands
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Write the man pages, for a package
    #[command(hide = true)]
    ManPages {
        /// The folder to write them into
        folder: PathBuf,
    },
}

#[derive(Subcommand, Debug)]
enum ConfigCommand {
    /// Print the default configuration with every key explained
    Default,
}

/// The file to check, given either way.
#[derive(Args, Debug)]
#[group(required = true, multiple = false)]
struct CheckArgs {
    /// The file
    file: Option<PathBuf>,
    /// The file, as the other commands take it
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
}

/// Options for running a node.
#[derive(Args, Debug, Default)]
struct ServeArgs {
    /// Configuration file (TOML)
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Folder for the node's state (default: ./headwater-data)
    #[arg(long, value_name = "DIR")]
    data: Option<String>,
    /// IP address of all listeners that have none configured
    #[arg(long, value_name = "IP")]
    bind: Option<String>,
    /// The node's display name
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// The node's role in its cluster: origin or relay
    #[arg(long, value_name = "ROLE")]
    role: Option<String>,
    /// The node's region
    #[arg(long, value_name = "NAME")]
    region: Option<String>,
    /// Cluster address of any origin in the cluster to join; only needed on the first start
    #[arg(long, value_name = "HOST:PORT")]
    join: Option<String>,
    /// Join token from `headwater cluster join-token` (or HEADWATER_JOIN_TOKEN)
    #[arg(long, value_name = "TOKEN")]
    join_token: Option<String>,
    /// File that contains the join token
    #[arg(long, value_name = "FILE", conflicts_with = "join_token")]
    join_token_file: Option<String>,
    /// Log format: text or json
    #[arg(long, value_name = "FORMAT")]
    log_format: Option<String>,
}

impl ServeArgs {
    fn flags(&self) -> Vec<FlagValue> {
        let mut flags = Vec::new();
        let mut add = |flag, section, key, value: &Option<String>| {
            flags.extend(value.clone().map(|value| FlagValue { flag, section, key, value }));
        };
        add("--data", "", "data", &self.data);
        add("--bind", "", "bind", &self.bind);
        add("--name", "cluster", "name", &self.name);
        add("--role", "cluster", "role", &self.role);
        add("--region", "cluster", "region", &self.region);
        add("--join", "cluster", "join", &self.join);
        add("--join-token", "cluster", "join_token", &self.join_token);
        add("--join-token-file", "cluster", "join_token_file", &self.join_token_file);
        add("--log-format", "log", "format", &self.log_format);
        flags
    }

    /// `more` are set as if by further flags.
    fn config(&self, more: &[FlagValue]) -> anyhow::Result<Config> {
        Config::load(self.config.as_deref(), &[&self.flags(), more].concat())
    }
}

/// Options for finding a running node.
#[derive(Args, Debug, Default)]
struct FindArgs {
    /// URL of the node's API, such as http://127.0.0.1:8080
    #[arg(long, value_name = "URL", value_parser = client::api)]
    api: Option<String>,
    /// The node's configuration file
    #[arg(short, long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// The node's data folder
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
}

impl FindArgs {
    /// These options as flags, to append to a suggested command.
    fn to_flags(&self) -> String {
        let path = |path: &Option<PathBuf>| path.as_ref().map(|path| path.display().to_string());
        let given =
            [("--api", self.api.clone()), ("-c", path(&self.config)), ("--data", path(&self.data))];
        let given =
            given.into_iter().filter_map(|(flag, value)| Some(format!(" {flag} {}", value?)));
        given.collect()
    }
}

/// Runs the program.
pub fn main() -> ExitCode {
    // clap prints usage errors itself and exits with 2.
    let cli = Cli::parse();
    match run(cli) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            match error.downcast_ref::<ConfigErrors>() {
                // No prefix: editors and scripts expect `file:line:` at the start.
                Some(errors) => {
                    print_error(&errors.to_string());
                    if errors.is_usage_error() {
                        return ExitCode::from(BAD_USAGE);
                    }
                }
                None => print_error(&format!("error: {}", format_error(&error))),
            }
            ExitCode::FAILURE
        }
    }
}

/// Formats an error with its causes, skipping those that a message already includes.
fn format_error(error: &anyhow::Error) -> String {
    let mut out = String::new();
    for cause in error.chain().map(ToString::to_string) {
        if !out.ends_with(&cause) {
            let separator = if out.is_empty() { "" } else { ": " };
            out = out + separator + &cause;
        }
    }
    out
}

/// Writes to standard output, ignoring a closed pipe.
fn print(text: &str) -> anyhow::Result<()> {
    let mut out = std::io::stdout().lock();
    match out.write_all(text.as_bytes()).and_then(|()| out.flush()) {
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error.into()),
        _ => Ok(()),
    }
}

fn print_json(value: &serde_json::Value) -> anyhow::Result<()> {
    print(&format!("{value:#}\n"))
}

/// Writes a line to standard error, ignoring failure.
fn print_error(line: &str) {
    drop(writeln!(std::io::stderr(), "{line}"));
}

fn run(cli: Cli) -> anyhow::Result<()> {
    match cli.command.unwrap_or(Command::Serve(cli.serve)) {
        Command::Serve(args) => serve::serve(args, false),
        Command::Demo(args) => serve::serve(args, true),
        Command::Check(args) => check(&args.file.or(args.config).context("name a file")?),
        Command::Reload(find) => reload(&find),
        Command::Room(command) => room::run(command),
        Command::Settings(command) => settings::run(command),
        Command::Token(command) => token::run(command),
        Command::Config(ConfigCommand::Default) => print(&default_file()),
        Command::Cluster(command) => cluster::run(command),
        Command::Streams { name, json, find } => live::streams(&find, name.as_ref(), json),
        Command::Kick { session, json, find } => live::kick(&find, session, json),
        Command::Completions { shell } => print(&help_files::completions(shell)),
        Command::ManPages { folder } => help_files::write_man_pages(&folder),
    }
}

fn check(file: &Path) -> anyhow::Result<()> {
    let config = Config::load(Some(file), &[])?;
    for (section, files) in
        [("http.tls", config.tree().https_files()), ("rtmp.tls", config.tree().rtmps_files())]
    {
        files.map(|files| files.check()).transpose().context(section)?;
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(Fallbacks::check_files(config.tree())).map_err(anyhow::Error::msg)?;
    let access = config.access_settings()?.describe().join("\n");
    for warning in config.warnings() {
        print_error(&format!("warning: {warning}"));
    }
    let verdict = if config.warnings().is_empty() { "fine" } else { "valid, but has warnings" };
    print(&format!("{} is {verdict}\n{access}\n", file.display()))
}

fn reload(find: &FindArgs) -> anyhow::Result<()> {
    let answer = client::call(find, http::Method::POST, "/api/v1/node/reload")?;
    for key in client::list(&answer, "needs_restart").iter().filter_map(|key| key.as_str()) {
        print_error(&format!("warning: {key} changes only with a restart"));
    }
    print("reloaded\n")
}
