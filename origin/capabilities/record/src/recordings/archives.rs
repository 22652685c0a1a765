//! The storages in `[[record]]`, and those that it named before.

use headwater_config::Tree;
use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::{Archive, Destination, Observer, StorageError, storage};
use headwater_access::log_limit::LogLimit;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::Role;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::STATES;
use super::announcer::Announcer;
use super::storages::{Remembered, Storages};
use crate::config::{Record, StorageOptions};

const REMEMBER_INTERVAL: Duration = Duration::from_secs(5);

static FAILURES: LogLimit = LogLimit::new();

/// The storages that a stream's recordings are read from, and the archive for all of them.
type Combined = (Vec<Arc<Archive>>, Arc<Archive>);

pub(crate) struct Archives {
    pub(super) config: watch::Receiver<Arc<Tree>>,
    cluster: Cluster,
    announcer: Arc<Announcer>,
    opened: Mutex<HashMap<String, (StorageOptions, Arc<Archive>)>>,
    combined: Mutex<HashMap<Vec<String>, Combined>>,
    pub(crate) storages: Storages,
}

impl Archives {
    pub(super) fn new(
        config: watch::Receiver<Arc<Tree>>,
        cluster: Cluster,
        announcer: Arc<Announcer>,
    ) -> Self {
        let (storages, opened, combined) =
            (Storages::new(cluster.clone()), Mutex::default(), Mutex::default());
        Self { config, cluster, announcer, opened, combined, storages }
    }

    fn tree(&self) -> Arc<Tree> {
        Arc::clone(&self.config.borrow())
    }

    pub(crate) fn rule(&self, stream: &StreamName) -> Option<Record> {
        self.tree().first_for(stream).cloned()
    }

    /// A storage whose section was removed stays open, for the segments that wait in the spool.
    pub(crate) fn open(&self, to: &str) -> Result<Arc<Archive>, StorageError> {
        let config = self.tree();
        if let Some(rule) =
            config.list::<Record>().iter().find(|rule| rule.to.as_deref() == Some(to))
        {
            return self.open_for(rule.clone());
        }
        let remembered = self.remembered();
        let storage = remembered.iter().find(|it| it.to == to);
        if let Some(Remembered { location, options: Some(options), .. }) = storage {
            return self.open_as(to.into(), location, options.clone());
        }
        let known = self.opened.lock().get(to).map(|(_, archive)| Arc::clone(archive));
        known.ok_or_else(|| StorageError::Failed(format!("no [[record]] matches the stream or has to = {to:?} any more: add one, or stop the node and delete the recording in its spool folder")))
    }

    pub(super) fn open_for(
        &self,
        Record { to, options, .. }: Record,
    ) -> Result<Arc<Archive>, StorageError> {
        let to = to.unwrap_or_default();
        self.open_as(to.clone(), &to, options)
    }

    fn open_as(
        &self,
        to: String,
        location: &str,
        options: StorageOptions,
    ) -> Result<Arc<Archive>, StorageError> {
        let mut opened = self.opened.lock();
        if let Some((_, archive)) = opened.get(&to).filter(|(known, _)| *known == options) {
            return Ok(Arc::clone(archive));
        }
        let archive = Arc::new(Archive::open(location, &options.0)?);
        opened.insert(to, (options, Arc::clone(&archive)));
        Ok(archive)
    }

    /// Where a stream's recordings are played from, if it has a storage. Fails while its state cannot be
    /// read, since a recording that may still grow must not pass for complete.
    pub(crate) fn of(&self, stream: &StreamName) -> Result<Option<Arc<Archive>>, StorageError> {
        let state = STATES.get(&self.cluster.view().borrow(), stream);
        state.map_err(|error| StorageError::Failed(error.to_string()))?;
        self.combined(stream)
    }

    /// The stream's present storage, and those that it had before, as one.
    pub(crate) fn combined(
        &self,
        stream: &StreamName,
    ) -> Result<Option<Arc<Archive>>, StorageError> {
        let (locations, mut archives) = (self.locations_of(stream), Vec::new());
        for (position, to) in locations.iter().enumerate() {
            match self.open(to) {
                Ok(archive) => archives.push(archive),
                Err(error) if position == 0 => return Err(error),
                // The list of recordings names it.
                Err(_) => {}
            }
        }
        let Some((first, earlier)) = archives.split_first().filter(|_| archives.len() > 1) else {
            return Ok(archives.pop());
        };
        let mut combined = self.combined.lock();
        let is_same = |known: &[Arc<Archive>]| {
            known.iter().map(Arc::as_ptr).eq(archives.iter().map(Arc::as_ptr))
        };
        if let Some((_, archive)) = combined.get(&locations).filter(|(known, _)| is_same(known)) {
            return Ok(Some(Arc::clone(archive)));
        }
        let archive = Arc::new(first.with_earlier(earlier.to_vec()));
        combined.insert(locations, (archives, Arc::clone(&archive)));
        Ok(Some(archive))
    }

    /// Whether this node knows a storage for the stream.
    pub(crate) fn is_served(&self, stream: &StreamName) -> bool {
        !self.locations_of(stream).is_empty()
    }

    /// The number of storages that are in use.
    pub(crate) fn count(&self) -> usize {
        self.opened.lock().len() + self.combined.lock().len()
    }

