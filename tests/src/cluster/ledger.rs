//! Records everything that nodes serve of a stream and checks that it is consistent across nodes
//! and over time.
//!
//! One exception: an owner that dies or is paused just after ending a segment may have served a
//! last part that no other node received, so the others end the segment earlier. It must stop
//! serving that version once it is back: see [`Ledger::compare_now`].

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::{Duration, Instant};

use bytes::Bytes;

use crate::conformance::playlist::{Playlist, Segment};

/// A node's index.
pub type NodeIndex = usize;
/// Limit of recorded violations; one bug causes many.
const VIOLATIONS_MAX: usize = 40;

/// Everything observed of one stream.
#[derive(Debug, Default)]
pub struct Ledger {
    renditions: BTreeMap<String, Rendition>,
    violations: BTreeSet<String>,
    /// Segments, by rendition and number, that were longer on one node than on another. This is a
    /// violation unless the owner changed right after them.
    length_mismatches: BTreeSet<(String, u64, String)>,
    /// What nodes serve at present, by rendition and URI; set during [`Self::compare_now`].
    current: Option<HashMap<(String, String), (Bytes, NodeIndex)>>,
}

#[derive(Debug, Default)]
struct Rendition {
    /// By URI: the bytes, and the first node that served them.
    bytes: HashMap<String, (Bytes, NodeIndex)>,
    /// Complete segments by media sequence number.
    segments: BTreeMap<u64, SegmentInfo>,
    nodes: BTreeMap<NodeIndex, NodeState>,
}

/// The properties of a complete segment, which all playlists must agree on.
#[derive(Debug, PartialEq)]
struct SegmentInfo {
    served_by: NodeIndex,
    duration: Option<Duration>,
    date_time_micros: Option<i64>,
    discontinuity: u64,
    map: Option<String>,
    gap: bool,
}

#[derive(Debug, Default)]
struct NodeState {
    media_sequence: u64,
    discontinuity_sequence: u64,
    last: (u64, u64),
    /// The times at which a new part was listed.
    advances: Vec<Instant>,
    /// URIs fetched from this node.
    fetched: BTreeSet<String>,
    gaps: BTreeSet<u64>,
}

/// Summary counts for test output.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct Totals {
    /// Resources fetched: parts, segments and init sections.
    pub names: usize,
    /// Those fetched from at least two nodes.
    pub compared: usize,
    /// Complete segments.
    pub segments: usize,
    /// Segments that were a gap on some node.
    pub gaps: usize,
    /// Segments that were a gap on one node and had media on another.
    pub gaps_of_some: usize,
}

impl Ledger {
    /// Records a violation.
    pub fn add_violation(&mut self, what: String) {
        if self.violations.len() < VIOLATIONS_MAX {
            self.violations.insert(what);
        }
    }

    /// The violations so far.
    #[must_use]
    pub fn violations(&self) -> Vec<String> {
        self.violations.iter().cloned().collect()
    }

    /// Starts or ends a period in which nodes must serve identical bytes, without exception.
    pub fn compare_now(&mut self, enabled: bool) {
        self.current = enabled.then(HashMap::new);
    }

    /// Records a node's playlist. Returns its URIs that were not yet fetched from that node.
    pub fn playlist(
        &mut self,
        node: NodeIndex,
        rendition: &str,
        list: &Playlist,
        now: Instant,
    ) -> Vec<String> {
        let mut found = Vec::new();
        let state = self.renditions.entry(rendition.to_owned()).or_default();
        let seen = state.nodes.entry(node).or_default();
        seen.sequences(list, now, &mut found);
        for segment in list.complete() {
            let discontinuity = list.discontinuity_sequence_at(segment.msn);
            if segment.gap {
                seen.gaps.insert(segment.msn);
            }
            match compare_segment(&mut state.segments, node, segment, discontinuity) {
                Some((why, true)) => {
                    let why = format!("{rendition} {}: {why}", segment.msn);
                    self.length_mismatches.insert((rendition.to_owned(), segment.msn, why));
                }
                Some((why, false)) => found.push(why),
                None => {}
            }
        }
        let new = names(list).filter(|name| !seen.fetched.contains(name)).collect();
        for why in found {
            self.add_violation(format!("{rendition} on node {}: {why}", node + 1));
        }
        new
    }

