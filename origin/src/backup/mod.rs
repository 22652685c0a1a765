//! A cluster's backup: what cannot be made again, as a tar archive.
//!
//! ```text
//! backup.json    format, cluster and time
//! cluster        the CA's key, the shared values, the next node id and segment number, the relays
//! rooms          the rooms' state
//! logs/N-ROOM    each room's log up to that state, in the order of the rooms' names
//! end.json       the SHA-256 of `cluster` and `rooms`; which logs are not whole, and why
//! ```

mod api;
mod cipher;
mod read;
mod write;

use aws_lc_rs::digest::{Context, SHA256};
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::NAMED_SALES_VERSION;
use headwater_media::WallTime;
use serde::{Deserialize, Serialize};

pub(crate) use self::api::Backups;
pub(crate) use self::cipher::{Decrypting, ENCRYPTED, Encrypting};
pub(crate) use self::read::{Contents, read};

const FORMAT: u32 = 1;
/// The same layout, of a cluster that requires [`NAMED_SALES_VERSION`]. Older programs refuse it.
const FORMAT_WITH_NAMED_SALES: u32 = 2;
const ABOUT: &str = "backup.json";
const CLUSTER: &str = "cluster";
const ROOMS: &str = "rooms";
const END: &str = "end.json";
/// Characters of a room's name in its log's, which keeps that within a tar header.
const NAME_CHARACTERS: usize = 64;

#[derive(Serialize, Deserialize)]
pub(crate) struct About {
    format: u32,
    pub(crate) cluster: String,
    /// RFC 3339.
    pub(crate) time: String,
}

impl About {
    fn new(cluster: &Cluster, now: WallTime) -> Self {
        let has_named_sales = cluster.view().borrow().requires_version(NAMED_SALES_VERSION);
        let format = if has_named_sales { FORMAT_WITH_NAMED_SALES } else { FORMAT };
        Self { format, cluster: cluster.status().cluster, time: now.to_rfc3339_millis() }
    }
}

#[derive(Default, Serialize, Deserialize)]
struct End {
    sha256: String,
    /// Rooms whose logs no origin had whole.
    incomplete: Vec<String>,
    /// Rooms that were deleted before their logs were read.
    deleted: Vec<String>,
}

/// Whether a file that begins with these bytes is a backup.
pub(crate) fn begins(start: &[u8]) -> bool {
    start.starts_with(ENCRYPTED) || start.starts_with(ABOUT.as_bytes())
}

/// The logs need none: each is checked against its head in `rooms`.
fn checksum(cluster: &[u8], rooms: &[u8]) -> String {
    let mut context = Context::new(&SHA256);
    context.update(cluster);
    context.update(rooms);
    context.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn log_name(index: usize, room: &str) -> String {
    let readable = |letter: char| if letter.is_ascii_alphanumeric() { letter } else { '-' };
    let name: String = room.chars().take(NAME_CHARACTERS).map(readable).collect();
    format!("logs/{}-{name}.ndjson", index + 1)
}
