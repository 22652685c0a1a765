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
pub type Place = usize;
/// Limit of recorded violations; one bug causes many.
const COMPLAINTS_MAX: usize = 40;

/// Everything observed of one stream.
#[derive(Debug, Default)]
pub struct Ledger {
    renditions: BTreeMap<String, Rendition>,
    complaints: BTreeSet<String>,
    /// Segments, by rendition and number, that were longer on one node than on another. This is a
    /// violation unless the owner changed right after them.
    longer: BTreeSet<(String, u64, String)>,
    /// What nodes serve at present, by rendition and URI; set during [`Self::compare_now`].
    standing: Option<HashMap<(String, String), (Bytes, Place)>>,
}

#[derive(Debug, Default)]
struct Rendition {
    /// By URI: the bytes, and the first node that served them.
    bytes: HashMap<String, (Bytes, Place)>,
    /// Complete segments by media sequence number.
    segments: BTreeMap<u64, Whole>,
    nodes: BTreeMap<Place, Seen>,
}

/// The properties of a complete segment, which all playlists must agree on.
#[derive(Debug, PartialEq)]
struct Whole {
    by: Place,
    duration: Option<Duration>,
    date_time_micros: Option<i64>,
    discontinuity: u64,
    map: Option<String>,
    gap: bool,
}

#[derive(Debug, Default)]
struct Seen {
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
pub struct Sums {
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
    pub fn complain(&mut self, what: String) {
        if self.complaints.len() < COMPLAINTS_MAX {
            self.complaints.insert(what);
        }
    }

    /// The violations so far.
    #[must_use]
    pub fn complaints(&self) -> Vec<String> {
        self.complaints.iter().cloned().collect()
    }

    /// Starts or ends a period in which nodes must serve identical bytes, without exception.
    pub fn compare_now(&mut self, begins: bool) {
        self.standing = begins.then(HashMap::new);
    }

    /// Records a node's playlist. Returns its URIs that were not yet fetched from that node.
    pub fn playlist(
        &mut self,
        node: Place,
        rendition: &str,
        list: &Playlist,
        now: Instant,
    ) -> Vec<String> {
        let mut wrong = Vec::new();
        let kept = self.renditions.entry(rendition.to_owned()).or_default();
        let seen = kept.nodes.entry(node).or_default();
        seen.sequences(list, now, &mut wrong);
        for segment in list.complete() {
            let discontinuity = list.discontinuity_sequence_at(segment.msn);
            if segment.gap {
                seen.gaps.insert(segment.msn);
            }
            match whole(&mut kept.segments, node, segment, discontinuity) {
                Some((why, true)) => {
                    self.longer.insert((rendition.to_owned(), segment.msn, why));
                }
                Some((why, false)) => wrong.push(why),
                None => {}
            }
        }
        let new = names(list).filter(|name| !seen.fetched.contains(name)).collect();
        for why in wrong {
            self.complain(format!("{rendition} on node {}: {why}", node + 1));
        }
        new
    }

    /// Notes that a node restarted: its live edge may start behind the previous process's. Other
    /// numbers and all bytes must still match.
    pub fn begins_anew(&mut self, node: Place) {
        for kept in self.renditions.values_mut() {
            if let Some(seen) = kept.nodes.get_mut(&node) {
                seen.last = (0, 0);
            }
        }
    }

    /// Records the bytes that a node served for a URI.
    pub fn bytes(&mut self, node: Place, rendition: &str, name: &str, bytes: &Bytes) {
        if let Some(standing) = &mut self.standing {
            let known = standing.entry((rendition.to_owned(), name.to_owned()));
            let (first, by) = known.or_insert_with(|| (bytes.clone(), node));
            if first != bytes {
                let nodes = (*by + 1, node + 1);
                self.complain(format!(
                    "{rendition} {name}: two versions at one time, by {nodes:?}"
                ));
            }
        }
        let kept = self.renditions.entry(rendition.to_owned()).or_default();
        kept.nodes.entry(node).or_default().fetched.insert(name.to_owned());
        let known = kept.bytes.entry(name.to_owned()).or_insert_with(|| (bytes.clone(), node));
        if known.0 != bytes {
            let (lengths, first) = ((known.0.len(), bytes.len()), known.1 + 1);
            let why = format!(
                "{rendition} {name}: node {} gave other bytes than node {first} ({lengths:?} bytes)",
                node + 1
            );
            let msn = name.strip_suffix(".m4s").and_then(|number| number.parse().ok());
            match msn.filter(|_| is_longer(&known.0, bytes)) {
                Some(msn) => _ = self.longer.insert((rendition.to_owned(), msn, why)),
                None => self.complain(why),
            }
        }
    }

