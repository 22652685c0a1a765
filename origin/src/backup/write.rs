//! Makes a backup's archive, a chunk at a time.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, stream};
use headwater_cluster::cluster::Heritage;
use headwater_room::Export;
use headwater_room::entry::Head;
use headwater_room::hub::{Hub, LogReader};

use super::{ABOUT, About, CLUSTER, END, End, ROOMS, checksum, log_name};

const BLOCK_BYTES: u64 = 512;

/// What comes next.
enum Step {
    Header,
    Log(LogReader),
    /// The rest of a log that no origin has whole, as this one has it.
    Salvage(LogReader),
    Done,
}

struct Writer {
    hub: Arc<Hub>,
    rooms: Export,
    heads: Vec<(String, Head)>,
    /// The logs that were begun.
    begun: usize,
    step: Step,
    end: End,
}

/// The archive of a cluster's state and these rooms, whose logs are read as it is sent.
pub(super) fn archive(
    about: &About,
    heritage: &Heritage,
    rooms: Export,
    hub: Arc<Hub>,
) -> impl Stream<Item = io::Result<Vec<u8>>> + use<> {
    let (cluster, state) = (heritage.encode(), rooms.encode());
    let start = serde_json::to_vec(about).map_err(io::Error::from).and_then(|about| {
        Ok([file(ABOUT, &about)?, file(CLUSTER, &cluster)?, file(ROOMS, &state)?].concat())
    });
    let end = End { sha256: checksum(&cluster, &state), ..End::default() };
    let writer = Writer { hub, heads: rooms.heads(), rooms, begun: 0, step: Step::Header, end };
    let rest = stream::try_unfold(writer, |mut writer| async move {
        Ok(writer.next().await?.map(|chunk| (chunk, writer)))
    });
    futures_util::StreamExt::chain(stream::iter([start]), rest)
}

impl Writer {
    async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let (mut reader, is_intact) = match std::mem::replace(&mut self.step, Step::Header) {
            Step::Header => return self.next_header().map(Some),
            Step::Log(reader) => (reader, true),
            Step::Salvage(reader) => (reader, false),
            Step::Done => return Ok(None),
        };
        let (room, head) = &self.heads[self.begun - 1];
        if reader.remaining() == 0 {
            return Ok(Some(vec![0; padding(head.bytes) as usize]));
        }
        if is_intact {
            // One room's trouble must not cost the backup of all others.
            match reader.next().await {
                Ok(entries) => {
                    self.step = Step::Log(reader);
                    return Ok(Some(entries.unwrap_or_default()));
                }
                Err(_) if self.hub.was_deleted(room, &self.rooms) => {
                    self.end.deleted.push(room.clone())
                }
                Err(error) => {
                    tracing::warn!(%error, "a backup lacks a part of a room's log");
                    self.end.incomplete.push(room.clone());
                }
            }
        }
        let rest = reader.salvage().await;
        self.step = Step::Salvage(reader);
        Ok(Some(rest))
    }

    fn next_header(&mut self) -> io::Result<Vec<u8>> {
        let Some((room, head)) = self.heads.get(self.begun) else {
            self.step = Step::Done;
            let mut end = file(END, &serde_json::to_vec(&self.end)?)?;
            // Two empty blocks end an archive.
            end.resize(end.len() + 2 * BLOCK_BYTES as usize, 0);
            return Ok(end);
        };
        self.step = Step::Log(self.hub.log_until(room, *head));
        self.begun += 1;
        header(&log_name(self.begun - 1, room), head.bytes)
    }
}

fn padding(size: u64) -> u64 {
    size.next_multiple_of(BLOCK_BYTES) - size
}

fn header(name: &str, size: u64) -> io::Result<Vec<u8>> {
    let mut header = tar::Header::new_gnu();
    header.set_path(name)?;
    header.set_size(size);
    header.set_mode(0o600);
    header.set_cksum();
    Ok(header.as_bytes().to_vec())
}

fn file(name: &str, content: &[u8]) -> io::Result<Vec<u8>> {
    let size = content.len() as u64;
    Ok([&header(name, size)?, content, &vec![0; padding(size) as usize]].concat())
}
