//! A small file system of a test's own, which it can fill.

use std::ffi::OsStr;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::Command;

/// It is mounted over a directory, with a copy of that one's content.
pub(crate) struct Disk(PathBuf);

impl Disk {
    /// `size` is such as `2m`. `None` if this process may not mount.
    pub(crate) fn mount_over(folder: &Path, size: &str) -> Option<Self> {
        let before = folder.with_extension("before");
        std::fs::create_dir_all(folder).expect("a folder");
        std::fs::rename(folder, &before).expect("the folder is moved");
        std::fs::create_dir(folder).expect("an empty folder");
        let run = |program: &str, words: &[&OsStr]| {
            Command::new(program).args(words).status().is_ok_and(|status| status.success())
        };
        let size = format!("size={size}");
        let mount = ["-t", "tmpfs", "-o", &size, "tmpfs"].map(OsStr::new);
        run("mount", &[&mount[..], &[folder.as_os_str()]].concat()).then_some(())?;
        let disk = Self(folder.to_owned());
        let all = before.join(".");
        assert!(run("cp", &["-a".as_ref(), all.as_ref(), folder.as_ref()]), "the data fits");
        Some(disk)
    }

    /// Uses up all free space.
    pub(crate) fn fill(&self) {
        let file = std::fs::File::options().create(true).append(true).open(self.0.join("fill"));
        let mut file = file.expect("a file");
        while file.write_all(&[1; 64 << 10]).is_ok() {}
    }

    pub(crate) fn empty(&self) {
        std::fs::remove_file(self.0.join("fill")).expect("the filler file exists");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // The node may still have files open there.
        let ended = Command::new("umount").arg("-l").arg(&self.0).status();
        assert!(ended.is_ok_and(|status| status.success()) || std::thread::panicking());
    }
}
