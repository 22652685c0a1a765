//! A session's audio: chooses its track, and keeps that transcoded to Opus.

use headwater_context::Context;
use headwater_live::layers::keeps_up;
use headwater_media::{Broadcast, Language, MediaKind, StreamName, Track, TrackName};
use headwater_sfu::SfuError;
use headwater_transcode::audio::{AudioTarget, Listening};

use super::arrival::TRACKS_WAIT;
use crate::layers;

pub(super) struct SessionAudio {
    track: Track,
    /// Keeps the transcoder running.
    _listening: Option<Listening>,
    /// It is not the first audio track, so this node converts it whichever owns the stream.
    is_other_language: bool,
}

impl SessionAudio {
    /// The audio in `language`, or else the first, as Opus: transcoded from AAC if necessary. The first
    /// falls back to the original track, so that the SFU can report why it is unsuitable.
    ///
    /// # Errors
    /// The stream has another track in `language`, which cannot be transcoded now.
    pub(super) async fn choose(
        context: &Context,
        broadcast: &Broadcast,
        language: Option<&Language>,
    ) -> Result<Option<Self>, SfuError> {
        if let Some(other) = language.and_then(|language| other_language(broadcast, language)) {
            let opus = context.bridges.local_opus(broadcast, &other, TRACKS_WAIT).await;
            let Some((track, _listening)) = opus else {
                let why = "this language cannot be converted to Opus now: play it by HLS";
                return Err(SfuError::NotAcceptable(why.to_owned()));
            };
            return Ok(Some(Self { track, _listening, is_other_language: true }));
        }
        let opus = context.bridges.track(broadcast, AudioTarget::Opus, TRACKS_WAIT).await;
        let chosen = opus.or_else(|| Some((published_audio(broadcast)?, None)));
        Ok(chosen.map(|(track, _listening)| Self { track, _listening, is_other_language: false }))
    }

    pub(super) fn track(&self) -> &Track {
        &self.track
    }

    /// Keeps audio transcoding running. It moves here if this node becomes the stream's owner. Also
    /// retries for a session that got no audio because the transcoder limit was reached.
    pub(super) fn keep_transcoding(&mut self, context: &Context, stream: &StreamName) {
        let is_transcoded = *self.track.name() == AudioTarget::Opus.track_name();
        let needs_transcoder = is_transcoded || is_unsupported(&self.track);
        if needs_transcoder && !self.is_other_language {
            let broadcast = context.streams.get(stream);
            self._listening = broadcast
                .and_then(|broadcast| context.bridges.listen(&broadcast, AudioTarget::Opus));
        }
    }
}

/// The first audio track that WebRTC carries, or else the first.
pub(super) fn published_audio(broadcast: &Broadcast) -> Option<Track> {
    let tracks = broadcast.tracks();
    let audio = || tracks.iter().filter(|track| track.kind() == MediaKind::Audio);
    let fits = |track: &&Track| {
        track.config().is_some_and(|config| layers::is_supported(&config.codec))
            && keeps_up(track, &tracks)
    };
    audio().find(fits).or_else(|| audio().next()).cloned()
}

/// The track in `language`, unless the first audio track has it, or none does.
fn other_language(broadcast: &Broadcast, language: &Language) -> Option<Track> {
    let speaks = |track: &Track| {
        track.kind() == MediaKind::Audio
            && is_playable(track)
            && track.language().as_ref() == Some(language)
    };
    if broadcast.track(&TrackName::audio()).is_some_and(|first| speaks(&first)) {
        return None;
    }
    broadcast.tracks().iter().find(|track| speaks(track)).cloned()
}

/// Whether a session could receive this audio track, which can always be transcoded.
pub(super) fn is_playable(track: &Track) -> bool {
    !track.is_finished() && track.config().is_some()
}

/// Whether the track is in a codec that WebRTC cannot carry.
pub(super) fn is_unsupported(track: &Track) -> bool {
    track.config().is_some_and(|config| !layers::is_supported(&config.codec))
}
