//! Each origin stores its `[[drm]]`, `[[ads]]` and `[[pull]]` in the cluster, without keys and addresses,
//! so that no node serves a protected stream in the clear, or misses a source, for want of a configuration.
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
use headwater_media::StreamName;
use parking_lot::Mutex;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::sync::watch;

use crate::config::{Ads, Config, Drm, When, matches_any};
use crate::drm::Terms;
use crate::shared_map::Unreadable;

/// The entries' names, followed by the origin's id.
const NAME: &str = "stream-rules/";
/// Stands for an id that cannot be read.
const UNKNOWN_NODE: NodeId = NodeId(u64::MAX);
/// Pause before storing again when there is no quorum.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// The same after the cluster has refused the entry.
const REFUSED_INTERVAL: Duration = Duration::from_secs(30);

/// One node's rules as they are stored, in the order of its configuration.
#[derive(Serialize)]
struct Stored {
    drm: Vec<(Vec<StreamGlob>, Terms)>,
    /// With the slate.
    ads: Vec<(Vec<StreamGlob>, Option<String>)>,
    /// With whether it is pulled only while it is watched.
    pulls: Vec<(StreamName, bool)>,
}

impl Stored {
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

    /// `None` without any rule.
    fn json(&self) -> Option<Bytes> {
        let is_empty = self.drm.is_empty() && self.ads.is_empty() && self.pulls.is_empty();
        // An empty value is unreadable, so even this cannot end protection.
        (!is_empty).then(|| serde_json::to_vec(self).unwrap_or_default().into())
    }
}

/// A rule for the streams `S`, which are `None` if they cannot be read.
struct Rule<S, T> {
    streams: Option<S>,
    value: Result<T, Unreadable>,
}

/// One node's rules, as far as they can be read.
struct Entry {
    node: NodeId,
    drm: Vec<Rule<Vec<StreamGlob>, Terms>>,
    ads: Vec<Rule<Vec<StreamGlob>, Option<String>>>,
    pulls: Vec<Rule<StreamName, bool>>,
}

impl Entry {
    fn read(node: NodeId, json: &[u8]) -> Self {
        let entry: Result<serde_json::Map<String, Value>, _> = serde_json::from_slice(json);
        let section = |member: &str| match &entry {
            Ok(entry) => match entry.get(member) {
                Some(Value::Array(rules)) => Ok(&rules[..]),
                // Older releases have no sources.
                None if member == "pulls" => Ok(&[][..]),
                _ => Err(format!("`{member}` is not a list")),
            },
            Err(error) => Err(error.to_string()),
        };
        Self {
            node,
            drm: read_rules(format!("a [[drm]] of node {node}"), section("drm")),
            ads: read_rules(format!("an [[ads]] of node {node}"), section("ads")),
            pulls: read_rules(format!("a [[pull]] of node {node}"), section("pulls")),
        }
    }

    fn drm(&self, stream: &StreamName) -> Option<&Result<Terms, Unreadable>> {
        first_match(&self.drm, |patterns| matches_any(patterns, stream))
    }

    fn ads(&self, stream: &StreamName) -> Option<&Result<Option<String>, Unreadable>> {
        first_match(&self.ads, |patterns| matches_any(patterns, stream))
    }

    fn pull(&self, stream: &StreamName) -> Option<&Result<bool, Unreadable>> {
        first_match(&self.pulls, |name| name == stream)
    }

    fn is_readable(&self) -> bool {
        self.drm.iter().all(|rule| rule.value.is_ok())
            && self.ads.iter().all(|rule| rule.value.is_ok())
            && self.pulls.iter().all(|rule| rule.value.is_ok())
    }

    /// Whether a removed origin's entry may be deleted by an origin that has the rules `own`.
    fn gives_way_to(&self, own: &Stored) -> bool {
        self.is_readable() && (self.drm.is_empty() || !own.drm.is_empty())
    }
}

fn read_rules<S: DeserializeOwned, T: DeserializeOwned>(
    what: String,
    section: Result<&[Value], String>,
) -> Vec<Rule<S, T>> {
    let read = |rule: &Value| match <(S, T)>::deserialize(rule) {
        Ok((streams, value)) => Rule { streams: Some(streams), value: Ok(value) },
        Err(error) => Rule {
            streams: rule.get(0).and_then(|streams| S::deserialize(streams).ok()),
            value: Err(Unreadable::logged(what.clone(), error)),
        },
    };
    match section {
        Ok(rules) => rules.iter().map(read).collect(),
        Err(cause) => vec![Rule { streams: None, value: Err(Unreadable::logged(what, cause)) }],
    }
}

