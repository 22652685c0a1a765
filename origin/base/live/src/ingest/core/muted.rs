//! Keeps a stream's audio going, as silence, for a publisher that takes over without any.
//!
//! Players stop for good when a track that they play goes away.

use headwater_media::{Codec, MediaKind, TrackName};

use super::StreamCore;
use super::track::{Keeper, SessionTrack};
use crate::ingest::types::TrackId;

/// 20 ms.
const OPUS_SAMPLES: u16 = 960;

impl StreamCore {
    /// Adds a track of silence from `start`, in microseconds, if the session needs one.
    pub(super) fn mute_missing_audio(&mut self, start: i64) {
        let Some(session) = self.session.as_mut().filter(|session| session.was_standby) else {
            return;
        };
        if session.tracks.iter().any(|track| track.kind == MediaKind::Audio) {
            return;
        }
        let mut outputs = self.outputs.iter().enumerate();
        let Some((at, output)) = outputs.find(|(_, it)| it.name == TrackName::audio()) else {
            return;
        };
        let Some(config) = &output.config else { return };
        let samples = match &config.codec {
            Codec::Aac(aac) => aac.frame_samples,
            _ => OPUS_SAMPLES,
        };
        let mut track = SessionTrack::new(at, MediaKind::Audio);
        track.configure(config.codec.clone());
        track.is_muted = true;
        if let Keeper::Audio(keeper) = &mut track.keeper {
            keeper.begin_at(super::pauses::ticks(start, config.rate), samples.into());
        }
        session.clock.add_track(MediaKind::Audio);
        session.tracks.push(track);
        session.check_at = 0;
    }

    /// Gives the track of silence to a publisher that announces audio after all.
    pub(super) fn unmute(&mut self) -> Option<TrackId> {
        let mut tracks = self.session.as_mut()?.tracks.iter_mut().enumerate();
        let (n, track) = tracks.find(|(_, track)| track.is_muted)?;
        track.is_muted = false;
        Some(TrackId(n))
    }
}
