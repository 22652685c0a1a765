//! Each origin stores its `[[drm]]`, `[[ads]]` and `[[pull]]` in the cluster, without keys and addresses,
//! so that no node serves a protected stream in the clear, or misses a source, for want of a configuration.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headwater_access::StreamGlob;
use headwater_cluster::cluster::Cluster;
use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::config::{Ads, Config, Drm, When, matches_any};
use crate::drm::Terms;

/// The entries' names, followed by the origin's id.
const NAME: &str = "stream-rules/";
/// Pause before storing again when there is no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// One node's rules, in the order of its configuration.
#[derive(Default, Serialize, Deserialize)]
struct Entry {
    drm: Vec<(Vec<StreamGlob>, Terms)>,
    /// With the slate.
    ads: Vec<(Vec<StreamGlob>, Option<String>)>,
    /// With whether it is pulled only while it is watched.
    #[serde(default)]
    pulls: Vec<(StreamName, bool)>,
}

impl Entry {
    fn of(config: &Config) -> Self {
        let config = config.extended();
        let slate = |rule: &Ads| rule.slate.as_ref().map(|url| url.as_str().to_owned());
        Self {
            drm: config.drm.iter().map(|rule| (rule.streams.clone(), Terms::of(rule))).collect(),
            ads: config.ads.iter().map(|rule| (rule.streams.clone(), slate(rule))).collect(),
            pulls: config
                .pull
                .iter()
                .filter_map(|rule| Some((rule.stream.clone()?, rule.when == When::Watched)))
                .collect(),
        }
    }
}

/// The rules of all origins and of this node, by node.
type Entries = Arc<Vec<(NodeId, Entry)>>;

pub(crate) struct StreamRules {
    cluster: Cluster,
    own: watch::Sender<Arc<Config>>,
    /// With the version of the cluster's configuration that they are from.
    cached: Mutex<Option<(u64, Entries)>>,
}

impl StreamRules {
    pub(crate) fn new(cluster: Cluster, config: Arc<Config>) -> Arc<Self> {
        Arc::new(Self { cluster, own: watch::Sender::new(config), cached: Mutex::default() })
    }

    /// Replaces the node's own rules.
    pub(crate) fn configure(&self, config: Arc<Config>) {
        self.own.send_replace(config);
        *self.cached.lock() = None;
    }

    /// The node's configuration, as it is reloaded.
    pub(crate) fn config(&self) -> watch::Receiver<Arc<Config>> {
        self.own.subscribe()
    }

    /// The nodes that have a source for the stream, and whether they wait for viewers.
    pub(crate) fn pullers(&self, stream: &StreamName) -> Vec<(NodeId, bool)> {
        let find = |(node, entry): &(NodeId, Entry)| {
            entry.pulls.iter().find(|it| it.0 == *stream).map(|it| (*node, it.1))
        };
        self.entries().iter().filter_map(find).collect()
    }

    /// How a stream is protected, and the nodes that can get its keys.
    pub(crate) fn protection(&self, stream: &StreamName) -> Option<(Terms, Vec<NodeId>)> {
        let entries = self.entries();
        let mut found = entries
            .iter()
            .filter_map(|(node, entry)| Some((*node, first_match(&entry.drm, stream)?)));
        let (node, terms) = found.next()?;
        Some((terms.clone(), [node].into_iter().chain(found.map(|(node, _)| node)).collect()))
    }

    /// The slate of a stream that has ads, if it has one.
    pub(crate) fn ads(&self, stream: &StreamName) -> Option<Option<String>> {
        self.entries().iter().find_map(|(_, entry)| first_match(&entry.ads, stream)).cloned()
    }

    /// This node's own `[[drm]]` for a stream.
    pub(crate) fn own_drm(&self, stream: &StreamName) -> Option<Drm> {
        self.own
            .borrow()
            .extended()
            .drm
            .iter()
            .find(|rule| matches_any(&rule.streams, stream))
            .cloned()
    }

    /// This node's own `[[ads]]` for a stream.
    pub(crate) fn own_ads(&self, stream: &StreamName) -> Option<Ads> {
        self.own
            .borrow()
            .extended()
            .ads
            .iter()
            .find(|rule| matches_any(&rule.streams, stream))
            .cloned()
    }

    fn entries(&self) -> Entries {
        let (view, this) = (self.cluster.view().borrow().clone(), self.cluster.node());
        let mut cached = self.cached.lock();
        if let Some((_, entries)) =
            cached.as_ref().filter(|(version, _)| *version == view.config().version)
        {
            return Arc::clone(entries);
        }
        let others = stored(&view).filter(|(node, _)| *node != this).filter_map(|(node, json)| {
            let entry = serde_json::from_slice(json);
            Some((node, entry.inspect_err(|error| tracing::error!(%error, "cannot read an origin's [[drm]] and [[ads]]")).ok()?))
        });
        let mut entries: Vec<_> = others.chain([(this, Entry::of(&self.own.borrow()))]).collect();
        // The same order on all nodes, but for a relay's own rules.
        entries
            .sort_by_key(|(node, _)| (*node == this && self.cluster.role() == Role::Relay, *node));
        Arc::clone(&cached.insert((view.config().version, Arc::new(entries))).1)
    }

    /// Keeps an origin's rules stored. Ends with the cluster.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut own, mut views) = (self.own.subscribe(), self.cluster.view());
        while self.cluster.role() == Role::Origin {
            let entry = Entry::of(&own.borrow_and_update());
            let is_empty = entry.drm.is_empty() && entry.ads.is_empty() && entry.pulls.is_empty();
            let json = serde_json::to_vec(&entry).ok().filter(|_| !is_empty).map(Bytes::from);
            let outdated = |view: &View| self.outdated(view, json.as_ref());
            let view = tokio::select! {
                _ = own.changed() => continue,
                view = async { views.wait_for(|view| outdated(view).is_some()).await.map(|it| it.clone()) } => view,
            };
            let Some((node, value)) = view.ok().and_then(|view| outdated(&view)) else { return };
            if let Err(error) =
                self.cluster.change_shared(&format!("{NAME}{}", node.0), |_| value.clone()).await
            {
                tracing::debug!(%error, "cannot share [[drm]] and [[ads]] yet");
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
    }

    /// An entry to write or delete. A removed origin's stays until another has its own, so that removing a
    /// node never ends protection.
    fn outdated(&self, view: &View, own: Option<&Bytes>) -> Option<(NodeId, Option<Bytes>)> {
        let this = self.cluster.node();
        if view.shared(&format!("{NAME}{}", this.0)) != own {
            return Some((this, own.cloned()));
        }
        own.and_then(|_| stored(view).find(|(node, _)| *node != this && view.node(*node).is_none()))
            .map(|(node, _)| (node, None))
    }
}

fn stored(view: &View) -> impl Iterator<Item = (NodeId, &Bytes)> {
    view.shared_below(NAME).filter_map(|(id, json)| Some((NodeId(id.parse().ok()?), json)))
}

fn first_match<'a, T>(rules: &'a [(Vec<StreamGlob>, T)], stream: &StreamName) -> Option<&'a T> {
    rules.iter().find(|(streams, _)| matches_any(streams, stream)).map(|(_, rule)| rule)
}
