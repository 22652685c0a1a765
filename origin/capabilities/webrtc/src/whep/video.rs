//! A session's video: the track that it starts with, and its switches to other layers.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, OptionFuture};
use headwater_live::layers::{LayerHysteresis, keeps_up};
use headwater_media::{Broadcast, MediaKind, SessionId, Track, TrackName};
use headwater_sfu::{Bandwidth, OfferedCodecs, Sfu};
use tokio::sync::watch;
use tokio::time::Instant;

use super::arrival::TRACKS_WAIT;
use crate::layer_switch;
use crate::layers::{Layer, LayerSelector, Preference, first_layer};

/// Maximum wait for the owner to plan a rendition of video that the viewer cannot play.
const PLAN_WAIT: Duration = Duration::from_millis(300);
/// Maximum wait for a keyframe of a lighter or requested layer, and of a heavier one.
const KEYFRAME_WAIT_SHORT: Duration = Duration::from_millis(2_500);
const KEYFRAME_WAIT_LONG: Duration = Duration::from_secs(12);

/// The video to send, transcoded if necessary. Falls back to the first video track, so that the SFU
/// can report why it is unsuitable.
pub(super) async fn first_track(
    broadcast: &Broadcast,
    codecs: Option<OfferedCodecs>,
) -> Option<Track> {
    let first = broadcast.tracks().iter().find(|track| track.kind() == MediaKind::Video).cloned();
    if codecs.is_none() || first.is_none() {
        return first;
    }
    let mut changes = broadcast.watch();
    // A stream that has only just started has no plan yet.
    let planned = async {
        while first_layer(broadcast, codecs).is_none()
            && broadcast.renditions().is_empty()
            && changes.changed().await
        {}
    };
    let _ = tokio::time::timeout(PLAN_WAIT, planned).await;
    let Some(layer) = first_layer(broadcast, codecs) else { return first };
    let started = tokio::time::timeout(TRACKS_WAIT, layer_switch::started(broadcast, &layer)).await;
    // On a slow machine the viewer sees the rendition catch up.
    let lagging = || broadcast.track(&layer.name).filter(|track| track.config().is_some());
    started.ok().or_else(lagging).or(first)
}

/// A switch that waits for its layer's keyframe.
struct Switch {
    layer: TrackName,
    due: BoxFuture<'static, Track>,
}

/// The video of a running session.
pub(super) struct SessionVideo {
    broadcast: Broadcast,
    selector: Arc<LayerSelector>,
    preferences: watch::Receiver<Preference>,
    bandwidth: Option<Bandwidth>,
    climb: LayerHysteresis,
    switch: Option<Switch>,
}

impl SessionVideo {
    pub(super) fn new(
        broadcast: &Broadcast,
        selector: Arc<LayerSelector>,
        bandwidth: Option<Bandwidth>,
    ) -> Self {
        Self {
            broadcast: broadcast.clone(),
            preferences: selector.preferences(),
            selector,
            bandwidth,
            climb: LayerHysteresis::default(),
            switch: None,
        }
    }

    /// Follows the player's preference and the link's bandwidth until a switch is due, and returns
    /// its track. Cancel-safe.
    pub(super) async fn next_switch(&mut self) -> Track {
        loop {
            let estimated = OptionFuture::from(self.bandwidth.as_mut().map(Bandwidth::changed));
            let due = OptionFuture::from(self.switch.as_mut().map(|switch| &mut switch.due));
            let is_requested = tokio::select! {
                // Cannot fail: `selector` keeps the sender alive.
                _ = self.preferences.changed() => true,
                Some(()) = estimated => false,
                Some(track) = due => {
                    self.switch = None;
                    return track;
                }
            };
            self.update_layer(is_requested);
        }
    }

    /// Begins or cancels a switch to the layer that fits now. If `is_requested`, the player asked for
    /// it and no upgrade delay applies.
    pub(super) fn update_layer(&mut self, is_requested: bool) {
        let current = self.selector.current();
        let layers = self.selector.layers(&self.broadcast);
        layer_switch::request(&self.broadcast, current.name());
        self.probe_for_largest(&layers);
        let is_other = |layer: &&Layer| layer.name != *current.name() || current.is_finished();
        let Some(layer) = self.selector.choose(&layers, self.estimate()).filter(is_other) else {
            self.switch = None;
            self.climb.reset();
            return;
        };
        self.switch.take_if(|switch| switch.layer != layer.name);
        if self.switch.is_some() {
            return;
        }
        let has_stopped = current.is_finished() || !keeps_up(&current, &self.broadcast.tracks());
        if !layer.is_transcoded
            && !is_requested
            && let Some(target) = self.broadcast.track(&layer.name)
            && !self.climb.should_switch(&current, &target, has_stopped, Instant::now().into_std())
        {
            return;
        }
        let is_lighter = layers
            .iter()
            .any(|other| other.name == *current.name() && other.bitrate > layer.bitrate);
        let patience = match (has_stopped, is_requested || is_lighter) {
            (true, _) => Duration::ZERO,
            (false, true) => KEYFRAME_WAIT_SHORT,
            (false, false) => KEYFRAME_WAIT_LONG,
        };
        let due = layer_switch::at_keyframe(self.broadcast.clone(), layer.clone(), patience);
        self.switch = Some(Switch { layer: layer.name.clone(), due: Box::pin(due) });
    }

    fn probe_for_largest(&self, layers: &[Layer]) {
        let Some(bandwidth) = &self.bandwidth else { return };
        let largest = layers.iter().map(|layer| layer.bitrate).max().unwrap_or(0);
        bandwidth.set_wanted(largest.try_into().unwrap_or(u32::MAX));
    }

    fn estimate(&self) -> Option<u32> {
        self.bandwidth.as_ref().and_then(Bandwidth::video_bitrate)
    }

    /// Takes the result of [`Self::next_switch`].
    pub(super) async fn switch_to(&mut self, sfu: &Sfu, session: SessionId, layer: Track) {
        match sfu.switch_video(session, layer.clone()).await {
            Ok(()) => {
                let estimate = self.estimate();
                tracing::debug!(%session, layer = %layer.name(), estimate, "switched the viewer's layer");
                metrics::counter!("headwater_webrtc_layer_switches_total").increment(1);
                self.selector.set_current(layer);
            }
            // Retried on the next tick.
            Err(error) => tracing::debug!(%session, %error, "cannot switch the viewer's layer"),
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_media::WallTime;

    use super::*;
    use crate::whep::testing::{broadcast, header, vp8};

    #[test]
    fn the_largest_simulcast_layer_is_sent_regardless_of_order() {
        let layers = [
            ("video", 320),
            ("video-640p", 1_280),
            ("video-320p", 640),
            ("video-640p-2", 1_280),
            ("video-2", 1_920),
        ];
        let broadcast = broadcast();
        let _writers = layers.map(|(name, width)| {
            let name = TrackName::parse(name).unwrap();
            let mut writer = broadcast.add_track(name, MediaKind::Video).unwrap();
            writer.begin_group(header(vp8(width), WallTime(0))).unwrap();
            writer
        });
        let chosen = first_layer(&broadcast, None).unwrap();
        assert_eq!(chosen.name.as_str(), "video-640p", "and not another camera");
    }
}
