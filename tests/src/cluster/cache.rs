//! nginx and Varnish as caches in front of nodes, with the configurations from `docs/cdn.md`.
#![allow(clippy::disallowed_methods, reason = "driver: waits, reads the clock")]

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};

use super::member::{POLL_INTERVAL, tail, until};
use crate::conformance::client::Client;
use crate::node::free_at;
use crate::program::Program;

/// Maximum time for a cache to exit.
const EXIT_TIMEOUT: Duration = Duration::from_secs(5);

/// The cache server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// `nginx`
    Nginx,
    /// `varnishd`
    Varnish,
}

/// A cache in front of two nodes; dropping it stops it.
pub struct Cache {
    /// Where it listens.
    pub http: SocketAddr,
    program: Program,
    folder: PathBuf,
}

impl Cache {
    /// Starts a cache with the documented configuration and `nodes` as its upstreams.
    ///
    /// # Errors
    /// The document's example has changed, or the server does not start (`tests/run` installs it).
    pub async fn start(kind: Kind, nodes: [SocketAddr; 2]) -> anyhow::Result<Self> {
        let http = SocketAddr::from((Ipv4Addr::LOCALHOST, free_at(Ipv4Addr::LOCALHOST, 1)?));
        let folder = std::env::temp_dir().join(format!("headwater-cache-{}", http.port()));
        fs::create_dir_all(&folder)?;
        let page = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/cdn.md");
        let page = fs::read_to_string(page)?;
        let log = File::create(folder.join("log"))?;
        let program = match kind {
            Kind::Nginx => nginx(&folder, block(&page, "nginx")?, http, nodes, log),
            Kind::Varnish => varnish(&folder, block(&page, "vcl")?, http, nodes, log),
        }?;
        let mut cache = Self { http, program, folder };
        let client = Client::new(format!("http://{http}"));
        until("the cache responds", || async { client.get("/hls/").await.is_ok() })
            .await
            .with_context(|| cache.log())?;
        ensure!(cache.program.is_running(), "the cache exited:\n{}", cache.log());
        Ok(cache)
    }

    /// The last lines of its log.
    #[must_use]
    pub fn log(&self) -> String {
        tail(&fs::read_to_string(self.folder.join("log")).unwrap_or_default())
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        // SIGKILL would orphan its worker processes.
        if let Some(pid) = self.program.pid() {
            let _ = Command::new("kill").arg(pid.to_string()).status();
            let end = Instant::now() + EXIT_TIMEOUT;
            while self.program.is_running() && Instant::now() < end {
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// The document's first code block in `language`.
fn block<'a>(page: &'a str, language: &str) -> anyhow::Result<&'a str> {
    let (_, rest) = page
        .split_once(&format!("```{language}\n"))
        .with_context(|| format!("docs/cdn.md has no {language} block"))?;
    rest.split_once("```").map(|(block, _)| block).context("the block does not end")
}

/// Applies the replacements, each of which must match.
fn substitute(text: &str, words: &[(&str, String)]) -> anyhow::Result<String> {
    let mut text = text.to_owned();
    for (example, real) in words {
        ensure!(text.contains(example), "'{example}' is not in the example of docs/cdn.md");
        text = text.replace(example, real);
    }
    Ok(text)
}

fn nginx(
    folder: &Path,
    example: &str,
    http: SocketAddr,
    nodes: [SocketAddr; 2],
    log: File,
) -> anyhow::Result<Program> {
    let here = folder.display();
    let site = substitute(
        example,
        &[
            ("10.1.0.1:8080", nodes[0].to_string()),
            ("10.1.0.2:8080", nodes[1].to_string()),
            ("listen 80;", format!("listen {http};")),
            ("/var/cache/nginx-headwater", format!("{here}/cache")),
        ],
    )?;
    // Stands in for Debian's nginx.conf.
    let config = format!(
        "daemon off;\nuser root;\npid {here}/pid;\nerror_log stderr;\n\
         events {{ worker_connections 4096; }}\nhttp {{\n\
         access_log off;\nclient_body_temp_path {here}/body;\nproxy_temp_path {here}/proxy;\n\
         fastcgi_temp_path {here}/fastcgi;\nuwsgi_temp_path {here}/uwsgi;\n\
         scgi_temp_path {here}/scgi;\n{site}\n}}\n"
    );
    let file = folder.join("nginx.conf");
    fs::write(&file, config)?;
    let arguments = [Path::new("-p"), folder, Path::new("-e"), Path::new("stderr")];
    let arguments = arguments.into_iter().chain([Path::new("-c"), &file]);
    Program::start_logging("/usr/sbin/nginx", arguments, log)
}

fn varnish(
    folder: &Path,
    example: &str,
    http: SocketAddr,
    nodes: [SocketAddr; 2],
    log: File,
) -> anyhow::Result<Program> {
    let at = |node: SocketAddr| format!(".host = \"{}\"; .port = \"{}\";", node.ip(), node.port());
    let page = |ip: &str| format!(".host = \"{ip}\"; .port = \"8080\";");
    let site = substitute(
        example,
        &[(page("10.1.0.1").as_str(), at(nodes[0])), (page("10.1.0.2").as_str(), at(nodes[1]))],
    )?;
    let file = folder.join("headwater.vcl");
    fs::write(&file, site)?;
    let (http, file) = (http.to_string(), file.to_string_lossy().into_owned());
    let work = folder.join("work").to_string_lossy().into_owned();
    let arguments =
        ["-F", "-j", "none", "-a", &http, "-f", &file, "-n", &work, "-s", "malloc,256m"];
    Program::start_logging("/usr/sbin/varnishd", arguments, log)
}
