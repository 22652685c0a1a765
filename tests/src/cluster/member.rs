//! Cluster nodes as child processes that can be joined, killed, paused and restarted.
#![allow(clippy::disallowed_methods, reason = "driver: waits, reads the clock")]

use std::fs::OpenOptions;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, bail};
use serde_json::Value;
use tokio::time::Instant;

use crate::conformance::client::Client;
use crate::node::{binary, free_at};
use crate::program::{Output, Program};

/// Upper bound for any operation of a healthy cluster, on a machine busy with other tests.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// Interval between checks of an awaited condition.
pub const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// WebRTC uses one port per worker, counting up from the configured one.
const WEBRTC_PORTS: u16 = 8;

/// The file that holds a node's fake clock offset.
const CLOCK: &str = "clock";
/// A node's configuration file, if it has one.
const CONFIG: &str = "headwater.toml";

/// Waits until `condition` holds.
///
/// # Errors
/// Timeout.
pub async fn until<F>(what: &str, mut condition: impl FnMut() -> F) -> anyhow::Result<()>
where
    F: Future<Output = bool>,
{
    let end = Instant::now() + TIMEOUT;
    while !condition().await {
        anyhow::ensure!(Instant::now() < end, "timed out waiting until {what}");
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

/// One node of a cluster. Dropping it kills it.
pub struct Member {
    /// Its index, from 0.
    pub index: usize,
    /// Its HTTP interface.
    pub http: SocketAddr,
    /// Its RTMP listener.
    pub rtmp: SocketAddr,
    /// Its SRT listener.
    pub srt: SocketAddr,
    /// Its cluster port.
    pub cluster: SocketAddr,
    folder: PathBuf,
    /// Command prefix that runs a program on its host; empty for this host.
    host: Vec<String>,
    /// Command prefix that wraps the node, such as `strace`.
    wrapper: Vec<String>,
    settings: Vec<String>,
    program: Option<Program>,
}

/// A member's host, addresses and name.
pub(super) struct Location {
    pub(super) host: Vec<String>,
    pub(super) http: SocketAddr,
    pub(super) rtmp: SocketAddr,
    pub(super) srt: SocketAddr,
    pub(super) cluster: SocketAddr,
    pub(super) name: String,
    /// Configuration keys and values.
    pub(super) settings: Vec<(&'static str, String)>,
}

impl Member {
    /// A node, not yet started, at the loopback address for its index, with its files in `folder`.
    ///
    /// # Errors
    /// No ports are free, or `folder` cannot be created.
    pub fn new(index: usize, folder: PathBuf, settings: &[(&str, &str)]) -> anyhow::Result<Self> {
        let ip = Ipv4Addr::new(127, 0, 0, u8::try_from(index)? + 1);
        let address = |count| anyhow::Ok(SocketAddr::from((ip, free_at(ip, count)?)));
        let (http, rtmp, srt) = (address(1)?, address(1)?, address(1)?);
        let (webrtc, cluster) = (address(WEBRTC_PORTS)?, address(1)?);
        let listen = [
            ("HTTP__LISTEN", http),
            ("RTMP__LISTEN", rtmp),
            ("SRT__LISTEN", srt),
            ("WEBRTC__LISTEN", webrtc),
            ("CLUSTER__LISTEN", cluster),
        ];
        let location = Location {
            host: Vec::new(),
            http,
            rtmp,
            srt,
            cluster,
            name: format!("node-{}", index + 1),
            settings: listen.map(|(key, address)| (key, address.to_string())).into(),
        };
        Self::at(index, location, folder, settings)
    }

    pub(super) fn at(
        index: usize,
        location: Location,
        folder: PathBuf,
        settings: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&folder)?;
        let mut lines = Vec::new();
        let mut set = |key: &str, value: &str| lines.push(format!("HEADWATER_{key}={value}"));
        set("CLUSTER__NAME", &location.name);
        set("INGEST__POLICY", "replace");
        set("LOG__FORMAT", "json");
        for (key, value) in &location.settings {
            set(key, value);
        }
        for (key, value) in settings {
            set(key, value);
        }
        let Location { host, http, rtmp, srt, cluster, .. } = location;
        Ok(Self {
            index,
            http,
            rtmp,
            srt,
            cluster,
            folder,
            host,
            wrapper: Vec::new(),
            settings: lines,
            program: None,
        })
    }

    /// Prefixes the node's command with `words` from its next start on. The wrapper must exec the
    /// node, so that the process id stays the node's.
    pub fn wrap_command(&mut self, words: &[&str]) {
        self.wrapper.extend(words.iter().map(|word| (*word).to_owned()));
    }

    /// Gives it a fake wall clock (Debian's libfaketime) from its next start on. The monotonic
    /// clock is unaffected.
    ///
    /// # Errors
    /// The library is missing, or its file cannot be written.
    pub fn use_fake_clock(&mut self) -> anyhow::Result<()> {
        let library = PathBuf::from(format!(
            "/usr/lib/{}-linux-gnu/faketime/libfaketimeMT.so.1",
            std::env::consts::ARCH
        ));
        anyhow::ensure!(
            library.exists(),
            "{} is missing: tests/run installs it",
            library.display()
        );
        self.set_clock(0)?;
        let (library, file) = (library.display(), self.folder.join(CLOCK));
        self.wrap_command(&[
            "env",
            &format!("LD_PRELOAD={library}"),
            &format!("FAKETIME_TIMESTAMP_FILE={}", file.display()),
            "FAKETIME_CACHE_DURATION=1",
            "FAKETIME_DONT_FAKE_MONOTONIC=1",
        ]);
        Ok(())
    }

    /// Its wall clock in seconds since midnight, from a response's `Date` header.
    ///
    /// # Errors
    /// There is no response, or no date in it.
    pub async fn seconds_of_day(&self) -> anyhow::Result<i64> {
        // Request a missing playlist: on other routes, the HTTP library caches the date and does
        // not update it when the clock jumps back.
        let response =
            self.client().get("/hls/none/index.m3u8").await.map_err(anyhow::Error::msg)?;
        let date = response.headers.get("date").context("no Date header")?.to_str()?.to_owned();
        let time = date.split_whitespace().nth(4).context("Thu, 01 Jan 1970 HH:MM:SS GMT")?;
        let fields = time.split(':').map(str::parse::<i64>).collect::<Result<Vec<_>, _>>()?;
        Ok(fields.into_iter().fold(0, |sum, field| sum * 60 + field))
    }

    /// Sets its fake clock `ahead_s` seconds ahead of the machine's. Takes effect within a second.
    ///
    /// # Errors
    /// The offset file cannot be written.
    pub fn set_clock(&self, ahead_s: i64) -> anyhow::Result<()> {
        // Replace the file atomically.
        let (file, new) = (self.folder.join(CLOCK), self.folder.join("clock.new"));
        std::fs::write(&new, format!("{ahead_s:+}\n"))?;
        Ok(std::fs::rename(new, file)?)
    }

    /// Writes its configuration file, for its next start or reload.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn configure(&self, text: &str) -> anyhow::Result<()> {
        Ok(std::fs::write(self.folder.join(CONFIG), text)?)
    }

    /// Its data directory.
    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.folder.join("data")
    }

    /// Its log, across restarts.
    #[must_use]
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("log")).unwrap_or_default()
    }

    /// Its log lines with this message.
    #[must_use]
    pub fn logged(&self, message: &str) -> Vec<Value> {
        let lines = self.log();
        let lines = lines.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
        lines.filter(|line| line["message"].as_str() == Some(message)).collect()
    }

    /// A client for its HTTP interface.
    #[must_use]
    pub fn client(&self) -> Client {
        Client::new(format!("http://{}", self.http))
    }

    /// URL at which ffmpeg publishes a stream over RTMP.
    #[must_use]
    pub fn rtmp_url(&self, stream: &str) -> String {
        format!("rtmp://{}/{stream}", self.rtmp)
    }

    /// Whether it is running or paused.
    pub fn is_running(&mut self) -> bool {
        self.program.as_mut().is_some_and(Program::is_running)
    }

    /// Starts it without waiting until it is ready. `join` is a member's address and a join token.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn launch(&mut self, join: Option<(SocketAddr, &str)>) -> anyhow::Result<()> {
        let mut arguments = [&self.host[..], &self.wrapper].concat();
        arguments.push("env".to_owned());
        arguments.extend(self.settings.iter().cloned());
        arguments.push(binary()?.to_string_lossy().into_owned());
        arguments.extend(["serve".to_owned(), "--data".to_owned()]);
        arguments.push(self.data().to_string_lossy().into_owned());
        let config = self.folder.join(CONFIG);
        if config.exists() {
            arguments.extend(["-c".to_owned(), config.to_string_lossy().into_owned()]);
        }
        if let Some((address, token)) = join {
            arguments.extend(["--join".to_owned(), address.to_string()]);
            arguments.extend(["--join-token".to_owned(), token.to_owned()]);
        }
        let log = self.folder.join("log");
        let log = OpenOptions::new().create(true).append(true).open(log)?;
        // Each program execs the next, so the process id is the node's.
        let first = arguments.remove(0);
        self.program = Some(Program::start_logging(&first, arguments, log)?);
        Ok(())
    }

    /// Waits until it is ready.
    ///
    /// # Errors
    /// It exits, or is not ready in time.
    pub async fn ready(&mut self) -> anyhow::Result<()> {
        self.wait_for("/readyz").await
    }

    /// Waits until it answers, which it also does with a fault.
    ///
    /// # Errors
    /// As [`Self::ready`].
    pub async fn listening(&mut self) -> anyhow::Result<()> {
        self.wait_for("/healthz").await
    }

    async fn wait_for(&mut self, path: &str) -> anyhow::Result<()> {
        let (client, end) = (self.client(), Instant::now() + TIMEOUT);
        while !client.get(path).await.is_ok_and(|response| response.status == 200) {
            if !self.is_running() || Instant::now() > end {
                bail!("node {} did not pass {path}:\n{}", self.index + 1, tail(&self.log()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// Its process id, if it is running.
    #[must_use]
    pub fn pid(&self) -> Option<u32> {
        self.program.as_ref().and_then(Program::pid)
    }

    /// Waits for it to exit.
    ///
    /// # Errors
    /// It was never started, or does not exit in time.
    pub async fn ended(&mut self) -> anyhow::Result<ExitStatus> {
        let program = self.program.as_mut().context("the node was never started")?;
        tokio::time::timeout(TIMEOUT, program.ended()).await.context("the node did not exit")?
    }

    /// Starts it and waits until it is ready.
    ///
    /// # Errors
    /// As [`Self::ready`].
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.launch(None)?;
        self.ready().await
    }

    /// Sends SIGKILL and waits for it to exit.
    ///
    /// # Errors
    /// It is not running.
    pub async fn kill(&mut self) -> anyhow::Result<()> {
        self.program.take().context("the node is not running")?.kill().await
    }

    /// Sends a signal, such as `STOP` or `CONT`.
    ///
    /// # Errors
    /// It is not running.
    pub async fn signal(&self, signal: &str) -> anyhow::Result<()> {
        let pid = self.pid().context("the node is not running")?;
        let output = Program::start("kill", [format!("-{signal}"), pid.to_string()])?;
        let output = output.finish(TIMEOUT).await?;
        anyhow::ensure!(output.status.success(), "{}", output.err);
        Ok(())
    }

    /// Runs `headwater ARGUMENTS --api URL` for this node.
    ///
    /// # Errors
    /// The command cannot be started, or does not exit in time.
    pub async fn command(&self, arguments: &str) -> anyhow::Result<Output> {
        // Cluster changes are accepted only from the node's own host.
        let api = match self.host.is_empty() {
            true => self.http,
            false => (Ipv4Addr::LOCALHOST, self.http.port()).into(),
        };
        let mut words = self.host.clone();
        words.push(binary()?.to_string_lossy().into_owned());
        words.extend(arguments.split_whitespace().map(str::to_owned));
        words.extend(["--api".to_owned(), format!("http://{api}")]);
        let first = words.remove(0);
        Program::start(&first, words)?.finish(TIMEOUT).await
    }

    /// Creates a join token.
    ///
    /// # Errors
    /// The node issues none in time.
    pub async fn token(&self) -> anyhow::Result<String> {
        let end = Instant::now() + TIMEOUT;
        loop {
            let output = self.command("cluster join-token").await?;
            if output.status.success() {
                return Ok(output.out.trim().to_owned());
            }
            // On a busy machine the cluster may be without a leader for a while.
            anyhow::ensure!(Instant::now() < end, "{}", output.err);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The response of `/api/v1/cluster`, which waits for a majority of the origins.
    ///
    /// # Errors
    /// The node does not answer with JSON.
    pub async fn status(&self) -> anyhow::Result<Value> {
        let response = self.client().get("/api/v1/cluster").await.map_err(anyhow::Error::msg)?;
        Ok(serde_json::from_slice(&response.body)?)
    }

    /// For loops that ask a node which may be dead or paused: its status, or null after a second.
    pub async fn poll_status(&self) -> Value {
        let status = tokio::time::timeout(Duration::from_secs(1), self.status()).await;
        status.ok().and_then(Result::ok).unwrap_or_default()
    }

    /// Whether the stream's publisher is connected to this node.
    pub async fn owns(&self, stream: &str) -> bool {
        let Ok(response) = self.client().get(&format!("/api/v1/streams/{stream}")).await else {
            return false;
        };
        let view: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        view["publisher"].is_object()
    }
}

/// The last lines of a text.
#[must_use]
pub fn tail(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(20)..].join("\n")
}

/// Maximum attempts to form a cluster.
const ATTEMPTS_MAX: usize = 3;

/// A cluster of three origins.
pub struct Trio {
    /// The origins, followed by any added relays.
    pub members: Vec<Member>,
    folder: PathBuf,
}

impl Trio {
    /// Starts three origins and waits until all are voters. On a busy machine a join may be
    /// refused, which makes the node exit; the cluster is then created again.
    ///
    /// # Errors
    /// A node does not start or join.
    pub async fn start(name: &str, settings: &[(&str, &str)]) -> anyhow::Result<Self> {
        Self::start_prepared(name, settings, |_| {}).await
    }

    /// Like [`Self::start`], calling `prepare` before the nodes start.
    ///
    /// # Errors
    /// A node does not start or join.
    pub async fn start_prepared(
        name: &str,
        settings: &[(&str, &str)],
        prepare: impl Fn(&mut Self),
    ) -> anyhow::Result<Self> {
        let mut attempt = 1;
        loop {
            let mut trio = Self::new(&format!("{name}-{attempt}"), settings)?;
            prepare(&mut trio);
            match trio.form().await {
                Err(error) if attempt < ATTEMPTS_MAX => {
                    eprintln!("recreating the cluster: {error:#}")
                }
                formed => return formed.map(|()| trio),
            }
            attempt += 1;
        }
    }

    /// Three nodes, not yet started.
    ///
    /// # Errors
    /// As [`Member::new`].
    pub fn new(name: &str, settings: &[(&str, &str)]) -> anyhow::Result<Self> {
        let folder = std::env::temp_dir().join(format!("headwater-{name}-{}", std::process::id()));
        let member =
            |index| Member::new(index, folder.join(format!("node-{}", index + 1)), settings);
        let members = (0..3).map(member).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Self { members, folder })
    }

    /// Starts the first node, joins the others to it, and waits until all are voters.
    ///
    /// # Errors
    /// A node does not start or join.
    pub async fn form(&mut self) -> anyhow::Result<()> {
        self.members[0].restart().await?;
        for index in [1, 2] {
            self.join(index, 0).await?;
        }
        self.wait_healthy().await
    }

    /// Joins the member at `index`, whose data directory must be empty, through the one at `via`.
    ///
    /// # Errors
    /// It does not join.
    pub async fn join(&mut self, index: usize, via: usize) -> anyhow::Result<()> {
        let (address, token) = (self.members[via].cluster, self.members[via].token().await?);
        self.members[index].launch(Some((address, &token)))?;
        self.members[index].ready().await
    }

    /// Adds a relay as the member at `index`, joined through the first node.
    ///
    /// # Errors
    /// It does not start or join.
    pub async fn add(&mut self, index: usize, settings: &[(&str, &str)]) -> anyhow::Result<()> {
        let folder = self.folder.join(format!("node-{}", index + 1));
        self.members.push(Member::new(index, folder, settings)?);
        self.join(index, 0).await
    }

    /// Waits until every member sees a leader and three connected voters.
    ///
    /// # Errors
    /// Timeout.
    pub async fn wait_healthy(&mut self) -> anyhow::Result<()> {
        for member in &self.members {
            until("all nodes vote and are up", || async {
                let status = member.poll_status().await;
                let mut nodes = status["nodes"].as_array().cloned().unwrap_or_default();
                nodes.retain(|node| node["role"] != "relay");
                let is_healthy = |node: &Value| {
                    node["voter"] == true && node["state"] == "up" && node["connected"] == true
                };
                nodes.len() == 3 && nodes.iter().all(is_healthy) && status["leader"].is_u64()
            })
            .await?;
        }
        Ok(())
    }

    /// The leader's index, according to the first member that responds.
    ///
    /// # Errors
    /// There is no leader in time.
    pub async fn leader(&self) -> anyhow::Result<usize> {
        let mut leader = None;
        let end = Instant::now() + TIMEOUT;
        while leader.is_none() && Instant::now() < end {
            for member in &self.members {
                let status = member.poll_status().await;
                if let Some(nodes) = status["nodes"].as_array() {
                    let leads = nodes.iter().find(|node| node["leader"] == true);
                    leader = leads.and_then(|node| self.index_of(node["address"].as_str()?));
                    break;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        leader.context("no leader")
    }

    fn index_of(&self, address: &str) -> Option<usize> {
        self.members.iter().position(|member| member.cluster.to_string() == address)
    }

    /// The index of the member that owns the stream.
    ///
    /// # Errors
    /// There is no owner in time.
    pub async fn owner(&self, stream: &str) -> anyhow::Result<usize> {
        let end = Instant::now() + TIMEOUT;
        loop {
            for member in &self.members {
                let owns = tokio::time::timeout(Duration::from_secs(1), member.owns(stream)).await;
                if owns == Ok(true) {
                    return Ok(member.index);
                }
            }
            anyhow::ensure!(Instant::now() < end, "{stream} has no owner");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// The directory with all nodes' files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }
}

impl Drop for Trio {
    fn drop(&mut self) {
        if std::thread::panicking() {
            for member in &self.members {
                eprintln!("log of node {}:\n{}", member.index + 1, tail(&member.log()));
            }
            if crate::options::keeps_files() {
                eprintln!("files are kept in {}", self.folder.display());
                return;
            }
        }
        self.members.clear();
        // It may not exist.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
