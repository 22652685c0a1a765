//! The slots of a region, and which slot feeds which. A slot is a position in the tree that has
//! children; each stream assigns nodes to slots in its own way. The shape depends only on numbers
//! of nodes.

/// Capacity is planned for this many eighths of the children, so that hashes may be uneven and a
/// node may fail without moving all others.
const SPARE_EIGHTHS: u32 = 10;

/// A number of slots. The first `top_slots` are fed from outside; the others are fed by earlier
/// ones, level by level.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Shape {
    /// Slots at the top: a region's gateways, or the owner.
    pub(super) top_slots: u32,
    pub(super) slots: u32,
    /// Maximum number of child slots of a slot.
    fan_out: u32,
}

impl Shape {
    /// The shape for a region with `children` nodes to feed, where `slot_candidates` nodes may have
    /// slots, with at most `max_children` children each.
    ///
    /// The number of slots doubles instead of growing by one, as each change moves nodes.
    pub(super) fn new(
        top_slots: u32,
        children: u32,
        slot_candidates: u32,
        max_children: u32,
    ) -> Self {
        let top_slots = top_slots.min(slot_candidates);
        let wanted = u64::from(children) * u64::from(SPARE_EIGHTHS) / 8;
        let mut slots = top_slots;
        while slots > 0
            && slots < slot_candidates
            && u64::from(slots) * u64::from(max_children) < wanted
        {
            slots = slots.saturating_mul(2).min(slot_candidates);
        }
        Self { top_slots, slots, fan_out: max_children.div_ceil(2).max(1) }
    }

    /// The owner, which feeds all members, and `spare` further slots as second parents.
    pub(super) fn flat(spare: u32) -> Self {
        Self { top_slots: 1, slots: 1 + spare, fan_out: spare.max(1) }
    }

    /// The slot that feeds this one; none for those at the top.
    pub(super) fn parent(self, slot: u32) -> Option<u32> {
        let mut rest = slot.checked_sub(self.top_slots)?;
        let (mut level, mut width) = (0, self.top_slots.max(1));
        while rest >= width.saturating_mul(self.fan_out) {
            rest -= width * self.fan_out;
            level += width;
            width *= self.fan_out;
        }
        Some(level + rest % width)
    }

    /// Whether `slot` is `top`, or is fed through it.
    pub(super) fn is_below(self, slot: u32, top: u32) -> bool {
        std::iter::successors(Some(slot), |slot| self.parent(*slot)).any(|above| above == top)
    }

    /// The first slot from `start` on, wrapping around, that is not [below](Self::is_below) `top`.
    pub(super) fn any_outside(self, top: u32, start: u32) -> Option<u32> {
        (start..self.slots).chain(0..start).find(|slot| !self.is_below(*slot, top))
    }

    /// The child slots of `slot`.
    pub(super) fn children(self, slot: u32) -> impl Iterator<Item = u32> {
        (self.top_slots..self.slots).filter(move |child| self.parent(*child) == Some(slot))
    }

    /// The number of child slots of each slot.
    pub(super) fn loads(self) -> Vec<u32> {
        let mut loads = vec![0; self.slots as usize];
        for slot in self.top_slots..self.slots {
            if let Some(parent) = self.parent(slot) {
                loads[parent as usize] += 1;
            }
        }
        loads
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn earlier_slots_feed_later_ones_and_at_most_half_of_a_slots_children_are_slots() {
        for (top_slots, max_children) in [(1, 2), (2, 2), (2, 3), (3, 5), (2, 32), (4, 64)] {
            let shape = Shape::new(top_slots, 200, 400, max_children);
            assert!(shape.slots * max_children >= 250, "{shape:?}");
            let mut loads = vec![0; shape.slots as usize];
            for slot in 0..shape.slots {
                match shape.parent(slot) {
                    None => assert!(slot < top_slots),
                    Some(parent) => {
                        assert!(parent < slot, "{shape:?}: {slot} under {parent}");
                        assert!(shape.is_below(slot, parent) && !shape.is_below(parent, slot));
                        loads[parent as usize] += 1;
                    }
                }
            }
            assert!(loads.iter().all(|load| *load <= max_children.div_ceil(2)), "{shape:?}");
            assert_eq!(loads, shape.loads());
        }
    }

    #[test]
    fn there_are_no_more_slots_than_candidates() {
        assert_eq!(Shape::new(2, 100, 1, 8), Shape { top_slots: 1, slots: 1, fan_out: 4 });
        assert_eq!(Shape::new(2, 100, 7, 8).slots, 7);
        assert_eq!(Shape::new(2, 100, 0, 8).slots, 0);
        assert_eq!(Shape::new(2, 51, 100, 32).slots, 2);
        assert_eq!(Shape::new(2, 52, 100, 32).slots, 4);
    }

    #[test]
    fn in_a_flat_shape_the_first_slot_feeds_all_others() {
        assert!((1..4).all(|slot| Shape::flat(3).parent(slot) == Some(0)));
        assert_eq!(Shape::flat(0).slots, 1);
    }
}
