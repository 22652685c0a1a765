//! A node in a process of its own, with a configuration file and a log.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use headwater::node::read_record;

use crate::support::{Response, TIMEOUT, folder, request, send};

/// Killed on drop.
pub(crate) struct Process {
    /// Its working directory, with `headwater.toml`, `log` and `data`.
    pub(crate) folder: PathBuf,
    pub(crate) http: SocketAddr,
    child: Child,
}

/// An empty directory for this test only.
pub(crate) fn empty_folder(name: &str) -> PathBuf {
    let folder = folder(name);
    if folder.exists() {
        std::fs::remove_dir_all(&folder).unwrap();
    }
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

/// Polls until `attempt` gives a value.
pub(crate) async fn until<T>(what: &str, mut attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let polling = async {
        loop {
            match attempt().await {
                Some(value) => return value,
                None => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    };
    tokio::time::timeout(TIMEOUT, polling).await.unwrap_or_else(|_| panic!("never: {what}"))
}

impl Process {
    /// Starts a node that may open `files` files, and waits until it is ready.
    pub(crate) async fn start(folder: PathBuf, config: &str, files: usize) -> Self {
        std::fs::write(folder.join("headwater.toml"), config).unwrap();
        let script =
            format!("ulimit -n {files} && exec \"$0\" -c headwater.toml --data data 2> log");
        let mut command = Command::new("sh");
        command.args(["-c", &script, env!("CARGO_BIN_EXE_headwater")]).env_remove("RUST_LOG");
        let child = command.current_dir(&folder).spawn().unwrap();
        let mut node = Self { folder, http: ([127, 0, 0, 1], 0).into(), child };
        let record = until("the node starts", async || {
            assert!(node.child.try_wait().unwrap().is_none(), "{}", node.log());
            read_record(&node.folder.join("data")).ok()
        });
        node.http = record.await.api.trim_start_matches("http://").parse().unwrap();
        let is_ready = async || (node.call("GET", "/readyz", "").await.status == 200).then_some(());
        until("the node is ready", is_ready).await;
        node
    }

    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(self.folder.join("log")).unwrap()
    }

    pub(crate) fn signal(&self, name: &str) {
        let script = format!("kill -{name} {}", self.child.id());
        assert!(Command::new("sh").args(["-c", &script]).status().unwrap().success());
    }

    pub(crate) fn open_files(&self) -> usize {
        std::fs::read_dir(format!("/proc/{}/fd", self.child.id())).unwrap().count()
    }

    /// An operator's request.
    pub(crate) async fn call(&self, method: &str, path: &str, json: &str) -> Response {
        let headers = [("Content-Type", "application/json")];
        send(self.http, request(method, path, &headers, json), false).await
    }

    pub(crate) async fn reload(&self) -> Response {
        self.call("POST", "/api/v1/node/reload", "").await
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        if let Err(error) = self.child.kill().and_then(|()| self.child.wait()) {
            eprintln!("cannot end the node: {error}");
        }
    }
}
