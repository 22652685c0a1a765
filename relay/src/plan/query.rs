//! Queries on a plan: parents, children, depth and detours of a node.

use super::assignment::{Assignment, Placement};
use super::region::count;
use super::{Location, Parents, Plan, Reason, RegionSlot, Root, hash};

/// Maximum number of detours offered.
const DETOURS_MAX: usize = 4;

impl Plan {
    /// The parents of a node. None for the owner, for an unusable or unknown node, and for all
    /// nodes if the owner is unknown.
    #[must_use]
    pub fn parents(&self, node: u64) -> Option<Parents> {
        let root = self.root?;
        let at = *self.inner.members.get(&node)?;
        self.parents_at(root, at)
    }

    /// Gateways to ask when neither the node's parents nor the owner can be reached: others may
    /// still have a route to the owner's region. First some of its own region, then one of each
    /// other region; each `turn` starts with different ones.
    #[must_use]
    pub fn detours(&self, node: u64, turn: usize) -> Vec<u64> {
        let Some((root, at)) = self.root.zip(self.inner.members.get(&node)) else { return vec![] };
        let is_outer = |region: &usize| *region != root.region;
        let near = Some(at.region).filter(is_outer).into_iter();
        let near = near.flat_map(|region| self.inner.gateways_of(region));
        let regions = self.inner.regions.len();
        let far = (0..regions).map(|step| (step + turn) % regions).filter(is_outer);
        let far = far.filter(|region| *region != at.region).filter_map(|region| {
            let gateways = self.inner.regions[region].shape.top_slots.max(1) as usize;
            self.inner.gateways_of(region).nth(turn / regions % gateways)
        });
        let on = |gateway| self.node_on(root, gateway);
        let mut near: Vec<_> = near.filter_map(on).filter(|gateway| *gateway != node).collect();
        let skipped = turn % near.len().max(1);
        near.rotate_left(skipped);
        // All of them may be cut off together.
        let rest = near.split_off(near.len().min(DETOURS_MAX / 2));
        near.into_iter().chain(far.filter_map(on)).chain(rest).take(DETOURS_MAX).collect()
    }

    /// Computes the whole tree now, not region by region on demand.
    #[must_use]
    pub fn work_out(self) -> Self {
        if let Some(root) = self.root {
            (0..self.inner.regions.len()).for_each(|region| {
                self.assignment(root, region);
            });
        }
        self
    }

    /// All nodes that have parents, region by region.
    pub fn edges(&self) -> impl Iterator<Item = (u64, Parents)> {
        let regions = self.inner.regions.iter().enumerate();
        let all = regions.flat_map(|(region, nodes)| {
            nodes.ids.iter().enumerate().map(move |(member, id)| (*id, Location { region, member }))
        });
        let edge = |(id, at): (u64, Location)| Some((id, self.parents_at(self.root?, at)?));
        all.filter_map(edge)
    }

    /// The nodes whose first parent is `node`, by region.
    #[must_use]
    pub fn children(&self, node: u64) -> Vec<u64> {
        let mut children = Vec::new();
        let Some(root) = self.root else { return children };
        let Some(slot) = self.slot_of(root, node) else { return children };
        let assignment = self.assignment(root, slot.region);
        let ids = &self.inner.regions[slot.region].ids;
        let with_slot =
            assignment.shape.children(slot.slot).filter_map(|child| assignment.holder(child));
        let others = assignment.members_below(slot.slot);
        let others =
            others.filter(|member| !(slot.region == root.region && Some(*member) == root.member));
        children.extend(with_slot.chain(others).map(|member| ids[member]));
        for region in (0..self.inner.regions.len()).filter(|region| *region != root.region) {
            for gateway in self.inner.gateways_of(region) {
                if self.owner_region(root).feeder(&self.inner, root, gateway) == slot {
                    children.extend(self.node_on(root, gateway));
                }
            }
        }
        children
    }

    /// The number of hops from the owner, which has 0.
    #[must_use]
    pub fn depth(&self, node: u64) -> Option<u32> {
        let root = self.root?;
        if node == root.id {
            return Some(0);
        }
        let at = *self.inner.members.get(&node)?;
        Some(count(self.route_up(root, self.parent(root, at)?).count()))
    }

