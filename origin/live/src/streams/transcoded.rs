//! The writers of a stream's transcoded audio tracks. The registry owns them, not the transcoder,
//! so that on a change of owner they are cut and handed over like the published tracks.

use std::sync::Arc;

use headwater_media::broadcast::AddTrackError;
use headwater_media::bus::WriteError;
use headwater_media::handover::Cut;
use headwater_media::{
    Broadcast, Epoch, Frame, GroupHeader, GroupSeq, MediaKind, TrackName, TrackWriter,
};
use parking_lot::Mutex;

use crate::clock::Clock;
use crate::ingest::{Mark, begin_empty, end_as_agreed};
use crate::ownership::Pulse;

/// The names of the tracks that an owner transcodes from the published ones.
pub const TRANSCODED_TRACKS: [&str; 2] = ["audio-opus", "audio-aac"];

/// The transcoded tracks of one broadcast. Clones are cheap and share their state.
#[derive(Clone)]
pub struct MadeTracks {
    shared: Arc<Shared>,
}

struct Shared {
    broadcast: Broadcast,
    clock: Clock,
    pulse: Arc<Pulse>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The first epoch in which this node owned the stream; earlier groups are never transcoded
    /// here. `None` before the first publisher.
    since: Option<Epoch>,
    tracks: Vec<Made>,
    /// There is no publisher, so writes are ignored.
    is_halted: bool,
    /// The broadcast has ended or moved to another node.
    is_over: bool,
}

struct Made {
    name: TrackName,
    /// `None` while the track is closed.
    writer: Option<TrackWriter>,
    /// Groups up to and including this one accept no more frames.
    done: Option<GroupSeq>,
    /// Inherited from the previous owner, and not yet resumed here.
    is_left: bool,
}

impl State {
    fn writers(&mut self) -> impl Iterator<Item = &mut TrackWriter> {
        self.tracks.iter_mut().filter_map(|made| made.writer.as_mut())
    }
}

impl MadeTracks {
    /// For a broadcast that this node owns from now on. `writers` belong to the tracks that the
    /// previous owner transcoded; a group that is still open lacks agreed frames and is aborted.
    #[doc(hidden)]
    pub fn new(
        broadcast: Broadcast,
        (clock, pulse): (Clock, Arc<Pulse>),
        writers: Vec<TrackWriter>,
    ) -> Self {
        let adopt = |mut writer: TrackWriter| {
            writer.abort_group();
            let track = writer.track();
            let done = track.newest().map(|group| group.seq());
            Made { name: track.name().clone(), writer: Some(writer), done, is_left: true }
        };
        let tracks = writers.into_iter().map(adopt).collect();
        let state = Mutex::new(State { tracks, ..State::default() });
        Self { shared: Arc::new(Shared { broadcast, clock, pulse, state }) }
    }

    /// Whether both handles refer to the same tracks.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// A publisher starts in `epoch`.
    #[doc(hidden)]
    pub fn begin(&self, epoch: Epoch) {
        let mut state = self.shared.state.lock();
        state.since.get_or_insert(epoch);
        state.is_halted = false;
    }

    /// The publisher has stopped: groups before `next` accept no more frames. Open groups stay open
    /// until [`Self::end_groups`] or [`Self::cut`].
    pub(super) fn halt(&self, next: GroupSeq) {
        let mut state = self.shared.state.lock();
        state.is_halted = true;
        for made in &mut state.tracks {
            made.done = made.done.max(next.0.checked_sub(1).map(GroupSeq));
        }
    }

    /// Ends the open groups.
    pub(super) fn end_groups(&self) {
        self.shared.state.lock().writers().for_each(TrackWriter::end_group);
    }

    /// Adds a gap marker to every track.
    pub(super) fn mark(&self, mark: Mark) -> Result<(), WriteError> {
        self.shared.state.lock().writers().try_for_each(|writer| begin_empty(writer, mark))
    }

    /// Ends the open groups at the cuts agreed by the cluster; see [`end_as_agreed`].
    pub(super) fn cut(&self, cuts: &[Cut]) {
        self.shared.state.lock().writers().for_each(|writer| end_as_agreed(writer, cuts));
    }

    /// Returns the writers, for another node to continue the broadcast.
    pub(super) fn hand_over(&self) -> Vec<TrackWriter> {
        let mut state = self.shared.state.lock();
        state.is_over = true;
        state.tracks.drain(..).filter_map(|made| made.writer).collect()
    }

    /// Finishes all tracks.
    pub(super) fn end(&self) {
        self.hand_over().into_iter().for_each(TrackWriter::finish);
    }

