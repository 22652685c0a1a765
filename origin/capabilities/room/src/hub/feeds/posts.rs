//! Takes chat, questions, reactions and replays to their room's host.

use std::sync::Arc;
use std::time::Duration;

use headwater_media::StreamName;

use super::hosting::Hosting;
use crate::cursor::Cursor;
use crate::host::{Post, Posted};
use crate::hub::batcher::{Batcher, ByOrigin, Lane, size_of};
use crate::hub::calls::{Call, ask, ask_or};
use crate::hub::{Failure, Node};
use crate::message::{Declined, InstantReplay, Refused};

/// Twenty calls a second, of which a room's reactions take ten.
const LANE: Lane = Lane { interval: Duration::from_millis(50), ..Lane::for_crowds(1_024) };

/// A post's outcome as older nodes know it.
pub(crate) type PostedWithoutWait = Result<(Cursor, u64), Refused>;

pub(crate) struct Posts {
    node: Arc<dyn Node>,
    hosting: Arc<Hosting>,
    by_host: ByOrigin<(StreamName, Post), Posted>,
}

impl Posts {
    pub(super) fn new(node: &Arc<dyn Node>, hosting: &Arc<Hosting>) -> Self {
        Self { node: Arc::clone(node), hosting: Arc::clone(hosting), by_host: ByOrigin::default() }
    }

    pub(crate) async fn send(&self, room: &StreamName, post: Post) -> Posted {
        let host = self.hosting.host_of(room);
        let host = host.ok_or_else(|| Refused::unavailable(Failure::NoOrigin))?;
        if host == self.node.id() {
            return self.hosting.post(room, post).await;
        }
        let start = || {
            let node = Arc::clone(&self.node);
            Batcher::start(LANE, move |posts| deliver(Arc::clone(&node), host, posts))
        };
        let item = (room.clone(), post);
        let bytes = size_of(&item);
        let posted = self.by_host.to(host, start).push(room.as_str(), item, bytes);
        posted.await.map_err(Refused::unavailable)?
    }

    /// For an older node, which may take another origin for the host.
    pub(crate) async fn pass_on(&self, posts: Vec<(StreamName, Post)>) -> Vec<PostedWithoutWait> {
        let mut outcomes = Vec::new();
        for (room, post) in posts {
            outcomes.push(self.send(&room, post).await);
        }
        without_waits(outcomes)
    }

    /// Starts a replay for the room's listeners.
    pub(crate) async fn replay(
        &self,
        room: &StreamName,
        replay: InstantReplay,
    ) -> Result<(), Refused> {
        let post = Post::Replay(replay);
        let Some(host) = self.hosting.host_of(room).filter(|host| *host != self.node.id()) else {
            return self.send(room, post).await.map(drop).map_err(Refused::from);
        };
        // Not in a batch, all of which an older host would refuse.
        let call = Call::PostHere(vec![(room.clone(), post)]);
        let posted: Vec<PostedWithoutWait> =
            ask(&*self.node, Some(host), &call).await.map_err(Refused::unavailable)?;
        posted.into_iter().try_for_each(|posted| posted.map(drop))
    }
}

pub(crate) fn without_waits(outcomes: Vec<Posted>) -> Vec<PostedWithoutWait> {
    outcomes.into_iter().map(|posted| posted.map_err(Refused::from)).collect()
}

async fn deliver(
    node: Arc<dyn Node>,
    host: u64,
    posts: Vec<(StreamName, Post)>,
) -> Result<Vec<Posted>, Failure> {
    match ask(&*node, Some(host), &Call::Say(posts.clone())).await {
        Err(Failure::NotUnderstood) => {}
        answer => return answer,
    }
    let outcomes: Vec<PostedWithoutWait> =
        ask_or(&*node, Some(host), &Call::PostHere(posts.clone()), Call::Post(posts)).await?;
    Ok(outcomes.into_iter().map(|posted| posted.map_err(Declined::from)).collect())
}
