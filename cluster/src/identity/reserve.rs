//! Disk space that a node sets aside, so that it can start on a full disk.
//!
//! The reserve is several files. A start gives up only as many as it needs, because whatever filled
//! the disk soon takes what is left over.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

/// More than a start writes: the incarnation, the log's recovery, a vote and a few entries.
const PIECE_BYTES: usize = 256 * 1024;
const PIECES: usize = 8;
/// The reserve grows only while this much is free, so that it never takes what the log needs.
const FREE_MIN: u64 = 2 * (PIECES * PIECE_BYTES) as u64;

/// The reserve in the cluster's folder. Every method blocks, and needs the folder's lock.
pub(crate) struct Reserve {
    folder: PathBuf,
}

impl Reserve {
    pub(crate) fn in_folder(folder: &Path) -> Self {
        Self { folder: folder.to_owned() }
    }

    /// Gives up pieces until the disk has room for a start, or none is left.
    pub(crate) fn make_room(&self) -> io::Result<()> {
        let probe = self.folder.join("reserve.probe");
        for piece in self.pieces().filter(|piece| piece.exists()) {
            match write_piece(&probe) {
                Ok(()) => return fs::remove_file(probe),
                Err(error) if is_full(&error) => fs::remove_file(piece)?,
                Err(error) => return Err(error),
            }
            tracing::warn!(
                folder = %self.folder.display(),
                "the disk is full: the node starts with space from its reserve"
            );
        }
        Ok(())
    }

    /// Writes the missing pieces, as far as the disk can spare the space. Returns whether the
    /// reserve is complete.
    pub(crate) fn refill(&self) -> io::Result<bool> {
        let is_whole =
            |piece: &Path| fs::metadata(piece).is_ok_and(|it| it.len() == PIECE_BYTES as u64);
        for piece in self.pieces().filter(|piece| !is_whole(piece)) {
            let space = rustix::fs::statvfs(&self.folder)?;
            if space.f_bavail.saturating_mul(space.f_frsize) < FREE_MIN {
                return Ok(false);
            }
            match write_piece(&piece) {
                // A quota does not show in the free space.
                Err(error) if is_full(&error) => return Ok(false),
                written => written?,
            }
        }
        Ok(true)
    }

    fn pieces(&self) -> impl Iterator<Item = PathBuf> {
        (0..PIECES).map(|number| self.folder.join(format!("reserve.{number}")))
    }
}

/// Writes a whole piece or none.
fn write_piece(path: &Path) -> io::Result<()> {
    // Random, because some file systems compress.
    let mut bytes = vec![0; PIECE_BYTES];
    aws_lc_rs::rand::fill(&mut bytes).map_err(|_| io::Error::other("no random numbers"))?;
    let written = File::create(path)?.write_all(&bytes);
    if written.is_err() {
        fs::remove_file(path)?;
    }
    written
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::test_folder::TestFolder;

    fn sizes(folder: &TestFolder) -> Vec<u64> {
        let files = fs::read_dir(folder.path()).unwrap();
        files.map(|file| file.unwrap().metadata().unwrap().len()).collect()
    }

    #[test]
    fn a_start_gives_up_only_what_it_needs_and_the_reserve_grows_back() {
        let folder = TestFolder::new();
        let reserve = Reserve::in_folder(folder.path());
        reserve.make_room().expect("a folder of an older version has no reserve");
        reserve.refill().unwrap();
        reserve.make_room().unwrap();
        assert_eq!(sizes(&folder), [PIECE_BYTES as u64; PIECES]);

        // The first probe finds the disk full.
        symlink("/dev/full", folder.path().join("reserve.probe")).unwrap();
        reserve.make_room().unwrap();
        assert_eq!(sizes(&folder), [PIECE_BYTES as u64; PIECES - 1]);

        symlink("/dev/full", folder.path().join("reserve.0")).unwrap();
        assert!(!reserve.refill().expect("a full disk only puts it off"));
        assert_eq!(sizes(&folder), [PIECE_BYTES as u64; PIECES - 1]);
        fs::write(folder.path().join("reserve.1"), "cut short by a crash").unwrap();
        assert!(reserve.refill().unwrap());
        assert_eq!(sizes(&folder), [PIECE_BYTES as u64; PIECES]);
    }

    #[test]
    fn another_failure_is_returned_and_costs_no_piece() {
        let folder = TestFolder::new();
        let reserve = Reserve::in_folder(folder.path());
        reserve.refill().unwrap();
        fs::create_dir(folder.path().join("reserve.probe")).unwrap();
        assert_eq!(reserve.make_room().unwrap_err().kind(), io::ErrorKind::IsADirectory);
        assert!(reserve.pieces().all(|piece| piece.exists()));

        fs::remove_file(folder.path().join("reserve.0")).unwrap();
        fs::create_dir(folder.path().join("reserve.0")).unwrap();
        assert_eq!(reserve.refill().unwrap_err().kind(), io::ErrorKind::IsADirectory);
    }
}
