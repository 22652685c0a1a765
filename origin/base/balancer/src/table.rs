//! All nodes' loads, as one node knows them, by region.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::vacancy::{StreamKey, Vacancy};

/// A node of the cluster.
#[derive(Clone, Debug)]
pub struct Member {
    pub id: u64,
    pub region: String,
    pub is_origin: bool,
    /// False while it is down or draining.
    pub is_up: bool,
    /// `None` without a recent report, as from an older release.
    pub vacancy: Option<Vacancy>,
    /// The most watched of the streams that it has.
    pub streams: Vec<StreamKey>,
}

impl Member {
    /// What it takes of clients that are sent to it.
    pub(crate) fn offer(&self) -> Vacancy {
        self.vacancy.filter(|_| self.is_up).unwrap_or_default()
    }
}

/// Round trips between regions, in milliseconds. A pair is stored under the name that sorts first.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Distances(BTreeMap<String, BTreeMap<String, u32>>);

impl Distances {
    pub fn set(&mut self, one: &str, other: &str, round_trip_ms: u32) {
        let (first, second) = (one.min(other), one.max(other));
        self.0.entry(first.to_owned()).or_default().insert(second.to_owned(), round_trip_ms);
    }

    pub fn get(&self, one: &str, other: &str) -> Option<u32> {
        self.0.get(one.min(other))?.get(one.max(other)).copied()
    }

    /// Forgets the regions that no longer exist.
    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.0.retain(|first, _| exists(first));
        self.0.values_mut().for_each(|others| others.retain(|second, _| exists(second)));
    }
}

/// The nodes of one region, as positions in [`LoadTable::members`].
#[derive(Debug)]
pub(crate) struct Region {
    name: String,
    pub(crate) relays: Range<usize>,
    pub(crate) origins: Range<usize>,
    /// All regions with their round trips: this one, the nearest, and last those not yet measured.
    pub(crate) by_distance: Vec<(u32, usize)>,
}

impl Region {
    pub(crate) fn nodes(&self) -> Range<usize> {
        self.relays.start..self.origins.end
    }
}

/// The cluster's nodes with their last reports.
#[derive(Debug, Default)]
pub struct LoadTable {
    pub(crate) members: Vec<Member>,
    pub(crate) regions: Vec<Region>,
    positions: HashMap<u64, usize>,
}

impl LoadTable {
    pub fn new(mut members: Vec<Member>, distances: &Distances) -> Self {
        members.sort_by(|a, b| (&a.region, a.is_origin, a.id).cmp(&(&b.region, b.is_origin, b.id)));
        let groups: Vec<_> = members.chunk_by(|a, b| a.region == b.region).collect();
        let names: Vec<&str> = groups.iter().map(|group| group[0].region.as_str()).collect();
        let mut regions = Vec::new();
        let mut start = 0;
        for (group, name) in groups.iter().zip(&names) {
            let first_origin = start + group.partition_point(|member| !member.is_origin);
            let end = start + group.len();
            regions.push(Region {
                name: (*name).to_owned(),
                relays: start..first_origin,
                origins: first_origin..end,
                by_distance: by_distance(name, &names, distances),
            });
            start = end;
        }
        let positions = members.iter().enumerate().map(|(at, member)| (member.id, at)).collect();
        Self { members, regions, positions }
    }

    pub(crate) fn has_relays(&self) -> bool {
        self.regions.iter().any(|region| !region.relays.is_empty())
    }

    pub(crate) fn position_of(&self, node: u64) -> Option<usize> {
        self.positions.get(&node).copied()
    }

    pub(crate) fn region_named(&self, name: &str) -> Option<usize> {
        self.regions.binary_search_by(|region| region.name.as_str().cmp(name)).ok()
    }

    pub(crate) fn region_of(&self, node: u64) -> Option<usize> {
        self.region_named(&self.members[self.position_of(node)?].region)
    }
}

fn by_distance(from: &str, names: &[&str], distances: &Distances) -> Vec<(u32, usize)> {
    let round_trip = |to: &str| match to == from {
        true => 0,
        false => distances.get(from, to).map_or(u32::MAX, |ms| ms.max(1)),
    };
    let mut regions: Vec<_> = names.iter().map(|to| round_trip(to)).zip(0..).collect();
    regions.sort_unstable();
    regions
}