    /// Notes that a node restarted: its live edge may start behind the previous process's. Other
    /// numbers and all bytes must still match.
    pub fn restarted(&mut self, node: NodeIndex) {
        for state in self.renditions.values_mut() {
            if let Some(seen) = state.nodes.get_mut(&node) {
                seen.last = (0, 0);
            }
        }
    }

    /// Records the bytes that a node served for a URI.
    pub fn bytes(&mut self, node: NodeIndex, rendition: &str, name: &str, bytes: &Bytes) {
        if let Some(current) = &mut self.current {
            let known = current.entry((rendition.to_owned(), name.to_owned()));
            let (first, served_by) = known.or_insert_with(|| (bytes.clone(), node));
            if first != bytes {
                let nodes = (*served_by + 1, node + 1);
                self.add_violation(format!(
                    "{rendition} {name}: two versions at one time, by {nodes:?}"
                ));
            }
        }
        let state = self.renditions.entry(rendition.to_owned()).or_default();
        state.nodes.entry(node).or_default().fetched.insert(name.to_owned());
        let known = state.bytes.entry(name.to_owned()).or_insert_with(|| (bytes.clone(), node));
        if known.0 != bytes {
            let (lengths, first) = ((known.0.len(), bytes.len()), known.1 + 1);
            let why = format!(
                "{rendition} {name}: node {} gave other bytes than node {first} ({lengths:?} bytes)",
                node + 1
            );
            let msn = name.strip_suffix(".m4s").and_then(|number| number.parse().ok());
            match msn.filter(|_| is_prefix_pair(&known.0, bytes)) {
                Some(msn) => _ = self.length_mismatches.insert((rendition.to_owned(), msn, why)),
                None => self.add_violation(why),
            }
        }
    }

    /// Checks that each segment starts with the concatenation of its fetched parts.
    fn check_parts(&self) -> Vec<String> {
        let mut found = Vec::new();
        for (rendition, state) in &self.renditions {
            for msn in state.segments.keys() {
                let Some((complete, _)) = state.bytes.get(&format!("{msn}.m4s")) else { continue };
                let parts = (0..).map_while(|part| state.bytes.get(&format!("{msn}.{part}.m4s")));
                let parts: Vec<&[u8]> = parts.map(|(bytes, _)| &bytes[..]).collect();
                let sum = parts.concat();
                let may_lack_some = state.precedes_owner_change(*msn) && sum.starts_with(complete);
                if !complete.starts_with(&sum) && !may_lack_some {
                    found.push(format!(
                        "{rendition} {msn}: it begins with something other than its parts"
                    ));
                }
            }
        }
        found
    }