fn first_match<S, T>(
    rules: &[Rule<S, T>],
    matches: impl Fn(&S) -> bool,
) -> Option<&Result<T, Unreadable>> {
    rules.iter().find(|rule| rule.streams.as_ref().is_none_or(&matches)).map(|rule| &rule.value)
}

/// What the rules say of a stream's encryption.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Protection {
    Clear,
    Encrypted(Terms),
    /// The only rules that may protect it cannot be read.
    Unknown(Unreadable),
}

/// The rules of all origins and of this node.
struct Entries {
    this: NodeId,
    /// In the order in which they apply. This node's is from its configuration.
    applied: Vec<Entry>,
    /// This node's as the others see it.
    own_stored: Option<Entry>,
}

impl Entries {
    fn new<'a>(
        (this, role): (NodeId, Role),
        own: Option<Bytes>,
        stored: impl Iterator<Item = (NodeId, &'a Bytes)>,
    ) -> Self {
        let mut applied: Vec<_> = stored.map(|(node, json)| Entry::read(node, json)).collect();
        let own_stored = applied.extract_if(.., |entry| entry.node == this).last();
        applied.extend(own.map(|json| Entry::read(this, &json)));
        // The same order on all nodes, but for a relay's own rules.
        applied.sort_by_key(|entry| (entry.node == this && role == Role::Relay, entry.node));
        Self { this, applied, own_stored }
    }

    fn drm(
        &self,
        stream: &StreamName,
    ) -> impl Iterator<Item = (NodeId, &Result<Terms, Unreadable>)> {
        self.applied.iter().filter_map(move |entry| Some((entry.node, entry.drm(stream)?)))
    }

    fn protection(&self, stream: &StreamName) -> Protection {
        let mut unreadable = None;
        for (_, rule) in self.drm(stream) {
            match rule {
                Ok(terms) => {
                    let mut terms = terms.clone();
                    terms.clear_webrtc &= unreadable.is_none();
                    return Protection::Encrypted(terms);
                }
                Err(error) => unreadable = unreadable.or(Some(error)),
            }
        }
        unreadable.cloned().map_or(Protection::Clear, Protection::Unknown)
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        let mut warnings = Vec::new();
        for entry in &self.applied {
            let unreadable = [
                entry.drm(stream).and_then(|rule| rule.as_ref().err()),
                entry.ads(stream).and_then(|rule| rule.as_ref().err()),
                entry.pull(stream).and_then(|rule| rule.as_ref().err()),
            ];
            warnings.extend(unreadable.into_iter().flatten().map(Unreadable::to_string));
        }
        warnings.extend(self.why_own_drm_is_not_in_force(stream));
        warnings
    }

    fn why_own_drm_is_not_in_force(&self, stream: &StreamName) -> Option<String> {
        let (_, own) = self.drm(stream).find(|(node, _)| *node == self.this)?;
        let (first, terms) = self.drm(stream).find(|(_, rule)| rule.is_ok())?;
        let is_stored = self.own_stored.as_ref().is_some_and(|entry| entry.drm(stream).is_some());
        if terms != own {
            return Some(format!(
                "this node's [[drm]] is not in force, since node {first} has another: set it alike on all origins"
            ));
        }
        (!is_stored && self.drm(stream).all(|(node, _)| node == self.this)).then(|| {
            "the cluster does not have this node's [[drm]], so other nodes serve the stream in the \
             clear: set it on the origins, and look for errors in their logs"
                .to_owned()
        })
    }
}

pub(crate) struct StreamRules {
    cluster: Cluster,
    own: watch::Sender<Arc<Config>>,
    /// With the version of the cluster's configuration that they are from.
    cached: Mutex<Option<(u64, Arc<Entries>)>>,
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

    /// The nodes that may have a source for the stream, and whether they may wait for viewers.
    pub(crate) fn pullers(&self, stream: &StreamName) -> Vec<(NodeId, bool)> {
        let find = |entry: &Entry| Some((entry.node, entry.pull(stream)? != &Ok(false)));
        self.entries().applied.iter().filter_map(find).collect()
    }

    pub(crate) fn protection_of(&self, stream: &StreamName) -> Protection {
        self.entries().protection(stream)
    }

    /// How a stream is protected, and the nodes that can get its keys. If that is unknown, the terms
    /// allow nothing.
    pub(crate) fn protection(&self, stream: &StreamName) -> Option<(Terms, Vec<NodeId>)> {
        let entries = self.entries();
        let terms = match entries.protection(stream) {
            Protection::Clear => return None,
            Protection::Encrypted(terms) => terms,
            Protection::Unknown(_) => Terms::closed(),
        };
        Some((terms, entries.drm(stream).map(|(node, _)| node).collect()))
    }