    /// Whether the node is usable and not draining.
    #[must_use]
    pub fn stays(&self, node: u64) -> bool {
        let at = self.inner.members.get(&node);
        // Draining nodes are the last of their region.
        at.is_some_and(|at| at.member < self.inner.regions[at.region].staying)
    }

    /// The owner of the stream, if it is known.
    #[must_use]
    pub fn owner(&self) -> Option<u64> {
        self.root.map(|root| root.id)
    }

    fn parents_at(&self, root: Root, at: Location) -> Option<Parents> {
        if at.region == root.region && Some(at.member) == root.member {
            return None;
        }
        let first = self.parent(root, at)?;
        let second = self.second(root, at, first).and_then(|slot| self.node_on(root, slot));
        let first_node = self.node_on(root, first)?;
        let second = second.filter(|second| *second != first_node);
        Some(Parents { first: first_node, second, reason: self.reason(root, at, first) })
    }

    fn assignment(&self, root: Root, region: usize) -> &Assignment {
        if region == root.region {
            &self.owner_region(root).assignment
        } else {
            self.outer(root, region)
        }
    }

    /// The slot of a node, if it has one.
    fn slot_of(&self, root: Root, node: u64) -> Option<RegionSlot> {
        if node == root.id {
            return Some(RegionSlot { region: root.region, slot: 0 });
        }
        let at = self.inner.members.get(&node)?;
        match self.assignment(root, at.region).placement(at.member) {
            Placement::Slot(slot) => Some(RegionSlot { region: at.region, slot }),
            Placement::ChildOf(_) => None,
        }
    }

    fn node_on(&self, root: Root, slot: RegionSlot) -> Option<u64> {
        if slot == (RegionSlot { region: root.region, slot: 0 }) {
            return Some(root.id);
        }
        let member = self.assignment(root, slot.region).holder(slot.slot)?;
        Some(self.inner.regions[slot.region].ids[member])
    }

    /// The parent slot; none for the owner's.
    fn parent_slot(&self, root: Root, slot: RegionSlot) -> Option<RegionSlot> {
        match self.assignment(root, slot.region).shape.parent(slot.slot) {
            Some(parent) => Some(RegionSlot { region: slot.region, slot: parent }),
            None if slot.region == root.region => None,
            None => Some(self.owner_region(root).feeder(&self.inner, root, slot)),
        }
    }

    /// The slot that feeds a node other than the owner.
    fn parent(&self, root: Root, at: Location) -> Option<RegionSlot> {
        match self.assignment(root, at.region).placement(at.member) {
            Placement::Slot(slot) => self.parent_slot(root, RegionSlot { region: at.region, slot }),
            Placement::ChildOf(slot) => Some(RegionSlot { region: at.region, slot }),
        }
    }

    fn reason(&self, root: Root, at: Location, first: RegionSlot) -> Reason {
        let in_owner_region = at.region == root.region;
        let top_slots = self.inner.regions[at.region].shape.top_slots;
        match self.assignment(root, at.region).placement(at.member) {
            _ if in_owner_region && first.slot == 0 => Reason::NearOwner,
            _ if in_owner_region => Reason::OwnerFull,
            Placement::Slot(slot) if slot < top_slots && first.region != root.region => {
                Reason::GatewayRegionFull(slot)
            }
            Placement::Slot(slot) if slot < top_slots && first.slot != 0 => {
                Reason::GatewayOwnerFull(slot)
            }
            Placement::Slot(slot) if slot < top_slots => Reason::Gateway(slot),
            Placement::Slot(_) => Reason::Branch,
            Placement::ChildOf(slot) if slot < top_slots => Reason::FromGateway,
            Placement::ChildOf(_) => Reason::Deeper,
        }
    }

    /// The slot of a node's second parent, where `first` is that of the first one.
    fn second(&self, root: Root, at: Location, first: RegionSlot) -> Option<RegionSlot> {
        let assignment = self.assignment(root, at.region);
        let hash = hash::pair(self.stream, self.inner.regions[at.region].keys[at.member]) >> 16;
        let shape = assignment.shape;
        let other = match assignment.placement(at.member) {
            Placement::ChildOf(_) if at.region == root.region => {
                return self.other_in_owner_region(root, first, hash);
            }
            Placement::Slot(slot) if at.region == root.region => {
                return self.earlier_in_owner_region(root, slot);
            }
            Placement::ChildOf(slot) => shape.any_outside(slot, hash::pick(hash, shape.slots)),
            Placement::Slot(slot) => {
                let Some(parent) = shape.parent(slot) else {
                    let gateway = RegionSlot { region: at.region, slot };
                    return self.second_of_gateway(root, gateway, first, hash);
                };
                (0..slot).rev().find(|other| !shape.is_below(*other, parent))
            }
        };
        let other = other.map(|slot| RegionSlot { region: at.region, slot });
        other.or_else(|| self.spare_in_owner_region(root, hash))
    }

