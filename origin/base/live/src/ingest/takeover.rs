//! Keeps what a publisher sends while a fallback still has its stream, from its first keyframe until
//! the cluster has granted the stream.

use headwater_media::codec::Resolution;
use headwater_media::{Codec, MediaKind, WallTime};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use super::core::StreamCore;
use super::pause_buffer::{PauseBuffer, Step};
use super::publisher::Publisher;
use super::types::{PushError, RawFrame, TrackId};

/// A track, and if it is a layer, of which track and in which size.
type Announced = (MediaKind, Option<(TrackId, Resolution)>);

/// Shared by a waiting [`Publisher`], which fills it, and the task that claims the stream.
#[derive(Default)]
pub(crate) struct Takeover {
    /// Cancelled at the first frame with which the stream can go on.
    pub(crate) can_begin: CancellationToken,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    tracks: Vec<Announced>,
    /// Each track's configuration at the first kept frame.
    codecs: Vec<(TrackId, Codec)>,
    has_video_frames: bool,
    kept: PauseBuffer,
    /// The publisher of the stream itself, once that is granted.
    successor: Option<Publisher>,
}

impl State {
    fn is_video(&self, track: TrackId) -> bool {
        self.tracks.get(track.0).is_some_and(|(kind, _)| *kind == MediaKind::Video)
    }
}

impl Takeover {
    /// Once there is a successor, that gets the call. The same holds for the next two.
    pub(super) fn add_track(&self, id: TrackId, track: Announced) -> Result<(), PushError> {
        let mut state = self.state.lock();
        if let Some(successor) = &mut state.successor {
            return successor.add(track.0, track.1).map(drop);
        }
        state.kept.add_track(id, track.0);
        state.tracks.push(track);
        Ok(())
    }

    pub(super) fn configure(&self, track: TrackId, codec: Codec) -> Result<(), PushError> {
        let mut state = self.state.lock();
        if let Some(successor) = &mut state.successor {
            return successor.configure(track, codec);
        }
        if self.can_begin.is_cancelled() {
            state.kept.configure(track, codec);
        } else {
            state.codecs.retain(|(known, _)| *known != track);
            state.codecs.push((track, codec));
        }
        Ok(())
    }

    /// `has_begun`: the publisher's frames have made a group, as audio does once no video has come.
    pub(super) fn push(
        &self,
        (track, frame): (TrackId, RawFrame),
        (arrival, now): (WallTime, WallTime),
        has_begun: bool,
    ) -> Result<(), PushError> {
        let mut state = self.state.lock();
        if let Some(successor) = &mut state.successor {
            return successor.push_received(track, frame, arrival, now);
        }
        let is_video = state.is_video(track);
        state.has_video_frames |= is_video;
        if is_video && frame.keyframe || has_begun && !state.has_video_frames {
            self.can_begin.cancel();
        }
        if self.can_begin.is_cancelled() {
            state.kept.push(track, frame, arrival);
        }
        Ok(())
    }

    /// Gives `successor` all that was kept. `waiting` is the session that the publisher has fed so far.
    pub(crate) fn complete(
        &self,
        mut successor: Publisher,
        waiting: &Mutex<StreamCore>,
        now: WallTime,
    ) -> Result<(), PushError> {
        let mut state = self.state.lock();
        for (kind, layer) in std::mem::take(&mut state.tracks) {
            successor.add(kind, layer)?;
        }
        successor.take_declarations(&waiting.lock());
        for (track, codec) in std::mem::take(&mut state.codecs) {
            successor.configure(track, codec)?;
        }
        for step in state.kept.take() {
            let done = match step {
                Step::Configure(track, codec) => successor.configure(track, codec),
                Step::Push(track, frame, at) => successor.push_received(track, frame, at, now),
            };
            match done {
                Err(error) if error.is_fatal() => return Err(error),
                Err(error) => tracing::debug!(%error, "dropped a buffered frame"),
                Ok(()) => {}
            }
        }
        state.successor = Some(successor);
        Ok(())
    }

    pub(super) fn take_successor(&self) -> Option<Publisher> {
        self.state.lock().successor.take()
    }
}
