//! Rules that all nodes must know, such as which streams are protected. Each origin stores its own in
//! the cluster, without keys and addresses, so that no node lacks one for want of a configuration.
//! Stored settings are on every node anyway, and apply where no file has a rule.
//!
//! A rule that cannot be read applies to the streams that it names, or to all if those are unreadable too.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_access::StreamGlob;
use headwater_cluster::cluster::{Cluster, SharedError};
use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_config::{List, Tree, matches_any};
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use tokio::sync::watch;

use crate::shared_map::Unreadable;

/// The entries' names, followed by the origin's id.
const NAME: &str = "stream-rules/";
/// Stands for an id that cannot be read.
const UNKNOWN_NODE: NodeId = NodeId(u64::MAX);
/// Pause before storing again when there is no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The same after the cluster has refused the entry.
const REFUSED_INTERVAL: Duration = Duration::from_secs(30);

/// What all nodes know of one section of an origin's configuration.
pub trait Rule: Serialize + DeserializeOwned + Send + Sync + 'static {
    type Section: List;
    type Streams: Selector;
    /// The member of the stored entry that lists these rules.
    const MEMBER: &'static str;
    /// The section in a sentence, such as "a [[drm]]".
    const SECTION: &'static str;
    /// Whether some releases store entries without the member.
    const IS_OPTIONAL: bool = false;
    /// Whether a removed origin's rules stay until another origin has some of this kind.
    const PROTECTS: bool = false;

    /// One rule for each section of the configuration, in order.
    fn all_of(config: &Tree) -> Vec<(Self::Streams, Self)>;
}

/// The streams to which a rule applies.
pub trait Selector: Serialize + DeserializeOwned + Send + Sync + 'static {
    fn selects(&self, stream: &StreamName) -> bool;
}

impl Selector for Vec<StreamGlob> {
    fn selects(&self, stream: &StreamName) -> bool {
        matches_any(self, stream)
    }
}

impl Selector for Vec<StreamName> {
    fn selects(&self, stream: &StreamName) -> bool {
        self.contains(stream)
    }
}

impl Selector for StreamName {
    fn selects(&self, stream: &StreamName) -> bool {
        self == stream
    }
}

/// A rule with its streams, which are `None` if they cannot be read.
type Stored<R> = (Option<<R as Rule>::Streams>, Result<R, Unreadable>);

/// One node's rules of one kind.
struct Entry<R: Rule> {
    node: NodeId,
    rules: Vec<Stored<R>>,
}

impl<R: Rule> Entry<R> {
    fn read(node: NodeId, json: &[u8]) -> Self {
        let unreadable =
            |cause: String| Unreadable::logged(format!("{} of node {node}", R::SECTION), cause);
        let read = |rule: &Value| match <(R::Streams, R)>::deserialize(rule) {
            Ok((streams, rule)) => (Some(streams), Ok(rule)),
            Err(error) => {
                let streams = rule.get(0).and_then(|streams| R::Streams::deserialize(streams).ok());
                (streams, Err(unreadable(error.to_string())))
            }
        };
        let rules = match serde_json::from_slice::<Map<_, _>>(json)
            .as_ref()
            .map(|all| all.get(R::MEMBER))
        {
            Ok(Some(Value::Array(rules))) => rules.iter().map(read).collect(),
            Ok(None) if R::IS_OPTIONAL => Vec::new(),
            Ok(_) => vec![(None, Err(unreadable(format!("`{}` is not a list", R::MEMBER))))],
            Err(error) => vec![(None, Err(unreadable(error.to_string())))],
        };
        Self { node, rules }
    }

    fn first_match(&self, stream: &StreamName) -> Option<&Result<R, Unreadable>> {
        let applies = |streams: &Option<R::Streams>| {
            streams.as_ref().is_none_or(|streams| streams.selects(stream))
        };
        self.rules.iter().find(|(streams, _)| applies(streams)).map(|(_, rule)| rule)
    }
}

/// The rules of a node's file.
fn in_file<R: Rule>(config: &Tree) -> Vec<(R::Streams, R)> {
    match config.by_source::<R::Section>().0.len() {
        0 => Vec::new(),
        count => R::all_of(config).into_iter().take(count).collect(),
    }
}

/// The rules of the stored settings.
struct ByApi<R: Rule> {
    config: Arc<Tree>,
    rules: Vec<Stored<R>>,
}

impl<R: Rule> ByApi<R> {
    fn new(config: Arc<Tree>) -> Self {
        let rules = R::all_of(&config).into_iter().skip(config.by_source::<R::Section>().0.len());
        Self { rules: rules.map(|(streams, rule)| (Some(streams), Ok(rule))).collect(), config }
    }

