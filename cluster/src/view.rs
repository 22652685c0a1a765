//! A cheap, immutable copy of the local replica's state.
//!
//! It may be stale; a higher epoch always identifies the newer owner of a stream. For a current
//! read, call `Cluster::linearizable` first.

use std::sync::Arc;

use headwater_media::id::{Epoch, StreamName};
use tokio::sync::watch;

use crate::command::{Digest, NodeState};
use crate::id::{Incarnation, NodeId};
use crate::state::{Config, Directory, Floor, JoinToken, NodeRecord, StreamRecord};

/// A copy of the replicated state, as of one index of the log.
#[derive(Clone, Debug, Default)]
pub struct View {
    directory: Directory,
}

impl From<Directory> for View {
    fn from(directory: Directory) -> Self {
        Self { directory }
    }
}

impl View {
    /// Index of the last applied entry.
    #[must_use]
    pub fn index(&self) -> u64 {
        self.directory.applied
    }

    /// A stream's record, even if the stream has ended.
    #[must_use]
    pub fn stream(&self, name: &StreamName) -> Option<&Arc<StreamRecord>> {
        self.directory.streams.get(name)
    }

    /// The epoch that a claim of this name has to expect.
    #[must_use]
    pub fn epoch_of(&self, name: &StreamName) -> Epoch {
        self.stream(name).map_or(self.directory.floor.epoch, |record| record.epoch())
    }

    /// All known streams, in no particular order.
    pub fn streams(&self) -> impl Iterator<Item = (&StreamName, &Arc<StreamRecord>)> {
        self.directory.streams.iter()
    }

    /// The streams whose records may differ from those in `earlier`. It visits few of the others.
    #[doc(hidden)]
    pub fn streams_changed_since<'a>(
        &'a self,
        earlier: &'a Self,
    ) -> impl Iterator<Item = &'a StreamName> {
        self.directory.streams.changed_since(&earlier.directory.streams)
    }

    /// False if a node's record may differ from that in `other`. It compares no record.
    #[doc(hidden)]
    #[must_use]
    pub fn has_nodes_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.directory.nodes, &other.directory.nodes)
    }

    /// Whether anything but the index and the streams' reservations may differ from `earlier`.
    pub(crate) fn has_news_since(&self, earlier: &Self) -> bool {
        let (new, old) = (&self.directory, &earlier.directory);
        let is_news = |name| match (self.stream(name), earlier.stream(name)) {
            (Some(new), Some(old)) => !new.is_extension_of(old),
            _ => true,
        };
        !Arc::ptr_eq(&new.nodes, &old.nodes)
            || !Arc::ptr_eq(&new.joining, &old.joining)
            || !Arc::ptr_eq(&new.config, &old.config)
            || new.floor != old.floor
            || self.streams_changed_since(earlier).any(is_news)
    }

    /// The streams that have an owner.
    pub fn owned_streams(&self) -> impl Iterator<Item = (&StreamName, &Arc<StreamRecord>)> {
        self.streams().filter(|(_, record)| record.owner().is_some())
    }

    /// The number of streams that have an owner.
    #[must_use]
    pub fn owned_streams_count(&self) -> usize {
        self.directory.owned
    }

    /// The numbers at which unknown streams start.
    #[must_use]
    pub fn floor(&self) -> Floor {
        self.directory.floor
    }

    /// A node's record.
    #[must_use]
    pub fn node(&self, id: NodeId) -> Option<&NodeRecord> {
        self.directory.nodes.get(&id)
    }

    /// Whether the node was removed. False for a node that this replica does not know yet.
    #[must_use]
    pub fn is_removed(&self, id: NodeId) -> bool {
        !self.directory.nodes.contains_key(&id) && self.directory.joining.is_removed(id)
    }

    /// A join token, by its hash.
    #[must_use]
    pub fn join_token(&self, token: &Digest) -> Option<&JoinToken> {
        self.directory.joining.tokens.get(token)
    }

    /// Changes when a node joins or is removed.
    #[doc(hidden)]
    #[must_use]
    pub fn next_node_and_count(&self) -> (u64, usize) {
        (self.directory.joining.next_node, self.directory.nodes.len())
    }

    /// All nodes, ordered by id.
    pub fn nodes(&self) -> impl Iterator<Item = &NodeRecord> {
        self.directory.nodes.values()
    }

    /// Whether this incarnation of the node counts as alive.
    #[must_use]
    pub fn is_alive(&self, id: NodeId, incarnation: Incarnation) -> bool {
        self.node(id).is_some_and(|node| {
            node.info.incarnation == incarnation && node.state() != NodeState::Down
        })
    }

    /// The underlying state.
    #[doc(hidden)]
    pub fn directory(&self) -> &Directory {
        &self.directory
    }

    /// Policies, keys and limits.
    #[must_use]
    pub fn config(&self) -> &Arc<Config> {
        &self.directory.config
    }
}

