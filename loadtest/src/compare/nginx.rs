//! nginx as a server of one static file: its configuration and its processes.
#![allow(clippy::disallowed_methods, reason = "driver: reads /proc, waits")]

use std::fs;
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};

use super::daemon::{Daemon, TempDir};

/// Maximum time to start answering.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum time to exit. Generous, because killing the master would leave its worker running.
const EXIT_TIMEOUT: Duration = Duration::from_secs(60);
/// Spare connections. nginx gets twice the clients' number, because it closes idle ones once less
/// than a sixteenth is free.
const SPARE_CONNECTIONS: usize = 64;

/// A running nginx with one worker; stopped on drop.
#[derive(Debug)]
pub(super) struct Nginx {
    master: Daemon,
    /// Its listening address.
    pub(super) address: SocketAddr,
}

impl Nginx {
    /// Serves `body` as `/index.m3u8` to up to `connections` clients.
    pub(super) fn start(
        program: &Path,
        port: u16,
        body: &[u8],
        connections: usize,
    ) -> anyhow::Result<Self> {
        let folder = TempDir::new("nginx")?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
        let root = folder.path().join("root");
        fs::create_dir(&root)?;
        fs::write(root.join("index.m3u8"), body)?;
        let config = folder.path().join("nginx.conf");
        fs::write(&config, configuration(folder.path(), address, connections))?;
        let mut command = Command::new(program);
        command.arg("-p").arg(folder.path()).arg("-c").arg(config).args(["-e", "error.log"]);
        let master = Daemon::spawn(&mut command, folder, EXIT_TIMEOUT).with_context(|| {
            format!("cannot run {} (Debian: apt install nginx-light)", program.display())
        })?;
        let mut nginx = Self { master, address };
        let until = Instant::now() + START_TIMEOUT;
        while TcpStream::connect(address).is_err() || nginx.worker().is_none() {
            if Instant::now() > until || nginx.master.child.try_wait()?.is_some() {
                bail!("nginx does not answer at {address}: check that the port is free");
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        Ok(nginx)
    }

    /// Process id of the worker.
    pub(super) fn worker(&self) -> Option<u32> {
        let master = self.master.child.id();
        let children = fs::read_to_string(format!("/proc/{master}/task/{master}/children"));
        children.ok()?.split_whitespace().next()?.parse().ok()
    }
}

/// Debian's settings (`sendfile`, `tcp_nopush`) with one worker, keep-alive connections and no log.
fn configuration(folder: &Path, address: SocketAddr, connections: usize) -> String {
    let folder = folder.display();
    let most = connections * 2 + SPARE_CONNECTIONS;
    format!(
        "daemon off;\n\
         user root;\n\
         worker_processes 1;\n\
         worker_rlimit_nofile {};\n\
         pid {folder}/nginx.pid;\n\
         error_log {folder}/error.log;\n\
         events {{ worker_connections {most}; }}\n\
         http {{\n\
         \x20 access_log off;\n\
         \x20 sendfile on;\n\
         \x20 tcp_nopush on;\n\
         \x20 keepalive_timeout 1h;\n\
         \x20 keepalive_requests 1000000000;\n\
         \x20 types {{ application/vnd.apple.mpegurl m3u8; }}\n\
         \x20 client_body_temp_path {folder}/body;\n\
         \x20 proxy_temp_path {folder}/proxy;\n\
         \x20 fastcgi_temp_path {folder}/fastcgi;\n\
         \x20 uwsgi_temp_path {folder}/uwsgi;\n\
         \x20 scgi_temp_path {folder}/scgi;\n\
         \x20 server {{ listen {address} backlog=4096; root {folder}/root; }}\n\
         }}\n",
        most + SPARE_CONNECTIONS,
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_has_one_worker_with_capacity_for_every_connection_and_no_log() {
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, 81));
        let text = configuration(Path::new("/t"), address, 5_000);
        for line in
            ["worker_processes 1;", "worker_connections 10064;", "access_log off;", "keepalive_"]
        {
            assert!(text.contains(line), "{line} in\n{text}");
        }
        assert!(text.contains("listen 127.0.0.1:81 "), "{text}");
    }
}
