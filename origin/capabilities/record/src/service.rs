//! Recording as a capability of a node.

use std::sync::Arc;

use async_trait::async_trait;
use axum::Router;
use headwater_cluster::id::NodeId;
use headwater_context::calls::CallKind;
use headwater_context::meeting::Events;
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use headwater_media::{StreamName, WallTime};

use crate::recorder::stand_in;
use crate::recordings::{RecordingStatus, Recordings};
use crate::{api, vod};

/// Records a node's streams, and serves recordings.
pub struct RecordService(pub(crate) Arc<Recordings>);

impl RecordService {
    pub fn new(context: &Arc<Context>, events: Arc<dyn Events>) -> Arc<Self> {
        Arc::new(Self(Recordings::new(Arc::clone(context), events)))
    }

    /// The stream's recording and this node's uploads of it, for the API.
    pub fn describe(&self, stream: &StreamName) -> Option<RecordingStatus> {
        self.0.describe(stream)
    }

    /// When the stream's running recording began, if this node serves it.
    pub fn running_since(&self, stream: &StreamName) -> Option<WallTime> {
        let id = self.0.running(stream)?;
        self.0.archives.is_served(stream).then(|| WallTime(id.micros()))
    }
}

#[async_trait]
impl Capability for RecordService {
    fn routes(self: Arc<Self>) -> Router {
        vod::router().with_state(Arc::clone(&self.0))
    }

    fn api(self: Arc<Self>, api: &mut Api) {
        api::add(Arc::clone(&self.0), api);
    }

    async fn run(self: Arc<Self>) {
        Arc::clone(&self.0).run().await;
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::RecordingUpload]
    }

    async fn answer_node(&self, from: NodeId, _: CallKind, call: &[u8]) -> Vec<u8> {
        self.0.answer(from, call).await
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        let recorded = self.0.running(stream).and_then(|_| self.0.context.packager.get(stream));
        let no_video = recorded.and_then(|renditions| stand_in::warning(&renditions));
        self.0.check(stream).err().iter().map(ToString::to_string).chain(no_video).collect()
    }

    async fn finish(&self) {
        self.0.finish().await;
    }
}
