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
use crate::program::{Program, Said};

/// Upper bound for any operation of a healthy cluster, on a machine busy with other tests.
pub const PATIENCE: Duration = Duration::from_secs(30);
/// Interval between checks of an awaited condition.
pub const LOOK: Duration = Duration::from_millis(10);
/// WebRTC uses one port per worker, counting up from the configured one.
const WEBRTC_PORTS: u16 = 8;

/// The file that holds a node's fake clock offset.
const CLOCK: &str = "clock";

/// Waits until `condition` holds.
///
/// # Errors
/// Timeout.
pub async fn until<F>(what: &str, mut condition: impl FnMut() -> F) -> anyhow::Result<()>
where
    F: Future<Output = bool>,
{
    let end = Instant::now() + PATIENCE;
    while !condition().await {
        anyhow::ensure!(Instant::now() < end, "waited too long until {what}");
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}

/// One node of a cluster. Dropping it kills it.
pub struct Member {
    /// Its index, from 0.
    pub place: usize,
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
    by: Vec<String>,
    settings: Vec<String>,
    program: Option<Program>,
}

/// A member's host, addresses and name.
pub(super) struct Home {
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
    pub fn new(place: usize, folder: PathBuf, settings: &[(&str, &str)]) -> anyhow::Result<Self> {
        let ip = Ipv4Addr::new(127, 0, 0, u8::try_from(place)? + 1);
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
        let home = Home {
            host: Vec::new(),
            http,
            rtmp,
            srt,
            cluster,
            name: format!("node-{}", place + 1),
            settings: listen.map(|(key, address)| (key, address.to_string())).into(),
        };
        Self::at(place, home, folder, settings)
    }

    pub(super) fn at(
        place: usize,
        home: Home,
        folder: PathBuf,
        settings: &[(&str, &str)],
    ) -> anyhow::Result<Self> {
        std::fs::create_dir_all(&folder)?;
        let mut lines = Vec::new();
        let mut set = |key: &str, value: &str| lines.push(format!("HEADWATER_{key}={value}"));
        set("CLUSTER__NAME", &home.name);
        set("INGEST__POLICY", "replace");
        set("LOG__FORMAT", "json");
        for (key, value) in &home.settings {
            set(key, value);
        }
        for (key, value) in settings {
            set(key, value);
        }
        let Home { host, http, rtmp, srt, cluster, .. } = home;
        Ok(Self {
            place,
            http,
            rtmp,
            srt,
            cluster,
            folder,
            host,
            by: Vec::new(),
            settings: lines,
            program: None,
        })
    }

    /// Prefixes the node's command with `words` from its next start on. The wrapper must exec the
    /// node, so that the process id stays the node's.
    pub fn run_by(&mut self, words: &[&str]) {
        self.by.extend(words.iter().map(|word| (*word).to_owned()));
    }

    /// Gives it a fake wall clock (Debian's libfaketime) from its next start on. The monotonic
    /// clock is unaffected.
    ///
    /// # Errors
    /// The library is missing, or its file cannot be written.
    pub fn own_clock(&mut self) -> anyhow::Result<()> {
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
        self.run_by(&[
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
        let answer = self.client().get("/hls/none/index.m3u8").await.map_err(anyhow::Error::msg)?;
        let date = answer.headers.get("date").context("an answer has a date")?.to_str()?.to_owned();
        let time = date.split_whitespace().nth(4).context("Thu, 01 Jan 1970 HH:MM:SS GMT")?;
        let figures = time.split(':').map(str::parse::<i64>).collect::<Result<Vec<_>, _>>()?;
        Ok(figures.into_iter().fold(0, |sum, figure| sum * 60 + figure))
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
    pub fn runs(&mut self) -> bool {
        self.program.as_mut().is_some_and(Program::runs)
    }

    /// Starts it without waiting until it is ready. `join` is a member's address and a join token.
    ///
    /// # Errors
    /// It cannot be started.
    pub fn launch(&mut self, join: Option<(SocketAddr, &str)>) -> anyhow::Result<()> {
        let mut arguments = [&self.host[..], &self.by].concat();
        arguments.push("env".to_owned());
        arguments.extend(self.settings.iter().cloned());
        arguments.push(binary()?.to_string_lossy().into_owned());
        arguments.extend(["serve".to_owned(), "--data".to_owned()]);
        arguments.push(self.data().to_string_lossy().into_owned());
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
        let (client, end) = (self.client(), Instant::now() + PATIENCE);
        while !client.get("/readyz").await.is_ok_and(|answer| answer.status == 200) {
            if !self.runs() || Instant::now() > end {
                bail!("node {} is never ready:\n{}", self.place + 1, tail(&self.log()));
            }
            tokio::time::sleep(LOOK).await;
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
        let program = self.program.as_mut().context("it was never started")?;
        tokio::time::timeout(PATIENCE, program.ended()).await.context("it does not end")?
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
        self.program.take().context("it does not run")?.kill().await
    }

    /// Sends a signal, such as `STOP` or `CONT`.
    ///
    /// # Errors
    /// It is not running.
    pub async fn signal(&self, signal: &str) -> anyhow::Result<()> {
        let pid = self.pid().context("it does not run")?;
        let said = Program::start("kill", [format!("-{signal}"), pid.to_string()])?;
        let said = said.finish(PATIENCE).await?;
        anyhow::ensure!(said.status.success(), "{}", said.err);
        Ok(())
    }

    /// Runs `headwater ARGUMENTS --api URL` for this node.
    ///
    /// # Errors
    /// The command cannot be started, or does not exit in time.
    pub async fn command(&self, arguments: &str) -> anyhow::Result<Said> {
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
        Program::start(&first, words)?.finish(PATIENCE).await
    }

    /// Creates a join token.
    ///
    /// # Errors
    /// The node issues none in time.
    pub async fn token(&self) -> anyhow::Result<String> {
        let end = Instant::now() + PATIENCE;
        loop {
            let said = self.command("cluster join-token").await?;
            if said.status.success() {
                return Ok(said.out.trim().to_owned());
            }
            // On a busy machine the cluster may be without a leader for a while.
            anyhow::ensure!(Instant::now() < end, "{}", said.err);
            tokio::time::sleep(LOOK).await;
        }
    }

    /// The response of `/api/v1/cluster`; null if there is none within a second.
    pub async fn status(&self) -> Value {
        let client = self.client();
        let asking = tokio::time::timeout(Duration::from_secs(1), client.get("/api/v1/cluster"));
        let answer = asking.await.ok().and_then(Result::ok);
        answer.and_then(|answer| serde_json::from_slice(&answer.body).ok()).unwrap_or_default()
    }

    /// Whether the stream's publisher is connected to this node.
    pub async fn owns(&self, stream: &str) -> bool {
        let Ok(answer) = self.client().get(&format!("/api/v1/streams/{stream}")).await else {
            return false;
        };
        let view: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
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
const FORMED_MAX: usize = 3;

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
        Self::start_after(name, settings, |_| {}).await
    }

    /// Like [`Self::start`], calling `prepare` before the nodes start.
    ///
    /// # Errors
    /// A node does not start or join.
    pub async fn start_after(
        name: &str,
        settings: &[(&str, &str)],
        prepare: impl Fn(&mut Self),
    ) -> anyhow::Result<Self> {
        let mut attempt = 1;
        loop {
            let mut trio = Self::new(&format!("{name}-{attempt}"), settings)?;
            prepare(&mut trio);
            match trio.form().await {
                Err(error) if attempt < FORMED_MAX => eprintln!("formed anew: {error:#}"),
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
            |place| Member::new(place, folder.join(format!("node-{}", place + 1)), settings);
        let members = (0..3).map(member).collect::<anyhow::Result<Vec<_>>>()?;
        Ok(Self { members, folder })
    }

    /// Starts the first node, joins the others to it, and waits until all are voters.
    ///
    /// # Errors
    /// A node does not start or join.
    pub async fn form(&mut self) -> anyhow::Result<()> {
        self.members[0].restart().await?;
        for place in [1, 2] {
            self.join(place, 0).await?;
        }
        self.whole().await
    }

    /// Joins the member at `place`, whose data directory must be empty, through the one at `by`.
    ///
    /// # Errors
    /// It does not join.
    pub async fn join(&mut self, place: usize, by: usize) -> anyhow::Result<()> {
        let (address, token) = (self.members[by].cluster, self.members[by].token().await?);
        self.members[place].launch(Some((address, &token)))?;
        self.members[place].ready().await
    }

    /// Adds a relay as the member at `place`, joined through the first node.
    ///
    /// # Errors
    /// It does not start or join.
    pub async fn add(&mut self, place: usize, settings: &[(&str, &str)]) -> anyhow::Result<()> {
        let folder = self.folder.join(format!("node-{}", place + 1));
        self.members.push(Member::new(place, folder, settings)?);
        self.join(place, 0).await
    }

    /// Waits until every member sees a leader and three connected voters.
    ///
    /// # Errors
    /// Timeout.
    pub async fn whole(&mut self) -> anyhow::Result<()> {
        for member in &self.members {
            until("all nodes vote and are up", || async {
                let status = member.status().await;
                let nodes = status["nodes"].as_array().cloned().unwrap_or_default();
                let fit = |node: &Value| {
                    node["voter"] == true && node["state"] == "up" && node["connected"] == true
                };
                nodes.len() == 3 && nodes.iter().all(fit) && status["leader"].is_u64()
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
        let end = Instant::now() + PATIENCE;
        while leader.is_none() && Instant::now() < end {
            for member in &self.members {
                let status = member.status().await;
                if let Some(nodes) = status["nodes"].as_array() {
                    let leads = nodes.iter().find(|node| node["leader"] == true);
                    leader = leads.and_then(|node| self.place(node["address"].as_str()?));
                    break;
                }
            }
            tokio::time::sleep(LOOK).await;
        }
        leader.context("nobody leads")
    }

    fn place(&self, address: &str) -> Option<usize> {
        self.members.iter().position(|member| member.cluster.to_string() == address)
    }

    /// The index of the member that owns the stream.
    ///
    /// # Errors
    /// There is no owner in time.
    pub async fn owner(&self, stream: &str) -> anyhow::Result<usize> {
        let end = Instant::now() + PATIENCE;
        loop {
            for member in &self.members {
                let owns = tokio::time::timeout(Duration::from_secs(1), member.owns(stream)).await;
                if owns == Ok(true) {
                    return Ok(member.place);
                }
            }
            anyhow::ensure!(Instant::now() < end, "nobody publishes {stream}");
            tokio::time::sleep(LOOK).await;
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
                eprintln!("node {} said:\n{}", member.place + 1, tail(&member.log()));
            }
            if std::env::var_os("CLUSTER_KEEP").is_some() {
                eprintln!("all of it is in {}", self.folder.display());
                return;
            }
        }
        self.members.clear();
        // It may not exist.
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
