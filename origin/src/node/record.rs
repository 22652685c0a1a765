//! Records the running node in its data folder, so that commands can find it.

use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

const FILE: &str = "node.json";
/// Interval between attempts while the disk is full.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The running node, as the data folder records it.
#[derive(Serialize, Deserialize, Debug, PartialEq, Eq)]
pub struct Record {
    /// The API's URL as seen from this machine.
    pub api: String,
    /// The process id.
    pub pid: u32,
}

/// The record on disk.
pub(super) struct RecordFile {
    path: PathBuf,
    record: Record,
}

/// Writes the record, creating the folder if necessary. On a full disk, a task in `background` writes
/// it once there is space.
pub(super) fn write(
    data: &Path,
    http: SocketAddr,
    background: &mut JoinSet<()>,
) -> anyhow::Result<RecordFile> {
    let record = Record { api: api_url(http), pid: std::process::id() };
    std::fs::create_dir_all(data)
        .with_context(|| format!("cannot create the data folder {}", data.display()))?;
    let (path, text) = (data.join(FILE), serde_json::to_vec_pretty(&record)?);
    match replace(&path, &text) {
        Err(error) if matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded) => {
            let api = &record.api;
            tracing::warn!(%error, "cannot write {FILE} yet: until then commands need --api {api}");
            let path = path.clone();
            background.spawn(async move {
                while replace(&path, &text).is_err() {
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            });
        }
        written => written.with_context(|| format!("cannot write {}", path.display()))?,
    }
    Ok(RecordFile { path, record })
}

/// Writes and renames, so that readers never see a partial record.
fn replace(path: &Path, text: &[u8]) -> io::Result<()> {
    let temporary = path.with_added_extension(std::process::id().to_string());
    let written = File::create(&temporary)?.write_all(text);
    written.and_then(|()| std::fs::rename(&temporary, path)).or_else(|error| {
        std::fs::remove_file(&temporary)?;
        Err(error)
    })
}

impl RecordFile {
    /// Removes the record, unless another node has replaced it.
    pub(super) fn remove(self) {
        let ours = read(&self.path).is_ok_and(|found| found == self.record);
        if ours && let Err(error) = std::fs::remove_file(&self.path) {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove the node's record");
        }
    }
}

/// Reads the record in the folder `data`.
///
/// # Errors
/// There is none, or it cannot be read.
pub fn read_record(data: &Path) -> anyhow::Result<Record> {
    read(&data.join(FILE))
}

fn read(path: &Path) -> anyhow::Result<Record> {
    let text = std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))?;
    serde_json::from_slice(&text).with_context(|| format!("{} is damaged", path.display()))
}

/// The URL of an HTTP listener for programs on this machine.
pub(crate) fn api_url(listen: SocketAddr) -> String {
    let ip = match listen.ip() {
        ip if ip.is_unspecified() => IpAddr::V4(Ipv4Addr::LOCALHOST),
        ip => ip,
    };
    format!("http://{}", SocketAddr::new(ip, listen.port()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[tokio::test]
    async fn a_record_that_meets_a_full_disk_is_written_later() {
        let pid = std::process::id();
        let data = std::env::temp_dir().join(format!("headwater-node-record-{pid}"));
        std::fs::create_dir_all(&data).unwrap();
        std::os::unix::fs::symlink("/dev/full", data.join(format!("{FILE}.{pid}"))).unwrap();
        let mut background = JoinSet::new();
        let file = write(&data, "0.0.0.0:8080".parse().unwrap(), &mut background).unwrap();
        assert_eq!(std::fs::read_dir(&data).unwrap().count(), 0);
        background.join_all().await;
        assert_eq!(read_record(&data).unwrap(), file.record);
        file.remove();
        std::fs::remove_dir(&data).expect("nothing is left");
    }

    #[test]
    fn a_wildcard_address_becomes_a_loopback_url() {
        for (listen, url) in [
            ("0.0.0.0:8080", "http://127.0.0.1:8080"),
            ("[::]:80", "http://127.0.0.1:80"),
            ("10.0.0.1:1", "http://10.0.0.1:1"),
        ] {
            assert_eq!(api_url(listen.parse().unwrap()), url);
        }
    }
}
