//! The index files that an archive keeps in memory.

use std::collections::HashMap;

use object_store::path::Path;

use crate::index::Entries;

/// Until a node sets its own: a week of two tracks in segments of two seconds.
const BYTES_DEFAULT: u64 = 64 << 20;

struct Cached {
    /// The file's size. Index files only grow.
    size: u64,
    entries: Entries,
    /// The value of `uses` at its last use.
    used: u64,
}

/// Sizes are those of the files, which exceed those of their entries.
pub(super) struct Cache {
    files: HashMap<Path, Cached>,
    bytes: u64,
    pub(super) bytes_max: u64,
    uses: u64,
}

impl Default for Cache {
    fn default() -> Self {
        Self { files: HashMap::new(), bytes: 0, bytes_max: BYTES_DEFAULT, uses: 0 }
    }
}

impl Cache {
    /// The entries of a file that now has `size` bytes.
    pub(super) fn get(&mut self, path: &Path, size: u64) -> Option<Entries> {
        let cached = self.files.get_mut(path).filter(|cached| cached.size >= size)?;
        self.uses += 1;
        cached.used = self.uses;
        Some(Entries::clone(&cached.entries))
    }

    pub(super) fn insert(&mut self, path: Path, size: u64, entries: Entries) {
        self.uses += 1;
        let replaced = self.files.insert(path, Cached { size, entries, used: self.uses });
        self.bytes = self.bytes + size - replaced.map_or(0, |old| old.size);
        while self.bytes > self.bytes_max {
            self.drop_least_used();
        }
    }

    /// Drops an eighth of the files, so that the scan is rare.
    fn drop_least_used(&mut self) {
        let mut uses: Vec<u64> = self.files.values().map(|cached| cached.used).collect();
        uses.sort_unstable();
        let newest_dropped = uses.get(uses.len() / 8).copied().unwrap_or(0);
        self.files.retain(|_, cached| cached.used > newest_dropped);
        self.bytes = self.files.values().map(|cached| cached.size).sum();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_stays_within_its_bytes_and_keeps_what_is_in_use() {
        let mut cache = Cache { bytes_max: 1_000, ..Cache::default() };
        let polled = Path::from("polled");
        cache.insert(polled.clone(), 100, Entries::default());
        for number in 0..100 {
            cache.insert(Path::from(number.to_string()), 100, Entries::default());
            assert!(cache.bytes <= 1_000 && cache.get(&polled, 100).is_some());
        }
        assert!(cache.get(&polled, 101).is_none(), "the file has grown");
        cache.insert(Path::from("huge"), 1_001, Entries::default());
        assert_eq!(cache.bytes, 0);
    }
}
