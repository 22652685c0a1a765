//! An origin fills the breaks of a relay's stream, since only origins know the ad server.

use headwater_cluster::command::Role;
use headwater_cluster::id::NodeId;
use headwater_context::calls::CallKind;
use headwater_media::StreamName;

use crate::{AdBreak, AdService, BREAKS};

impl AdService {
    pub(crate) async fn have_origin_fill(&self, stream: &StreamName, one: &AdBreak) {
        if self.rule(stream).is_none() {
            return;
        }
        // Texts always serialize.
        let call = serde_json::to_vec(&(stream, one.id())).unwrap_or_default();
        let call = CallKind::FillAdBreak.with_body(&call);
        if let Err(error) = self.context.cluster.call_origin(call).await {
            tracing::warn!(%stream, error, "no origin has confirmed that it fills a break");
        }
    }

    pub(crate) async fn fill_for_relay(&self, relay: NodeId, call: &[u8]) {
        let Ok((stream, id)) = serde_json::from_slice::<(StreamName, String)>(call) else { return };
        let view = self.context.cluster.view().borrow().clone();
        let is_owner = view.stream(&stream).is_some_and(|record| record.claimant.node == relay);
        if !is_owner || self.context.cluster.role() != Role::Origin {
            return;
        }
        let mut breaks = BREAKS.get(&view, &stream).ok().flatten().into_iter().flatten();
        if let Some(empty) = breaks.find(|one| one.id() == id && one.ads.is_empty()) {
            self.fill(&stream, &empty).await;
        }
    }
}
