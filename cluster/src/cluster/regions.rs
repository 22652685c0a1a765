//! Origins in several regions: their distances, and the region that the operator prefers.

use std::time::Duration;

use bytes::Bytes;

use super::{Cluster, Inner, SharedError};
use crate::id::Region;
use crate::layout::{LEADER_REGION, distance_warning, region_warnings};

impl Cluster {
    /// Keeps the leader in `region` while an origin there can lead; with `None` it stays where it is.
    ///
    /// # Errors
    /// No quorum in time, or this is a relay.
    #[doc(hidden)]
    pub async fn set_leader_region(&self, region: Option<&Region>) -> Result<(), SharedError> {
        let name = region.map(|region| Bytes::from(region.to_string()));
        self.change_shared(LEADER_REGION, |_| name.clone()).await
    }

    /// What is risky about where the origins stand, each with its remedy.
    #[doc(hidden)]
    #[must_use]
    pub fn layout_warnings(&self) -> Vec<String> {
        let (view, voters) = (self.inner.view(), self.inner.voters());
        let mut warnings = region_warnings(&view, &voters);
        let origins = self.inner.links.to_origins().into_iter();
        let distances =
            origins.filter_map(|(node, link)| Some((link.round_trip(), view.node(node)?)));
        if let Some((round_trip, node)) = distances.max_by_key(|(round_trip, _)| *round_trip) {
            let name = node.info.name.as_str();
            warnings.extend(distance_warning(name, round_trip, self.inner.lease()));
        }
        warnings
    }

    /// The round trip to the farthest origin that this node is connected with.
    #[doc(hidden)]
    #[must_use]
    pub fn longest_round_trip(&self) -> Duration {
        self.inner.longest_round_trip()
    }
}

impl Inner {
    pub(super) fn longest_round_trip(&self) -> Duration {
        if let Some(upstream) = self.upstream() {
            return upstream.connection().map(|live| live.connection.rtt()).unwrap_or_default();
        }
        let origins = self.links.to_origins();
        origins.iter().map(|(_, link)| link.round_trip()).max().unwrap_or_default()
    }
}
