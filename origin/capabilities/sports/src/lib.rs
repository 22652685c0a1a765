//! Events and captions by the API, and camera angles. The stream's owner puts events on frames; this crate
//! gets them there, and tells each node's streams what the cluster has settled.
//!
//! Internal to Headwater: only what the crate `headwater` re-exports is a stable API.
#![doc(hidden)]

mod api;
mod calls;
mod config;
mod rules;
mod state_copies;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use headwater_context::calls::CallKind;
use headwater_context::meeting::Scenes;
use headwater_context::stream_rules::{Rules, StreamRules};
use headwater_context::versions::Releases;
use headwater_context::{Capability, Context};
use headwater_http::api::Api;
use headwater_media::StreamName;
use headwater_media::captions::CaptionTracks;
use tokio::sync::watch;

use self::config::EventsSection;
pub use self::config::SCHEMA;
use self::rules::{AngleRule, CaptionRule};

/// Well within the time after which an unused pull ends.
const PULL_INTERVAL: Duration = Duration::from_secs(2);

pub struct Sports {
    context: Arc<Context>,
    captions: Rules<CaptionRule>,
    angles: Rules<AngleRule>,
    /// The angles of the demo's match, and its captions.
    demo: watch::Sender<(Vec<StreamName>, CaptionTracks)>,
    releases: watch::Receiver<Releases>,
}

#[async_trait]
impl Capability for Sports {
    fn api(self: Arc<Self>, api: &mut Api) {
        api::add(self, api);
    }

    /// Ends with the cluster.
    async fn run(self: Arc<Self>) {
        tokio::select! {
            () = self.follow() => {}
            () = self.follow_releases() => {}
            () = state_copies::keep(&self.context), if self.context.may_own() => {}
        }
    }

    fn calls(&self) -> &'static [CallKind] {
        &[CallKind::StreamEvents]
    }

    async fn answer(&self, _: CallKind, call: &[u8]) -> Vec<u8> {
        calls::answer(&self.context, call)
    }

    fn warnings(&self, stream: &StreamName) -> Vec<String> {
        [self.captions.entries().warnings(stream), self.angles.entries().warnings(stream)].concat()
    }
}

impl Scenes for Sports {
    fn angles_of(&self, stream: &StreamName) -> Vec<StreamName> {
        let entries = self.angles.entries();
        let demo = self.demo.borrow();
        let mut scenes = entries.readable().map(|(streams, _)| streams).chain([&demo.0]);
        scenes.find(|streams| streams.contains(stream)).cloned().unwrap_or_default()
    }
}

impl Sports {
    pub fn new(
        context: &Arc<Context>,
        rules: &mut StreamRules,
        releases: watch::Receiver<Releases>,
    ) -> Arc<Self> {
        let (captions, angles) = (rules.share(), rules.share());
        Arc::new(Self {
            context: Arc::clone(context),
            captions,
            angles,
            demo: Default::default(),
            releases,
        })
    }

    /// While a node does not know events, no stream carries any. One that nobody has heard yet does not
    /// count: if it is older, it gives up each group with events, and so serves no part with other bytes.
    async fn follow_releases(&self) {
        let mut releases = self.releases.clone();
        while releases.changed().await.is_ok() {
            self.context.streams.event_settings().write().older_node = match &*releases.borrow() {
                Releases::Mixed(node) => Some(node.clone()),
                Releases::Unknown | Releases::Current => None,
            };
        }
        std::future::pending().await
    }

    /// Adds the demo's match, on this node.
    pub fn add_demo(&self, angles: Vec<StreamName>, languages: Vec<String>) {
        self.demo.send_replace((angles, CaptionTracks { languages, channels: Vec::new() }));
    }

    /// The captions that are declared for a stream.
    pub fn captions_of(&self, stream: &StreamName) -> CaptionTracks {
        let entries = self.captions.entries();
        let (demo, mut tracks) = (self.demo.borrow(), CaptionTracks::default());
        let declared = entries.of(stream).find_map(|(_, rule)| Some(&rule.as_ref().ok()?.0));
        declared
            .or((demo.0.first() == Some(stream)).then_some(&demo.1))
            .inspect(|declared| tracks.merge(declared));
        tracks
    }

    /// Keeps the node's streams in step with the rules.
    async fn follow(&self) {
        let Context { cluster, streams, reloads, .. } = &*self.context;
        let (mut views, mut changes) = (cluster.changes(), streams.watch());
        let (mut reloads, mut demo) = (reloads.clone(), self.demo.subscribe());
        loop {
            let has_angles = self.apply_angles();
            let limits = reloads.borrow().section::<EventsSection>().limits();
            streams.event_settings().write().limits = limits;
            for broadcast in streams.list() {
                let tracks = self.captions_of(broadcast.name());
                if broadcast
                    .declared_captions()
                    .map_or(!tracks.is_empty(), |known| *known != tracks)
                {
                    broadcast.declare_captions(Some(tracks));
                }
            }
            tokio::select! {
                changed = views.changed() => if changed.is_err() { return },
                Ok(()) = changes.changed() => {}
                Ok(()) = reloads.changed() => {}
                Ok(()) = demo.changed() => {}
                () = tokio::time::sleep(PULL_INTERVAL), if has_angles => {}
            }
        }
    }

    /// Returns whether there are any. A node that has a scene's first stream gets the others too, since a
    /// replay needs their past.
    fn apply_angles(&self) -> bool {
        let (entries, streams) = (self.angles.entries(), &self.context.streams);
        let (demo, usual, mut angles) =
            (self.demo.borrow().0.clone(), AngleRule::default(), HashMap::new());
        for (names, rule) in entries.readable().chain([(&demo, &usual)]) {
            let is_used = names
                .first()
                .and_then(|first| streams.get(first))
                .is_some_and(|first| !first.is_dormant());
            for (index, name) in names.iter().enumerate() {
                angles.entry(name.clone()).or_insert(rule.angle(index));
                if is_used
                    && index > 0
                    && let Some(other) = streams.find(name)
                {
                    other.note_use();
                }
            }
        }
        let has_angles = !angles.is_empty();
        streams.event_settings().write().angles = angles;
        has_angles
    }
}