    pub(crate) fn remembered(&self) -> Arc<Vec<Remembered>> {
        self.storages.all(&self.tree())
    }

    /// The location of each storage that a section names.
    pub(crate) fn present_locations(&self) -> BTreeSet<String> {
        self.tree().list::<Record>().iter().filter_map(|rule| rule.to.clone()).collect()
    }

    /// Also the remembered ones.
    pub(crate) fn locations(&self) -> BTreeSet<String> {
        let mut locations = self.present_locations();
        let remembered = self.remembered();
        locations.extend(remembered.iter().filter(|it| is_readable(it)).map(|it| it.to.clone()));
        locations
    }

    /// Those that may have the stream's recordings, the present one first.
    pub(crate) fn locations_of(&self, stream: &StreamName) -> Vec<String> {
        let (present, remembered) = (self.rule(stream).and_then(|rule| rule.to), self.remembered());
        let is_earlier = |it: &&Remembered| Some(&it.to) != present.as_ref() && it.covers(stream);
        let earlier = remembered.iter().filter(is_earlier).filter(|it| is_readable(it));
        present.iter().cloned().chain(earlier.map(|it| it.to.clone())).collect()
    }

    /// Has the cluster remember each storage that has recordings.
    pub(super) async fn remember(&self) {
        let (mut config, mut noted) = (self.config.clone(), Vec::new());
        while self.cluster.role() == Role::Origin {
            let tree = Arc::clone(&config.borrow_and_update());
            self.remember_used(&tree, &mut noted).await;
            let pause =
                if tree.list::<Record>().is_empty() { Duration::MAX } else { REMEMBER_INTERVAL };
            match tokio::time::timeout(pause, config.changed()).await {
                // A section may go right after its first use.
                Ok(Ok(())) => self.remember_used(&tree, &mut noted).await,
                Ok(Err(_)) => return,
                Err(_) => {}
            }
        }
    }

    /// Origins may have different credentials, so each writes those of a section once: `noted` has them.
    async fn remember_used(&self, tree: &Tree, noted: &mut Vec<Record>) {
        let (all, in_file) = (self.remembered(), tree.by_source::<Record>().0.len());
        let by_location: HashMap<_, _> = all.iter().map(|known| (&known.to, known)).collect();
        noted.retain(|rule| tree.list::<Record>().contains(rule));
        for (position, rule) in tree.list::<Record>().iter().enumerate() {
            let Some(to) = &rule.to else { continue };
            let known = by_location.get(to).filter(|_| !noted.contains(rule));
            let endpoint =
                known.and_then(|known| Some((known, known.options.as_ref()?.endpoint())));
            if let Some((known, old)) = endpoint.filter(|(_, old)| *old != rule.options.endpoint())
            {
                if let Err(error) = self.storages.set_apart(known, &old).await {
                    tracing::debug!(to, %error, "cannot remember a storage's old endpoint yet");
                }
                continue;
            }
            let is_due = match by_location.get(to) {
                Some(known) if !known.has(rule) => true,
                Some(known) => {
                    known.options.as_ref() != Some(&rule.options) && !noted.contains(rule)
                }
                None => self.is_used(to, &rule.options).await,
            };
            if !is_due {
                noted.extend(known.map(|_| rule.clone()));
                continue;
            }
            match self.storages.remember(rule, position >= in_file).await {
                Ok(()) => noted.push(rule.clone()),
                Err(error) if error.is_temporary() => return,
                Err(error) if FAILURES.may_log() => {
                    tracing::warn!(to, %error, "cannot remember a storage: keep its [[record]] section");
                }
                Err(_) => {}
            }
        }
    }

    /// A bucket is not asked, since a mistyped one must cost nothing.
    async fn is_used(&self, to: &str, options: &StorageOptions) -> bool {
        if self
            .opened
            .lock()
            .get(to)
            .is_some_and(|(known, archive)| known == options && archive.is_used())
        {
            return true;
        }
        let Some(folder) = storage::folder(to) else { return false };
        let Ok(mut files) = tokio::fs::read_dir(folder).await else { return false };
        files.next_entry().await.is_ok_and(|file| file.is_some())
    }
}

/// A folder may have been moved, or be on another origin's disk.
fn is_readable(storage: &Remembered) -> bool {
    storage.options.is_some() && storage::folder(&storage.to).is_none_or(Path::is_dir)
}

impl Observer for Archives {
    /// After `to` was changed, the spool goes to the new one.
    fn archive(&self, destination: &Destination) -> Result<Arc<Archive>, StorageError> {
        self.open(&self.location(destination))
    }

    fn finished(&self, destination: &Destination) {
        let Destination { stream, recording, .. } = destination;
        tracing::info!(%stream, %recording, "a recording is finished");
        self.announcer.finished((stream.clone(), *recording), self.location(destination));
    }

    fn location(&self, Destination { to, stream, .. }: &Destination) -> String {
        self.rule(stream).and_then(|rule| rule.to).unwrap_or_else(|| to.clone())
    }

    fn is_ready_for_end(&self, Destination { stream, recording, .. }: &Destination) -> bool {
        self.announcer.is_ready_for_end(&(stream.clone(), *recording))
    }
}
