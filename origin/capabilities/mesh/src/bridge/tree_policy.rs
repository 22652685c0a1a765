//! Cluster-wide inputs of the tree planner: its options and the link grades between regions.
//!
//! All nodes must plan the same tree, so these are stored in the directory as the policy for all
//! streams. The first leader seeds the options from its configuration; after that, local
//! configuration has no effect on them.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use bytes::Bytes;
use headwater_cluster::command::Command;
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;
use headwater_relay::plan::Options;
use headwater_relay::plan::links::{Grade, Links};
use serde_json::{Map, Value};

/// Glob of the policy for all streams.
const ALL: &str = "**";
/// Policy key of the tree options.
const TREE: &str = "tree";
/// Policy key of the link grades: node ids by region and grade, delta-encoded so that thousands of
/// nodes fit into a policy.
const LINKS: &str = "ways";
/// Key under which earlier versions stored the grades, without delta encoding.
const LEGACY_LINKS: &str = "links";

/// Tree options that are set explicitly, in a configuration or an API request.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct TreeOverrides {
    /// `[relay] gateways`, if set.
    pub gateways: Option<u32>,
    /// `[relay] max_children`, if set.
    pub max_children: Option<u32>,
}

impl TreeOverrides {
    /// See [`Self::conflict_warning`].
    #[must_use]
    #[deprecated(note = "use `conflict_warning`")]
    pub fn objection(self, agreed: Options) -> Option<String> {
        self.conflict_warning(agreed)
    }

    /// Returns `defaults` with the options that are set here replaced.
    #[must_use]
    pub fn over(self, defaults: Options) -> Options {
        Options {
            gateways: self.gateways.unwrap_or(defaults.gateways),
            max_children: self.max_children.unwrap_or(defaults.max_children),
        }
    }

    /// A warning for the operator if an option set here differs from the cluster's.
    #[must_use]
    pub fn conflict_warning(self, agreed: Options) -> Option<String> {
        let mut text = String::new();
        let options = [
            ("gateways", self.gateways, agreed.gateways),
            ("max_children", self.max_children, agreed.max_children),
        ];
        for (key, local, shared) in options {
            if let Some(local) = local.filter(|local| *local != shared) {
                // Writing to a string cannot fail.
                let _ = write!(
                    text,
                    "[relay] {key} = {local} has no effect: the cluster's is {shared}; "
                );
            }
        }
        (!text.is_empty())
            .then(|| text + "`headwater cluster set` changes it for all nodes, or remove the key")
    }
}

fn policy(view: &View) -> Map<String, Value> {
    let policy = view.config().policies.get(ALL);
    policy.and_then(|bytes| serde_json::from_slice(bytes).ok()).unwrap_or_default()
}

/// Whether the cluster has a policy that this version cannot read. Only an operator replaces it.
pub(crate) fn is_unreadable(view: &View) -> bool {
    let Some(bytes) = view.config().policies.get(ALL) else { return false };
    let parsed = serde_json::from_slice::<Map<String, Value>>(bytes);
    parsed.map_or(true, |policy| policy.contains_key(TREE) && read(view).is_none())
}

/// The cluster's tree options; `None` until the first leader has set them.
pub(crate) fn read(view: &View) -> Option<Options> {
    let policy = policy(view);
    let number = |key| u32::try_from(policy.get(TREE)?.get(key)?.as_u64()?).ok();
    Some(Options { gateways: number("gateways")?, max_children: number("max_children")? })
}

/// The cluster's link grades between regions.
pub(crate) fn links(view: &View) -> Links {
    let (policy, mut links) = (policy(view), Links::default());
    let by_region = policy.get(LINKS).and_then(Value::as_object).into_iter().flatten();
    for (region, by_grade) in by_region {
        for (grade, nodes) in by_grade.as_object().into_iter().flatten() {
            let Ok(grade) = grade.parse().map(Grade::new) else { continue };
            let mut node = 0_u64;
            for step in nodes.as_array().into_iter().flatten().filter_map(Value::as_u64) {
                node = node.saturating_add(step);
                links.set(node, region, grade);
            }
        }
    }
    links
}

/// A command that sets the tree options, refused if the policy has changed since `view`.
pub(crate) fn set_options(view: &View, options: Options) -> Command {
    let Options { gateways, max_children } = options;
    let tree = serde_json::json!({ "gateways": gateways, "max_children": max_children });
    put(view, TREE, tree)
}

/// A command that sets the link grades, refused if the policy has changed since `view`. Unknown
/// nodes are omitted.
pub(crate) fn set_links(view: &View, links: &Links) -> Command {
    let mut by_region: BTreeMap<&str, BTreeMap<u8, Vec<u64>>> = BTreeMap::new();
    let mut last = BTreeMap::new();
    let known = links.iter().filter(|(node, ..)| view.node(NodeId(*node)).is_some());
    for (node, region, grade) in known {
        let before = last.insert((region, grade), node).unwrap_or(0);
        let steps = by_region.entry(region).or_default().entry(grade.number()).or_default();
        steps.push(node.saturating_sub(before));
    }
    put(view, LINKS, serde_json::json!(by_region))
}

