//! Gives a stream to its fallback, and takes it from that for a publisher, at its first keyframe.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::{SessionId, StreamName};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::published::Published;
use super::{PublishError, Streams};
use crate::fallback::is_fallback;
use crate::ingest::{EndReason, Publisher, PublisherControl, StreamCore, Takeover};
use crate::ownership::PublishRequest;
use crate::sessions::SessionRef;

pub(super) type HasFallback = Box<dyn Fn(&StreamName) -> bool + Send + Sync>;

impl Published {
    pub(super) fn is_on_fallback(&self) -> bool {
        self.publisher.is_some() && self.core.lock().publisher().is_some_and(is_fallback)
    }
}

#[doc(hidden)]
impl Streams {
    /// Whether a fallback feeds the stream, at any node.
    #[must_use]
    pub fn is_on_fallback(&self, name: &StreamName) -> bool {
        let is_here = self.shared.table.read(name, Published::is_on_fallback);
        is_here == Some(true) || self.publisher_elsewhere(name).is_some_and(is_fallback)
    }

    /// Sets what tells whether a stream has a fallback. Only the first call has an effect.
    pub fn know_fallbacks(
        &self,
        has_fallback: impl Fn(&StreamName) -> bool + Send + Sync + 'static,
    ) {
        self.shared.has_fallback.get_or_init(|| Box::new(has_fallback));
    }

    /// Whether a stream's players are to outlast its publisher, whose successor may have another codec.
    #[must_use]
    pub fn may_change_codec(&self, name: &StreamName) -> bool {
        self.is_on_fallback(name) || self.shared.has_fallback.get().is_some_and(|has| has(name))
    }

    /// Claims a stream without a publisher for a fallback, which is in no list of sessions.
    /// `target_duration_s` applies unless the stream has one here.
    ///
    /// # Errors
    /// As [`Self::publish`]. It replaces no publisher, however long that has been silent.
    pub async fn start_fallback(
        &self,
        name: &StreamName,
        id: SessionId,
        target_duration_s: u32,
    ) -> Result<Publisher, PublishError> {
        self.check_accepting()?;
        let request = self.request_for(name, id, false);
        let request = PublishRequest { takeover: false, takeover_after: Duration::MAX, ..request };
        let session = SessionRef { id, protocol: "fallback", kicked: CancellationToken::new() };
        let publisher = self.claim_and_start(request, &session, true).await?;
        let target = Duration::from_secs(target_duration_s.into());
        publisher.core().lock().settle_target_duration(target);
        Ok(publisher)
    }

    /// Ends a broadcast at once if a fallback feeds it on this node. Returns whether it did.
    #[must_use]
    pub fn end_fallback(&self, name: &StreamName) -> bool {
        let ended = self.end_where(|stream| {
            stream.broadcast.name() == name
                && stream.is_on_fallback()
                && !stream.has_pending_claim()
        });
        if ended {
            self.changed();
        }
        ended
    }
}

impl Streams {
    /// A publisher that claims the stream only at its first keyframe, so that the fallback goes on.
    pub(super) fn publish_after_fallback(
        &self,
        name: &StreamName,
        session: SessionRef,
    ) -> Publisher {
        let mut publisher = self.stand_by(name, &session, |_| {});
        let (takeover, left) = publisher.wait_for_takeover();
        let waiting = Waiting {
            streams: self.clone(),
            name: name.clone(),
            core: Arc::clone(publisher.core()),
            control: publisher.control(),
            session,
            takeover,
        };
        tracing::info!(stream = %name, session = %waiting.session.id,
            "a publisher waits for its first keyframe, while the fallback goes on");
        tokio::spawn(left.run_until_cancelled_owned(waiting.run()));
        publisher
    }
}

/// A connected publisher that does not have its stream yet.
struct Waiting {
    streams: Streams,
    name: StreamName,
    session: SessionRef,
    core: Arc<Mutex<StreamCore>>,
    /// The one that its protocol watches.
    control: PublisherControl,
    takeover: Arc<Takeover>,
}

impl Waiting {
    /// Ends with the publisher's session.
    async fn run(self) {
        let Self { streams, name, session, core, control, takeover } = self;
        // The stream continues without a break only if this node has its last frames.
        drop(streams.find(&name));
        let claim = async {
            takeover.can_begin.cancelled().await;
            let request = streams.request(&name, session.id)?;
            streams.claim_and_start(request, &session, true).await
        };
        let successor = match session.kicked.run_until_cancelled(claim).await {
            Some(Ok(successor)) => successor,
            Some(Err(error)) => {
                tracing::warn!(stream = %name, %error, "a publisher cannot take over from the fallback");
                return control.end(end_reason(&error));
            }
            None => return control.end(EndReason::Kicked),
        };
        let granted = successor.control();
        if let Err(error) = takeover.complete(successor, &core, streams.shared.clock.now()) {
            tracing::warn!(stream = %name, %error, "ending a publisher");
            return control.end(granted.reason().unwrap_or(EndReason::Kicked));
        }
        drop((streams, core, takeover));
        tokio::select! {
            () = granted.ended.cancelled() => {}
            () = control.ended.cancelled() => {}
        }
        if let Some(reason) = granted.reason().or(control.reason()) {
            granted.end(reason);
            control.end(reason);
        }
    }
}

fn end_reason(error: &PublishError) -> EndReason {
    match error {
        PublishError::Draining => EndReason::Draining,
        _ if error.is_busy() => EndReason::Replaced,
        _ => EndReason::Fenced,
    }
}

#[cfg(test)]
mod tests;
