//! Takes chat, questions, reactions and replays to their room's host.

use std::collections::HashMap;
use std::sync::Arc;

use headwater_media::StreamName;
use parking_lot::Mutex;

use super::hosting::Hosting;
use crate::host::{Post, Posted};
use crate::hub::batcher::Batcher;
use crate::hub::calls::{Call, ask, ask_or};
use crate::hub::{Failure, Node};
use crate::message::{InstantReplay, Refused};

type Batches = Batcher<(StreamName, Post), Posted>;

pub(crate) struct Posts {
    node: Arc<dyn Node>,
    hosting: Arc<Hosting>,
    by_host: Mutex<HashMap<u64, Batches>>,
}

impl Posts {
    pub(super) fn new(node: &Arc<dyn Node>, hosting: &Arc<Hosting>) -> Self {
        Self { node: Arc::clone(node), hosting: Arc::clone(hosting), by_host: Mutex::default() }
    }

    pub(crate) async fn send(&self, room: &StreamName, post: Post) -> Posted {
        let host = self.hosting.host_of(room);
        let host = host.ok_or_else(|| Refused::unavailable(Failure::NoOrigin))?;
        if host == self.node.id() {
            return self.hosting.post(room, post).await;
        }
        let start = || start_sending(Arc::clone(&self.node), host);
        let posted =
            self.by_host.lock().entry(host).or_insert_with(start).push((room.clone(), post));
        posted.await.map_err(Refused::unavailable)?
    }

    /// For an older node, which may take another origin for the host.
    pub(crate) async fn pass_on(&self, posts: Vec<(StreamName, Post)>) -> Vec<Posted> {
        let mut outcomes = Vec::new();
        for (room, post) in posts {
            outcomes.push(self.send(&room, post).await);
        }
        outcomes
    }

    /// Starts a replay for the room's listeners.
    pub(crate) async fn replay(
        &self,
        room: &StreamName,
        replay: InstantReplay,
    ) -> Result<(), Refused> {
        let post = Post::Replay(replay);
        let Some(host) = self.hosting.host_of(room).filter(|host| *host != self.node.id()) else {
            return self.send(room, post).await.map(drop);
        };
        // Not in a batch, all of which an older host would refuse.
        let call = Call::PostHere(vec![(room.clone(), post)]);
        let posted: Vec<Posted> =
            ask(&*self.node, Some(host), &call).await.map_err(Refused::unavailable)?;
        posted.into_iter().try_for_each(|posted| posted.map(drop))
    }
}

fn start_sending(node: Arc<dyn Node>, host: u64) -> Batches {
    Batcher::start(move |posts: Vec<_>| {
        let node = Arc::clone(&node);
        async move {
            ask_or(&*node, Some(host), &Call::PostHere(posts.clone()), Call::Post(posts)).await
        }
    })
}