    fn first_match(&self, stream: &StreamName) -> Option<&Result<R, Unreadable>> {
        let in_file = self.config.by_source::<R::Section>().0.len();
        let (position, _) = *self.config.all_for::<R::Section>(stream).first()?;
        self.rules.get(position.checked_sub(in_file)?).map(|(_, rule)| rule)
    }
}

/// The rules of one kind, of all origins and of this node.
pub struct Entries<R: Rule> {
    pub this: NodeId,
    /// In the order in which they apply. This node's is from its configuration.
    applied: Vec<Entry<R>>,
    /// This node's as the others see it.
    own_stored: Option<Entry<R>>,
    by_api: Option<Arc<ByApi<R>>>,
    /// Each of them has the stored settings.
    origins: Vec<NodeId>,
}

impl<R: Rule> Entries<R> {
    pub fn new<'a>(
        (this, role): (NodeId, Role),
        config: &Tree,
        stored: impl Iterator<Item = (NodeId, &'a Bytes)>,
    ) -> Self {
        let mut applied: Vec<_> = stored.map(|(node, json)| Entry::read(node, json)).collect();
        let own_stored = applied.extract_if(.., |entry| entry.node == this).last();
        let own = in_file::<R>(config).into_iter().map(|(streams, rule)| (Some(streams), Ok(rule)));
        applied.push(Entry { node: this, rules: own.collect() });
        // The same order on all nodes, but for a relay's own rules.
        applied.sort_by_key(|entry| (entry.node == this && role == Role::Relay, entry.node));
        Self { this, applied, own_stored, by_api: None, origins: Vec::new() }
    }

    /// Each node's first rule that matches, in the order in which they apply.
    pub fn of(
        &self,
        stream: &StreamName,
    ) -> impl Iterator<Item = (NodeId, &Result<R, Unreadable>)> {
        let in_files = self
            .applied
            .iter()
            .filter_map(move |entry| Some((entry.node, entry.first_match(stream)?)));
        let mut in_files = in_files.peekable();
        let by_api = self.by_api(stream).filter(|_| in_files.peek().is_none());
        in_files.chain(self.origins.iter().filter_map(move |origin| Some((*origin, by_api?))))
    }

    fn by_api(&self, stream: &StreamName) -> Option<&Result<R, Unreadable>> {
        self.by_api.as_ref()?.first_match(stream)
    }

    /// All rules that can be read, in the order in which they apply.
    pub fn readable(&self) -> impl Iterator<Item = (&R::Streams, &R)> {
        let rules = self.applied.iter().flat_map(|entry| &entry.rules);
        let rules = rules.chain(self.by_api.iter().flat_map(|by_api| &by_api.rules));
        rules.filter_map(|(streams, rule)| streams.as_ref().zip(rule.as_ref().ok()))
    }

    /// Whether the other nodes see a rule of this node for the stream.
    pub fn is_own_stored(&self, stream: &StreamName) -> bool {
        self.own_stored.as_ref().is_some_and(|entry| entry.first_match(stream).is_some())
            || self.by_api(stream).is_some()
    }

    /// The stream's rules that cannot be read.
    pub fn warnings(&self, stream: &StreamName) -> Vec<String> {
        self.of(stream)
            .filter_map(|(_, rule)| rule.as_ref().err())
            .map(Unreadable::to_string)
            .collect()
    }
}

/// Entries, with the versions of the cluster's configuration and nodes, and the node's own that they are from.
type Cached<R> = ((u64, (u64, usize)), Arc<Tree>, Arc<Entries<R>>);

/// A capability's view of its kind of rule.
pub struct Rules<R: Rule> {
    cluster: Cluster,
    reloads: watch::Receiver<Arc<Tree>>,
    cached: Mutex<Option<Cached<R>>>,
}

impl<R: Rule> Rules<R> {
    /// The node's own configuration.
    pub fn config(&self) -> Arc<Tree> {
        Arc::clone(&self.reloads.borrow())
    }

    pub fn entries(&self) -> Arc<Entries<R>> {
        let (view, config) = (self.cluster.view().borrow().clone(), self.config());
        let (version, mut cached) =
            ((view.config().version, view.next_node_and_count()), self.cached.lock());
        if let Some((known_version, known_config, entries)) = &*cached
            && *known_version == version
            && Arc::ptr_eq(known_config, &config)
        {
            return Arc::clone(entries);
        }
        let mut entries =
            Entries::new((self.cluster.node(), self.cluster.role()), &config, stored(&view));
        let known = cached.as_ref().and_then(|(.., known)| known.by_api.clone());
        let known = known.filter(|by_api| Arc::ptr_eq(&by_api.config, &config));
        entries.by_api = known.or_else(|| Some(Arc::new(ByApi::new(Arc::clone(&config)))));
        let origins = view.nodes().filter(|node| node.info.role == Role::Origin);
        entries.origins = origins.map(|node| node.info.id).collect();
        Arc::clone(&cached.insert((version, config, Arc::new(entries))).2)
    }
}

