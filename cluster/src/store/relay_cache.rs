//! A relay's cache of the directory on disk. After a restart the relay knows its origins, resumes
//! its feed, and can serve before it reaches an origin. Losing the file only costs a snapshot.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::task::JoinHandle;

use super::checksum::{seal, unseal};
use crate::command::Role;
use crate::feed::wire::Position;
use crate::id::NodeId;
use crate::state::State;
use crate::transport::wire::DIRECTORY_MAX;
use crate::view::View;

/// Name of the file.
pub(crate) const FILE: &str = "directory";
/// The record's key, for its checksum.
const KEY: u64 = u64::MAX - 1;
/// Interval between writes. Any origin quickly replaces what a crash loses.
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// Interval between writes when the origins or their addresses have changed, since the relay needs
/// them to reconnect; or the shared values, which say who may play.
const ORIGINS_SAVE_INTERVAL: Duration = Duration::from_secs(1);

/// Decides when to write, and writes in the background.
pub(crate) struct CacheWriter {
    path: PathBuf,
    written: Option<Position>,
    at: Instant,
    origins: BTreeMap<NodeId, String>,
    config_version: u64,
    writing: Option<JoinHandle<()>>,
}

impl CacheWriter {
    pub(crate) fn new(folder: &Path, now: Instant) -> CacheWriter {
        let path = folder.join(FILE);
        CacheWriter {
            path,
            written: None,
            at: now,
            origins: BTreeMap::new(),
            config_version: 0,
            writing: None,
        }
    }

    /// Saves the latest state if a write is due.
    pub(crate) fn tick(&mut self, newest: Option<(Position, Arc<View>)>, now: Instant) {
        let Some((at, view)) = newest else { return };
        let since = now.saturating_duration_since(self.at);
        let busy = self.writing.as_ref().is_some_and(|writing| !writing.is_finished());
        if self.written == Some(at) || since < ORIGINS_SAVE_INTERVAL || busy {
            return;
        }
        let version = view.config().version;
        if since < SAVE_INTERVAL && origins(&view) == self.origins && version == self.config_version
        {
            return;
        }
        self.origins = origins(&view);
        self.config_version = version;
        self.written = Some(at);
        self.at = now;
        let path = self.path.clone();
        self.writing = Some(tokio::task::spawn_blocking(move || save(&path, at, &view)));
    }
}

fn origins(view: &View) -> BTreeMap<NodeId, String> {
    let origins = view.nodes().filter(|node| node.info.role == Role::Origin);
    origins.map(|node| (node.info.id, node.info.address.clone())).collect()
}

/// Replaces the file. A failure is only logged.
pub(crate) fn save(path: &Path, at: Position, view: &View) {
    let text = |error: &dyn std::fmt::Display| error.to_string();
    let written = postcard::to_vec(&at).map_err(|error| text(&error)).and_then(|mut bytes| {
        bytes.extend(view.directory().encode().map_err(|error| text(&error))?);
        replace(path, &seal(KEY, &bytes)).map_err(|error| text(&error))
    });
    if let Err(error) = written {
        tracing::warn!(path = %path.display(), error, "cannot save the directory cache");
    }
}

fn replace(path: &Path, bytes: &[u8]) -> std::io::Result<()> {
    use std::io::Write as _;
    let new = path.with_extension("new");
    let mut options = std::fs::OpenOptions::new();
    options.write(true).create(true).truncate(true);
    #[cfg(unix)]
    {
        use std::os::unix::fs::OpenOptionsExt as _;
        // The file contains the key of the cluster's HTTPS certificate, and the one for passes.
        options.mode(0o600);
    }
    let mut file = options.open(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    std::fs::rename(&new, path)
}

/// Loads the cached state, if it is readable.
pub(crate) fn load(folder: &Path) -> Option<(Position, State)> {
    let path = folder.join(FILE);
    let length = usize::try_from(std::fs::metadata(&path).ok()?.len()).ok()?;
    let read = (length <= DIRECTORY_MAX).then(|| std::fs::read(&path).ok()).flatten();
    let state = read.as_deref().and_then(parse);
    if state.is_none() {
        tracing::warn!(path = %path.display(), "ignoring a damaged directory cache");
    }
    state
}

fn parse(record: &[u8]) -> Option<(Position, State)> {
    let bytes = unseal(KEY, record)?;
    let (at, state) = postcard::take_from_bytes::<Position>(bytes).ok()?;
    Some((at, State::decode(state).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Command;
    use crate::test_folder::TestFolder;

    #[test]
    fn a_saved_cache_loads_and_a_damaged_one_does_not() {
        let folder = TestFolder::new();
        std::fs::create_dir_all(folder.path()).unwrap();
        let path = folder.path().join(FILE);
        assert!(load(folder.path()).is_none());
        let mut state = State::default();
        state.apply(7, &Command::DeletePolicy { glob: "x".into(), expects: None });
        let at = Position { term: 3, leader: NodeId(1), index: 7 };
        save(&path, at, &state.directory().into());
        let (position, read) = load(folder.path()).unwrap();
        assert_eq!((position, read.applied()), (at, 7));
        let mut bytes = std::fs::read(&path).unwrap();
        let last = bytes.len() - 1;
        bytes[last] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert!(load(folder.path()).is_none());
    }
}
