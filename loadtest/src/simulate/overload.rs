//! Finds out whether the cluster is large enough: overloaded uplinks, and the viewers affected.

use serde::Serialize;

use super::sample::Sample;

/// Demand beyond the nodes' capacity.
#[derive(Debug, Clone, Copy, Default, Serialize)]
pub struct Overload {
    /// Seconds summed over all nodes.
    pub node_seconds: u64,
    /// Of them, seconds in which demand exceeded the node's uplink.
    pub overloaded_seconds: u64,
    /// Times that a full node turned a viewer away.
    pub turned_away: u64,
    /// Peak number of viewers without a node.
    pub waiting_most: u64,
    /// Viewers at the end whose stream crosses an overloaded node or link: they miss frames.
    pub with_gaps: u64,
}

impl Overload {
    /// Adds one second of `nodes` nodes.
    pub(super) fn note(&mut self, sample: &Sample, nodes: usize) {
        self.node_seconds += nodes as u64;
        self.overloaded_seconds += sample.overloaded_relays + sample.overloaded_origins;
        self.waiting_most = self.waiting_most.max(sample.waiting);
    }

    /// Share of node seconds with overload.
    #[must_use]
    pub fn share(&self) -> f64 {
        self.overloaded_seconds as f64 / self.node_seconds.max(1) as f64
    }

    /// The cluster's shortage at the end as a sentence; `None` if it is large enough.
    pub(super) fn verdict(&self, end: &Sample) -> Option<String> {
        let mut wrong = Vec::new();
        // One viewer in a thousand may just be moving from a full node to the next.
        if end.waiting * 1_000 > end.viewers {
            wrong.push(format!("{} viewers find no node with capacity", end.waiting));
        }
        if self.with_gaps > 0 {
            wrong.push(format!("{} viewers miss frames", self.with_gaps));
        }
        if end.overloaded_origins > 0 {
            let origins = end.overloaded_origins;
            wrong.push(format!("the uplinks of {origins} origins are overloaded"));
        }
        (!wrong.is_empty()).then(|| format!("The cluster is too small: {}.", wrong.join(", ")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cluster_that_leaves_viewers_waiting_is_too_small() {
        let mut overload = Overload::default();
        let mut sample = Sample { overloaded_relays: 1, waiting: 7, ..Sample::default() };
        overload.note(&sample, 4);
        sample.overloaded_relays = 0;
        overload.note(&sample, 4);
        assert_eq!((overload.share(), overload.waiting_most), (0.125, 7));
        assert!(overload.verdict(&sample).unwrap().contains("7 viewers find no node"));
        assert_eq!(overload.verdict(&Sample::default()), None);
    }
}
