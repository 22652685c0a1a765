//! The short list of nodes that a client turns to when its own fails.

use crate::balancer::{Balancer, Client};
use crate::table::Member;

/// A client probes them one after another, so a longer list would only slow it down.
pub const RANKED_NODES_MAX: usize = 8;
/// Of those, from its own region. The others are for when that region fails.
const HOME_NODES_MAX: usize = 3;
/// Outweighs any number of nodes without room.
const ROOM_WEIGHT: u64 = 1 << 16;

impl Balancer {
    /// Some of the other nodes that `suit` the client, the best first. Each call draws anew, so that a
    /// failed node's clients spread over the others.
    pub fn rank(&mut self, client: &Client<'_>, suits: impl Fn(&Member) -> bool) -> Vec<u64> {
        let table = self.table.clone();
        let named = client.region.and_then(|name| table.region_named(name));
        let Some(home) = named.or_else(|| table.region_of(self.this)) else { return Vec::new() };
        let this = self.this;
        let is_listed = |member: &Member| member.id != this && suits(member);
        let mut pools = Vec::new();
        for (_, region) in &table.regions[home].by_distance {
            let serving = table.regions[*region].nodes().filter(|position| {
                let member = &table.members[*position];
                member.is_up && is_listed(member)
            });
            pools.push(serving.map(|at| (at, self.weight_of(at, client))).collect::<Vec<_>>());
        }

        // The client's region has the first turns, and then each region one in turn.
        let first_turns = std::iter::repeat_n(0, HOME_NODES_MAX).chain(1..pools.len());
        let later_turns = (0..pools.len()).cycle().take(pools.len() * RANKED_NODES_MAX);
        let mut drawn = Vec::new();
        for turn in first_turns.chain(later_turns) {
            if drawn.len() == RANKED_NODES_MAX {
                break;
            }
            if let Some(position) = self.random.pick(&pools[turn]) {
                pools[turn].retain(|(other, _)| *other != position);
                drawn.push((turn, table.members[position].id));
            }
        }
        drawn.sort_by_key(|(nearness, _)| *nearness);

        // One that is down or draining may be back when the client needs it.
        let away = table.members.iter().filter(|member| !member.is_up && is_listed(member));
        let ranked = drawn.into_iter().map(|(_, node)| node).chain(away.map(|member| member.id));
        ranked.take(RANKED_NODES_MAX).collect()
    }

    fn weight_of(&self, position: usize, client: &Client<'_>) -> u64 {
        let room = self.room_at(position, client).min(u32::MAX.into());
        match self.table.members[position].is_origin {
            _ if room == 0 => 1,
            true => ROOM_WEIGHT,
            false => room * ROOM_WEIGHT,
        }
    }
}
