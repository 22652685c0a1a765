//! Assigns a region's nodes to its slots for one stream.
//!
//! A node's hash with the stream picks its home slot. The best node of each home gets the slot, and
//! the others are its children. When a node fails, the next best of its home takes over its slot
//! and all its children, and no other node moves.

use std::borrow::Cow;

use super::hash;
use super::region::{Region, count};
use super::slots::Shape;

/// A node's position in its region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Placement {
    /// It has this slot.
    Slot(u32),
    /// It has no slot, and is a child of this one.
    ChildOf(u32),
}

/// The slots to fill, and the rules.
pub(super) struct Layout<'a> {
    pub(super) shape: Shape,
    /// How many children each slot already has: child slots, and gateways of other regions.
    pub(super) loads: Cow<'a, [u32]>,
    /// Maximum number of children of a slot.
    pub(super) max_children: u32,
    /// Slots that are taken already: 1 in the owner's region, where the first is the owner's.
    pub(super) taken: u32,
    /// A member that gets no slot here: the owner.
    pub(super) owner: Option<usize>,
    /// All nodes without a slot are children of the first one.
    pub(super) flat: bool,
    /// Weights, by member; none if all are equal.
    pub(super) weights: Option<&'a [u64]>,
}

impl Layout<'_> {
    /// The range of home slots.
    pub(super) fn homes(&self) -> Homes {
        // In a flat shape only the spare slots are homes.
        let first = if self.flat { self.taken } else { 0 };
        match self.shape.slots - first {
            0 => Homes { first: 0, of: 1 },
            of => Homes { first, of },
        }
    }
}

/// A range of slots in which nodes and gateways have their home.
#[derive(Clone, Copy)]
pub(super) struct Homes {
    first: u32,
    of: u32,
}

impl Homes {
    /// The home slot for this hash.
    pub(super) fn pick(self, hash: u64) -> u32 {
        self.first + hash::pick(hash, self.of)
    }
}

const VACANT: u32 = u32::MAX;

/// Up to this many slots are planned without heap allocation, which would take a third of the time.
const FEW: usize = 16;

/// A slice of `slots` times `value`: in `few` if it fits, else in `many`.
fn scratch<'a, T: Copy>(
    slots: usize,
    value: T,
    few: &'a mut [T; FEW],
    many: &'a mut Vec<T>,
) -> &'a mut [T] {
    if let Some(few) = few.get_mut(..slots) {
        return few;
    }
    many.resize(slots, value);
    many
}

/// Marks members that have a slot, in `placements`.
const HAS_SLOT: u32 = 1 << 31;

/// A region's nodes and their slots.
#[derive(Debug)]
pub(super) struct Assignment {
    pub(super) shape: Shape,
    /// The member in each slot; `VACANT` in the owner's.
    holders: Vec<u32>,
    /// The slot of each member, marked with `HAS_SLOT`, or the slot whose child it is.
    placements: Vec<u32>,
    /// The children of each slot, if they had to be counted.
    pub(super) loads: Vec<u32>,
}

impl Assignment {
    /// Assigns a region's nodes to slots.
    pub(super) fn new(region: &Region, stream: u64, layout: Layout<'_>) -> Self {
        let slots = layout.shape.slots as usize;
        let mut this = Self {
            shape: layout.shape,
            holders: vec![VACANT; slots],
            placements: vec![0; region.ids.len()],
            loads: Vec::new(),
        };
        let (mut few, mut many) = ([0; FEW], Vec::new());
        let homes = scratch(slots, 0_u32, &mut few, &mut many);
        this.assign_homes(region, stream, &layout, homes);
        this.fill_rest(region, stream, &layout);
        this.limit_children(&layout, homes);
        this
    }

    /// Sends all members to their home slots, and gives each slot to its best member that is not
    /// draining.
    fn assign_homes(
        &mut self,
        region: &Region,
        stream: u64,
        layout: &Layout<'_>,
        homes: &mut [u32],
    ) {
        // Rank and member are combined in one number, of which the least is the best.
        match layout.weights {
            None => self.rank_members(region, stream, layout, homes, u64::MAX, |hash, member| {
                cost(hash, member as usize, None) << 32 | u64::from(member)
            }),
            weights => {
                self.rank_members(region, stream, layout, homes, u128::MAX, |hash, member| {
                    u128::from(cost(hash, member as usize, weights)) << 32 | u128::from(member)
                })
            }
        }
        for (slot, holder) in self.holders.iter().enumerate() {
            if let Some(placement) = self.placements.get_mut(*holder as usize) {
                *placement = HAS_SLOT | count(slot);
            }
        }
    }

