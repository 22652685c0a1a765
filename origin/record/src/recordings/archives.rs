//! The storages in `[[record]]`, and their retention.

use headwater_config::Tree;
use headwater_config::matches_any;
use std::collections::BTreeSet;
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
    opened: Mutex<Vec<(String, StorageOptions, Arc<Archive>)>>,
}

impl Archives {
    pub(super) fn new(
        config: watch::Receiver<Arc<Tree>>,
        cluster: Cluster,
        announcer: Arc<Announcer>,
    ) -> Self {
        Self { config, cluster, announcer, opened: Mutex::default() }
    }

    fn rules(&self) -> Vec<Record> {
        self.config.borrow().list::<Record>().to_vec()
    }

    pub(crate) fn rule(&self, stream: &StreamName) -> Option<Record> {
        self.config
            .borrow()
            .list::<Record>()
            .iter()
            .find(|rule| matches_any(&rule.streams, stream))
            .cloned()
    }

    pub(crate) fn open(&self, to: &str) -> Result<Arc<Archive>, StorageError> {
        let rule = self.rules().into_iter().find(|rule| rule.to.as_deref() == Some(to));
        let options = rule
            .ok_or_else(|| StorageError::Failed(format!("no [[record]] matches the stream or has to = {to:?} any more: add one, or stop the node and delete the recording in its spool folder")))?
            .options;
        let mut opened = self.opened.lock();
        opened.retain(|(known, known_options, _)| known != to || *known_options == options);
        if let Some((.., archive)) = opened.iter().find(|(known, ..)| known == to) {
            return Ok(Arc::clone(archive));
        }
        let archive = Arc::new(Archive::open(to, &options.0)?);
        opened.push((to.to_owned(), options, Arc::clone(&archive)));
        Ok(archive)
    }

    /// Where a stream's recordings are played from, if it has a rule. Fails while its state cannot be
    /// read, since a recording that may still grow must not pass for complete.
    pub(crate) fn of(&self, stream: &StreamName) -> Result<Option<Arc<Archive>>, StorageError> {
        let state = STATES.get(&self.cluster.view().borrow(), stream);
        state.map_err(|error| StorageError::Failed(error.to_string()))?;
        self.rule(stream).and_then(|rule| rule.to).map(|to| self.open(&to)).transpose()
    }

    /// Whether a `[[record]]` of this node names the stream's storage.
    pub(crate) fn is_served(&self, stream: &StreamName) -> bool {
        self.rule(stream).is_some_and(|rule| rule.to.is_some())
    }

    /// The streams with recordings that fall under `rule`.
    async fn streams_of(&self, rule: &Record) -> Result<Vec<StreamName>, StorageError> {
        let mut streams = self.open(rule.to.as_deref().unwrap_or_default())?.streams().await?;
        streams.retain(|stream| self.rule(stream).as_ref() == Some(rule));
        Ok(streams)
    }

    /// The location of each storage, once.
    pub(crate) fn locations(&self) -> BTreeSet<String> {
        self.rules().into_iter().filter_map(|rule| rule.to).collect()
    }

    /// Deletes what is older than `keep`. Every origin does, since a folder may be its own.
    pub(super) async fn expire(&self, recordings: &Recordings) {
        let mut config = self.config.clone();
        while recordings.context.cluster.role() == headwater_cluster::command::Role::Origin {
            config.mark_unchanged();
            let rules: Vec<_> =
                self.rules().into_iter().filter(|rule| !rule.keep.is_zero()).collect();
            for rule in &rules {
                if let Err(error) = self.expire_by(rule, recordings).await {
                    tracing::warn!(to = rule.to, %error, "cannot delete old recordings now");
                }
            }
            let interval = rules.iter().map(|rule| rule.keep / 10).min().unwrap_or(Duration::MAX);
            let _ = tokio::time::timeout(
                interval.clamp(EXPIRY_INTERVALS.0, EXPIRY_INTERVALS.1),
                config.changed(),
            )
            .await;
        }
    }

    async fn expire_by(&self, rule: &Record, recordings: &Recordings) -> Result<(), StorageError> {
        let archive = self.open(rule.to.as_deref().unwrap_or_default())?;
        let before = recordings
            .context
            .clock
            .now()
            .plus_micros(-i64::try_from(rule.keep.as_micros()).unwrap_or(i64::MAX));
        for stream in self.streams_of(rule).await? {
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
