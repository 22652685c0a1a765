//! The storages in `[[record]]`, and their retention.

use headwater_config::Tree;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use crate::{Archive, Destination, Observer, StorageError};
use headwater_cluster::cluster::Cluster;
use headwater_media::StreamName;
use parking_lot::Mutex;
use tokio::sync::watch;

use super::announcer::Announcer;
use super::{Recordings, STATES, State};
use crate::config::{Record, StorageOptions};

/// Retention runs ten times within the shortest `keep`, within these bounds.
const EXPIRY_INTERVALS: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3_600));

pub(crate) struct Archives {
    pub(super) config: watch::Receiver<Arc<Tree>>,
    cluster: Cluster,
    announcer: Arc<Announcer>,
    opened: Mutex<HashMap<String, (StorageOptions, Arc<Archive>)>>,
}

impl Archives {
    pub(super) fn new(
        config: watch::Receiver<Arc<Tree>>,
        cluster: Cluster,
        announcer: Arc<Announcer>,
    ) -> Self {
        Self { config, cluster, announcer, opened: Mutex::default() }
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
        let known = self.opened.lock().get(to).map(|(_, archive)| Arc::clone(archive));
        known.ok_or_else(|| StorageError::Failed(format!("no [[record]] matches the stream or has to = {to:?} any more: add one, or stop the node and delete the recording in its spool folder")))
    }

    pub(super) fn open_for(
        &self,
        Record { to, options, .. }: Record,
    ) -> Result<Arc<Archive>, StorageError> {
        let (to, mut opened) = (to.unwrap_or_default(), self.opened.lock());
        if let Some((_, archive)) = opened.get(&to).filter(|(known, _)| *known == options) {
            return Ok(Arc::clone(archive));
        }
        let archive = Arc::new(Archive::open(&to, &options.0)?);
        opened.insert(to, (options, Arc::clone(&archive)));
        Ok(archive)
    }

    /// Where a stream's recordings are played from, if it has a rule. Fails while its state cannot be
    /// read, since a recording that may still grow must not pass for complete.
    pub(crate) fn of(&self, stream: &StreamName) -> Result<Option<Arc<Archive>>, StorageError> {
        let state = STATES.get(&self.cluster.view().borrow(), stream);
        state.map_err(|error| StorageError::Failed(error.to_string()))?;
        self.rule(stream)
            .filter(|rule| rule.to.is_some())
            .map(|rule| self.open_for(rule))
            .transpose()
    }

    /// Whether a `[[record]]` of this node names the stream's storage.
    pub(crate) fn is_served(&self, stream: &StreamName) -> bool {
        self.rule(stream).is_some_and(|rule| rule.to.is_some())
    }

    /// The number of storages that are in use.
    pub(crate) fn count(&self) -> usize {
        self.opened.lock().len()
    }

    /// The location of each storage, once.
    pub(crate) fn locations(&self) -> BTreeSet<String> {
        self.tree().list::<Record>().iter().filter_map(|rule| rule.to.clone()).collect()
    }

    /// Deletes what is older than `keep`. Every origin does, since a folder may be its own.
    pub(super) async fn expire(&self, recordings: &Recordings) {
        let mut config = self.config.clone();
        while recordings.context.cluster.role() == headwater_cluster::command::Role::Origin {
            let known = Arc::clone(&config.borrow_and_update());
            let mut rules: Vec<&Record> = known.list().iter().collect();
            rules.retain(|rule| !rule.keep.is_zero());
            let locations: BTreeSet<_> =
                rules.iter().filter_map(|rule| rule.to.as_deref()).collect();
            for to in locations {
                if let Err(error) = self.expire_in(to, recordings).await {
                    tracing::warn!(to, %error, "cannot delete old recordings now");
                }
            }
            let interval = rules.iter().map(|rule| rule.keep / 10).min().unwrap_or(Duration::MAX);
            let (shortest, longest) = EXPIRY_INTERVALS;
            tokio::time::sleep(shortest).await;
            tokio::select! {
                () = tokio::time::sleep(interval.clamp(shortest, longest) - shortest) => {}
                _ = config.wait_for(|new| new.list::<Record>() != known.list::<Record>()) => {}
            }
        }
    }

    async fn expire_in(&self, to: &str, recordings: &Recordings) -> Result<(), StorageError> {
        let (archive, now) = (self.open(to)?, recordings.context.clock.now());
        for stream in archive.streams().await? {
            let expires_here =
                |rule: &Record| rule.to.as_deref() == Some(to) && !rule.keep.is_zero();
            let Some(rule) = self.rule(&stream).filter(expires_here) else { continue };
            let before = now.plus_micros(-i64::try_from(rule.keep.as_micros()).unwrap_or(i64::MAX));
            // Any of its recordings may be the one that runs.
            let Ok(state) = recordings.state(&stream) else { continue };
            if archive.expire(&stream, before, state.and_then(State::running)).await? > 0 {
                tracing::info!(%stream, before = before.to_rfc3339_millis(), "deleted old recordings");
            }
        }
        Ok(())
    }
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
