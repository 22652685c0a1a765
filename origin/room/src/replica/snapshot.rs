//! The rooms' part of a snapshot or a backup.
//!
//! It is the postcard of [`Rooms`]. If there is more to say, the byte 2 follows, the rules' extension,
//! and what is unwritten. Released versions read the first part alone.

use std::io::{self, Read};
use std::path::Path;

use super::logs::Unwritten;
use crate::disk::{Disk as _, Folder, file_of};
use crate::entry::Head;
use crate::rules::{Rooms, UnknownFormat};

const FORMAT: u8 = 2;

pub(super) fn encode(rooms: &Rooms, unwritten: &Unwritten) -> Vec<u8> {
    let encoded = match rooms.extension() {
        None if *rooms == Rooms::default() => Ok(Vec::new()),
        None if unwritten.is_empty() => postcard::to_stdvec(rooms),
        extension => postcard::to_stdvec(&(rooms, FORMAT, extension, unwritten)),
    };
    // Encoding into memory does not fail.
    encoded.unwrap_or_default()
}

pub(super) fn decode(snapshot: &[u8]) -> io::Result<(Rooms, Unwritten)> {
    if snapshot.is_empty() {
        return Ok(Default::default());
    }
    let (mut rooms, rest) =
        postcard::take_from_bytes::<Rooms>(snapshot).map_err(io::Error::other)?;
    let (extension, unwritten) = match rest {
        [] => Default::default(),
        [FORMAT, rest @ ..] => postcard::from_bytes(rest).map_err(io::Error::other)?,
        _ => return Err(io::Error::new(io::ErrorKind::Unsupported, UnknownFormat)),
    };
    rooms.set_extension(extension);
    Ok((rooms, unwritten))
}

/// The rooms at one moment, without their logs.
#[doc(hidden)]
pub struct Export(Rooms);

impl Export {
    pub(crate) fn of(rooms: Rooms) -> Self {
        Self(rooms)
    }

    pub(crate) fn time(&self) -> u64 {
        self.0.time()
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
    let (mut checked, mut chunk) = (Head::default(), Vec::new());
    while checked != until {
        log.by_ref().take(super::CHUNK_BYTES - chunk.len() as u64).read_to_end(&mut chunk)?;
        let end = checked.follow(&chunk, until);
        if end == checked {
            break;
        }
        let intact: Vec<_> = chunk.drain(..(end.bytes - checked.bytes) as usize).collect();
        folder.iter().try_for_each(|folder| folder.write(&file, checked.bytes, &intact))?;
        checked = end;
    }
    folder.iter().try_for_each(Folder::sync_names)?;
    Ok(checked == until)
}
