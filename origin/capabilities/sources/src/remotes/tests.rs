//! Sources on real sockets, against servers that behave as those in the field are reported to.

mod camera;
mod cameras;
mod failures;
mod moves;

use std::sync::Arc;
use std::time::Duration;

use headwater_context::testing::TestNode;
use headwater_media::codec::h264::is_repeat;
use headwater_media::{Broadcast, Frame, Item, Start, TrackName};
use serde_json::Value;
use tokio::time::{sleep, timeout};

use crate::{SCHEMA, Sources};

const PATIENCE: Duration = Duration::from_secs(40);

/// A node that pulls the stream `cam`.
struct Puller {
    node: TestNode,
    sources: Arc<Sources>,
}

impl Puller {
    async fn start(from: &str) -> Self {
        Self::with(&format!("from = '{from}'")).await
    }

    async fn with(keys: &str) -> Self {
        let mut node =
            TestNode::start(&[SCHEMA], &format!("[[pull]]\nstream = 'cam'\n{keys}")).await;
        let sources = Sources::new(&node.context, node.rules.share());
        node.serve(sources.clone());
        Self { node, sources }
    }

    /// Waits until the source is listed in a way that `fits`.
    async fn until(&self, fits: impl Fn(&Value) -> bool) -> Value {
        let list = self.node.until("GET /api/v1/sources", |list| fits(&list["sources"][0])).await;
        list["sources"][0].clone()
    }

    /// Waits for a problem that has these `words`, and checks that it shows no secret and no debug text.
    async fn expect_problem(&self, words: &str) -> Value {
        let source = self
            .until(|source| source["problem"].as_str().is_some_and(|text| text.contains(words)))
            .await;
        let problem = source["problem"].as_str().unwrap();
        assert!(!source.to_string().contains("hidden"), "{source}");
        assert!(!problem.contains(['{', '"']) && !problem.contains("os error"), "{problem}");
        source
    }

    fn broadcast(&self) -> Option<Broadcast> {
        self.node.context.streams.owned(&"cam".parse().unwrap()).map(|(broadcast, _)| broadcast)
    }

    /// A track's next `count` frames, from its newest keyframe on.
    async fn frames(&self, track: &TrackName, count: usize) -> Vec<Frame> {
        let read = async {
            let mut cursor = loop {
                match self.broadcast().and_then(|broadcast| broadcast.track(track)) {
                    Some(track) => break track.read(Start::Newest),
                    None => sleep(Duration::from_millis(10)).await,
                }
            };
            let mut frames = Vec::new();
            while frames.len() < count {
                match cursor.try_next() {
                    // A jump of the camera's clock may leave a pause, which the node fills.
                    Some(Item::Frame(frame)) if is_repeat(&frame.frame().unwrap().payload) => {}
                    Some(Item::Frame(frame)) => frames.push(frame.frame().unwrap().clone()),
                    Some(Item::End) => panic!("{track} has ended"),
                    Some(_) => {}
                    None => cursor.changed().await,
                }
            }
            frames
        };
        match timeout(PATIENCE, read).await {
            Ok(frames) => frames,
            Err(_) => panic!("no {track}: {}", self.until(|_| true).await),
        }
    }
}
