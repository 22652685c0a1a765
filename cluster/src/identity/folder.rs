//! The cluster's files in the data folder.
//!
//! ```text
//! DATA/cluster/format        the layout's version, one number
//!              lock          locked by the process that uses the folder
//!              node.json     cluster, node, role and initial peers; written once, at init or join
//!              incarnation   the number of starts on this folder
//!              ca.pem        the CA's certificate
//!              ca-key.pem    the CA's key (origins only; mode 0600)
//!              node.pem      this node's key and certificate, in one file so that both change
//!                            together (mode 0600)
//!              reserve.N     space for a start on a full disk (`reserve`)
//!              raft.redb     log and vote (`store`)
//!              raft.begun    marks that log or vote have been written (`store`)
//!              snapshot      the newest snapshot (`store`)
//! ```
//! Each file is written under a temporary name, synced and renamed. The folder itself is also
//! created by a rename, so that a crash leaves all of it or nothing.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read as _, Write as _};
use std::path::{Path, PathBuf};

use super::IdentityError;
use crate::command::{COMMAND_VERSION, FIRST_REQUIRED_VERSION, NAMED_SALES_VERSION};

/// The layout version of a new folder.
pub const FORMAT: u32 = 1;

/// The format of an origin's folder once the cluster requires each command version. Older programs
/// cannot read its log, and refuse the folder for its format. The layout is the same.
const FORMAT_BY_VERSION: [(u16, u32); 2] =
    [(FIRST_REQUIRED_VERSION, 2), (NAMED_SALES_VERSION, FORMAT_MAX)];

/// The newest format that this program opens.
pub(crate) const FORMAT_MAX: u32 = 3;

const _: () = assert!(
    FORMAT_BY_VERSION[FORMAT_BY_VERSION.len() - 1].0 == COMMAND_VERSION,
    "a new command version needs a format"
);

/// Maximum size of a file outside the store, in bytes; a larger one is not ours.
const FILE_MAX: u64 = 64 * 1024;

/// More than the initial size of all files outside the store.
const PROBE_BYTES: usize = 64 * 1024;

/// The cluster's part of a data folder, locked until this value is dropped.
#[derive(Debug)]
pub struct Folder {
    path: PathBuf,
    _lock: File,
}

/// A file's permissions.
#[derive(Clone, Copy)]
pub(super) enum Mode {
    Public,
    Secret,
}

impl Folder {
    /// The path of the cluster's files within `data`.
    pub fn path_in(data: &Path) -> PathBuf {
        data.join("cluster")
    }

    /// Whether `data` has an identity.
    pub fn exists(data: &Path) -> bool {
        Folder::path_in(data).join("format").exists()
    }

    /// Checks that `data` is writable and has space for an identity.
    pub fn probe(data: &Path) -> Result<(), IdentityError> {
        let new = data.join("cluster.new");
        remove(&new)?;
        fs::create_dir_all(&new).map_err(at(&new))?;
        write(&new.join("probe"), Mode::Public, &" ".repeat(PROBE_BYTES))?;
        remove(&new)
    }

    /// Opens and locks the folder.
    pub fn open(data: &Path) -> Result<Folder, IdentityError> {
        let path = Folder::path_in(data);
        let format = read(&path.join("format"))?;
        if !format.trim().parse().is_ok_and(|found: u32| (FORMAT..=FORMAT_MAX).contains(&found)) {
            let found = format.trim().chars().take(20).collect();
            return Err(IdentityError::Format { path, found });
        }
        let lock = lock(&path)?;
        Ok(Folder { path, _lock: lock })
    }

    /// Creates the folder with these files and locks it. Fails if `data` already has an identity.
    pub(super) fn create(
        data: &Path,
        files: &[(&str, Mode, String)],
    ) -> Result<Folder, IdentityError> {
        let path = Folder::path_in(data);
        if Folder::exists(data) {
            return Err(IdentityError::NotEmpty(path));
        }
        let new = data.join("cluster.new");
        remove(&new)?;
        fs::create_dir_all(&new).map_err(at(&new))?;
        restrict(&new)?;
        for (name, mode, text) in files {
            write(&new.join(name), *mode, text)?;
        }
        write(&new.join("format"), Mode::Public, &format!("{FORMAT}\n"))?;
        sync_folder(&new)?;
        // An empty or unfinished folder may exist; one with a `format` file was rejected above.
        remove(&path)?;
        fs::rename(&new, &path).map_err(at(&path))?;
        sync_folder(data)?;
        Folder::open(data)
    }