/// Hands a replica's views to its readers.
#[derive(Debug, Default)]
pub(crate) struct Views {
    /// Signals each entry.
    all: watch::Sender<Arc<View>>,
    /// Has the same view, and signals only news.
    changes: watch::Sender<Arc<View>>,
}

impl Views {
    pub(crate) fn publish(&self, view: Arc<View>) {
        // First, since a reader that news wake may look there, and is not woken again.
        self.all.send_replace(Arc::clone(&view));
        self.changes.send_if_modified(|known| {
            let earlier = std::mem::replace(known, Arc::clone(&view));
            view.has_news_since(&earlier)
        });
    }

    pub(crate) fn all(&self) -> watch::Receiver<Arc<View>> {
        self.all.subscribe()
    }

    pub(crate) fn changes(&self) -> watch::Receiver<Arc<View>> {
        self.changes.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::OnceLock;
    use std::task::{Context, Wake, Waker};

    use super::*;
    use crate::command::{Command, Settings};
    use crate::state::{Shards, State};

    #[test]
    fn an_entry_that_leaves_the_directory_alone_wakes_only_those_who_follow_the_index() {
        let (mut state, views) = (State::default(), Views::default());
        let publish = |state: &State| views.publish(Arc::new(state.directory().into()));
        publish(&state);
        let (all, changes) = (views.all(), views.changes());
        state.skip(1);
        publish(&state);
        assert!(all.has_changed().unwrap() && !changes.has_changed().unwrap());
        assert_eq!(changes.borrow().index(), 1);
        let settings = Settings { streams_max: 1, names_max: 2 };
        state.apply(2, &Command::PutSettings { settings, expects: None });
        publish(&state);
        assert!(changes.has_changed().unwrap());
    }

    /// Runs at the instant of its waking, as a task on another thread may.
    struct Reader {
        all: watch::Receiver<Arc<View>>,
        index_seen: OnceLock<u64>,
    }

    impl Wake for Reader {
        fn wake(self: Arc<Self>) {
            self.index_seen.get_or_init(|| self.all.borrow().index());
        }
    }

    #[test]
    fn a_reader_that_news_wake_finds_them_in_the_view() {
        let (mut state, views) = (State::default(), Views::default());
        let reader = Arc::new(Reader { all: views.all(), index_seen: OnceLock::new() });
        let (waker, mut changes) = (Waker::from(reader.clone()), views.changes());
        let mut changed = pin!(changes.changed());
        assert!(changed.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        let settings = Settings { streams_max: 1, names_max: 2 };
        state.apply(1, &Command::PutSettings { settings, expects: None });
        views.publish(Arc::new(state.directory().into()));
        assert_eq!(reader.index_seen.get(), Some(&1));
    }

    #[test]
    fn the_changes_of_a_copy_are_the_streams_that_were_added_changed_or_removed() {
        let name = |number: u32| StreamName::parse(&format!("s{number}")).unwrap();
        let mut streams = Shards::default();
        (0..1_000).for_each(|number| streams.insert(name(number), 0));
        let earlier = streams.clone();
        assert_eq!(streams.changed_since(&earlier).count(), 0);
        streams.insert(name(1_000), 0);
        streams.change(&name(1), |value| *value = 1);
        streams.remove(&name(2));
        let mut changed: Vec<_> = streams.changed_since(&earlier).map(StreamName::as_str).collect();
        changed.sort_unstable();
        assert_eq!(changed, ["s1", "s1000", "s2"]);
    }
}
