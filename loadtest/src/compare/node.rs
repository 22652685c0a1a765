//! A Headwater node started for a comparison, with its own ports and data folder.
#![allow(clippy::disallowed_methods, reason = "driver: waits")]

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use super::daemon::{Daemon, TempDir};
use crate::view::hls::probe;
use crate::view::hls::target::Server;

/// Maximum time to become ready.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time to drain.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(15);
/// Offset of the first WebRTC port; before it come HTTP, SRT and RTMP. Each worker takes one more.
const WEBRTC_PORT: u16 = 4;
/// Number of ports a node may use.
pub const PORTS: u16 = 20;

/// A running node; stopped on drop.
#[derive(Debug)]
pub struct Node {
    daemon: Daemon,
    port: u16,
}

impl Node {
    /// Starts `program` on the ports from `port` on, with capacity for `connections` HTTP
    /// connections, and waits until it is ready. Blocks.
    ///
    /// # Errors
    /// The program cannot be run or is not ready in time.
    pub fn start(program: &Path, port: u16, connections: usize) -> anyhow::Result<Self> {
        let data = TempDir::new("node")?;
        let at = |offset| SocketAddr::from((Ipv4Addr::LOCALHOST, port + offset)).to_string();
        let mut command = Command::new(program);
        command
            .args(["serve", "--data"])
            .arg(data.path())
            .env("HEADWATER_HTTP__LISTEN", at(0))
            .env("HEADWATER_SRT__LISTEN", at(1))
            .env("HEADWATER_RTMP__LISTEN", at(2))
            .env("HEADWATER_WEBRTC__LISTEN", at(WEBRTC_PORT))
            .env("HEADWATER_LIMITS__HTTP_CONNECTIONS", (connections + 1_000).to_string())
            // Its peers refuse no viewer for load either.
            .env("HEADWATER_LIMITS__WEBRTC_LOAD", "0")
            .env("RUST_LOG", "error");
        let daemon = Daemon::spawn(&mut command, data, DRAIN_TIMEOUT)
            .with_context(|| format!("cannot run {}", program.display()))?;
        let mut node = Self { daemon, port };
        let (server, _) = Server::of(&node.url(), None, false)?;
        let until = Instant::now() + START_TIMEOUT;
        while !probe::get(&server, "/readyz").is_ok_and(|answer| answer.status == 200) {
            if Instant::now() > until || node.daemon.child.try_wait()?.is_some() {
                bail!(
                    "{} is not ready on port {port}: check that the port is free",
                    program.display()
                );
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        Ok(node)
    }

    /// URL of its HTTP interface.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// Address of its SRT listener.
    #[must_use]
    pub fn srt(&self) -> String {
        format!("127.0.0.1:{}", self.port + 1)
    }

    /// Address of its RTMP listener.
    #[must_use]
    pub fn rtmp(&self) -> String {
        format!("127.0.0.1:{}", self.port + 2)
    }

    /// Its process id.
    #[must_use]
    pub fn pid(&self) -> u32 {
        self.daemon.child.id()
    }
}

/// Path of the program `headwater`: the one given, or the one beside this program.
///
/// # Errors
/// The file does not exist.
pub fn program(named: Option<PathBuf>) -> anyhow::Result<PathBuf> {
    if let Some(named) = named {
        return Ok(named);
    }
    let own = std::env::current_exe()?;
    let beside = own.parent().context("this program's folder is unknown")?.join("headwater");
    if !beside.exists() {
        bail!("{} does not exist: build it, or give --headwater PATH", beside.display());
    }
    Ok(beside)
}

/// The first of `count` consecutive ports from `from` on that are free for TCP and UDP.
///
/// # Errors
/// There are none.
pub fn free_ports(from: u16, count: u16) -> anyhow::Result<u16> {
    let free = |port: u16| {
        let at = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        TcpListener::bind(at).is_ok() && UdpSocket::bind(at).is_ok()
    };
    let starts = (from..u16::MAX - count).step_by(usize::from(count));
    let mut starts = starts.take(50);
    let found = starts.find(|start| (*start..start + count).all(free));
    found.with_context(|| format!("no {count} free ports from {from} on: choose another --port"))
}