    /// The longest interval without a new part on a node, including those that span `from` or end
    /// at `to`.
    #[must_use]
    pub fn stall(&self, node: NodeIndex, rendition: &str, from: Instant, to: Instant) -> Duration {
        let seen = self.renditions.get(rendition).and_then(|state| state.nodes.get(&node));
        let advances = seen.map_or(&[][..], |seen| &seen.advances);
        let before = advances.iter().rev().find(|at| **at <= from).copied().unwrap_or(from);
        let within = advances.iter().filter(|at| **at > from && **at < to).copied();
        let mut times = vec![before];
        times.extend(within);
        times.push(to);
        times.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// How often a node listed a new part after `from`.
    #[must_use]
    pub fn advanced_since(&self, node: NodeIndex, rendition: &str, from: Instant) -> usize {
        let seen = self.renditions.get(rendition).and_then(|state| state.nodes.get(&node));
        seen.map_or(0, |seen| seen.advances.iter().filter(|at| **at > from).count())
    }

    /// The newest part of a rendition that a node has listed.
    #[must_use]
    pub fn newest(&self, node: NodeIndex, rendition: &str) -> (u64, u64) {
        let seen = self.renditions.get(rendition).and_then(|state| state.nodes.get(&node));
        seen.map_or((0, 0), |seen| seen.last)
    }

    /// Counts of what was compared.
    #[must_use]
    pub fn totals(&self) -> Totals {
        let mut totals = Totals::default();
        for state in self.renditions.values() {
            totals.names += state.bytes.len();
            let served_by = |name: &&String| {
                state.nodes.values().filter(|seen| seen.fetched.contains(*name)).count()
            };
            totals.compared += state.bytes.keys().filter(|name| served_by(name) > 1).count();
            totals.segments += state.segments.len();
            let gaps: BTreeSet<u64> =
                state.nodes.values().flat_map(|seen| seen.gaps.iter().copied()).collect();
            totals.gaps += gaps.len();
            let here = |msn: &&u64| state.bytes.contains_key(&format!("{msn}.m4s"));
            totals.gaps_of_some += gaps.iter().filter(here).count();
        }
        totals
    }

    /// The number of a rendition's parts and segments served by at least two of the first `nodes`
    /// nodes (or by one, if `nodes` is 1).
    #[must_use]
    pub fn compared(&self, rendition: &str, nodes: usize) -> usize {
        let Some(state) = self.renditions.get(rendition) else { return 0 };
        let seen: Vec<&NodeState> = state.nodes.range(..nodes).map(|(_, seen)| seen).collect();
        let served_by = |name: &str| seen.iter().filter(|seen| seen.fetched.contains(name)).count();
        let media = state.bytes.keys().filter(|name| name.ends_with(".m4s"));
        media.filter(|name| served_by(name) >= nodes.min(2)).count()
    }

    /// Runs the final checks and returns all violations.
    #[must_use]
    pub fn check(&mut self) -> Vec<String> {
        for found in self.check_parts() {
            self.add_violation(found);
        }
        for (rendition, msn, found) in std::mem::take(&mut self.length_mismatches) {
            let state = self.renditions.get(&rendition);
            if !state.is_some_and(|state| state.precedes_owner_change(msn)) {
                self.add_violation(found);
            }
        }
        self.violations()
    }
}

impl Rendition {
    /// Whether a segment is the last one before a change of publisher.
    fn precedes_owner_change(&self, msn: u64) -> bool {
        let Some(this) = self.segments.get(&msn) else { return false };
        let next = self.segments.range(msn + 1..).map(|(_, next)| next).find(|next| !next.gap);
        next.is_some_and(|next| next.discontinuity > this.discontinuity)
    }
}

/// Whether one is a prefix of the other.
fn is_prefix_pair(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

impl NodeState {
    fn sequences(&mut self, list: &Playlist, now: Instant, found: &mut Vec<String>) {
        for (what, before, after) in [
            ("MEDIA-SEQUENCE", &mut self.media_sequence, list.media_sequence),
            (
                "DISCONTINUITY-SEQUENCE",
                &mut self.discontinuity_sequence,
                list.details.discontinuity_sequence,
            ),
        ] {
            if after < *before {
                found.push(format!("{what} goes back from {before} to {after}"));
            }
            *before = after.max(*before);
        }
        let next = list.next_part();
        if next < self.last {
            found.push(format!("the newest part goes back from {:?} to {next:?}", self.last));
        }
        if next > self.last {
            self.last = next;
            self.advances.push(now);
        }
    }
}

/// Compares a complete segment with its earlier listings. Returns the mismatch, if any, and whether
/// only the duration differs.
fn compare_segment(
    known: &mut BTreeMap<u64, SegmentInfo>,
    node: NodeIndex,
    segment: &Segment,
    discontinuity: u64,
) -> Option<(String, bool)> {
    let this = SegmentInfo {
        served_by: node,
        duration: segment.duration,
        date_time_micros: segment.date_time_micros,
        discontinuity,
        map: segment.map.clone(),
        gap: segment.gap,
    };
    let Some(earlier) = known.get_mut(&segment.msn) else {
        known.insert(segment.msn, this);
        return None;
    };
    if earlier.gap || this.gap {
        // A node may never receive what another has, and a gap's duration is specific to that node.
        if earlier.gap {
            *earlier = this;
        }
        return None;
    }
    let same = SegmentInfo { served_by: earlier.served_by, ..this };
    (same != *earlier).then(|| {
        let why = format!("segment {} was {earlier:?}, is {same:?}", segment.msn);
        (why, SegmentInfo { duration: earlier.duration, ..same } == *earlier)
    })
}

/// The URIs of all resources that a playlist lists as available.
pub fn names(list: &Playlist) -> impl Iterator<Item = String> {
    let maps: BTreeSet<String> =
        list.segments.iter().filter_map(|segment| segment.map.clone()).collect();
    let parts = list.parts().map(|part| part.uri.clone());
    let complete = list.segments.iter().filter(|segment| !segment.gap);
    maps.into_iter().chain(parts).chain(complete.filter_map(|segment| segment.uri.clone()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(first: u64, count: u64) -> Playlist {
        let mut text = format!("#EXTM3U\n#EXT-X-MEDIA-SEQUENCE:{first}\n");
        text.extend((first..first + count).map(|msn| format!("#EXTINF:1,\n{msn}.m4s\n")));
        Playlist::parse(&text).unwrap()
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "any time will do")]
    fn decreasing_numbers_and_uris_with_two_versions_are_violations() {
        let (mut ledger, now) = (Ledger::default(), Instant::now());
        assert_eq!(ledger.playlist(0, "video", &list(3, 2), now), ["3.m4s", "4.m4s"]);
        ledger.bytes(0, "video", "3.m4s", &Bytes::from_static(b"one"));
        assert_eq!(ledger.playlist(0, "video", &list(3, 2), now), ["4.m4s"]);
        ledger.bytes(1, "video", "3.m4s", &Bytes::from_static(b"one"));
        assert_eq!(ledger.check(), Vec::<String>::new());
        assert_eq!(ledger.totals().compared, 1);
        assert_eq!([1, 2, 3].map(|nodes| ledger.compared("video", nodes)), [1, 1, 1]);
        assert_eq!(ledger.compared("audio", 2), 0);

        ledger.bytes(2, "video", "3.m4s", &Bytes::from_static(b"two"));
        ledger.playlist(0, "video", &list(2, 2), now);
        ledger.bytes(0, "video", "4.0.m4s", &Bytes::from_static(b"p"));
        ledger.bytes(0, "video", "4.m4s", &Bytes::from_static(b"quite another"));
        let violations = ledger.check().join("\n");
        for part in ["other bytes", "MEDIA-SEQUENCE goes back", "newest part goes back", "begins"] {
            assert!(violations.contains(part), "{part}: {violations}");
        }
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "any time will do")]
    fn only_the_last_segment_of_an_owner_may_lack_its_last_part_elsewhere() {
        let (mut ledger, now) = (Ledger::default(), Instant::now());
        let mut longer = list(3, 2);
        for segment in &mut longer.media.segments {
            segment.duration = Some(Duration::from_millis(1_100));
        }
        ledger.playlist(0, "video", &longer, now);
        let mut next = list(3, 3);
        next.details.discontinuities.push(5);
        ledger.playlist(1, "video", &next, now);
        for (node, bytes) in [&b"a part and one more"[..], b"a part"].into_iter().enumerate() {
            ledger.bytes(node, "video", "3.m4s", &Bytes::from_static(bytes));
            ledger.bytes(node, "video", "4.m4s", &Bytes::from_static(bytes));
        }
        ledger.bytes(0, "video", "4.0.m4s", &Bytes::from_static(b"a part and one more"));
        let violations = ledger.check();
        assert_eq!(violations.len(), 2, "{violations:?}");
        assert!(violations.iter().all(|why| why.contains('3') && !why.contains("4.m4s")));
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "any time will do")]
    fn a_stall_is_the_longest_time_between_two_new_parts() {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        for (n, ms) in [0, 200, 900, 1_100].into_iter().enumerate() {
            ledger.playlist(0, "video", &list(0, 1 + n as u64), at(ms));
        }
        let stall = |from, to| ledger.stall(0, "video", at(from), at(to)).as_millis();
        assert_eq!(stall(100, 1_150), 700);
        assert_eq!(stall(950, 1_150), 200, "the one before counts from its own time");
        assert_eq!(stall(1_150, 2_150), 1_050, "up to the end");
    }
}
