//! A node as a child process: `headwater serve` on free loopback ports, with its own data
//! directory.
#![allow(clippy::disallowed_methods, reason = "driver: waits")]

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::PathBuf;
use std::sync::OnceLock;
use std::time::Duration;

use anyhow::{Context as _, bail};

use crate::conformance::client::Client;
use crate::program::Program;

/// Maximum time for a node to become ready, or a stream to go live.
const TIMEOUT: Duration = Duration::from_secs(30);
/// WebRTC uses one port per worker, counting up from the configured one.
const WEBRTC_PORTS: u16 = 8;

/// A running node; dropping it kills it.
pub struct Node {
    program: Program,
    /// Its HTTP interface.
    pub http: SocketAddr,
    /// Its RTMP listener.
    pub rtmp: SocketAddr,
    /// Its SRT listener.
    pub srt: SocketAddr,
    data: PathBuf,
}

impl Node {
    /// Starts a node with settings such as `("HLS__PART_TARGET", "100ms")` and waits until it is
    /// ready.
    ///
    /// # Errors
    /// It cannot be started or exits immediately.
    pub async fn start(settings: &[(&str, &str)]) -> anyhow::Result<Self> {
        let at = |port| SocketAddr::from(([127, 0, 0, 1], port));
        let (http, rtmp, srt) = (at(free(1)?), at(free(1)?), at(free(1)?));
        let webrtc = at(free(WEBRTC_PORTS)?);
        let data = std::env::temp_dir().join(format!("headwater-test-{}", http.port()));
        let mut arguments: Vec<String> = Vec::new();
        let mut set = |key: &str, value: &str| arguments.push(format!("HEADWATER_{key}={value}"));
        set("HTTP__LISTEN", &http.to_string());
        set("RTMP__LISTEN", &rtmp.to_string());
        set("SRT__LISTEN", &srt.to_string());
        set("WEBRTC__LISTEN", &webrtc.to_string());
        for (key, value) in settings {
            set(key, value);
        }
        arguments.push(binary()?.to_string_lossy().into_owned());
        arguments.extend(["serve".to_owned(), "--data".to_owned()]);
        arguments.push(data.to_string_lossy().into_owned());
        // `env` execs the node, so the process id is the node's.
        let program = Program::start_with_stderr("env", arguments)?;
        let mut node = Self { program, http, rtmp, srt, data };
        tokio::time::timeout(TIMEOUT, node.ready())
            .await
            .context("the node did not become ready")??;
        Ok(node)
    }

    async fn ready(&mut self) -> anyhow::Result<()> {
        let client = self.client();
        while !client.get("/readyz").await.is_ok_and(|response| response.status == 200) {
            if !self.program.is_running() {
                bail!("the node exited at startup");
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(())
    }

    /// A client for its HTTP interface.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(format!("http://{}", self.http))
    }

    /// URL at which ffmpeg publishes a stream over SRT.
    #[must_use]
    pub fn srt_url(&self, stream: &str) -> String {
        format!("srt://{}?mode=caller&pkt_size=1316&streamid=publish:{stream}", self.srt)
    }

    /// Its process id, while it runs.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.program.pid()
    }

    /// Whether it is still running.
    pub fn is_running(&mut self) -> bool {
        self.program.is_running()
    }

    /// Waits until a stream is live.
    ///
    /// # Errors
    /// It does not appear.
    pub async fn live(&self, stream: &str) -> anyhow::Result<()> {
        let (client, route) = (self.client(), format!("/api/v1/streams/{stream}"));
        let appears = async {
            while !client.get(&route).await.is_ok_and(|response| response.status == 200) {
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, appears)
            .await
            .with_context(|| format!("{stream} did not go live"))
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        // It may not exist.
        let _ = std::fs::remove_dir_all(&self.data);
    }
}

/// Path of the node's binary: `E2E_HEADWATER`, or the one built with this test.
///
/// # Errors
/// It is not built.
pub fn binary() -> anyhow::Result<PathBuf> {
    if let Some(named) = std::env::var_os("E2E_HEADWATER") {
        return Ok(named.into());
    }
    let binary = crate::program::profile_folder()?.join("headwater");
    if !binary.exists() {
        bail!("{} is not built: cargo build --package headwater", binary.display());
    }
    Ok(binary)
}

/// The first of `count` consecutive loopback ports that are free for TCP and UDP. Tests run in
/// parallel processes, so each process allocates from its own block.
///
/// # Errors
/// None is free.
pub fn free(count: u16) -> anyhow::Result<u16> {
    free_at(Ipv4Addr::LOCALHOST, count)
}

/// Like [`free`], on another loopback address.
///
/// # Errors
/// None is free.
pub fn free_at(ip: Ipv4Addr, count: u16) -> anyhow::Result<u16> {
    use std::sync::atomic::{AtomicU16, Ordering};
    static NEXT: AtomicU16 = AtomicU16::new(0);
    static BLOCK: OnceLock<Option<(TcpListener, u16)>> = OnceLock::new();
    let (_reservation, begin) =
        BLOCK.get_or_init(block).as_ref().context("no free block of ports")?;
    loop {
        let first = NEXT.fetch_add(count, Ordering::Relaxed);
        if first + count >= BLOCK_PORTS {
            bail!("no free port");
        }
        let first = begin + first;
        let free = |port| {
            let at = SocketAddr::from((ip, port));
            TcpListener::bind(at).is_ok() && UdpSocket::bind(at).is_ok()
        };
        if (first..first + count).all(free) {
            return Ok(first);
        }
    }
}

/// Ports per block. Nodes that are not running bind no ports, so the process reserves its block by
/// keeping the last port bound.
const BLOCK_PORTS: u16 = 500;

fn block() -> Option<(TcpListener, u16)> {
    (0..20).find_map(|step| {
        let number = u16::try_from((std::process::id() + step) % 20).ok()?;
        let first = 22_000 + number * BLOCK_PORTS;
        let reservation = TcpListener::bind((Ipv4Addr::LOCALHOST, first + BLOCK_PORTS - 1)).ok()?;
        Some((reservation, first))
    })
}
