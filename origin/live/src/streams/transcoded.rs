//! Tracks that a stream's owner makes of its others: sound in a further codec.
//!
//! Their writers stand here, between who makes the frames and the table of streams. So their groups
//! end at one frame for all nodes when the owner changes, and the next owner goes on with the same
//! tracks, as it does with those that were published. Not here: what is made (`transcode`), when an
//! owner changes (`elsewhere`).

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

/// The tracks that are made here of one broadcast. Cheap to clone; all clones are one.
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
    /// Since when this node has owned the stream: what came before was another's to make, who has
    /// made it or not. None before the first publisher.
    since: Option<Epoch>,
    tracks: Vec<Made>,
    /// Nothing is added: there is no publisher.
    is_halted: bool,
    /// Another node makes them now.
    is_over: bool,
}

struct Made {
    name: TrackName,
    /// None while nobody wants the track.
    writer: Option<TrackWriter>,
    /// Nothing is added any more to groups up to this one.
    done: Option<GroupSeq>,
    /// The owner before has made it, and nobody here has gone on with it yet.
    is_left: bool,
}

impl State {
    fn writers(&mut self) -> impl Iterator<Item = &mut TrackWriter> {
        self.tracks.iter_mut().filter_map(|made| made.writer.as_mut())
    }
}

impl MadeTracks {
    /// For a broadcast that this node owns from now on. `writers` are of those that the owner before
    /// has made; a group that is still open has not got what was agreed of it, and is torn.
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

    /// Whether both are handles on the same tracks.
    #[must_use]
    pub fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.shared, &other.shared)
    }

    /// A publisher begins in `epoch`.
    #[doc(hidden)]
    pub fn begin(&self, epoch: Epoch) {
        let mut state = self.shared.state.lock();
        state.since.get_or_insert(epoch);
        state.is_halted = false;
    }

    /// The publisher adds nothing any more, the next group being `next`: what was made so far is all
    /// that will have been made of the groups before. Open ones stay as they are until
    /// [`Self::end_groups`] or [`Self::cut`].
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

    /// Makes a boundary without a publisher.
    pub(super) fn mark(&self, mark: Mark) -> Result<(), WriteError> {
        self.shared.state.lock().writers().try_for_each(|writer| begin_empty(writer, mark))
    }

    /// Ends the open groups where the cluster has agreed that they end; see [`end_as_agreed`].
    pub(super) fn cut(&self, cuts: &[Cut]) {
        self.shared.state.lock().writers().for_each(|writer| end_as_agreed(writer, cuts));
    }

    /// Another node goes on with the broadcast: gives the writers.
    pub(super) fn hand_over(&self) -> Vec<TrackWriter> {
        let mut state = self.shared.state.lock();
        state.is_over = true;
        state.tracks.drain(..).filter_map(|made| made.writer).collect()
    }

    /// The broadcast is over.
    pub(super) fn end(&self) {
        self.hand_over().into_iter().for_each(TrackWriter::finish);
    }

    /// Tracks that the owner before has made, and that nobody here has gone on with yet.
    #[must_use]
    pub fn left(&self) -> Vec<TrackName> {
        let state = self.shared.state.lock();
        let left = state.tracks.iter().filter(|made| made.is_left);
        left.map(|made| made.name.clone()).collect()
    }

    /// The way to write a track: the one that is there, or a new one.
    ///
    /// # Errors
    /// The broadcast has all the tracks it may have, or is over.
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

    /// Takes a track off the broadcast's list. Under its name the numbers go on above it.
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

/// Writes one of them. What may not be added any more is left out without an error.
pub struct MadeWriter {
    tracks: MadeTracks,
    name: TrackName,
}

impl MadeWriter {
    /// Does something with the track, and with the epoch from which on it is made here; there is none
    /// while nothing may be added.
    fn with<T>(&self, act: impl FnOnce(&mut Made, Option<Epoch>) -> T) -> Option<T> {
        let mut state = self.tracks.shared.state.lock();
        let since = state.since.filter(|_| !state.is_halted);
        state.tracks.iter_mut().find(|made| made.name == self.name).map(|made| act(made, since))
    }

    /// Whether another node makes the track now, or nobody.
    #[must_use]
    pub fn is_over(&self) -> bool {
        self.with(|made, _| made.writer.is_none()).unwrap_or(true)
    }

    /// Whether the node must find out first what became of its streams: what is made meanwhile is
    /// lost.
    #[must_use]
    pub fn must_wait(&self) -> bool {
        let shared = &self.tracks.shared;
        shared.pulse.is_late(shared.clock.now())
    }

    /// Whether the counterpart of that group is to be made here.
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

    /// Begins a group, if it is to be made here.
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
