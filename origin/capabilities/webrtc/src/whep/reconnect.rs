//! Decides whether a player would receive more in a new session than in its present one.

use std::sync::Arc;
use std::time::Duration;

use headwater_live::layers::keeps_up;
use headwater_media::{Broadcast, MediaKind, Track};
use headwater_sfu::OfferedCodecs;
use headwater_transcode::audio::AudioTarget;
use tokio::time::Instant;

use super::audio::{is_playable, is_unsupported, published_audio};
use crate::layer_switch;
use crate::layers::{LayerSelector, first_layer};

/// Video stalled this long while another track continues is unlikely to resume soon: when a publisher
/// resumes, its video tracks do not all restart at once.
const STALL_TIMEOUT: Duration = Duration::from_secs(3);

/// What a session receives, beside what its stream has.
pub(super) struct ReconnectCheck {
    broadcast: Broadcast,
    codecs: Option<OfferedCodecs>,
    video: Option<Arc<LayerSelector>>,
    audio: Option<Track>,
    /// Media kinds that the player requested but the stream did not have.
    missing: Vec<MediaKind>,
    /// Since when the video has been stalled while another track continues.
    stalled_since: Option<Instant>,
}

impl ReconnectCheck {
    pub(super) fn new(
        broadcast: Broadcast,
        codecs: Option<OfferedCodecs>,
        video: Option<Arc<LayerSelector>>,
        audio: Option<Track>,
        missing: Vec<MediaKind>,
    ) -> Self {
        Self { broadcast, codecs, video, audio, missing, stalled_since: None }
    }

    /// Why the session would receive more after reconnecting, if it would.
    pub(super) fn reason(&mut self, now: Instant) -> Option<&'static str> {
        if self.is_video_stalled() {
            let since = *self.stalled_since.get_or_insert(now);
            if now - since >= STALL_TIMEOUT {
                return Some("the publisher has stopped this video track; reconnect for another");
            }
        } else {
            self.stalled_since = None;
        }
        let has_more = self.is_audio_transcoded_now()
            || (self.lacks_video() && self.available_video().is_some())
            || (self.lacks_audio() && self.is_audio_available());
        has_more.then_some("the stream has more tracks now; reconnect to receive them")
    }

    /// Whether the video is stalled while a camera continues that the session cannot switch to.
    fn is_video_stalled(&self) -> bool {
        let Some(selector) = &self.video else { return false };
        !keeps_up(&selector.current(), &self.broadcast.tracks())
            && selector.layers(&self.broadcast).iter().all(|layer| !layer.active)
            && self.available_video().is_some()
    }

    fn lacks_video(&self) -> bool {
        // Another layer of the same camera needs no new session.
        let has_ended = self.video.as_ref().is_some_and(|selector| {
            selector.current().is_finished() && selector.layers(&self.broadcast).is_empty()
        });
        has_ended || self.missing.contains(&MediaKind::Video)
    }

    /// The video that a new session would get. A rendition is started for it.
    fn available_video(&self) -> Option<Track> {
        let layer = first_layer(&self.broadcast, self.codecs)?;
        layer_switch::request(&self.broadcast, &layer.name);
        layer_switch::live_track(&self.broadcast, &layer)
    }

    fn lacks_audio(&self) -> bool {
        let has_ended = self.audio.as_ref().is_some_and(Track::is_finished);
        has_ended || self.missing.contains(&MediaKind::Audio)
    }

    fn is_audio_available(&self) -> bool {
        published_audio(&self.broadcast).is_some_and(|track| is_playable(&track))
    }

    /// Whether audio that WebRTC cannot carry has got a track in Opus.
    fn is_audio_transcoded_now(&self) -> bool {
        if !self.audio.as_ref().is_some_and(is_unsupported) {
            return false;
        }
        let opus = self.broadcast.track(&AudioTarget::Opus.track_name());
        opus.is_some_and(|track| is_playable(&track))
    }
}

#[cfg(test)]
mod tests {
    use headwater_media::{GroupHeader, GroupSeq, TrackName, WallTime};

    use super::*;
    use crate::whep::testing::{broadcast, header, opus, vp8};

    #[test]
    fn a_viewer_must_reconnect_for_audio_that_starts_later() {
        let broadcast = broadcast();
        let missing = vec![MediaKind::Audio];
        let mut check = ReconnectCheck::new(broadcast.clone(), None, None, None, missing);
        assert_eq!(check.reason(Instant::now()), None);
        let mut audio = broadcast.add_track(TrackName::audio(), MediaKind::Audio).unwrap();
        assert_eq!(check.reason(Instant::now()), None, "announced but not started");
        audio.begin_group(header(opus(), WallTime(0))).unwrap();
        assert!(check.reason(Instant::now()).unwrap().contains("more"));
    }

    #[test]
    fn a_viewer_of_a_stalled_camera_must_reconnect_after_a_timeout() {
        let broadcast = broadcast();
        let mut cameras = ["video", "video-2"].map(|name| {
            broadcast.add_track(TrackName::parse(name).unwrap(), MediaKind::Video).unwrap()
        });
        let mut advance = |camera: usize, second: u64| {
            let wall = WallTime(i64::try_from(second).unwrap() * 1_000_000);
            let header = GroupHeader { seq: GroupSeq(second), ..header(vp8(640), wall) };
            cameras[camera].begin_group(header).unwrap();
        };
        advance(0, 0);
        advance(1, 0);
        let second = broadcast.tracks().last().cloned().unwrap();
        let video = Some(Arc::new(LayerSelector::new(0, second, None)));
        let mut check = ReconnectCheck::new(broadcast.clone(), None, video, None, Vec::new());
        let now = Instant::now();
        assert_eq!(check.reason(now), None);
        advance(0, 5);
        assert_eq!(check.reason(now), None, "it may resume soon");
        assert!(check.reason(now + STALL_TIMEOUT).unwrap().contains("stopped"));
        advance(1, 6);
        assert_eq!(check.reason(now + STALL_TIMEOUT), None, "it has resumed");
    }
}
