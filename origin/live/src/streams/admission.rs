//! Whether a publisher would get a stream here, before the cluster is asked, and what becomes of a
//! grant that came too late.
//!
//! Not here: the claim itself (`ownership`), publishing (`streams`).

use std::time::Duration;

use headwater_media::handover::{Grant, Stop, UnixMillis};
use headwater_media::{StreamName, WallTime};
use tokio::sync::oneshot;

use super::{Entry, Policy, PublishError, Streams, refused};
use crate::ownership::{Ask, ClaimError, Granted, News};

/// What a publisher who asks for a name would find.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Standing {
    /// Nobody publishes it.
    Free,
    /// Somebody does, and would be ended.
    GivesWay,
}

/// What was granted to a session that may have gone meanwhile: given back, unless it is taken.
struct Held {
    streams: Streams,
    name: StreamName,
    granted: Option<Granted>,
}

impl Drop for Held {
    fn drop(&mut self) {
        if let Some(Granted { grant, .. }) = self.granted.take() {
            tracing::info!(stream = %self.name, epoch = grant.epoch.0, "granted, and nobody is left");
            refused("gone");
            self.streams.give_back(&self.name, grant);
        }
    }
}

impl Streams {
    /// Asks the cluster. Who asks may give up at any time, as a client does that closes its
    /// connection: what is granted afterwards is given back.
    pub(super) async fn claim(&self, ask: Ask) -> Result<Granted, ClaimError> {
        let (tell, told) = oneshot::channel();
        let streams = self.clone();
        tokio::spawn(async move {
            let name = ask.stream.clone();
            let claimed = streams.shared.ownership.claim(ask).await;
            let held = claimed.map(|granted| Held { streams, name, granted: Some(granted) });
            // Where nobody waits any more, this drops it.
            let _ = tell.send(held);
        });
        let given_up = || ClaimError::NotHere("the claim was given up".to_owned());
        let mut held = told.await.map_err(|_| given_up())??;
        held.granted.take().ok_or_else(given_up)
    }

    /// What was granted cannot be used: whoever comes next may have it, at any node.
    pub(super) fn give_back(&self, name: &StreamName, grant: Grant) {
        let Grant { epoch, first_group: next_group, discontinuity, .. } = grant;
        let now = UnixMillis::of(self.shared.clock.now());
        let stop = Stop { stream: name.clone(), epoch, next_group, discontinuity, now };
        self.shared.ownership.tell(News::Paused(stop));
    }

    /// Whether [`Self::publish`] would be allowed now, and at whose cost: for protocols that prepare
    /// a session first.
    ///
    /// # Errors
    /// As [`Self::publish`].
    pub fn may_publish(&self, name: &StreamName) -> Result<Standing, PublishError> {
        if let Some(nobody) = self.shared.ownership.takes_nobody() {
            refused("relay");
            return Err(nobody.into());
        }
        let now = self.shared.clock.now();
        let table = self.shared.table.lock();
        let known = table.live.get(name);
        if table.draining {
            Err(PublishError::Draining)
        } else if known
            .is_some_and(|entry| entry.publisher.is_some() && !self.gives_way(entry, now))
        {
            refused("busy");
            Err(PublishError::Busy(name.clone()))
        } else if known.is_none() && table.live.len() >= self.shared.options.streams_max {
            refused("limit");
            Err(PublishError::TooManyStreams(table.live.len()))
        } else if known.is_some_and(|entry| entry.publisher.is_some()) || self.replaces(name) {
            Ok(Standing::GivesWay)
        } else {
            Ok(Standing::Free)
        }
    }

    /// Whether a publisher at another node would make room. Under the other policy the cluster is
    /// asked at once, so that who is refused knows it by the answer.
    fn replaces(&self, name: &StreamName) -> bool {
        let replace = self.shared.options.policy == Policy::Replace;
        replace && self.is_published_elsewhere(name)
    }

    /// For how long the stream's publisher here has sent nothing; none where there is none.
    #[must_use]
    pub fn silence(&self, name: &StreamName) -> Option<Duration> {
        let now = self.shared.clock.now();
        let table = self.shared.table.lock();
        let entry = table.live.get(name).filter(|entry| entry.publisher.is_some())?;
        Some(entry.core.lock().silent_for(now))
    }

    /// Whether the entry's publisher is to make room for another one.
    fn gives_way(&self, entry: &Entry, now: WallTime) -> bool {
        self.shared.options.policy == Policy::Replace
            || entry.core.lock().silent_for(now) >= self.shared.options.takeover_after
    }
}
