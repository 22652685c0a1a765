//! The events of the streams that are published here, for the rest of the node.

use std::time::Duration;

use headwater_media::event::{Content, Event};
use headwater_media::{StreamName, WallTime};

use super::Streams;
use crate::events::{EventReceipt, EventRefusal, SharedEventSettings, Source, When};

#[doc(hidden)]
impl Streams {
    pub fn event_settings(&self) -> &SharedEventSettings {
        &self.shared.event_settings
    }

    /// Adds an event for the capture time `at`, by default now.
    pub fn post_event(
        &self,
        name: &StreamName,
        content: Content,
        at: Option<WallTime>,
    ) -> Result<EventReceipt, EventRefusal> {
        let now = self.shared.clock.now();
        let when = When::Date(at.unwrap_or(now));
        let posted = self
            .shared
            .table
            .read(name, |stream| stream.core.lock().post(content, when, Source::Api, now));
        let receipt = posted.unwrap_or(Err(EventRefusal::NotLive))?;
        // Frames may be dated a little ahead of the clock.
        Ok(EventReceipt { late: receipt.late && at.is_some(), ..receipt })
    }

    /// Each stream that has state other than captions, with that state.
    pub fn event_states(&self) -> Vec<(StreamName, Vec<Event>)> {
        let mut all = Vec::new();
        self.shared.table.for_each(|stream| {
            let core = stream.core.lock();
            let state: Vec<_> = core
                .state()
                .iter()
                .filter(|event| !event.content.format.is_text())
                .cloned()
                .collect();
            all.extend((!state.is_empty()).then(|| (stream.broadcast.name().clone(), state)));
        });
        all
    }

    /// See [`crate::events::Angle::latency`].
    pub fn angle_latency(&self, name: &StreamName) -> Option<Duration> {
        let latency = self.shared.event_settings.read().angles.get(name)?.latency;
        (!latency.is_zero()).then_some(latency)
    }
}