    /// The slate of a stream that may have ads, if it has one.
    pub(crate) fn ads(&self, stream: &StreamName) -> Option<Option<String>> {
        let entries = self.entries();
        let rules: Vec<_> = entries.applied.iter().filter_map(|entry| entry.ads(stream)).collect();
        let readable = rules.iter().find_map(|rule| rule.as_ref().ok());
        (!rules.is_empty()).then(|| readable.cloned().flatten())
    }

    /// The stream's rules that cannot be read, or are not in force.
    pub(crate) fn warnings(&self, stream: &StreamName) -> Vec<String> {
        self.entries().warnings(stream)
    }

    /// This node's own `[[drm]]` for a stream.
    pub(crate) fn own_drm(&self, stream: &StreamName) -> Option<Drm> {
        let config = self.own.borrow();
        config.extended().drm.iter().find(|rule| matches_any(&rule.streams, stream)).cloned()
    }

    /// This node's own `[[ads]]` for a stream.
    pub(crate) fn own_ads(&self, stream: &StreamName) -> Option<Ads> {
        let config = self.own.borrow();
        config.extended().ads.iter().find(|rule| matches_any(&rule.streams, stream)).cloned()
    }

    fn entries(&self) -> Arc<Entries> {
        let view = self.cluster.view().borrow().clone();
        let (version, mut cached) = (view.config().version, self.cached.lock());
        if let Some((_, entries)) = cached.as_ref().filter(|(known, _)| *known == version) {
            return Arc::clone(entries);
        }
        let own = Stored::of(&self.own.borrow()).json();
        let entries = Entries::new((self.cluster.node(), self.cluster.role()), own, stored(&view));
        Arc::clone(&cached.insert((version, Arc::new(entries))).1)
    }

    /// Keeps an origin's rules stored. Ends with the cluster.
    pub(crate) async fn run(self: Arc<Self>) {
        let (mut own, mut views) = (self.own.subscribe(), self.cluster.view());
        while self.cluster.role() == Role::Origin {
            let rules = Stored::of(&own.borrow_and_update());
            let json = rules.json();
            let outdated = |view: &View| self.outdated(view, &rules, json.as_ref());
            let view = tokio::select! {
                _ = own.changed() => continue,
                view = async { views.wait_for(|view| outdated(view).is_some()).await.map(|it| it.clone()) } => view,
            };
            let Some((node, value)) = view.ok().and_then(|view| outdated(&view)) else { return };
            let name = format!("{NAME}{}", node.0);
            let pause = match self.cluster.change_shared(&name, |_| value.clone()).await {
                Ok(()) => continue,
                Err(SharedError::Refused(error)) => {
                    tracing::error!(%error, "the cluster refuses this origin's [[drm]], [[ads]] and [[pull]], so other nodes do not apply them: use fewer sections");
                    REFUSED_INTERVAL
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot share [[drm]] and [[ads]] yet");
                    RETRY_INTERVAL
                }
            };
            let _ = tokio::time::timeout(pause, own.changed()).await;
        }
    }

    /// An entry to write or delete. This node's is a copy of its configuration. A removed origin's stays
    /// until another has its own, so that removing a node never ends protection.
    fn outdated(
        &self,
        view: &View,
        rules: &Stored,
        json: Option<&Bytes>,
    ) -> Option<(NodeId, Option<Bytes>)> {
        let this = self.cluster.node();
        if view.shared(&format!("{NAME}{}", this.0)) != json {
            return Some((this, json.cloned()));
        }
        let is_obsolete = |(node, entry): &(NodeId, &Bytes)| {
            let is_removed = ![this, UNKNOWN_NODE].contains(node) && view.node(*node).is_none();
            is_removed && Entry::read(*node, entry).gives_way_to(rules)
        };
        json.and_then(|_| stored(view).find(is_obsolete)).map(|(node, _)| (node, None))
    }
}

fn stored(view: &View) -> impl Iterator<Item = (NodeId, &Bytes)> {
    let node = |id: &str| id.parse().ok().map(NodeId).filter(|node| node.0.to_string() == id);
    view.shared_below(NAME).map(move |(id, json)| (node(id).unwrap_or(UNKNOWN_NODE), json))
}

#[cfg(test)]
mod tests {
    use super::*;

    const TERMS: &str = r#"{"scheme":"cbcs","systems":["ClearKey"],"rotate":{"secs":0,"nanos":0},"key_id":null,"clear_webrtc":true}"#;
    const THIS: NodeId = NodeId(5);

    fn name(stream: &str) -> StreamName {
        StreamName::parse(stream).unwrap()
    }

    fn own(toml: &str) -> Stored {
        Stored::of(&Config::read(Some(("test.toml", toml)), &[], []).unwrap())
    }

