//! Compares a node with Janus' streaming plugin: one stream to WebRTC viewers, CPU per packet.
#![allow(clippy::disallowed_methods, reason = "driver: waits")]

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use clap::Args;

use super::binaries;
use super::daemon::{Daemon, TempDir};
use super::figures::Comparison;
use super::node;
use super::rounds::{Rounds, Side};
use crate::http::Http;
use crate::publish::{Protocol, rtp};
use crate::report::Report;
use crate::scenario::{self, Count, Options};
use crate::view::Signalling;

/// Maximum time to answer, and to exit.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const POLL: Duration = Duration::from_millis(50);
/// Offset from Janus' HTTP port to its RTP port; both are even.
const RTP_PORT: u16 = 2;

/// See [`super::Command::Janus`].
#[derive(Args, Clone, Debug)]
pub struct AgainstJanus {
    /// An address of this machine other than loopback, for which Janus makes no candidates
    #[arg(long, value_name = "IP")]
    pub address: Ipv4Addr,
    /// The program Janus
    #[arg(long, value_name = "PATH", default_value = "/usr/bin/janus")]
    pub janus: PathBuf,
    /// Janus' event loops; 0, its default, means one thread per viewer
    #[arg(long, default_value_t = 0, value_name = "N")]
    pub event_loops: usize,
    /// The program `headwater` [default: the one beside this program]
    #[arg(long, value_name = "PATH")]
    pub headwater: Option<PathBuf>,
    #[command(flatten)]
    rounds: Rounds,
    #[command(flatten)]
    options: Options,
}

pub(super) async fn run(settings: &AgainstJanus) -> anyhow::Result<Comparison> {
    if settings.options.whep == 0 || !settings.options.publish.is_empty() {
        bail!(
            "give --whep N for the viewers, without --publish: their stream is published automatically"
        );
    }
    let program = node::program(settings.headwater.clone())?;
    let mut compared = Comparison {
        a: format!("{}, its streaming plugin", settings.janus.display()),
        b: program.display().to_string(),
        what: format!("one stream to {} WebRTC viewers", settings.options.whep),
        notes: vec!["Janus receives plain RTP and the node WHIP, which takes more CPU".into()],
        ..Comparison::default()
    };
    let published = |protocol| vec![Count { protocol, count: 1 }];
    let of_node = Options { publish: published(Protocol::Whip), ..settings.options.clone() };
    let run = async |side| match side {
        Side::A => run_once(settings, published(Protocol::Rtp)).await,
        Side::B => binaries::run_once(&program, settings.rounds.port, &of_node).await,
    };
    settings.rounds.run(&mut compared, run).await?;
    Ok(compared)
}

async fn run_once(settings: &AgainstJanus, publish: Vec<Count>) -> anyhow::Result<Report> {
    let port = node::free_ports(settings.rounds.port, node::PORTS)?;
    let at = SocketAddr::from((settings.address, port));
    let janus = start(settings, at).await?;
    let options = Options {
        server: vec![format!("http://{at}")],
        rtp: Some(SocketAddr::new(at.ip(), port + RTP_PORT).to_string()),
        publish,
        pid: Some(janus.child.id()),
        // The mountpoint's id.
        stream: "1".to_owned(),
        signalling: Signalling::Janus,
        whep_path: "/janus/{stream}".to_owned(),
        ..settings.options.clone()
    };
    let report = scenario::run(&options, std::future::pending()).await;
    tokio::task::spawn_blocking(move || drop(janus)).await?;
    report
}

/// Starts Janus with one mountpoint, and waits until it answers at `at`.
async fn start(settings: &AgainstJanus, at: SocketAddr) -> anyhow::Result<Daemon> {
    if settings.address.is_loopback() {
        bail!("--address must not be a loopback address: Janus makes no candidates for those");
    }
    let folder = TempDir::new("janus")?;
    configure(folder.path(), settings, at.port())?;
    let mut command = Command::new(&settings.janus);
    command.arg("--configs-folder").arg(folder.path()).current_dir(folder.path());
    let mut janus = Daemon::spawn(&mut command, folder, START_TIMEOUT).with_context(|| {
        format!("cannot run {} (Debian: apt install janus)", settings.janus.display())
    })?;
    let until = Instant::now() + START_TIMEOUT;
    let http = Http::new(None);
    while http.probe(&format!("http://{at}/janus/info")).await.is_err() {
        if Instant::now() > until || janus.child.try_wait()?.is_some() {
            bail!("Janus does not answer at {at}: check that the address belongs to this machine");
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(janus)
}

/// Writes Janus' configuration: the defaults, except for its addresses, its stream, and the session
/// timeout, which is off.
fn configure(folder: &Path, settings: &AgainstJanus, port: u16) -> anyhow::Result<()> {
    let address = settings.address;
    let loops = match settings.event_loops {
        0 => String::new(),
        count => format!("event_loops = {count}\n"),
    };
    let (video, audio) = (port + RTP_PORT, port + RTP_PORT + rtp::AUDIO_PORT);
    let (video_type, audio_type) = (rtp::VIDEO_TYPE, rtp::AUDIO_TYPE);
    let format = "profile-level-id=42e01f;packetization-mode=1";
    for (file, text) in [
        ("janus.jcfg", format!("general: {{\nsession_timeout = 0\n{loops}}}\n")),
        (
            "janus.transport.http.jcfg",
            format!("general: {{\nhttp = true\nport = {port}\nip = \"{address}\"\n}}\n"),
        ),
        (
            "janus.plugin.streaming.jcfg",
            format!(
                "load: {{\ntype = \"rtp\"\nid = 1\nmedia = (\n\
                 {{ type = \"video\", mid = \"v\", port = {video}, pt = {video_type}, \
                 codec = \"h264\", fmtp = \"{format}\" }},\n\
                 {{ type = \"audio\", mid = \"a\", port = {audio}, pt = {audio_type}, \
                 codec = \"opus\" }}\n)\n}}\n"
            ),
        ),
    ] {
        fs::write(folder.join(file), text)?;
    }
    Ok(())
}
