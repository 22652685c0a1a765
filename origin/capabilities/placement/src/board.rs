//! An origin's collection of all nodes' last reports.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use headwater_balancer::{Distances, reported_streams_max};
use headwater_cluster::id::NodeId;
use headwater_cluster::view::View;

use crate::reports::{Advert, Report, Usage};

/// Outlasts a relay's move to another origin, and the longest interval between reports.
pub(crate) const REPORT_LIFETIME: Duration = Duration::from_secs(10);
const VERSION_BYTES_MAX: usize = 64;

struct Entry {
    report: Report,
    received: Instant,
}

/// It has only nodes and regions that the cluster knows, which bounds it.
#[derive(Default)]
pub(crate) struct Board {
    entries: BTreeMap<u64, Entry>,
    /// Those that came from the nodes themselves, and that the other origins do not have yet.
    unshared: BTreeSet<u64>,
    /// Kept when a region is down, since its clients then need the nearest other.
    distances: Distances,
}

impl Board {
    /// Takes a report from the node itself. Returns whether it differs much from its last.
    pub(crate) fn take(&mut self, view: &View, node: u64, report: Report, now: Instant) -> bool {
        self.unshared.extend(view.node(NodeId(node)).map(|_| node));
        self.take_shared(view, node, report, now)
    }

    /// The same for a report that another origin passes on.
    pub(crate) fn take_shared(
        &mut self,
        view: &View,
        node: u64,
        mut report: Report,
        now: Instant,
    ) -> bool {
        let Some(record) = view.node(NodeId(node)) else { return false };
        let (_, node_count) = view.next_node_and_count();
        report.advert.streams.truncate(reported_streams_max(node_count));
        let version = &mut report.usage.version;
        version.truncate(version.floor_char_boundary(VERSION_BYTES_MAX));
        report.round_trips.retain(|region, _| has_region(view, region));
        for (region, round_trip_ms) in &report.round_trips {
            self.distances.set(record.info.region.as_str(), region, *round_trip_ms);
        }
        let vacancy = report.advert.vacancy;
        let last = self.entries.insert(node, Entry { report, received: now });
        last.is_none_or(|last| vacancy.differs_much_from(last.report.advert.vacancy))
    }

    /// Forgets old reports, and what has left the cluster.
    pub(crate) fn sweep(&mut self, view: &View, now: Instant) {
        self.entries.retain(|node, entry| {
            now < entry.received + REPORT_LIFETIME && view.node(NodeId(*node)).is_some()
        });
        let regions: BTreeSet<_> = view.nodes().map(|node| node.info.region.as_str()).collect();
        self.distances.retain(|region| regions.contains(region));
    }

    pub(crate) fn take_unshared(&mut self) -> Vec<(u64, Report)> {
        let with_report = |node| Some((node, self.entries.get(&node)?.report.clone()));
        std::mem::take(&mut self.unshared).into_iter().filter_map(with_report).collect()
    }

    pub(crate) fn adverts(&self) -> BTreeMap<u64, Advert> {
        self.entries.iter().map(|(node, entry)| (*node, entry.report.advert.clone())).collect()
    }

    pub(crate) fn usage(&self) -> BTreeMap<u64, Usage> {
        self.entries.iter().map(|(node, entry)| (*node, entry.report.usage.clone())).collect()
    }

    pub(crate) fn distances(&self) -> &Distances {
        &self.distances
    }
}

fn has_region(view: &View, region: &str) -> bool {
    view.nodes().any(|node| node.info.region.as_str() == region)
}
