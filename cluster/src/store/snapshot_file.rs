//! Replaces the snapshot's file in small steps, since a sync of the log waits for each.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use super::SNAPSHOT_FILE;
use super::disk::sync_folder;

/// Bytes that are written, or freed, between two syncs.
const STEP_BYTES: u64 = 4 * 1024 * 1024;

/// Replaces the snapshot atomically.
pub(super) fn write(folder: &Path, record: &[u8]) -> io::Result<()> {
    let (new, path) = (folder.join("snapshot.new"), folder.join(SNAPSHOT_FILE));
    let mut file = File::create(&new)?;
    for piece in record.chunks(STEP_BYTES as usize) {
        file.write_all(piece)?;
        file.sync_data()?;
    }
    file.sync_all()?;
    // While it is open, the rename does not free it. The first snapshot has none before it.
    let earlier = File::options().write(true).open(&path).ok();
    fs::rename(&new, path)?;
    sync_folder(folder)?;
    if let Some(Err(error)) = earlier.map(free) {
        tracing::debug!(%error, "the earlier snapshot is freed all at once");
    }
    Ok(())
}

/// Shrinks a file that has lost its last name.
fn free(file: File) -> io::Result<()> {
    let metadata = file.metadata()?;
    if metadata.nlink() > 0 {
        return Ok(());
    }
    for steps in (1..metadata.len() / STEP_BYTES).rev() {
        file.set_len(steps * STEP_BYTES)?;
        file.sync_data()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_folder::TestFolder;

    #[test]
    fn the_earlier_snapshot_is_freed_in_steps_unless_a_copy_links_to_it() {
        let folder = TestFolder::new();
        fs::create_dir_all(folder.path()).unwrap();
        let [path, copy] = [SNAPSHOT_FILE, "copy"].map(|name| folder.path().join(name));
        let large = vec![7; 2 * STEP_BYTES as usize];
        write(folder.path(), &large).unwrap();
        fs::hard_link(&path, &copy).unwrap();
        write(folder.path(), &large).unwrap();
        assert!(fs::read(copy).unwrap() == large);

        let earlier = File::open(&path).unwrap();
        write(folder.path(), b"newest").unwrap();
        assert_eq!(earlier.metadata().unwrap().len(), STEP_BYTES);
        assert_eq!(fs::read(path).unwrap(), b"newest");
    }

    #[test]
    fn an_earlier_snapshot_that_cannot_be_opened_is_replaced_all_the_same() {
        let folder = TestFolder::new();
        fs::create_dir_all(folder.path()).unwrap();
        let path = folder.path().join(SNAPSHOT_FILE);
        std::os::unix::fs::symlink(folder.path(), &path).unwrap();
        write(folder.path(), b"newest").unwrap();
        assert_eq!(fs::read(path).unwrap(), b"newest");
    }
}
