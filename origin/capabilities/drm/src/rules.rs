//! What the `[[drm]]` of all origins say of a stream, so that no node serves it in the clear for want
//! of a configuration.

use std::time::Duration;

use headwater_access::StreamGlob;
use headwater_cluster::id::NodeId;
use headwater_config::Tree;
use headwater_context::shared_map::Unreadable;
use headwater_context::stream_rules::{Entries, Rule, Rules};
use headwater_media::fmp4::cenc::Scheme;
use headwater_media::{StreamName, WallTime};
use serde::{Deserialize, Serialize};

use crate::config::{Drm, KeySupply, KeySystem};

/// What every node must know of a `[[drm]]`.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub struct Terms {
    pub(crate) scheme: Scheme,
    pub(crate) systems: Vec<KeySystem>,
    pub(crate) rotate: Duration,
    /// The id of a static key.
    pub(crate) key_id: Option<[u8; 16]>,
    pub(crate) clear_webrtc: bool,
}

impl Terms {
    pub(crate) fn of(rule: &Drm) -> Self {
        let vendors = [KeySystem::Widevine, KeySystem::PlayReady, KeySystem::FairPlay];
        let systems = match (&rule.keys, rule.scheme) {
            _ if !rule.systems.is_empty() => &rule.systems[..],
            (KeySupply::Cpix(_), Scheme::Cbcs) => &vendors,
            (KeySupply::Cpix(_), Scheme::Cenc) => &vendors[..2],
            _ => &[KeySystem::ClearKey],
        };
        let key_id = if let KeySupply::Static { id, .. } = rule.keys { Some(id) } else { None };
        Self {
            scheme: rule.scheme,
            systems: systems.to_vec(),
            rotate: rule.rotate,
            key_id,
            clear_webrtc: rule.clear_webrtc,
        }
    }

    /// Terms under which no viewer gets anything.
    pub(crate) fn closed() -> Self {
        let (scheme, rotate) = (Scheme::Cbcs, Duration::ZERO);
        Self { scheme, systems: Vec::new(), rotate, key_id: None, clear_webrtc: false }
    }

    pub(crate) fn period(&self, date: WallTime) -> u64 {
        (date.micros().max(0) as u128).checked_div(self.rotate.as_micros()).unwrap_or(0) as u64
    }
}

impl Rule for Terms {
    type Section = Drm;
    type Streams = Vec<StreamGlob>;
    const MEMBER: &'static str = "drm";
    const SECTION: &'static str = "a [[drm]]";
    const PROTECTS: bool = true;

    fn all_of(config: &Tree) -> Vec<(Self::Streams, Self)> {
        config.list::<Drm>().iter().map(|drm| (drm.streams.clone(), Self::of(drm))).collect()
    }
}

/// What the rules say of a stream's encryption.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Protection {
    Clear,
    Encrypted(Terms),
    /// The only rules that may protect it cannot be read.
    Unknown(Unreadable),
}

/// The first of a node's own `[[drm]]` that matches.
pub(crate) fn section_for<'a>(config: &'a Tree, stream: &StreamName) -> Option<&'a Drm> {
    config.first_for(stream)
}

pub(crate) struct DrmRules(pub(crate) Rules<Terms>);

impl DrmRules {
    pub(crate) fn protection_of(&self, stream: &StreamName) -> Protection {
        protection(&self.0.entries(), stream)
    }

    /// How a stream is protected, and the nodes that can get its keys. If that is unknown, the terms
    /// allow nothing.
    pub(crate) fn protection(&self, stream: &StreamName) -> Option<(Terms, Vec<NodeId>)> {
        let entries = self.0.entries();
        let terms = match protection(&entries, stream) {
            Protection::Clear => return None,
            Protection::Encrypted(terms) => terms,
            Protection::Unknown(_) => Terms::closed(),
        };
        Some((terms, entries.of(stream).map(|(node, _)| node).collect()))
    }

    /// The stream's rules that cannot be read, or are not in force.
    pub(crate) fn warnings(&self, stream: &StreamName) -> Vec<String> {
        warnings(&self.0.entries(), stream)
    }

    /// This node's own `[[drm]]` for a stream.
    pub(crate) fn own_drm(&self, stream: &StreamName) -> Option<Drm> {
        // A stored one yields to another origin's file, and has no keys on a relay.
        let entries = self.0.entries();
        entries.of(stream).find(|(node, _)| *node == entries.this)?;
        section_for(&self.0.config(), stream).cloned()
    }
}

