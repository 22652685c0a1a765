//! One node's choice of a better node for a new client.
//!
//! All nodes choose at once, by figures that are a second old. So each chooses at random, in proportion
//! to the room that is left, and prefers a node only up to its own share of that room.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use crate::random::Random;
use crate::table::LoadTable;
use crate::vacancy::{ClientKind, StreamKey};

/// How often a request is sent on at most.
pub const REDIRECTS_MAX: u8 = 2;

/// A client that has come to this node.
#[derive(Clone, Copy, Debug)]
pub struct Client<'a> {
    pub kind: ClientKind,
    pub stream: StreamKey,
    /// What it will be sent, in bits per second.
    pub bitrate: u64,
    /// The region in which it is, if that is known.
    pub region: Option<&'a str>,
    /// How often its request has been sent on.
    pub redirects: u8,
}

/// Whether this node should take a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Condition {
    HasRoom,
    /// It has room, but a node that is nearer to the client should take it.
    PrefersNearer,
    /// It serves the client only if no node has room.
    Full,
    /// It cannot serve the client, so even a full node is better.
    Refusing,
    Draining,
}

/// Why a client is sent on.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reason {
    Far,
    Draining,
    Full,
    /// No node in the client's region has room.
    RegionFull,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Decision {
    /// No node is better, or the client may not be sent on again.
    Stay,
    SendOn {
        node: u64,
        reason: Reason,
    },
}

/// A position in the table, and the clients that the node there has room for.
type Room = (usize, u64);

pub struct Balancer {
    pub(crate) this: u64,
    pub(crate) table: Arc<LoadTable>,
    pub(crate) random: Random,
    /// Clients that this node has sent on and that the table may not show yet, by position.
    sent: Vec<u32>,
    /// The same by node: those since the newest reports came, and those since the ones before.
    recently_sent: HashMap<u64, u32>,
    earlier_sent: HashMap<u64, u32>,
}

impl Balancer {
    /// For the node `this`, which knows no other yet.
    pub fn new(this: u64, seed: u64) -> Self {
        Self {
            this,
            table: Arc::default(),
            random: Random::new(seed),
            sent: Vec::new(),
            recently_sent: HashMap::new(),
            earlier_sent: HashMap::new(),
        }
    }

    /// Notes that newer reports have come. They show the clients that were sent before the last ones.
    pub fn note_new_reports(&mut self) {
        self.earlier_sent = std::mem::take(&mut self.recently_sent);
    }

    /// Takes the table of the newest reports.
    pub fn update(&mut self, table: Arc<LoadTable>) {
        self.sent.clear();
        self.sent.resize(table.members.len(), 0);
        for (node, count) in self.earlier_sent.iter().chain(&self.recently_sent) {
            if let Some(position) = table.position_of(*node) {
                self.sent[position] = self.sent[position].saturating_add(*count);
            }
        }
        self.table = table;
    }

    /// Chooses among the nodes that the client `can_reach`.
    pub fn place(
        &mut self,
        client: &Client<'_>,
        condition: Condition,
        can_reach: impl Fn(u64) -> bool,
    ) -> Decision {
        let table = Arc::clone(&self.table);
        let Some(here) = table.region_of(self.this) else { return Decision::Stay };
        let home = client.region.and_then(|name| table.region_named(name)).unwrap_or(here);
        let by_distance = table.regions[home].by_distance.as_slice();
        let regions = match condition {
            _ if client.redirects >= REDIRECTS_MAX => return Decision::Stay,
            Condition::HasRoom => return Decision::Stay,
            // Another node has chosen this one, perhaps since the nearer ones are full.
            Condition::PrefersNearer if client.redirects > 0 => return Decision::Stay,
            Condition::PrefersNearer => nearer_than(here, by_distance),
            Condition::Full | Condition::Refusing | Condition::Draining => by_distance,
        };
        let mut chosen = self.choose(client, groups(&table, regions), condition, &can_reach);
        if chosen.is_none() && condition == Condition::Refusing {
            // A viewer that needs no bandwidth fits wherever it is not refused.
            let anywhere = Client { bitrate: 0, ..*client };
            // An overloaded origin would spoil its streams for the viewers of all relays.
            let is_spared = |group: &Range<usize>| {
                table.has_relays() && table.members[group.clone()].iter().all(|it| it.is_origin)
            };
            let groups = groups(&table, regions).filter(|group| !is_spared(group));
            chosen = self.choose(&anywhere, groups, condition, &can_reach);
        }
        let Some(position) = chosen else { return Decision::Stay };
        let node = table.members[position].id;
        self.sent[position] = self.sent[position].saturating_add(1);
        let recent = self.recently_sent.entry(node).or_default();
        *recent = recent.saturating_add(1);
        let reason = match condition {
            Condition::Draining => Reason::Draining,
            Condition::PrefersNearer => Reason::Far,
            _ if table.regions[home].nodes().contains(&position) => Reason::Full,
            _ => Reason::RegionFull,
        };
        Decision::SendOn { node, reason }
    }

