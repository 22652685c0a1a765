//! Each open room's feed on this node, and its way from the room's host down the tree of nodes.

mod chat_shares;
mod children;
mod following;
mod handover;
mod hosting;
mod open_room;
mod open_rooms;
mod posts;
mod subscriptions;
mod upkeep;

use std::sync::Arc;

use self::chat_shares::ChatShares;
use self::children::Children;
pub(crate) use self::children::{Interest, Watch};
pub(super) use self::hosting::Hosting;
pub(super) use self::open_room::OpenRoom;
use self::open_rooms::OpenRooms;
use self::posts::Posts;
pub(super) use self::posts::without_waits;
use self::upkeep::Upkeep;
use super::Node;
use super::decisions::Committer;

pub(crate) struct Feeds {
    node: Arc<dyn Node>,
    pub(super) rooms: Arc<OpenRooms>,
    /// For the rooms that this node hosts.
    pub(super) hosting: Arc<Hosting>,
    /// For the nodes that follow rooms here.
    pub(super) children: Children,
    /// Takes chat and reactions to their hosts.
    pub(crate) posts: Arc<Posts>,
    /// Keeps the excess of a busy chat from its host.
    pub(super) chat_shares: ChatShares,
}

impl Feeds {
    pub(super) fn new(node: &Arc<dyn Node>, committer: Option<&Arc<Committer>>) -> Self {
        let rooms = Arc::new(OpenRooms::new(node));
        let hosting = Arc::new(Hosting::new(node, committer, &rooms));
        Self {
            node: Arc::clone(node),
            children: Children::new(node, &rooms),
            posts: Arc::new(Posts::new(node, &hosting)),
            chat_shares: ChatShares::new(node, &hosting),
            hosting,
            rooms,
        }
    }

    pub(super) async fn run(&self) {
        tokio::join!(Upkeep::new(self).run(), self.chat_shares.run());
    }
}
