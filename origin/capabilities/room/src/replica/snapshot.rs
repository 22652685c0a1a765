//! The rooms' part of a snapshot or a backup.
//!
//! It is the postcard of [`Rooms`]. If there is more to say, the byte 2 follows, the rules' extension,
//! and what is unwritten; or the byte 3, those two, and the sales. Released versions read the first part alone.
//! Once all origins know the newest rules, it is the byte 4, what is unwritten, and [`Named`] as JSON.

use std::borrow::Cow;
use std::io::{self, Read};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::logs::{Logs, Unwritten};
use crate::disk::{Disk as _, Folder, file_of};
use crate::entry::Head;
use crate::rules::{
    CountedPolls, Effects, Extension, Rooms, Sales, SetBack, UnknownFormat, timing,
};

const FORMAT: u8 = 2;
const FORMAT_WITH_SALES: u8 = 3;
const FORMAT_WITH_NAMES: u8 = 4;

/// What is stored by name, so that it can gain members.
#[derive(Serialize, Deserialize)]
struct Named<'a> {
    extension: Option<Cow<'a, Extension>>,
    sales: Cow<'a, Sales>,
    #[serde(default)]
    set_back: Cow<'a, SetBack>,
    #[serde(default)]
    counted_polls: Cow<'a, CountedPolls>,
}

pub(super) fn encode(rooms: &Rooms, unwritten: &Unwritten) -> Vec<u8> {
    let mut snapshot = Vec::new();
    append(rooms, unwritten, &mut snapshot);
    snapshot
}

pub(super) fn append(rooms: &Rooms, unwritten: &Unwritten, snapshot: &mut Vec<u8>) {
    let encoded = match rooms.extension() {
        _ if rooms.has_newest_rules => return append_with_names(rooms, unwritten, snapshot),
        extension if !rooms.sales().is_empty() => {
            postcard::to_vec(&(rooms, FORMAT_WITH_SALES, extension, unwritten, rooms.sales()))
        }
        None if *rooms == Rooms::default() => Ok(Vec::new()),
        None if unwritten.is_empty() => postcard::to_vec(rooms),
        extension => postcard::to_vec(&(rooms, FORMAT, extension, unwritten)),
    };
    // Encoding into memory does not fail.
    snapshot.append(&mut encoded.unwrap_or_default());
}

fn append_with_names(rooms: &Rooms, unwritten: &Unwritten, snapshot: &mut Vec<u8>) {
    let extension = rooms.extension().map(Cow::Borrowed);
    let set_back = Cow::Borrowed(&rooms.set_back);
    let named = Named {
        extension,
        sales: Cow::Borrowed(rooms.sales()),
        set_back,
        counted_polls: Cow::Borrowed(&rooms.counted),
    };
    // Encoding into memory does not fail, and the keys of all maps are texts or numbers.
    let by_position = postcard::to_vec(&(rooms, FORMAT_WITH_NAMES, unwritten));
    snapshot.append(&mut by_position.unwrap_or_default());
    let written = serde_json::to_writer(snapshot, &named);
    debug_assert!(written.is_ok(), "{written:?}");
}

pub(super) fn decode(snapshot: &[u8]) -> io::Result<(Rooms, Unwritten)> {
    if snapshot.is_empty() {
        return Ok(Default::default());
    }
    let (mut rooms, rest) =
        postcard::take_from_bytes::<Rooms>(snapshot).map_err(io::Error::other)?;
    let ((extension, unwritten), sales) = match rest {
        [] => Default::default(),
        [FORMAT, rest @ ..] => {
            (postcard::from_bytes(rest).map_err(io::Error::other)?, Sales::default())
        }
        [FORMAT_WITH_SALES, rest @ ..] => postcard::from_bytes(rest).map_err(io::Error::other)?,
        [FORMAT_WITH_NAMES, rest @ ..] => {
            let (unwritten, json) = postcard::take_from_bytes(rest).map_err(io::Error::other)?;
            let Named { extension, sales, set_back, counted_polls } = serde_json::from_slice(json)?;
            rooms.has_newest_rules = true;
            rooms.set_back = set_back.into_owned();
            rooms.counted = counted_polls.into_owned();
            ((extension.map(Cow::into_owned), unwritten), sales.into_owned())
        }
        _ => return Err(io::Error::new(io::ErrorKind::Unsupported, UnknownFormat)),
    };
    rooms.complete(extension, sales);
    Ok((rooms, unwritten))
}

/// The rooms at one moment, without their logs.
#[doc(hidden)]
pub struct Export(Rooms);

impl Export {
    pub(crate) fn of(rooms: Rooms) -> Self {
        Self(rooms)
    }

    pub(crate) fn steady_time(&self) -> u64 {
        self.0.steady_time()
    }

    /// Reads what [`Self::encode`] wrote.
    ///
    /// # Errors
    /// It is damaged, or from a newer version.
    pub fn decode(bytes: &[u8]) -> io::Result<Self> {
        decode(bytes).map(|(rooms, _)| Self(rooms))
    }

    /// A snapshot for a replica whose files hold all the logs.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        encode(&self.0, &Unwritten::default())
    }

    /// Each room's name, and the end of its log.
    #[must_use]
    pub fn heads(&self) -> Vec<(String, Head)> {
        self.0.iter().map(|(name, room)| (name.clone(), room.head)).collect()
    }

    /// The snapshot with which a new cluster starts at `now`, and the lots whose ends it has removed
    /// since they are past, each with its room.
    #[must_use]
    pub fn resume(&self, now: u64) -> (Vec<u8>, Vec<(String, String)>) {
        let mut rooms = self.0.clone();
        let mut effects = Effects::default();
        let mut logs = Logs::default();
        let suspended = timing::suspend_overdue(&mut rooms, now, &mut effects);
        for (from, line) in effects.lines {
            let until = rooms.head(&line.room);
            logs.append(line.room, from, &line.text, until);
        }
        (encode(&rooms, &logs.unwritten), suspended)
    }

    /// The number of lots that take bids.
    #[must_use]
    pub fn open_lots(&self) -> usize {
        self.0.iter().map(|(name, _)| self.0.open_lots(name).count()).sum()
    }

    /// Leaves a room out.
    pub fn delete(&mut self, room: &str) {
        self.0.delete(room);
    }
}

/// Checks a log from a backup, and writes it into a new replica's folder if it is given one. Returns
/// whether `log` has all entries up to `until` intact.
///
/// # Errors
/// Reading or writing fails.
#[doc(hidden)]
pub fn import_log(
    (room, until): (&str, Head),
    mut log: impl Read,
    folder: Option<&Path>,
) -> io::Result<bool> {
    let (folder, file) = (folder.map(|path| Folder(path.to_owned())), file_of(room));
    let (mut checked, mut written, mut chunk) = (Head::default(), 0, Vec::new());
    loop {
        log.by_ref().take(super::CHUNK_BYTES - chunk.len() as u64).read_to_end(&mut chunk)?;
        if chunk.is_empty() {
            break;
        }
        let end = if written == checked.bytes { checked.follow(&chunk, until) } else { checked };
        // What follows damage is kept too: another copy may have just the entries that are missing.
        let size = if end == checked { chunk.len() } else { (end.bytes - checked.bytes) as usize };
        folder.iter().try_for_each(|folder| folder.write(&file, written, &chunk[..size]))?;
        chunk.drain(..size);
        (checked, written) = (end, written + size as u64);
    }
    folder.iter().try_for_each(Folder::sync_names)?;
    Ok(checked == until)
}