fn put(view: &View, part: &str, value: Value) -> Command {
    let mut policy = policy(view);
    policy.insert(part.to_owned(), value);
    policy.remove(LEGACY_LINKS);
    Command::PutPolicy {
        glob: ALL.to_owned(),
        policy: Bytes::from(Value::Object(policy).to_string()),
        expects: Some(view.config().version),
    }
}

#[cfg(test)]
mod tests {
    use headwater_cluster::command::{Answer, NodeInfo, Refusal, Role};
    use headwater_cluster::id::{Incarnation, NodeName, Region};
    use headwater_cluster::state::{NODES_MAX, State as Directory};

    use super::*;

    #[test]
    fn a_policy_that_cannot_be_read_is_not_taken_for_none() {
        let mut state = Directory::default();
        assert!(!is_unreadable(&View::from(state.directory())));
        for (text, expected) in
            [("{}", false), ("[", true), (r#"{"tree": {"gateways": "all"}}"#, true)]
        {
            let put = Command::PutPolicy { glob: ALL.into(), policy: text.into(), expects: None };
            state.apply(1, &put);
            assert_eq!(is_unreadable(&View::from(state.directory())), expected, "{text}");
        }
    }

    fn relay(id: u64) -> Command {
        Command::PutNode(NodeInfo {
            id: NodeId(id),
            name: NodeName::parse(&format!("n{id}")).unwrap(),
            role: Role::Relay,
            region: Region::parse("us").unwrap(),
            address: String::new(),
            http: Vec::new(),
            capacity_mbps: 1,
            incarnation: Incarnation(1),
        })
    }

    #[test]
    fn a_proposal_from_a_stale_view_does_not_replace_the_options() {
        let mut directory = Directory::default();
        let before = View::from(directory.directory());
        assert_eq!(read(&before), None);
        let first = Options { gateways: 1, max_children: 8 };
        assert_eq!(directory.apply(1, &set_options(&before, first)), Answer::Done);
        // Another leader proposes from a stale view.
        let late = directory.apply(2, &set_options(&before, Options::default()));
        assert_eq!(late, Answer::Refused(Refusal::OtherVersion { current: 1 }));
        let view = View::from(directory.directory());
        assert_eq!(read(&view), Some(first));
        let next = Options { gateways: 3, ..first };
        assert_eq!(directory.apply(3, &set_options(&view, next)), Answer::Done);
        assert_eq!(read(&directory.directory().into()), Some(next));
    }

    #[test]
    fn setting_links_omits_unknown_nodes_and_keeps_the_options() {
        let mut directory = Directory::default();
        assert_eq!(directory.apply(1, &relay(1)), Answer::Done);
        let options = set_options(&directory.directory().into(), Options::default());
        assert_eq!(directory.apply(2, &options), Answer::Done);
        let view = View::from(directory.directory());
        assert_eq!(links(&view), Links::default());
        let mut reported = Links::default();
        reported.set(1, "eu", Grade::new(3));
        let mut with_unknown_node = reported.clone();
        with_unknown_node.set(9, "eu", Grade::WORST);
        assert_eq!(directory.apply(3, &set_links(&view, &with_unknown_node)), Answer::Done);
        let view = View::from(directory.directory());
        assert_eq!((links(&view), read(&view)), (reported, Some(Options::default())));
    }

    #[test]
    fn links_of_the_largest_cluster_fit_into_a_policy() {
        let (mut directory, mut reported) = (Directory::default(), Links::default());
        for id in 1..=u64::from(NODES_MAX) {
            assert_eq!(directory.apply(id, &relay(id)), Answer::Done);
            for region in ["eu-west", "ap-south", "sa-east", "us-west", "us-east", "af-south"] {
                reported.set(id, region, Grade::new((id % 5) as u8));
            }
        }
        let view = View::from(directory.directory());
        assert_eq!(directory.apply(5_000, &set_links(&view, &reported)), Answer::Done);
        assert_eq!(links(&directory.directory().into()), reported);
    }

    #[test]
    fn other_policy_keys_are_kept_and_an_unreadable_policy_is_replaced() {
        for (policy, kept) in [(r#"{"record":true}"#, Some(&Value::Bool(true))), ("garbage", None)]
        {
            let mut directory = Directory::default();
            let put = Command::PutPolicy {
                glob: ALL.to_owned(),
                policy: Bytes::from(policy),
                expects: None,
            };
            assert_eq!(directory.apply(1, &put), Answer::Done);
            let view = View::from(directory.directory());
            assert_eq!(read(&view), None);
            assert_eq!(directory.apply(2, &set_options(&view, Options::default())), Answer::Done);
            let view = View::from(directory.directory());
            assert_eq!(read(&view), Some(Options::default()));
            assert_eq!(super::policy(&view).get("record"), kept);
        }
    }

    #[test]
    fn only_overrides_that_differ_cause_a_warning() {
        let agreed = Options { gateways: 2, max_children: 32 };
        assert_eq!(TreeOverrides::default().conflict_warning(agreed), None);
        let same = TreeOverrides { gateways: Some(2), max_children: None };
        assert_eq!(same.conflict_warning(agreed), None);
        let other = TreeOverrides { gateways: Some(3), max_children: Some(32) };
        let warning = other.conflict_warning(agreed).unwrap();
        assert!(warning.contains("gateways = 3") && !warning.contains("max_children"), "{warning}");
        assert_eq!(other.over(agreed), Options { gateways: 3, max_children: 32 });
    }
}
