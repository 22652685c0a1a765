//! Reads a backup's archive, and checks all of it.

use std::io::{ErrorKind, Read};
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use headwater_cluster::cluster::Heritage;
use headwater_room::{Export, file_of, import_log};

use super::{
    ABOUT, About, CLUSTER, END, End, FORMAT, FORMAT_WITH_NAMED_SALES, ROOMS, checksum, log_name,
};

/// As for a snapshot.
const PART_BYTES_MAX: u64 = 512 << 20;
const CUT_SHORT: &str = "the backup is cut short";

/// A backup without its logs.
pub(crate) struct Contents {
    pub(crate) about: About,
    pub(crate) heritage: Heritage,
    pub(crate) rooms: Export,
    /// The rooms whose logs no origin had whole when it was made.
    pub(crate) incomplete: Vec<String>,
}

/// Reads an archive that is not encrypted. With `logs`, it writes the rooms' logs into that folder.
pub(crate) fn read(archive: impl Read, logs: Option<&Path>) -> anyhow::Result<Contents> {
    let mut archive = tar::Archive::new(archive);
    let mut entries = archive.entries()?;
    let mut next = |name: &str| {
        // The library's messages quote a header's bytes.
        let entry = entries.next().context(CUT_SHORT)?.map_err(|error| match error.kind() {
            ErrorKind::Other if error.to_string().contains(char::REPLACEMENT_CHARACTER) => {
                anyhow!("a header is damaged")
            }
            _ => anyhow!(error).context("the backup is cut short or damaged"),
        })?;
        ensure!(*entry.path_bytes() == *name.as_bytes(), "the backup is damaged: it lacks {name}");
        Ok(entry)
    };
    let about = next(ABOUT).and_then(whole).context("this is no backup of a Headwater cluster")?;
    let about: About = serde_json::from_slice(&about).context("the backup is damaged")?;
    let is_readable = (FORMAT..=FORMAT_WITH_NAMED_SALES).contains(&about.format);
    ensure!(is_readable, "a newer version of headwater made this backup: use that one");
    let (cluster, state) = (whole(next(CLUSTER)?)?, whole(next(ROOMS)?)?);
    let mut rooms = Export::decode(&state).context("cannot read the backup's rooms")?;
    let mut lacking = Vec::new();
    for (index, (room, head)) in rooms.heads().into_iter().enumerate() {
        let is_whole = import_log((&room, head), next(&log_name(index, &room))?, logs)
            .with_context(|| format!("cannot copy the log of the room {room}"))?;
        lacking.extend((!is_whole).then_some(room));
    }
    let end: End = serde_json::from_slice(&whole(next(END)?)?).context("the backup is damaged")?;
    ensure!(
        end.sha256 == checksum(&cluster, &state),
        "the backup is damaged: its checksum is wrong"
    );
    for room in &lacking {
        let is_known = end.incomplete.contains(room) || end.deleted.contains(room);
        ensure!(is_known, "the backup is damaged in the log of the room {room}");
    }
    for room in &end.deleted {
        rooms.delete(room);
        if let Some(file) = logs.map(|logs| logs.join(file_of(room))).filter(|file| file.exists()) {
            std::fs::remove_file(&file)
                .with_context(|| format!("cannot remove {}", file.display()))?;
        }
    }
    Ok(Contents { about, heritage: Heritage::decode(&cluster)?, rooms, incomplete: end.incomplete })
}

fn whole(mut entry: tar::Entry<'_, impl Read>) -> anyhow::Result<Vec<u8>> {
    ensure!(entry.size() <= PART_BYTES_MAX, "the backup is damaged: a part is too large");
    let mut bytes = Vec::new();
    entry.read_to_end(&mut bytes)?;
    ensure!(bytes.len() as u64 == entry.size(), CUT_SHORT);
    Ok(bytes)
}
