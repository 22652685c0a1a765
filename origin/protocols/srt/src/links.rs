//! Publishes a stream whose callers have `role=link`: one task that merges them, under a session of its own,
//! so that any link may leave.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::time::Instant;

use headwater_live::recode::NewRecoder;
use headwater_live::sessions::{Role, SessionInfo};
use headwater_media::StreamName;
use tokio::sync::mpsc;

use crate::merge::Merger;
use crate::server::SrtDeps;
use crate::ts::TsIngest;

/// Payloads that may wait, also while the stream is claimed: 5 MB.
const QUEUE_MAX: usize = 4_096;

enum Message {
    Data { link: u32, payload: Vec<u8>, follows_loss: bool },
    Left(u32),
}

/// A stream's task, which ends with its last [`Link`].
pub(crate) struct Links(mpsc::WeakSender<Message>);

/// One caller's way into the task.
pub(crate) struct Link {
    id: u32,
    sender: mpsc::Sender<Message>,
    /// The connection's count of lost packets at the end of the driver's last turn.
    pub(crate) dropped: u64,
    has_overflowed: bool,
}

impl Links {
    /// Starts the task, with its first link.
    pub(crate) fn start(
        deps: SrtDeps,
        new_recoder: NewRecoder,
        (id, stream, peer): (u32, StreamName, SocketAddr),
    ) -> (Self, Link) {
        let (sender, messages) = mpsc::channel(QUEUE_MAX);
        tokio::spawn(async move {
            let info = SessionInfo {
                role: Role::Publisher,
                protocol: "srt",
                stream: stream.clone(),
                peer,
            };
            if let Err(why) = publish(&deps, new_recoder, info, messages).await {
                tracing::warn!(%stream, why, "merged SRT links no longer publish");
            }
        });
        (Self(sender.downgrade()), Link::new(id, sender))
    }

    /// Another link, unless the task has ended.
    pub(crate) fn join(&self, id: u32) -> Option<Link> {
        self.0.upgrade().filter(|sender| !sender.is_closed()).map(|sender| Link::new(id, sender))
    }

    pub(crate) fn has_links(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl Link {
    fn new(id: u32, sender: mpsc::Sender<Message>) -> Self {
        Self { id, sender, dropped: 0, has_overflowed: false }
    }

    /// Passes a payload on. Returns false if the task has ended.
    pub(crate) fn push(&mut self, payload: &[u8], dropped: u64) -> bool {
        // The count does not tell which payload of this turn follows the loss.
        let follows_loss = dropped != self.dropped || self.has_overflowed;
        self.has_overflowed = self
            .sender
            .try_send(Message::Data { link: self.id, payload: payload.to_vec(), follows_loss })
            .is_err();
        !self.sender.is_closed()
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        // Without this message the link counts as silent.
        let _ = self.sender.try_send(Message::Left(self.id));
    }
}

async fn publish(
    deps: &SrtDeps,
    new_recoder: NewRecoder,
    info: SessionInfo,
    mut messages: mpsc::Receiver<Message>,
) -> Result<(), String> {
    let session = deps.sessions.open(info).map_err(|it| it.to_string())?;
    let publisher = deps
        .streams
        .publish_as(&session.info().stream, &session, None)
        .await
        .map_err(|it| it.to_string())?;
    let (ended, mut merger) = (publisher.ended(), Merger::default());
    let mut ingest = TsIngest::new(publisher).with_recoder(new_recoder);
    while let Some(Some(message)) = ended.run_until_cancelled(messages.recv()).await {
        let now = Instant::now();
        match message {
            Message::Data { link, payload, follows_loss } => {
                merger.push(link, (&payload, follows_loss), now)
            }
            Message::Left(link) => merger.remove(link, now),
        }
        while let Some(event) = merger.poll() {
            ingest.handle(event, deps.clock.at(now)).map_err(|it| it.to_string())?;
        }
        session.counters().frames_in.store(ingest.counts().frames, Ordering::Relaxed);
        session.counters().frames_dropped.store(ingest.counts().dropped, Ordering::Relaxed);
    }
    ingest.finish(deps.clock.now()).map_err(|it| it.to_string())
}