/// A [`Rule`] without its type.
struct Kind {
    member: &'static str,
    json: fn(&Tree) -> String,
    gives_way: fn(NodeId, &[u8], &Tree) -> bool,
}

impl Kind {
    fn of<R: Rule>() -> Self {
        Self {
            member: R::MEMBER,
            // `null` is unreadable, so even a failure here cannot end protection.
            json: |config| {
                serde_json::to_string(&in_file::<R>(config)).unwrap_or_else(|_| "null".into())
            },
            gives_way: gives_way::<R>,
        }
    }
}

/// Whether a removed origin's entry may be deleted, as far as these rules go, by an origin with the
/// configuration `own`.
pub fn gives_way<R: Rule>(node: NodeId, json: &[u8], own: &Tree) -> bool {
    let rules = Entry::<R>::read(node, json).rules;
    let is_needed = R::PROTECTS && !rules.is_empty() && in_file::<R>(own).is_empty();
    rules.iter().all(|(_, rule)| rule.is_ok()) && !is_needed
}

/// Stores this origin's rules of all kinds, as one shared value.
pub struct StreamRules {
    cluster: Cluster,
    reloads: watch::Receiver<Arc<Tree>>,
    kinds: Vec<Kind>,
}

impl StreamRules {
    pub fn new(cluster: Cluster, reloads: watch::Receiver<Arc<Tree>>) -> Self {
        Self { cluster, reloads, kinds: Vec::new() }
    }

    /// Adds a kind of rule to what is stored.
    pub fn share<R: Rule>(&mut self) -> Rules<R> {
        self.kinds.push(Kind::of::<R>());
        Rules {
            cluster: self.cluster.clone(),
            reloads: self.reloads.clone(),
            cached: Mutex::default(),
        }
    }

    /// The entry for a configuration; `None` without any rule.
    fn json(&self, config: &Tree) -> Option<Bytes> {
        let lists: Vec<_> =
            self.kinds.iter().map(|kind| (kind.member, (kind.json)(config))).collect();
        let members: Vec<_> =
            lists.iter().map(|(member, list)| format!("\"{member}\":{list}")).collect();
        let has_rules = lists.iter().any(|(_, list)| list != "[]");
        has_rules.then(|| format!("{{{}}}", members.join(",")).into())
    }

    /// Keeps an origin's rules stored. Ends with the cluster.
    pub async fn run(self) {
        let (mut own, mut views) = (self.reloads.clone(), self.cluster.changes());
        while self.cluster.role() == Role::Origin {
            let config = Arc::clone(&own.borrow_and_update());
            let json = self.json(&config);
            let outdated = |view: &View| self.outdated(view, &config, json.as_ref());
            let next_outdated = async {
                let view = views.wait_for(|view| outdated(view).is_some()).await;
                view.map(|view| Arc::clone(&view))
            };
            let view = tokio::select! {
                Ok(()) = own.changed() => continue,
                view = next_outdated => view,
            };
            let Some((node, value)) = view.ok().and_then(|view| outdated(&view)) else { return };
            let name = format!("{NAME}{}", node.0);
            let pause = match self.cluster.change_shared(&name, |_| value.clone()).await {
                Ok(()) => continue,
                Err(SharedError::Refused(error)) => {
                    tracing::error!(%error, "the cluster refuses this origin's [[drm]], [[ads]], [[pull]], [[captions]] and [[angles]], so other nodes do not apply them: use fewer sections");
                    REFUSED_INTERVAL
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot share [[drm]] and [[ads]] yet");
                    RETRY_INTERVAL
                }
            };
            tokio::select! {
                Ok(()) = own.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// An entry to write or delete. This node's is a copy of its configuration. A removed origin's stays
    /// until another has its own, so that removing a node never ends protection.
    fn outdated(
        &self,
        view: &View,
        config: &Tree,
        json: Option<&Bytes>,
    ) -> Option<(NodeId, Option<Bytes>)> {
        let this = self.cluster.node();
        if view.shared(&format!("{NAME}{}", this.0)) != json {
            return Some((this, json.cloned()));
        }
        let is_obsolete = |(node, entry): &(NodeId, &Bytes)| {
            let is_removed = ![this, UNKNOWN_NODE].contains(node) && view.node(*node).is_none();
            is_removed && self.kinds.iter().all(|kind| (kind.gives_way)(*node, entry, config))
        };
        json.and_then(|_| stored(view).find(is_obsolete)).map(|(node, _)| (node, None))
    }
}

fn stored(view: &View) -> impl Iterator<Item = (NodeId, &Bytes)> {
    let node = |id: &str| id.parse().ok().map(NodeId).filter(|node| node.0.to_string() == id);
    view.shared_below(NAME).map(move |(id, json)| (node(id).unwrap_or(UNKNOWN_NODE), json))
}
