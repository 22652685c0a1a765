//! The writers of a stream's transcoded tracks. The registry owns them, not the transcoder,
//! so that on a change of owner they are cut and handed over like the published tracks.

use std::sync::Arc;

use headwater_media::broadcast::AddTrackError;
use headwater_media::bus::WriteError;
use headwater_media::event::Events;
use headwater_media::handover::Cut;
use headwater_media::{
    Broadcast, Epoch, Frame, GroupHeader, GroupSeq, MediaKind, TrackName, TrackWriter,
};
use parking_lot::Mutex;

use crate::clock::Clock;
use crate::ingest::{GapMarker, apply_cuts, write_gap_marker};
use crate::ownership::PauseDetector;

/// The names of the audio tracks that an owner transcodes from the published ones.
pub const TRANSCODED_TRACKS: [&str; 2] = ["audio-opus", "audio-aac"];

/// The transcoded tracks of one broadcast. Clones are cheap and share their state.
#[derive(Clone)]
pub struct TranscodedTracks {
    shared: Arc<Shared>,
}

struct Shared {
    broadcast: Broadcast,
    clock: Clock,
    pause_detector: Arc<PauseDetector>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The first epoch in which this node owned the stream; earlier groups are never transcoded
    /// here. `None` before the first publisher.
    since: Option<Epoch>,
    tracks: Vec<Output>,
    /// There is no publisher, so writes are ignored.
    is_halted: bool,
    /// The broadcast has ended or moved to another node.
    is_closed: bool,
    /// The next publisher may have another codec.
    expects_other_codec: bool,
}

struct Output {
    name: TrackName,
    /// `None` while the track is closed.
    writer: Option<TrackWriter>,
    /// Groups up to and including this one accept no more frames.
    closed_through: Option<GroupSeq>,
    /// Inherited from the previous owner, and not yet resumed here.
    is_pending: bool,
}

impl State {
    fn writers(&mut self) -> impl Iterator<Item = &mut TrackWriter> {
        self.tracks.iter_mut().filter_map(|output| output.writer.as_mut())
    }
}

impl TranscodedTracks {
    /// For a broadcast that this node owns from now on. `writers` belong to the tracks that the
    /// previous owner transcoded; a group that is still open lacks agreed frames and is aborted.
    #[doc(hidden)]
    pub fn new(
        broadcast: Broadcast,
        (clock, pause_detector): (Clock, Arc<PauseDetector>),
        writers: Vec<TrackWriter>,
    ) -> Self {
        let adopt = |mut writer: TrackWriter| {
            writer.abort_group();
            let track = writer.track();
            let closed_through = track.newest().map(|group| group.seq());
            Output {
                name: track.name().clone(),
                writer: Some(writer),
                closed_through,
                is_pending: true,
            }
        };
        let tracks = writers.into_iter().map(adopt).collect();
        let state = Mutex::new(State { tracks, ..State::default() });
        Self { shared: Arc::new(Shared { broadcast, clock, pause_detector, state }) }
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

    /// Says whether players are to go on with a publisher that has another codec.
    #[doc(hidden)]
    pub fn expect_other_codec(&self, expects: bool) {
        self.shared.state.lock().expects_other_codec = expects;
    }

    /// Whether players need the track `name` even if the source has its codec: the source's may
    /// change, or they have had the track from the previous owner.
    #[must_use]
    pub fn needs_copy(&self, name: &TrackName) -> bool {
        let state = self.shared.state.lock();
        let is_inherited = |output: &Output| output.is_pending && output.name == *name;
        state.expects_other_codec || state.tracks.iter().any(is_inherited)
    }

    /// The publisher has stopped: groups before `next` accept no more frames. Open groups stay open
    /// until [`Self::end_groups`] or [`Self::cut`].
    pub(super) fn halt(&self, next: GroupSeq) {
        let mut state = self.shared.state.lock();
        state.is_halted = true;
        for output in &mut state.tracks {
            output.closed_through = output.closed_through.max(next.0.checked_sub(1).map(GroupSeq));
        }
    }

    /// Ends the open groups.
    pub(super) fn end_groups(&self) {
        self.shared.state.lock().writers().for_each(TrackWriter::end_group);
    }

    /// Adds a gap marker to every track.
    pub(super) fn add_gap_marker(&self, marker: GapMarker) -> Result<(), WriteError> {
        self.shared.state.lock().writers().try_for_each(|writer| write_gap_marker(writer, marker))
    }

    /// Ends the open groups at the cuts agreed by the cluster; see [`apply_cuts`].
    pub(super) fn cut(&self, cuts: &[Cut]) {
        self.shared.state.lock().writers().for_each(|writer| apply_cuts(writer, cuts));
    }

    /// Returns the writers, for another node to continue the broadcast.
    pub(super) fn hand_over(&self) -> Vec<TrackWriter> {
        let mut state = self.shared.state.lock();
        state.is_closed = true;
        state.tracks.drain(..).filter_map(|output| output.writer).collect()
    }

    /// Finishes all tracks.
    pub(super) fn end(&self) {
        self.hand_over().into_iter().for_each(TrackWriter::finish);
    }

    /// Tracks that the previous owner transcoded and that this node has not resumed yet.
    #[must_use]
    pub fn pending(&self) -> Vec<TrackName> {
        let state = self.shared.state.lock();
        let pending = state.tracks.iter().filter(|output| output.is_pending);
        pending.map(|output| output.name.clone()).collect()
    }

    /// Whether the broadcast has ended or moved to another node.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.shared.state.lock().is_closed
    }