    /// A node of the first group that has room.
    fn choose(
        &mut self,
        client: &Client<'_>,
        groups: impl Iterator<Item = Range<usize>>,
        condition: Condition,
        can_reach: &impl Fn(u64) -> bool,
    ) -> Option<usize> {
        let is_last_chance = client.redirects + 1 == REDIRECTS_MAX;
        let mut contested = Vec::new();
        for (nearness, group) in groups.enumerate() {
            let rooms = self.rooms(group.clone(), client, can_reach);
            let room = rooms.iter().map(|(_, room)| room).sum();
            let sent = self.sent[group].iter().copied().map(u64::from).sum();
            // Once a region overflows, or the figures have misled a node, many send clients at once.
            let is_crowded = is_last_chance || nearness > 0;
            if room == 0 || is_crowded && !self.is_within_share(sent, room) {
                contested.extend(rooms);
                continue;
            }
            let preferred = if is_last_chance { None } else { self.preferred(&rooms, client) };
            return preferred.or_else(|| self.random.pick(&rooms));
        }
        let may_gamble = !is_last_chance || condition != Condition::Full;
        self.random.pick(&contested).filter(|_| may_gamble)
    }

    /// One that has the stream, or else the one at which the stream's viewers gather.
    fn preferred(&mut self, rooms: &[Room], client: &Client<'_>) -> Option<usize> {
        if client.kind == ClientKind::Publisher {
            return None;
        }
        let mean = rooms.iter().map(|(_, room)| room).sum::<u64>() / rooms.len() as u64;
        let roomy = rooms.iter().copied().filter(|(_, room)| *room * 2 >= mean);
        let members = &self.table.members;
        let (holders, others): (Vec<Room>, Vec<Room>) =
            roomy.partition(|(position, _)| members[*position].streams.contains(&client.stream));
        let rank = |(position, _): &&Room| client.stream.rank_of(members[*position].id);
        let first_in_order = others.iter().min_by_key(rank).map(|(position, _)| *position);
        let holder = self.random.pick(&holders);
        [holder, first_in_order].into_iter().flatten().find(|position| {
            let room = self.room_at(*position, client);
            self.is_within_share(self.sent[*position].into(), room)
        })
    }

    /// Whether some of `room` would be left if every node had sent as many clients as this one.
    fn is_within_share(&self, sent: u64, room: u64) -> bool {
        let senders = self.table.members.len().saturating_sub(1).max(1) as u64;
        sent * senders < room
    }

    /// The other nodes of a group that have room.
    fn rooms(
        &self,
        group: Range<usize>,
        client: &Client<'_>,
        can_reach: &impl Fn(u64) -> bool,
    ) -> Vec<Room> {
        let is_candidate = |(position, room): &Room| {
            let node = self.table.members[*position].id;
            *room > 0 && node != self.this && can_reach(node)
        };
        let rooms = group.map(|position| (position, self.room_at(position, client)));
        rooms.filter(is_candidate).collect()
    }

    pub(crate) fn room_at(&self, position: usize, client: &Client<'_>) -> u64 {
        let reported = self.table.members[position].offer().room(client.kind, client.bitrate);
        reported.saturating_sub(self.sent[position].into())
    }
}

/// The start of `by_distance`, with the regions that are known to be nearer than `here`.
fn nearer_than(here: usize, by_distance: &[(u32, usize)]) -> &[(u32, usize)] {
    let own = by_distance.iter().find(|(_, region)| *region == here);
    let own_round_trip = own.map_or(0, |(round_trip, _)| *round_trip);
    &by_distance[..by_distance.partition_point(|(round_trip, _)| *round_trip < own_round_trip)]
}

/// Nodes that are equally good, the best first. An origin's uplink is needed for its streams.
fn groups(table: &LoadTable, regions: &[(u32, usize)]) -> impl Iterator<Item = Range<usize>> {
    regions.iter().flat_map(|(_, region)| {
        let region = &table.regions[*region];
        [region.relays.clone(), region.origins.clone()]
    })
}
