//! The file operations of the spool, behind a trait so that tests can make each fail.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use rustix::io::Errno;

/// The size of a file system.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    pub(crate) device: u64,
    pub(crate) total: u64,
    /// Bytes that an unprivileged process may still write.
    pub(crate) free: u64,
}

/// A file or a folder in a listing.
pub(crate) struct Listed {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) is_folder: bool,
}

/// Every method blocks.
pub(crate) trait Disk: Send + Sync {
    fn create_folder(&self, folder: &Path) -> io::Result<()>;
    /// A folder that does not exist is empty.
    fn list(&self, folder: &Path) -> io::Result<Vec<Listed>>;
    fn read(&self, file: &Path) -> io::Result<Vec<u8>>;
    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()>;
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    /// Succeeds if there is no such file.
    fn remove_file(&self, file: &Path) -> io::Result<()>;
    /// Succeeds if there is no such folder.
    fn remove_folder(&self, folder: &Path) -> io::Result<()>;
    /// That of the file system on which `path` is, or would be created.
    fn space(&self, path: &Path) -> io::Result<Space>;
}

pub(crate) struct LocalDisk;

impl Disk for LocalDisk {
    fn create_folder(&self, folder: &Path) -> io::Result<()> {
        std::fs::create_dir_all(folder)
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<Listed>> {
        let mut listing = Vec::new();
        for entry in found(std::fs::read_dir(folder))?.into_iter().flatten() {
            let entry = entry?;
            let Some(metadata) = found(entry.metadata())? else { continue };
            let name = entry.file_name().to_string_lossy().into_owned();
            listing.push(Listed { name, bytes: metadata.len(), is_folder: metadata.is_dir() });
        }
        Ok(listing)
    }

    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        std::fs::read(file)
    }

    fn write(&self, file: &Path, bytes: &[u8]) -> io::Result<()> {
        std::fs::write(file, bytes)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove_file(&self, file: &Path) -> io::Result<()> {
        found(std::fs::remove_file(file)).map(drop)
    }

    fn remove_folder(&self, folder: &Path) -> io::Result<()> {
        found(std::fs::remove_dir_all(folder)).map(drop)
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        for ancestor in std::path::absolute(path)?.ancestors() {
            let Some(metadata) = found(std::fs::metadata(ancestor))? else { continue };
            let blocks = rustix::fs::statvfs(ancestor)?;
            return Ok(Space {
                device: metadata.dev(),
                total: blocks.f_blocks.saturating_mul(blocks.f_frsize),
                free: blocks.f_bavail.saturating_mul(blocks.f_frsize),
            });
        }
        Err(io::ErrorKind::NotFound.into())
    }
}

/// `None` if the file does not exist.
pub(crate) fn found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Whether the process lacks descriptors or memory, which says nothing about the file.
pub(crate) fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM))
}

/// Runs file operations off the runtime's threads.
pub(crate) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    tokio::task::spawn_blocking(work).await?
}