    /// Checks that each segment starts with the concatenation of its fetched parts.
    fn sums(&self) -> Vec<String> {
        let mut wrong = Vec::new();
        for (rendition, kept) in &self.renditions {
            for msn in kept.segments.keys() {
                let Some((whole, _)) = kept.bytes.get(&format!("{msn}.m4s")) else { continue };
                let parts = (0..).map_while(|part| kept.bytes.get(&format!("{msn}.{part}.m4s")));
                let parts: Vec<&[u8]> = parts.map(|(bytes, _)| &bytes[..]).collect();
                let sum = parts.concat();
                let may_lack_some = kept.went_with_its_owner(*msn) && sum.starts_with(whole);
                if !whole.starts_with(&sum) && !may_lack_some {
                    wrong.push(format!("{rendition} {msn}: its parts are not what it begins with"));
                }
            }
        }
        wrong
    }

    /// The longest interval without a new part on a node, including those that span `from` or end
    /// at `to`.
    #[must_use]
    pub fn silence(&self, node: Place, rendition: &str, from: Instant, to: Instant) -> Duration {
        let seen = self.renditions.get(rendition).and_then(|kept| kept.nodes.get(&node));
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
    pub fn advanced_since(&self, node: Place, rendition: &str, from: Instant) -> usize {
        let seen = self.renditions.get(rendition).and_then(|kept| kept.nodes.get(&node));
        seen.map_or(0, |seen| seen.advances.iter().filter(|at| **at > from).count())
    }

    /// The newest part of a rendition that a node has listed.
    #[must_use]
    pub fn newest(&self, node: Place, rendition: &str) -> (u64, u64) {
        let seen = self.renditions.get(rendition).and_then(|kept| kept.nodes.get(&node));
        seen.map_or((0, 0), |seen| seen.last)
    }

    /// Counts of what was compared.
    #[must_use]
    pub fn totals(&self) -> Sums {
        let mut sums = Sums::default();
        for kept in self.renditions.values() {
            sums.names += kept.bytes.len();
            let by = |name: &&String| {
                kept.nodes.values().filter(|seen| seen.fetched.contains(*name)).count()
            };
            sums.compared += kept.bytes.keys().filter(|name| by(name) > 1).count();
            sums.segments += kept.segments.len();
            let gaps: BTreeSet<u64> =
                kept.nodes.values().flat_map(|seen| seen.gaps.iter().copied()).collect();
            sums.gaps += gaps.len();
            let here = |msn: &&u64| kept.bytes.contains_key(&format!("{msn}.m4s"));
            sums.gaps_of_some += gaps.iter().filter(here).count();
        }
        sums
    }

    /// The number of a rendition's parts and segments served by at least two of the first `nodes`
    /// nodes (or by one, if `nodes` is 1).
    #[must_use]
    pub fn compared(&self, rendition: &str, nodes: usize) -> usize {
        let Some(kept) = self.renditions.get(rendition) else { return 0 };
        let seen: Vec<&Seen> = kept.nodes.range(..nodes).map(|(_, seen)| seen).collect();
        let by = |name: &str| seen.iter().filter(|seen| seen.fetched.contains(name)).count();
        let media = kept.bytes.keys().filter(|name| name.ends_with(".m4s"));
        media.filter(|name| by(name) >= nodes.min(2)).count()
    }

    /// Runs the final checks and returns all violations.
    #[must_use]
    pub fn judge(&mut self) -> Vec<String> {
        for wrong in self.sums() {
            self.complain(wrong);
        }
        for (rendition, msn, wrong) in std::mem::take(&mut self.longer) {
            let kept = self.renditions.get(&rendition);
            if !kept.is_some_and(|kept| kept.went_with_its_owner(msn)) {
                self.complain(wrong);
            }
        }
        self.complaints()
    }
}

impl Rendition {
    /// Whether a segment is the last one before a change of publisher.
    fn went_with_its_owner(&self, msn: u64) -> bool {
        let Some(is) = self.segments.get(&msn) else { return false };
        let next = self.segments.range(msn + 1..).map(|(_, next)| next).find(|next| !next.gap);
        next.is_some_and(|next| next.discontinuity > is.discontinuity)
    }
}

/// Whether one is a prefix of the other.
fn is_longer(one: &[u8], other: &[u8]) -> bool {
    one.starts_with(other) || other.starts_with(one)
}

impl Seen {
    fn sequences(&mut self, list: &Playlist, now: Instant, wrong: &mut Vec<String>) {
        for (what, before, after) in [
            ("MEDIA-SEQUENCE", &mut self.media_sequence, list.media_sequence),
            (
                "DISCONTINUITY-SEQUENCE",
                &mut self.discontinuity_sequence,
                list.details.discontinuity_sequence,
            ),
        ] {
            if after < *before {
                wrong.push(format!("{what} goes back from {before} to {after}"));
            }
            *before = after.max(*before);
        }
        let next = list.next_part();
        if next < self.last {
            wrong.push(format!("the newest part goes back from {:?} to {next:?}", self.last));
        }
        if next > self.last {
            self.last = next;
            self.advances.push(now);
        }
    }
}

/// Compares a complete segment with its earlier listings. Returns the mismatch, if any, and whether
/// only the duration differs.
fn whole(
    known: &mut BTreeMap<u64, Whole>,
    node: Place,
    segment: &Segment,
    discontinuity: u64,
) -> Option<(String, bool)> {
    let is = Whole {
        by: node,
        duration: segment.duration,
        date_time_micros: segment.date_time_micros,
        discontinuity,
        map: segment.map.clone(),
        gap: segment.gap,
    };
    let Some(was) = known.get_mut(&segment.msn) else {
        known.insert(segment.msn, is);
        return None;
    };
    if was.gap || is.gap {
        // A node may never receive what another has, and a gap's duration is specific to that node.
        if was.gap {
            *was = is;
        }
        return None;
    }
    let same = Whole { by: was.by, ..is };
    (same != *was).then(|| {
        let why = format!("segment {} was {was:?}, is {same:?}", segment.msn);
        (why, Whole { duration: was.duration, ..same } == *was)
    })
}

/// The URIs of all resources that a playlist lists as available.
pub fn names(list: &Playlist) -> impl Iterator<Item = String> {
    let maps: BTreeSet<String> =
        list.segments.iter().filter_map(|segment| segment.map.clone()).collect();
    let parts = list.parts().map(|part| part.uri.clone());
    let whole = list.segments.iter().filter(|segment| !segment.gap);
    maps.into_iter().chain(parts).chain(whole.filter_map(|segment| segment.uri.clone()))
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
    fn numbers_that_go_back_and_names_with_two_versions_are_complained_about() {
        let (mut ledger, now) = (Ledger::default(), Instant::now());
        assert_eq!(ledger.playlist(0, "video", &list(3, 2), now), ["3.m4s", "4.m4s"]);
        ledger.bytes(0, "video", "3.m4s", &Bytes::from_static(b"one"));
        assert_eq!(ledger.playlist(0, "video", &list(3, 2), now), ["4.m4s"]);
        ledger.bytes(1, "video", "3.m4s", &Bytes::from_static(b"one"));
        assert_eq!(ledger.judge(), Vec::<String>::new());
        assert_eq!(ledger.totals().compared, 1);
        assert_eq!([1, 2, 3].map(|nodes| ledger.compared("video", nodes)), [1, 1, 1]);
        assert_eq!(ledger.compared("audio", 2), 0);

        ledger.bytes(2, "video", "3.m4s", &Bytes::from_static(b"two"));
        ledger.playlist(0, "video", &list(2, 2), now);
        ledger.bytes(0, "video", "4.0.m4s", &Bytes::from_static(b"p"));
        ledger.bytes(0, "video", "4.m4s", &Bytes::from_static(b"quite another"));
        let complaints = ledger.judge().join("\n");
        for part in ["other bytes", "MEDIA-SEQUENCE goes back", "newest part goes back", "begins"] {
            assert!(complaints.contains(part), "{part}: {complaints}");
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
        let complaints = ledger.judge();
        assert_eq!(complaints.len(), 2, "{complaints:?}");
        assert!(complaints.iter().all(|why| why.contains('3') && !why.contains("4.m4s")));
    }

    #[test]
    #[allow(clippy::disallowed_methods, reason = "any time will do")]
    fn silence_is_the_longest_time_between_two_new_parts() {
        let (mut ledger, start) = (Ledger::default(), Instant::now());
        let at = |ms| start + Duration::from_millis(ms);
        for (n, ms) in [0, 200, 900, 1_100].into_iter().enumerate() {
            ledger.playlist(0, "video", &list(0, 1 + n as u64), at(ms));
        }
        let silence = |from, to| ledger.silence(0, "video", at(from), at(to)).as_millis();
        assert_eq!(silence(100, 1_150), 700);
        assert_eq!(silence(950, 1_150), 200, "the one before counts from its own time");
        assert_eq!(silence(1_150, 2_150), 1_050, "up to the end");
    }
}
