//! Plans the owner's region and connects the gateways of other regions to it.
//!
//! The owner has the first slot of its region. While it has capacity it feeds all members itself: the
//! gateways of other regions and the nodes of its own. Beyond that, some of its region's nodes get
//! slots below it; gateways use the owner's capacity first, then theirs. When the whole region is
//! full, the remaining gateways receive the stream from other regions that have it.

use super::assignment::{Assignment, Layout};
use super::hash;
use super::region::{count, slot_candidates};
use super::slots::Shape;
use super::{Inner, RegionSlot, Root};

/// Slots in the owner's region beside the owner's, as second parents.
const SPARE_SLOTS: u32 = 2;

/// The owner's region: its nodes, and the parents of the other regions' gateways.
#[derive(Debug)]
pub(super) struct OwnerRegion {
    /// The slots of its nodes.
    pub(super) assignment: Assignment,
    /// The parent of each gateway, by [`Inner::gateway_number`]. Empty where the owner feeds all.
    feeders: Vec<RegionSlot>,
    /// The other regions, in the order in which they are connected.
    pub(super) order: Vec<usize>,
}

impl OwnerRegion {
    /// The parent of a gateway.
    pub(super) fn feeder(&self, inner: &Inner, root: Root, gateway: RegionSlot) -> RegionSlot {
        let feeder = self.feeders.get(inner.gateway_number(gateway));
        feeder.copied().unwrap_or(RegionSlot { region: root.region, slot: 0 })
    }
}

/// The slots and capacity that the owner's region needs.
struct Demand {
    flat: bool,
    shape: Shape,
    /// Capacity for gateways of other regions.
    gateway_capacity: u32,
}

impl Demand {
    fn new(inner: &Inner, root: Root) -> Self {
        let region = &inner.regions[root.region];
        let max_children = inner.options.max_children;
        let owner_stays = root.member.is_some_and(|member| member < region.staying);
        let others = region.ids.len() - usize::from(root.member.is_some());
        let staying = region.staying - usize::from(owner_stays);
        let gateways = inner.gateway_count - region.shape.top_slots;
        let children = count(others).saturating_add(gateways);
        let slot_candidates = slot_candidates(staying, others, max_children);
        if children <= max_children {
            let spare = SPARE_SLOTS.min(slot_candidates);
            return Self { flat: true, shape: Shape::flat(spare), gateway_capacity: gateways };
        }
        let shape = Shape::new(1, children, 1 + slot_candidates, max_children);
        // The region's own nodes come before any gateway.
        let capacity = u64::from(shape.slots) * u64::from(max_children);
        let capacity = capacity.saturating_sub(u64::from(count(others)));
        Self { flat: false, shape, gateway_capacity: u32::try_from(capacity).unwrap_or(u32::MAX) }
    }
}

/// Plans the owner's region for a stream. `assignment` plans another region, where gateways must be
/// fed from there.
pub(super) fn plan<'a>(
    inner: &Inner,
    root: Root,
    stream: u64,
    assignment: impl Fn(usize) -> &'a Assignment,
) -> OwnerRegion {
    let region = &inner.regions[root.region];
    let demand = Demand::new(inner, root);
    let mut layout = Layout {
        shape: demand.shape,
        loads: demand.shape.loads().into(),
        max_children: inner.options.max_children,
        taken: 1,
        owner: root.member,
        flat: demand.flat,
        weights: region.weights(&region.name),
    };
    if layout.flat {
        // The order of regions decides second parents only if there are no spare slots.
        let order = if layout.shape.slots == 1 { order(inner, root, stream) } else { Vec::new() };
        let assignment = Assignment::new(region, stream, layout);
        return OwnerRegion { assignment, feeders: Vec::new(), order };
    }
    let order = order(inner, root, stream);
    let mut feeders = vec![None; inner.gateway_count as usize];
    let gateways = order.iter().flat_map(|region| inner.gateways_of(*region));
    for gateway in gateways.take(demand.gateway_capacity as usize) {
        let slot = slot_for_gateway(&layout, hash::pair(stream, inner.gateway_key(gateway)));
        layout.loads.to_mut()[slot as usize] += 1;
        feeders[inner.gateway_number(gateway)] = Some(RegionSlot { region: root.region, slot });
    }
    feed_from_others(inner, &order, &mut feeders, assignment);
    let fallback = RegionSlot { region: root.region, slot: 0 };
    let feeders = feeders.into_iter().map(|feeder| feeder.unwrap_or(fallback)).collect();
    OwnerRegion { assignment: Assignment::new(region, stream, layout), feeders, order }
}

/// The slot that feeds a gateway: the owner's while it has capacity, else the next one with
/// capacity from its home slot on.
fn slot_for_gateway(layout: &Layout<'_>, hash: u64) -> u32 {
    let (slots, home) = (layout.shape.slots, layout.homes().pick(hash));
    let has_capacity = |slot: &u32| layout.loads[*slot as usize] < layout.max_children;
    let others = (0..slots).map(|step| (home + step) % slots);
    std::iter::once(0).chain(others).find(has_capacity).unwrap_or(0)
}

/// The other regions, in an order that depends on the stream.
fn order(inner: &Inner, root: Root, stream: u64) -> Vec<usize> {
    let mut order: Vec<usize> = (0..inner.regions.len())
        .filter(|region| *region != root.region && !inner.regions[*region].ids.is_empty())
        .collect();
    order.sort_by_cached_key(|region| (hash::pair(stream, inner.regions[*region].key), *region));
    order
}

/// Connects the remaining gateways to regions before theirs, as capacity allows.
fn feed_from_others<'a>(
    inner: &Inner,
    order: &[usize],
    feeders: &mut [Option<RegionSlot>],
    assignment: impl Fn(usize) -> &'a Assignment,
) {
    let left = |region: &usize| {
        inner.gateways_of(*region).any(|gateway| feeders[inner.gateway_number(gateway)].is_none())
    };
    let Some(first) = order.iter().position(left) else { return };
    // The slots of the regions so far, and the capacity that each has left.
    let mut capacity: Vec<(RegionSlot, u32)> = Vec::new();
    let mut from = 0;
    let add = |capacity: &mut Vec<(RegionSlot, u32)>, region: usize| {
        let assignment = assignment(region);
        let loads = assignment.count_children(assignment.shape.loads());
        capacity.extend(loads.into_iter().zip(0_u32..).map(|(load, slot)| {
            (RegionSlot { region, slot }, inner.options.max_children.saturating_sub(load))
        }));
    };
    order[..first].iter().for_each(|region| add(&mut capacity, *region));
    for region in &order[first..] {
        for gateway in inner.gateways_of(*region) {
            if feeders[inner.gateway_number(gateway)].is_some() {
                continue;
            }
            while capacity.get(from).is_some_and(|(_, capacity)| *capacity == 0) {
                from += 1;
            }
            if let Some((slot, capacity)) = capacity.get_mut(from) {
                *capacity -= 1;
                feeders[inner.gateway_number(gateway)] = Some(*slot);
            }
        }
        add(&mut capacity, *region);
    }
}