    /// The lowest command version of a program that opens the folder; 0 if all do.
    pub(crate) fn required_version(&self) -> Result<u16, IdentityError> {
        let found = self.read("format")?;
        let row = FORMAT_BY_VERSION.iter().find(|(_, format)| found.trim() == format.to_string());
        Ok(row.map_or(0, |(version, _)| *version))
    }

    /// Makes programs with a command version below `version` refuse the folder.
    pub(crate) fn require_version(&self, version: u16) -> Result<(), IdentityError> {
        // Two writers would remove each other's temporary file.
        static TURN: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
        let _turn = TURN.lock();
        let present = self.required_version()?;
        match FORMAT_BY_VERSION.iter().rfind(|(since, _)| present < *since && *since <= version) {
            Some((_, format)) => self.replace("format", Mode::Public, &format!("{format}\n")),
            None => Ok(()),
        }
    }

    /// The folder's path. The store keeps its files here too.
    pub fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn read(&self, name: &str) -> Result<String, IdentityError> {
        read(&self.path.join(name))
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.path.join(name).exists()
    }

    /// Replaces a file atomically.
    pub(super) fn replace(&self, name: &str, mode: Mode, text: &str) -> Result<(), IdentityError> {
        let new = self.path.join(format!("{name}.new"));
        remove(&new)?;
        write(&new, mode, text)?;
        let path = self.path.join(name);
        fs::rename(&new, &path).map_err(at(&path))?;
        sync_folder(&self.path)
    }

    pub(super) fn malformed(&self, name: &str, what: impl Into<String>) -> IdentityError {
        IdentityError::Malformed { path: self.path.join(name), what: what.into() }
    }
}

fn lock(path: &Path) -> Result<File, IdentityError> {
    let file = path.join("lock");
    let lock = OpenOptions::new()
        .create(true)
        .truncate(false)
        .write(true)
        .open(&file)
        .map_err(at(&file))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(fs::TryLockError::WouldBlock) => Err(IdentityError::InUse(path.to_owned())),
        Err(fs::TryLockError::Error(source)) => Err(IdentityError::File { path: file, source }),
    }
}

fn read(path: &Path) -> Result<String, IdentityError> {
    let mut text = String::new();
    let file = File::open(path).map_err(at(path))?;
    file.take(FILE_MAX + 1).read_to_string(&mut text).map_err(at(path))?;
    if text.len() as u64 > FILE_MAX {
        let what = format!("longer than {FILE_MAX} bytes");
        return Err(IdentityError::Malformed { path: path.to_owned(), what });
    }
    Ok(text)
}

fn write(path: &Path, mode: Mode, text: &str) -> Result<(), IdentityError> {
    let mut options = OpenOptions::new();
    options.write(true).create_new(true);
    #[cfg(unix)]
    {
        use std::os::unix::fs::OpenOptionsExt as _;
        options.mode(match mode {
            Mode::Public => 0o644,
            Mode::Secret => 0o600,
        });
    }
    #[cfg(not(unix))]
    let _ = mode;
    let mut file = options.open(path).map_err(at(path))?;
    file.write_all(text.as_bytes()).and_then(|()| file.sync_all()).map_err(at(path))
}

#[cfg(unix)]
fn restrict(path: &Path) -> Result<(), IdentityError> {
    use std::os::unix::fs::PermissionsExt as _;
    fs::set_permissions(path, fs::Permissions::from_mode(0o700)).map_err(at(path))
}

#[cfg(not(unix))]
fn restrict(_path: &Path) -> Result<(), IdentityError> {
    Ok(())
}

/// Removes what an unfinished write may have left.
fn remove(path: &Path) -> Result<(), IdentityError> {
    let removed = match fs::symlink_metadata(path) {
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) => Err(error),
    };
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(at(path)(error)),
        _ => Ok(()),
    }
}

fn sync_folder(path: &Path) -> Result<(), IdentityError> {
    File::open(path).and_then(|folder| folder.sync_all()).map_err(at(path))
}

fn at(path: &Path) -> impl FnOnce(io::Error) -> IdentityError {
    let path = path.to_owned();
    move |source| IdentityError::File { path, source }
}