    /// The hot loop when planning many streams: it has no branch that depends on a hash.
    fn rank_members<R: Ord + Copy + Into<u128>>(
        &mut self,
        region: &Region,
        stream: u64,
        layout: &Layout<'_>,
        homes: &mut [u32],
        worst: R,
        rank: impl Fn(u64, u32) -> R,
    ) {
        let (mut few, mut many) = ([(worst, 0); FEW], Vec::new());
        let slots = scratch(self.holders.len(), (worst, 0_u32), &mut few, &mut many);
        let owner = layout.owner.map_or(VACANT, count);
        let staying = count(region.staying);
        let pick = layout.homes();
        for ((key, placement), member) in region.keys.iter().zip(&mut self.placements).zip(0_u32..)
        {
            let hash = hash::pair(stream, *key);
            let home = pick.pick(hash);
            *placement = home;
            if member != owner {
                let (best, at_home) = &mut slots[home as usize];
                *at_home += 1;
                if member < staying {
                    *best = rank(hash, member).min(*best);
                }
            }
        }
        for ((_, at_home), home) in slots.iter().zip(homes) {
            *home = *at_home;
        }
        for (holder, (best, _)) in self.holders.iter_mut().zip(slots).skip(layout.taken as usize) {
            *holder = (*best).into() as u32;
        }
    }

    /// Gives slots that are no member's home to the best members without one, draining ones last.
    fn fill_rest(&mut self, region: &Region, stream: u64, layout: &Layout<'_>) {
        for slot in layout.taken as usize..self.holders.len() {
            if self.holders[slot] != VACANT {
                continue;
            }
            let free = |member: &usize| {
                self.placements[*member] & HAS_SLOT == 0 && Some(*member) != layout.owner
            };
            let order = |member: &usize| {
                let hash = hash::pair(stream, region.keys[*member]);
                (*member >= region.staying, cost(hash, *member, layout.weights), *member)
            };
            let best = (0..region.keys.len()).filter(free).min_by_key(order);
            if let Some(best) = best {
                self.holders[slot] = count(best);
                self.placements[best] = HAS_SLOT | count(slot);
            }
        }
    }

    /// Moves children from overfull slots to the next ones with capacity.
    fn limit_children(&mut self, layout: &Layout<'_>, homes: &[u32]) {
        if layout.flat {
            let rest = self.placements.iter_mut().filter(|placement| **placement & HAS_SLOT == 0);
            rest.for_each(|placement| *placement = 0);
            return;
        }
        // This counts the slot's holder too, so it may be one too high.
        let fits = |(home, load): (&u32, &u32)| home + load <= layout.max_children;
        if homes.iter().zip(layout.loads.iter()).all(fits) {
            return;
        }
        self.loads = layout.loads.to_vec();
        let slots = self.shape.slots;
        for (member, placement) in self.placements.iter_mut().enumerate() {
            if *placement & HAS_SLOT != 0 || Some(member) == layout.owner {
                continue;
            }
            let home = *placement;
            let has_capacity = |slot: &u32| self.loads[*slot as usize] < layout.max_children;
            if !has_capacity(&home) {
                // If too few nodes may have children, all are full, and the limit is exceeded.
                *placement = (home + 1..slots).chain(0..home).find(has_capacity).unwrap_or(home);
            }
            self.loads[*placement as usize] += 1;
        }
    }

    /// The position of a member.
    pub(super) fn placement(&self, member: usize) -> Placement {
        match self.placements[member] {
            placement if placement & HAS_SLOT != 0 => Placement::Slot(placement & !HAS_SLOT),
            placement => Placement::ChildOf(placement),
        }
    }

    /// The member in a slot; none in the owner's.
    pub(super) fn holder(&self, slot: u32) -> Option<usize> {
        let holder = *self.holders.get(slot as usize)?;
        (holder != VACANT).then_some(holder as usize)
    }

    /// The members without a slot that are children of this one. Includes the owner where it is a
    /// member.
    pub(super) fn members_below(&self, slot: u32) -> impl Iterator<Item = usize> {
        let under =
            move |(member, placement): (usize, &u32)| (*placement == slot).then_some(member);
        self.placements.iter().enumerate().filter_map(under)
    }

    /// The children of each slot within the region, added to `from`.
    pub(super) fn count_children(&self, from: Vec<u32>) -> Vec<u32> {
        let mut loads = from;
        for placement in self.placements.iter().filter(|placement| **placement & HAS_SLOT == 0) {
            loads[*placement as usize] += 1;
        }
        loads
    }
}

fn cost(hash: u64, member: usize, weights: Option<&[u64]>) -> u64 {
    let preference = hash::preference(hash);
    match weights {
        None => u64::from(!preference),
        Some(weights) => hash::cost(preference, weights[member]),
    }
}