    /// Whether a group was published on this node.
    #[must_use]
    pub fn is_from_here(&self, source: &GroupHeader) -> bool {
        self.shared.state.lock().since.is_some_and(|since| source.epoch >= since)
    }

    /// Returns a writer for a track, which is created if necessary.
    ///
    /// # Errors
    /// The broadcast has reached its track limit, or has ended.
    pub fn open(&self, name: &TrackName) -> Result<TranscodedWriter, AddTrackError> {
        let mut state = self.shared.state.lock();
        if state.is_closed {
            return Err(AddTrackError::Ended);
        }
        let is_audio = TRANSCODED_TRACKS.contains(&name.as_str());
        let kind = if is_audio { MediaKind::Audio } else { MediaKind::Video };
        let add = || self.shared.broadcast.add_track(name.clone(), kind);
        match state.tracks.iter_mut().find(|output| output.name == *name) {
            Some(output) => {
                output.is_pending = false;
                if output.writer.is_none() {
                    output.writer = Some(add()?);
                }
            }
            None => {
                let (name, writer) = (name.clone(), Some(add()?));
                state.tracks.push(Output { name, writer, closed_through: None, is_pending: false });
            }
        }
        drop(state);
        Ok(TranscodedWriter { tracks: self.clone(), name: name.clone() })
    }

    /// Removes a track from the broadcast. If it is reopened, it continues after its last group.
    pub fn close(&self, name: &TrackName) {
        let mut state = self.shared.state.lock();
        let Some(output) = state.tracks.iter_mut().find(|output| output.name == *name) else {
            return;
        };
        let Some(writer) = output.writer.take() else { return };
        output.is_pending = false;
        output.closed_through =
            output.closed_through.max(writer.track().newest().map(|group| group.seq()));
        self.shared.broadcast.remove_track(name);
        writer.finish();
    }
}

/// Writes one transcoded track. Writes that are no longer allowed are silently ignored.
pub struct TranscodedWriter {
    tracks: TranscodedTracks,
    name: TrackName,
}

impl TranscodedWriter {
    /// Calls `act` with the track and the first epoch transcoded here, which is `None` while writes
    /// are ignored.
    fn with<T>(&self, act: impl FnOnce(&mut Output, Option<Epoch>) -> T) -> Option<T> {
        let mut state = self.tracks.shared.state.lock();
        let since = state.since.filter(|_| !state.is_halted);
        state
            .tracks
            .iter_mut()
            .find(|output| output.name == self.name)
            .map(|output| act(output, since))
    }

    /// Whether the track was closed or handed over to another node.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.with(|output, _| output.writer.is_none()).unwrap_or(true)
    }

    /// Whether the node must first confirm its ownership after a pause. Frames transcoded in the
    /// meantime are lost.
    #[must_use]
    pub fn must_wait(&self) -> bool {
        let shared = &self.tracks.shared;
        shared.pause_detector.is_late(shared.clock.now())
    }

    /// Whether this source group should be transcoded here.
    #[must_use]
    pub fn wants(&self, source: &GroupHeader) -> bool {
        self.with(|output, since| output.wants(source, since)).unwrap_or(false)
    }

    /// Whether a group is open.
    #[must_use]
    pub fn is_in_group(&self) -> bool {
        let open = |output: &mut Output, _| {
            output.writer.as_ref().is_some_and(|it| it.current().is_some())
        };
        self.with(open).unwrap_or(false)
    }

    /// Begins a group, if [`Self::wants`] it.
    ///
    /// # Errors
    /// See [`TrackWriter::begin_group`].
    pub fn begin_group(&self, header: GroupHeader) -> Result<(), WriteError> {
        let begin = |output: &mut Output, since| {
            let wanted = output.wants(&header, since);
            match output.writer.as_mut().filter(|_| wanted) {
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
        self.append_with(frame, Events::default())
    }

    /// Like [`Self::append`], with the frame's events.
    #[doc(hidden)]
    pub fn append_with(&self, frame: Frame, events: Events) -> Result<(), WriteError> {
        let append = |output: &mut Output, since: Option<Epoch>| {
            let writer =
                output.writer.as_mut().filter(|it| since.is_some() && it.current().is_some());
            writer.map_or(Ok(()), |writer| writer.append_with(frame, events, None))
        };
        self.with(append).unwrap_or(Ok(()))
    }

    /// Ends the open group as incomplete, which playlists list as a gap.
    pub fn abort_group(&self) {
        self.with(|output, _| output.writer.as_mut().map(TrackWriter::abort_group));
    }

    /// Ends the open group.
    pub fn end_group(&self) {
        self.with(|output, _| output.writer.as_mut().map(TrackWriter::end_group));
    }
}

impl Output {
    fn wants(&self, source: &GroupHeader, since: Option<Epoch>) -> bool {
        let here = since.is_some_and(|since| source.epoch >= since);
        here && self.closed_through.is_none_or(|closed_through| source.seq > closed_through)
    }
}