    /// Tracks that the previous owner transcoded and that this node has not resumed yet.
    #[must_use]
    pub fn left(&self) -> Vec<TrackName> {
        let state = self.shared.state.lock();
        let left = state.tracks.iter().filter(|made| made.is_left);
        left.map(|made| made.name.clone()).collect()
    }

    /// Returns a writer for a track, which is created if necessary.
    ///
    /// # Errors
    /// The broadcast has reached its track limit, or has ended.
    pub fn open(&self, name: &TrackName) -> Result<MadeWriter, AddTrackError> {
        let mut state = self.shared.state.lock();
        if state.is_over {
            return Err(AddTrackError::Ended);
        }
        let add = || self.shared.broadcast.add_track(name.clone(), MediaKind::Audio);
        match state.tracks.iter_mut().find(|made| made.name == *name) {
            Some(made) => {
                made.is_left = false;
                if made.writer.is_none() {
                    made.writer = Some(add()?);
                }
            }
            None => {
                let (name, writer) = (name.clone(), Some(add()?));
                state.tracks.push(Made { name, writer, done: None, is_left: false });
            }
        }
        drop(state);
        Ok(MadeWriter { tracks: self.clone(), name: name.clone() })
    }

    /// Removes a track from the broadcast. If it is reopened, it continues after its last group.
    pub fn close(&self, name: &TrackName) {
        let mut state = self.shared.state.lock();
        let Some(made) = state.tracks.iter_mut().find(|made| made.name == *name) else { return };
        let Some(writer) = made.writer.take() else { return };
        made.is_left = false;
        made.done = made.done.max(writer.track().newest().map(|group| group.seq()));
        self.shared.broadcast.remove_track(name);
        writer.finish();
    }
}

/// Writes one transcoded track. Writes that are no longer allowed are silently ignored.
pub struct MadeWriter {
    tracks: MadeTracks,
    name: TrackName,
}

impl MadeWriter {
    /// Calls `act` with the track and the first epoch transcoded here, which is `None` while writes
    /// are ignored.
    fn with<T>(&self, act: impl FnOnce(&mut Made, Option<Epoch>) -> T) -> Option<T> {
        let mut state = self.tracks.shared.state.lock();
        let since = state.since.filter(|_| !state.is_halted);
        state.tracks.iter_mut().find(|made| made.name == self.name).map(|made| act(made, since))
    }

    /// Whether the track was closed or handed over to another node.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.with(|made, _| made.writer.is_none()).unwrap_or(true)
    }

    /// Whether the node must first confirm its ownership after a pause. Frames transcoded in the
    /// meantime are lost.
    #[must_use]
    pub fn must_wait(&self) -> bool {
        let shared = &self.tracks.shared;
        shared.pulse.is_late(shared.clock.now())
    }

    /// Whether this source group should be transcoded here.
    #[must_use]
    pub fn wants(&self, source: &GroupHeader) -> bool {
        self.with(|made, since| made.wants(source, since)).unwrap_or(false)
    }

    /// Whether a group is open.
    #[must_use]
    pub fn is_in_group(&self) -> bool {
        let open =
            |made: &mut Made, _| made.writer.as_ref().is_some_and(|it| it.current().is_some());
        self.with(open).unwrap_or(false)
    }

    /// Begins a group, if [`Self::wants`] it.
    ///
    /// # Errors
    /// See [`TrackWriter::begin_group`].
    pub fn begin_group(&self, header: GroupHeader) -> Result<(), WriteError> {
        let begin = |made: &mut Made, since| {
            let wanted = made.wants(&header, since);
            match made.writer.as_mut().filter(|_| wanted) {
                Some(writer) => writer.begin_group(header),
                None => Ok(()),
            }
        };
        self.with(begin).unwrap_or(Ok(()))
    }

    /// Adds a frame to the open group, if one is open.
    ///
    /// # Errors
    /// See [`TrackWriter::append`].
    pub fn append(&self, frame: Frame) -> Result<(), WriteError> {
        let append = |made: &mut Made, since: Option<Epoch>| {
            let writer =
                made.writer.as_mut().filter(|it| since.is_some() && it.current().is_some());
            writer.map_or(Ok(()), |writer| writer.append(frame))
        };
        self.with(append).unwrap_or(Ok(()))
    }

    /// Ends the open group.
    pub fn end_group(&self) {
        self.with(|made, _| made.writer.as_mut().map(TrackWriter::end_group));
    }
}

impl Made {
    fn wants(&self, source: &GroupHeader, since: Option<Epoch>) -> bool {
        let here = since.is_some_and(|since| source.epoch >= since);
        here && self.done.is_none_or(|done| source.seq > done)
    }
}