    /// Another slot of the owner's region than `first`, which is one, and not fed by it.
    fn other_in_owner_region(
        &self,
        root: Root,
        first: RegionSlot,
        hash: u64,
    ) -> Option<RegionSlot> {
        let shape = self.owner_region(root).assignment.shape;
        let slot = |slot| RegionSlot { region: root.region, slot };
        if first.slot == 0 {
            return (shape.slots > 1).then(|| slot(1 + hash::pick(hash, shape.slots - 1)));
        }
        shape.any_outside(first.slot, hash::pick(hash, shape.slots)).map(slot)
    }

    /// For a slot of the owner's region: an earlier one that is not fed by its parent.
    fn earlier_in_owner_region(&self, root: Root, slot: u32) -> Option<RegionSlot> {
        let shape = self.owner_region(root).assignment.shape;
        let parent = shape.parent(slot)?;
        let apart = |other: &u32| parent == 0 || !shape.is_below(*other, parent);
        let from = u32::from(parent == 0);
        let before = (from..slot).rev().find(apart);
        let before = before.map(|slot| RegionSlot { region: root.region, slot });
        // Only the owner comes before the first one, and is its parent already.
        before.or_else(|| self.after_first(root, RegionSlot { region: root.region, slot }))
    }

    /// The second parent for a node whose region has no other slot.
    fn spare_in_owner_region(&self, root: Root, hash: u64) -> Option<RegionSlot> {
        let slots = self.owner_region(root).assignment.shape.slots;
        let slot = if slots > 1 { 1 + hash::pick(hash, slots - 1) } else { 0 };
        Some(RegionSlot { region: root.region, slot })
    }

    fn second_of_gateway(
        &self,
        root: Root,
        gateway: RegionSlot,
        first: RegionSlot,
        hash: u64,
    ) -> Option<RegionSlot> {
        if first.region != root.region {
            return self.spare_in_owner_region(root, hash);
        }
        let owner_region = self.owner_region(root);
        if owner_region.assignment.shape.slots > 1 {
            return self.other_in_owner_region(root, first, hash);
        }
        // The owner is alone in its region: use an earlier gateway.
        if let Some(slot) = gateway.slot.checked_sub(1) {
            return Some(RegionSlot { region: gateway.region, slot });
        }
        let index = owner_region.order.iter().position(|region| *region == gateway.region)?;
        let Ok(before @ 1..) = u32::try_from(index) else {
            return self.after_first(root, RegionSlot { region: gateway.region, slot: 0 });
        };
        let region = owner_region.order[hash::pick(hash, before) as usize];
        let slot = hash::pick(hash >> 8, self.inner.regions[region].shape.top_slots);
        Some(RegionSlot { region, slot })
    }

    /// For the one slot that has only the owner before it: another one that does not receive the
    /// stream through it by first parents.
    fn after_first(&self, root: Root, lone: RegionSlot) -> Option<RegionSlot> {
        let owner_region = self.owner_region(root);
        let near = (1..owner_region.assignment.shape.slots)
            .map(|slot| RegionSlot { region: root.region, slot });
        let regions = self.inner.regions.len();
        let outer = std::iter::once(lone.region).chain(0..regions);
        let outer = outer.filter(|region| *region != root.region);
        let gateways = outer.flat_map(|region| self.inner.gateways_of(region));
        near.chain(gateways).find(|slot| self.route_up(root, *slot).all(|above| above != lone))
    }

    /// `slot` and the slots that feed it by first parents, up to the owner's.
    fn route_up(&self, root: Root, slot: RegionSlot) -> impl Iterator<Item = RegionSlot> {
        std::iter::successors(Some(slot), move |slot| self.parent_slot(root, *slot))
    }
}