    fn drm(rules: &str) -> String {
        format!(r#"{{"drm":[{}],"ads":[]}}"#, rules.replace("TERMS", TERMS))
    }

    /// The stored entries are those of the nodes from 1 on.
    fn entries(role: Role, toml: &str, stored: &[&str]) -> Entries {
        let stored: Vec<_> = stored.iter().map(|json| Bytes::from(json.to_string())).collect();
        Entries::new((THIS, role), own(toml).json(), (1..).map(NodeId).zip(&stored))
    }

    fn is_unknown(entries: &Entries, stream: &str) -> bool {
        matches!(entries.protection(&name(stream)), Protection::Unknown(_))
    }

    #[test]
    fn rules_are_stored_as_released_nodes_read_them() {
        let json = own("[[drm]]\nstreams = \"paid\"\nclear_webrtc = true").json().unwrap();
        assert_eq!(json, format!(r#"{{"drm":[[["paid"],{TERMS}]],"ads":[],"pulls":[]}}"#));
    }

    #[test]
    fn an_unreadable_rule_refuses_its_streams_and_no_others() {
        let stored = drm(r#"[["new/*"],{"scheme":"Future"}],[["paid"],TERMS]"#);
        let entries = entries(Role::Relay, "", &[&stored]);
        assert!(is_unknown(&entries, "new/film"));
        assert!(entries.warnings(&name("new/film"))[0].contains("a [[drm]] of node 1"));
        assert!(matches!(entries.protection(&name("paid")), Protection::Encrypted(_)));
        assert_eq!(entries.protection(&name("free")), Protection::Clear);
        assert_eq!(entries.warnings(&name("free")), [""; 0]);
    }

    #[test]
    fn a_rule_whose_streams_are_unreadable_refuses_all() {
        let (no_patterns, no_pair) = (drm("[7,TERMS]"), drm("null"));
        for stored in ["", "{", "[]", "{}", r#"{"drm":{},"ads":[]}"#, &no_patterns, &no_pair] {
            assert!(is_unknown(&entries(Role::Relay, "", &[stored]), "any"), "{stored}");
        }
    }

    #[test]
    fn a_readable_rule_protects_despite_an_unreadable_one_but_allows_nothing_in_the_clear() {
        let entries = entries(Role::Relay, "", &["{", &drm(r#"[["paid"],TERMS]"#)]);
        let Protection::Encrypted(terms) = entries.protection(&name("paid")) else { panic!() };
        assert!(!terms.clear_webrtc);
    }

    #[test]
    fn unreadable_ads_and_sources_are_told_and_leave_protection_alone() {
        let stored = format!(r#"{{"drm":[[["paid"],{TERMS}]],"ads":7,"pulls":[["cam","new"]]}}"#);
        let entries = entries(Role::Relay, "", &[&stored]);
        assert!(matches!(entries.protection(&name("paid")), Protection::Encrypted(_)));
        assert_eq!(entries.protection(&name("cam")), Protection::Clear);
        assert_eq!(entries.warnings(&name("cam")).len(), 2);
        assert_eq!(entries.warnings(&name("paid")).len(), 1);
    }

    #[test]
    fn a_section_that_is_not_in_force_is_told() {
        let (toml, paid) = ("[[drm]]\nstreams = \"paid\"\nclear_webrtc = true", name("paid"));
        let (same, empty) = (drm(r#"[["paid"],TERMS]"#), drm(""));
        let other = same.replace("cbcs", "cenc");
        assert!(entries(Role::Origin, toml, &[&other]).warnings(&paid)[0].contains("node 1"));
        for role in [Role::Origin, Role::Relay] {
            assert!(entries(role, toml, &[]).warnings(&paid)[0].contains("in the clear"));
            assert_eq!(entries(role, toml, &[&same]).warnings(&paid), [""; 0]);
        }
        let own_is_stored = entries(Role::Origin, toml, &[&empty, &empty, &empty, &empty, &same]);
        assert_eq!(own_is_stored.warnings(&paid), [""; 0]);
    }

    #[test]
    fn a_removed_origins_protection_gives_way_only_to_other_protection() {
        let read = |json: &str| Entry::read(NodeId(1), json.as_bytes());
        let (ads, protects) = (own("[[ads]]\nstreams = \"a\""), own("[[drm]]\nstreams = \"a\""));
        let removed = read(&drm(r#"[["paid"],TERMS]"#));
        assert!(!removed.gives_way_to(&ads) && removed.gives_way_to(&protects));
        assert!(read(&drm("")).gives_way_to(&ads));
        assert!(!read("{").gives_way_to(&protects));
    }
}
