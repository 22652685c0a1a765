//! Prepares a WHEP session's start on a layer, or its switch to another.

use std::time::Duration;

use headwater_live::layers::newest;
use headwater_media::{Broadcast, Item, RenditionRequest, Start, Track, TrackName};
use tokio::time::Instant;

use crate::layers::Layer;

/// A rendition that is this close to its source has caught up: decoders hold a few frames.
const CAUGHT_UP_MICROS: i64 = 400_000;
const CAUGHT_UP_FRAMES: i64 = 6;
/// Polling interval while a rendition starts.
const START_INTERVAL: Duration = Duration::from_millis(25);

/// Starts the rendition `name`, or keeps it running, if it is a planned one.
pub(crate) fn request(broadcast: &Broadcast, name: &TrackName) {
    if broadcast.rendition(name.as_str()).is_some() {
        let at = Instant::now().into_std();
        broadcast.request_rendition(RenditionRequest {
            name: name.clone(),
            at,
            backlog: Duration::ZERO,
        });
    }
}

/// The layer's track, if it is at the live edge.
pub(crate) fn live_track(broadcast: &Broadcast, layer: &Layer) -> Option<Track> {
    let track = broadcast.track(&layer.name)?;
    if !layer.is_transcoded {
        return Some(track);
    }
    let source = broadcast.track(&TrackName::video())?;
    let config = source.config()?;
    let frame_micros =
        i64::from(config.parts.frame_ticks) * 1_000_000 / i64::from(config.rate.hz());
    let behind = newest(&source)?.micros_since(newest(&track)?);
    (behind <= CAUGHT_UP_MICROS.max(CAUGHT_UP_FRAMES * frame_micros)).then_some(track)
}

/// Waits for [`live_track`], which for a rendition may take for ever.
pub(crate) async fn started(broadcast: &Broadcast, layer: &Layer) -> Track {
    loop {
        request(broadcast, &layer.name);
        if let Some(track) = live_track(broadcast, layer) {
            return track;
        }
        tokio::time::sleep(START_INTERVAL).await;
    }
}

/// Waits until the layer has a new keyframe, or for `patience` after it has started. A switch at any
/// other time must send all frames since the last one, in a burst.
pub(crate) async fn at_keyframe(broadcast: Broadcast, layer: Layer, patience: Duration) -> Track {
    let track = started(&broadcast, &layer).await;
    let mut cursor = track
        .read(track.newest().map_or(Start::Oldest, |frame| Start::At(frame.seq(), frame.len())));
    track.request_keyframe();
    let keyframe = async {
        loop {
            match cursor.next().await {
                Item::Frame(frame) if frame.frame().is_some_and(|frame| frame.keyframe) => return,
                Item::End => return,
                _ => {}
            }
        }
    };
    // Either way the switch is due.
    let _ = tokio::time::timeout(patience, keyframe).await;
    track
}