fn protection(entries: &Entries<Terms>, stream: &StreamName) -> Protection {
    let mut unreadable = None;
    for (_, rule) in entries.of(stream) {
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

fn warnings(entries: &Entries<Terms>, stream: &StreamName) -> Vec<String> {
    entries
        .warnings(stream)
        .into_iter()
        .chain(why_own_drm_is_not_in_force(entries, stream))
        .collect()
}

fn why_own_drm_is_not_in_force(entries: &Entries<Terms>, stream: &StreamName) -> Option<String> {
    let (_, own) = entries.of(stream).find(|(node, _)| *node == entries.this)?;
    let (first, terms) = entries.of(stream).find(|(_, rule)| rule.is_ok())?;
    let is_stored = entries.is_own_stored(stream);
    if terms != own {
        return Some(format!(
            "this node's [[drm]] is not in force, since node {first} has another: set it alike on all origins"
        ));
    }
    (!is_stored && entries.of(stream).all(|(node, _)| node == entries.this)).then(|| {
        "the cluster does not have this node's [[drm]], so other nodes serve the stream in the \
             clear: set it on the origins, and look for errors in their logs"
            .to_owned()
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use headwater_cluster::command::Role;
    use headwater_context::stream_rules::gives_way;

    use super::*;

    const TERMS: &str = r#"{"scheme":"cbcs","systems":["ClearKey"],"rotate":{"secs":0,"nanos":0},"key_id":null,"clear_webrtc":true}"#;
    const THIS: NodeId = NodeId(5);

    fn name(stream: &str) -> StreamName {
        StreamName::parse(stream).unwrap()
    }

    fn own(toml: &str) -> Tree {
        Tree::parse(&[crate::SCHEMA], toml).unwrap()
    }

    fn drm(rules: &str) -> String {
        format!(r#"{{"drm":[{}],"ads":[]}}"#, rules.replace("TERMS", TERMS))
    }

    /// The stored entries are those of the nodes from 1 on.
    fn entries(role: Role, toml: &str, stored: &[&str]) -> Entries<Terms> {
        let stored: Vec<_> = stored.iter().map(|json| Bytes::from(json.to_string())).collect();
        Entries::new((THIS, role), &own(toml), (1..).map(NodeId).zip(&stored))
    }

    fn is_unknown(entries: &Entries<Terms>, stream: &str) -> bool {
        matches!(protection(entries, &name(stream)), Protection::Unknown(_))
    }

    #[test]
    fn rules_are_stored_as_released_nodes_read_them() {
        let rules = Terms::all_of(&own("[[drm]]\nstreams = \"paid\"\nclear_webrtc = true"));
        assert_eq!(serde_json::to_string(&rules).unwrap(), format!(r#"[[["paid"],{TERMS}]]"#));
    }

    #[test]
    fn an_unreadable_rule_refuses_its_streams_and_no_others() {
        let stored = drm(r#"[["new/*"],{"scheme":"Future"}],[["paid"],TERMS]"#);
        let entries = entries(Role::Relay, "", &[&stored]);
        assert!(is_unknown(&entries, "new/film"));
        assert!(warnings(&entries, &name("new/film"))[0].contains("a [[drm]] of node 1"));
        assert!(matches!(protection(&entries, &name("paid")), Protection::Encrypted(_)));
        assert_eq!(protection(&entries, &name("free")), Protection::Clear);
        assert_eq!(warnings(&entries, &name("free")), [""; 0]);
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
        let Protection::Encrypted(terms) = protection(&entries, &name("paid")) else { panic!() };
        assert!(!terms.clear_webrtc);
    }

    #[test]
    fn unreadable_ads_and_sources_leave_protection_alone() {
        let stored = format!(r#"{{"drm":[[["paid"],{TERMS}]],"ads":7,"pulls":[["cam","new"]]}}"#);
        let entries = entries(Role::Relay, "", &[&stored]);
        assert!(matches!(protection(&entries, &name("paid")), Protection::Encrypted(_)));
        assert_eq!(protection(&entries, &name("cam")), Protection::Clear);
    }

    #[test]
    fn a_section_that_is_not_in_force_is_told() {
        let (toml, paid) = ("[[drm]]\nstreams = \"paid\"\nclear_webrtc = true", name("paid"));
        let (same, empty) = (drm(r#"[["paid"],TERMS]"#), drm(""));
        let other = same.replace("cbcs", "cenc");
        assert!(warnings(&entries(Role::Origin, toml, &[&other]), &paid)[0].contains("node 1"));
        for role in [Role::Origin, Role::Relay] {
            assert!(warnings(&entries(role, toml, &[]), &paid)[0].contains("in the clear"));
            assert_eq!(warnings(&entries(role, toml, &[&same]), &paid), [""; 0]);
        }
        let own_is_stored = entries(Role::Origin, toml, &[&empty, &empty, &empty, &empty, &same]);
        assert_eq!(warnings(&own_is_stored, &paid), [""; 0]);
    }

    #[test]
    fn a_removed_origins_protection_gives_way_only_to_other_protection() {
        let gives_way = |json: &str, own| gives_way::<Terms>(NodeId(1), json.as_bytes(), own);
        let (clear, protects) = (own(""), own("[[drm]]\nstreams = \"a\""));
        let removed = drm(r#"[["paid"],TERMS]"#);
        assert!(!gives_way(&removed, &clear) && gives_way(&removed, &protects));
        assert!(gives_way(&drm(""), &clear));
        assert!(!gives_way("{", &protects));
    }
}
