//! The route by which a stream reaches a node, as each node reports it to its children.
//!
//! It prevents loops while nodes have different views of the tree, and carries the owner's clock
//! offset to every node.

use headwater_media::Epoch;

#[doc(hidden)]
pub use crate::deprecated::route::*;

/// Maximum number of nodes on a route, including the owner: more than any planned tree has.
pub const ROUTE_NODES_MAX: usize = 16;

/// How a stream reaches a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Route {
    /// The nodes on the route, the owner first, without the node itself.
    pub nodes: Vec<u64>,
    /// Whether the stream flows: the node owns it, or receives it from a parent that answers and
    /// reports the same.
    pub flowing: bool,
    /// The owner's wall clock minus this node's, in microseconds, if known.
    pub clock_micros: Option<i64>,
}

impl Route {
    /// The route of a node that owns the stream.
    #[must_use]
    pub fn owner() -> Self {
        Self { nodes: Vec::new(), flowing: true, clock_micros: Some(0) }
    }

    /// The route that the node `id` reports to its children; their own clock offsets are not yet
    /// included.
    #[must_use]
    pub fn through(&self, id: u64) -> Self {
        let mut route = self.clone();
        route.nodes.push(id);
        route
    }

    /// The route of a child that received this one, whose parent's clock is ahead of its own by
    /// `offset_micros`.
    #[must_use]
    pub fn with_clock_offset(mut self, offset_micros: Option<i64>) -> Self {
        let both = self.clock_micros.zip(offset_micros);
        self.clock_micros = both.map(|(owner, parent)| owner.saturating_add(parent));
        self
    }

    /// Whether the node `id` must not receive the stream by this route: it would be a loop, or too
    /// long.
    #[must_use]
    pub fn is_loop_for(&self, id: u64) -> bool {
        self.nodes.contains(&id) || self.nodes.len() >= ROUTE_NODES_MAX
    }
}

/// The status of a stream on a node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct StreamPath {
    /// The current epoch.
    pub epoch: Epoch,
    /// The route by which it arrives.
    pub route: Route,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_offsets_add_up_along_the_route_and_loops_are_found() {
        let route = Route::owner().through(1);
        assert_eq!(route.nodes, [1]);
        // Node 2's clock is 5 ms behind the owner's; node 3's is 7 ms ahead of node 2's.
        let second = route.with_clock_offset(Some(5_000));
        let third = second.through(2).with_clock_offset(Some(-7_000));
        assert_eq!(third.clock_micros, Some(-2_000));
        assert!(third.is_loop_for(1) && third.is_loop_for(2) && !third.is_loop_for(3));
        assert_eq!(third.through(3).with_clock_offset(None).clock_micros, None);
        let long = (0..ROUTE_NODES_MAX as u64).fold(Route::owner(), |route, id| route.through(id));
        assert!(long.is_loop_for(99));
    }
}
