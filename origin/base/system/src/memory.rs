//! How much memory this process may use, by the files in which Linux says so.

use std::io;
use std::path::{Path, PathBuf};

/// Version 1 of control groups states a huge number for no limit.
const UNLIMITED_BYTES: u64 = 1_000_000_000_000_000;

/// Where a version of control groups keeps memory limits.
struct Hierarchy {
    /// Its name in `/proc/self/cgroup`.
    controller: &'static str,
    mount: &'static str,
    limit_file: &'static str,
}

/// Versions 2 and 1.
const HIERARCHIES: [Hierarchy; 2] = [
    Hierarchy { controller: "", mount: "sys/fs/cgroup", limit_file: "memory.max" },
    Hierarchy {
        controller: "memory",
        mount: "sys/fs/cgroup/memory",
        limit_file: "memory.limit_in_bytes",
    },
];

/// Why the memory is unknown.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum MemoryError {
    #[error("cannot read {file}: {cause}")]
    Unreadable { file: PathBuf, cause: io::Error },
    #[error("{file} states no size")]
    NoSize { file: PathBuf },
    #[error("the system does not tell")]
    NotTold,
}

/// The limit of the container that the process runs in, if it has one that can be read.
pub fn container_limit() -> Option<u64> {
    let root = Path::new("/");
    HIERARCHIES.iter().find_map(|hierarchy| hierarchy.limit_of(root, Path::new("")).ok()?)
}

/// The machine's memory, or the lowest limit of the process's control group and of those above it.
/// `root` stands for `/`.
pub fn usable_bytes_under(root: &Path) -> Result<u64, MemoryError> {
    let mut lowest = installed_bytes(root)?;
    // A kernel without control groups has no such file.
    let memberships = read_if_present(&root.join("proc/self/cgroup"))?.unwrap_or_default();
    for hierarchy in &HIERARCHIES {
        // In a container the group's own folder may be missing, and the mount stands for it.
        for group in own_group(&memberships, hierarchy.controller).ancestors() {
            if let Some(limit) = hierarchy.limit_of(root, group)? {
                lowest = lowest.min(limit);
            }
        }
    }
    Ok(lowest)
}

fn installed_bytes(root: &Path) -> Result<u64, MemoryError> {
    let file = root.join("proc/meminfo");
    let text = match std::fs::read_to_string(&file) {
        Ok(text) => text,
        Err(cause) => return Err(MemoryError::Unreadable { file, cause }),
    };
    let total = text.lines().find_map(|line| line.strip_prefix("MemTotal:")?.strip_suffix("kB"));
    let kibibytes = total.and_then(|total| total.trim().parse::<u64>().ok());
    kibibytes.map(|count| count.saturating_mul(1_024)).ok_or(MemoryError::NoSize { file })
}

/// The process's group, relative to the mount. Each line of `memberships` is `ID:CONTROLLERS:PATH`.
pub(crate) fn own_group<'a>(memberships: &'a str, controller: &str) -> &'a Path {
    let path = memberships.lines().find_map(|line| {
        let (_id, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some(path)
    });
    Path::new(path.unwrap_or_default().trim_start_matches('/'))
}

impl Hierarchy {
    fn limit_of(&self, root: &Path, group: &Path) -> Result<Option<u64>, MemoryError> {
        let file = root.join(self.mount).join(group).join(self.limit_file);
        let Some(text) = read_if_present(&file)? else { return Ok(None) };
        if text.trim() == "max" {
            return Ok(None);
        }
        let bytes: u64 = text.trim().parse().map_err(|_| MemoryError::NoSize { file })?;
        Ok((bytes < UNLIMITED_BYTES).then_some(bytes))
    }
}

fn read_if_present(file: &Path) -> Result<Option<String>, MemoryError> {
    match std::fs::read_to_string(file) {
        Ok(text) => Ok(Some(text)),
        Err(cause) if cause.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(cause) => Err(MemoryError::Unreadable { file: file.to_owned(), cause }),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    const MEMINFO: (&str, &str) = ("proc/meminfo", "MemTotal:    1000 kB\nMemFree:  5 kB\n");
    const GROUPS: &str = "proc/self/cgroup";

    /// The usable memory of a machine that has only these files.
    fn usable(files: &[(&str, &str)]) -> Result<u64, MemoryError> {
        static MADE: AtomicU32 = AtomicU32::new(0);
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let name = format!("headwater-memory-{}-{number}", std::process::id());
        let root = std::env::temp_dir().join(name);
        for (file, text) in files {
            let file = root.join(file);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, text).unwrap();
        }
        let found = usable_bytes_under(&root);
        fs::remove_dir_all(root).unwrap();
        found
    }

    #[test]
    fn without_a_lower_limit_all_of_the_machines_memory_is_usable() {
        assert_eq!(usable(&[MEMINFO]).unwrap(), 1_024_000);
        for limit in [
            ("sys/fs/cgroup/memory.max", "max\n"),
            ("sys/fs/cgroup/memory.max", "2000000\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n"),
        ] {
            assert_eq!(usable(&[MEMINFO, limit]).unwrap(), 1_024_000, "{limit:?}");
        }
    }

    #[test]
    fn a_containers_limit_counts_in_both_versions() {
        let version_2 = [MEMINFO, (GROUPS, "0::/\n"), ("sys/fs/cgroup/memory.max", "500\n")];
        assert_eq!(usable(&version_2).unwrap(), 500);
        let version_1 = [
            MEMINFO,
            (GROUPS, "5:cpu,cpuacct:/other\n4:memory:/docker/abc\n0::/\n"),
            ("sys/fs/cgroup/memory/memory.limit_in_bytes", "600\n"),
        ];
        assert_eq!(usable(&version_1).unwrap(), 600);
    }

    #[test]
    fn the_lowest_limit_of_a_service_and_of_the_groups_above_it_counts() {
        for (slice, service, lowest) in [("700", "max", 700), ("700", "300", 300)] {
            let files = [
                MEMINFO,
                (GROUPS, "1:name=systemd:/other\n0::/video.slice/headwater.service\n"),
                ("sys/fs/cgroup/video.slice/memory.max", slice),
                ("sys/fs/cgroup/video.slice/headwater.service/memory.max", service),
                ("sys/fs/cgroup/other/memory.max", "1"),
            ];
            assert_eq!(usable(&files).unwrap(), lowest);
        }
    }

    #[test]
    fn a_file_that_cannot_be_read_is_named_and_never_taken_for_no_limit() {
        // A folder in a file's place cannot be read by root either.
        let cases: [(&[_], _); 5] = [
            (&[(GROUPS, "0::/\n")], "proc/meminfo: No such file"),
            (&[("proc/meminfo", "MemTotal: much\n")], "proc/meminfo states no size"),
            (&[MEMINFO, ("proc/self/cgroup/x", "")], "proc/self/cgroup: Is a directory"),
            (&[MEMINFO, ("sys/fs/cgroup/memory.max/x", "")], "memory.max: Is a directory"),
            (&[MEMINFO, ("sys/fs/cgroup/memory.max", "")], "memory.max states no size"),
        ];
        for (files, words) in cases {
            let error = usable(files).unwrap_err().to_string();
            assert!(error.contains(words), "{error}");
        }
    }
}
