//! Publishers that stand by: each feeds a broadcast of its own, from which the node takes the stream over.

use schemars::JsonSchema;
use std::sync::Arc;

use async_trait::async_trait;
use headwater_media::handover::Grant;
use headwater_media::limits::BusLimits;
use headwater_media::{Broadcast, DiscontinuitySeq, Epoch, GroupSeq, StreamName};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::{Admission, PublishError, Streams};
use crate::ingest::{PlacedCue, Publisher, StreamCore};
use crate::ownership::PauseDetector;
use crate::sessions::{SessionHandle, SessionRef};

/// A standby is only ever read from its newest keyframe on.
const WINDOW: std::time::Duration = std::time::Duration::from_secs(4);

/// A publisher's place among a stream's redundant publishers: its `role`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum IngestRole {
    /// The preferred one.
    Main,
    /// The one that takes over when the other fails.
    Backup,
}

impl IngestRole {
    /// The role in a URL's query, or in a list of pairs.
    #[must_use]
    pub fn in_query(query: &str) -> Option<Self> {
        query.split(['&', ',', '?', ':']).find_map(|pair| match pair {
            "role=main" => Some(Self::Main),
            "role=backup" => Some(Self::Backup),
            _ => None,
        })
    }
}

/// Decides between a stream's redundant publishers. The node implements it with its cluster.
#[async_trait]
pub trait Redundancy: Send + Sync {
    /// Whether a backup publishes the stream now, so that a publisher without a role counts as the main one.
    fn is_on_backup(&self, stream: &StreamName) -> bool;

    /// Whether a publisher is ready to take over when the one on air falls silent.
    fn has_standby(&self, _stream: &StreamName) -> bool {
        false
    }

    /// Lets `session` stand by, and publish whenever it is needed.
    ///
    /// # Errors
    /// Another publisher has that role, or there is no quorum.
    async fn admit(
        &self,
        stream: &StreamName,
        session: SessionRef,
        role: IngestRole,
    ) -> Result<Publisher, PublishError>;
}

impl Streams {
    /// Sets who admits publishers with a role. Only the first call has an effect.
    pub fn set_redundancy(&self, redundancy: Arc<dyn Redundancy>) {
        self.shared.redundancy.get_or_init(|| redundancy);
    }

    fn standby_role(
        &self,
        name: &StreamName,
        role: Option<IngestRole>,
    ) -> Option<(&dyn Redundancy, IngestRole)> {
        let redundancy = &**self.shared.redundancy.get()?;
        Some((
            redundancy,
            role.or_else(|| redundancy.is_on_backup(name).then_some(IngestRole::Main))?,
        ))
    }

    /// Like [`Self::may_publish`], for a publisher that may have a role.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub fn may_publish_as(
        &self,
        name: &StreamName,
        role: Option<IngestRole>,
    ) -> Result<Admission, PublishError> {
        match self.standby_role(name, role) {
            Some(_) => self.check_accepting().map(|()| Admission::Free),
            None => self.may_publish(name),
        }
    }

    /// Like [`Self::publish`], for a publisher that may have a role.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub async fn publish_as(
        &self,
        name: &StreamName,
        session: &SessionHandle,
        role: Option<IngestRole>,
    ) -> Result<Publisher, PublishError> {
        let Some((redundancy, role)) = self.standby_role(name, role) else {
            return self.publish(name, session).await;
        };
        self.check_accepting()?;
        redundancy.admit(name, session.reference(), role).await
    }

    /// A publisher whose broadcast no viewer can find. That ends when the publisher is dropped.
    pub fn stand_by(
        &self,
        name: &StreamName,
        session: &SessionRef,
        on_cue: impl Fn(PlacedCue) + Send + Sync + 'static,
    ) -> Publisher {
        let (options, epoch) = (&self.shared.options, Epoch(1));
        let broadcast = Broadcast::new(name.clone(), BusLimits { window: WINDOW, ..options.bus });
        let mut core = StreamCore::new(broadcast, options.ingest.clone());
        core.use_limits(self.shared.event_settings.read().limits);
        core.use_transcoder(Arc::clone(&self.shared.transcoder));
        let grant = Grant {
            epoch,
            first_group: GroupSeq(0),
            discontinuity: DiscontinuitySeq(0),
            reserved_to: GroupSeq(u64::MAX),
        };
        core.begin(session.id, self.shared.clock.now(), grant);
        let core = Arc::new(Mutex::new(core));
        let ending = Arc::clone(&core);
        let never_late = Arc::new(PauseDetector::new(options.pause_max));
        never_late.disable();
        let (mut publisher, _) = Publisher::new(
            core,
            session.id,
            epoch,
            never_late,
            Box::new(move || ending.lock().end()),
        );
        publisher.on_cue = Some(Arc::new(move |_: &StreamName, cue| on_cue(cue)));
        publisher
    }

    /// Claims `name` for a publisher that has stood by, which `replaces` a publisher that is still
    /// connected. The stream continues without a discontinuity if the codec settings agree.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub async fn take_over(
        &self,
        name: &StreamName,
        session: &SessionRef,
        replaces: bool,
    ) -> Result<Publisher, PublishError> {
        self.check_accepting()?;
        self.claim_and_start(self.request_for(name, session.id, replaces), session, true).await
    }
}
