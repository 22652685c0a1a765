//! Playback: muxes a broadcast's video and audio to MPEG-TS, starting at the newest group.
//!
//! Frames are sent as they arrive. A slow reader skips to the next independent group and never
//! delays other readers.
#![allow(clippy::disallowed_methods, reason = "driver: reads the clock")]

mod interleave;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::future::select_all;
use headwater_live::layers::{LayerHysteresis, keeps_up, keeps_up_with, pixels};
use headwater_live::sessions::SessionCounters;
use headwater_media::broadcast::BroadcastWatch;
use headwater_media::ts::{MuxError, Muxer};
use headwater_media::{
    Broadcast, BroadcastState, Cursor, Group, Item, MediaKind, Start, Track, TrackConfig,
};
use tokio::sync::mpsc;

use self::interleave::{Interleaver, QueuedFrame};
use super::command::Command;
use super::metrics as meters;
use super::protocol::ConnId;

/// Maximum wait at startup for announced tracks to become ready.
const TRACKS_WAIT: Duration = Duration::from_secs(1);
/// Muxed bytes that trigger a flush.
const FLUSH_BYTES: usize = 64 << 10;
/// Minimum timeout for the reader to acknowledge the end of the stream.
const LINGER_MIN: Duration = Duration::from_secs(1);
/// Time for a player to read packets after they are due, even on a busy machine.
const DELIVERY_MARGIN: Duration = Duration::from_millis(250);
/// Interval between checks for added tracks.
const TRACK_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A reader's handle to its connection.
pub(super) struct Output {
    pub(super) id: ConnId,
    /// Channel to the driver.
    pub(super) commands: mpsc::Sender<Command>,
    /// Packets queued in the connection; updated by the driver.
    pub(super) backlog: Arc<AtomicUsize>,
    /// Backlog at which the reader skips.
    pub(super) backlog_max: usize,
    /// Message size in bytes: whole TS packets.
    pub(super) payload_size: usize,
    /// The reader's receive latency.
    pub(super) latency: Duration,
    pub(super) counters: Arc<SessionCounters>,
}

/// Plays `broadcast` until it ends, then asks the driver to close the connection.
pub(super) async fn run(broadcast: Broadcast, output: Output) {
    let why = match read(&broadcast, &output).await {
        Ok(()) => {
            linger(&output).await;
            "the stream ended".to_owned()
        }
        Err(error) => error.to_string(),
    };
    // Fails only if the driver, and with it the connection, is gone.
    let _ = output.commands.send(Command::Close(output.id, why)).await;
}

/// Waits until the reader has delivered the end of the stream: on close, libsrt discards packets
/// that are not due yet.
async fn linger(output: &Output) {
    let until = tokio::time::Instant::now() + LINGER_MIN.max(output.latency * 2);
    loop {
        // Sleep first: the driver updates the backlog only after processing our commands.
        tokio::time::sleep(LINGER_MIN / 50).await;
        if output.backlog.load(Ordering::Relaxed) == 0 || tokio::time::Instant::now() >= until {
            break;
        }
    }
    tokio::time::sleep(output.latency + DELIVERY_MARGIN).await;
}

/// A track being read.
struct Input {
    track: Track,
    cursor: Cursor,
    config: Arc<TrackConfig>,
    /// The cursor's current group.
    group: Option<Arc<Group>>,
    /// Whether the next frame starts its group.
    first: bool,
    ended: bool,
}

/// Picks the first active video track and the first audio track that MPEG-TS can carry. Of
/// simulcast layers, picks the largest active one.
fn choose(broadcast: &Broadcast) -> Vec<(Track, Arc<TrackConfig>)> {
    let tracks = broadcast.tracks();
    let chosen = |kind: MediaKind| {
        let is_published = |track: &&Track| broadcast.rendition(track.name().as_str()).is_none();
        let of_kind = tracks.iter().filter(|track| track.kind() == kind).filter(is_published);
        let carried = of_kind.filter_map(|track| {
            let config = track.config()?;
            Muxer::new([&*config]).is_ok().then(|| (track.clone(), config))
        });
        let carried: Vec<_> = carried.collect();
        let is_active_video =
            |track: &Track| track.kind() == MediaKind::Video && keeps_up(track, &tracks);
        let active = carried.iter().find(|(track, _)| is_active_video(track));
        let (first, _) = active.or(carried.first())?;
        let layers = carried.iter().rev().filter(|(track, _)| {
            track.name().source_name() == first.name().source_name() && keeps_up(track, &tracks)
        });
        layers.max_by_key(|(track, _)| pixels(track)).or_else(|| carried.first()).cloned()
    };
    [MediaKind::Video, MediaKind::Audio].into_iter().filter_map(chosen).collect()
}

/// Waits for a playable track. Returns false if there will be none.
async fn wait_for_tracks(broadcast: &Broadcast, watch: &mut BroadcastWatch) -> bool {
    broadcast.note_use();
    wait_for_announced(broadcast).await;
    while choose(broadcast).is_empty() {
        if broadcast.state() == BroadcastState::Ended {
            return false;
        }
        let tracks = broadcast.tracks();
        if !tracks.is_empty() && tracks.iter().all(|track| track.config().is_some()) {
            tracing::warn!(stream = %broadcast.name(),
                "closing an SRT reader: MPEG-TS carries H.264, H.265, AAC and Opus, and the \
                 stream has none of them");
            return false;
        }
        tokio::select! {
            open = watch.changed() => if !open { return false },
            () = tokio::time::sleep(TRACK_CHECK_INTERVAL) => {}
        }
        // Tracks that start late do so together.
        if !choose(broadcast).is_empty() {
            wait_for_announced(broadcast).await;
        }
    }
    true
}

/// Waits up to [`TRACKS_WAIT`] for the first video and audio tracks to start.
async fn wait_for_announced(broadcast: &Broadcast) {
    let deadline = tokio::time::Instant::now() + TRACKS_WAIT;
    for kind in [MediaKind::Video, MediaKind::Audio] {
        let track = broadcast.tracks().iter().find(|track| track.kind() == kind).cloned();
        if let Some(track) = track
            && tokio::time::timeout_at(deadline, track.ready()).await.is_err()
        {
            tracing::debug!(stream = %broadcast.name(), track = %track.name(), "not ready yet");
        }
    }
}

async fn read(broadcast: &Broadcast, output: &Output) -> Result<(), MuxError> {
    let mut watch = broadcast.watch();
    if !wait_for_tracks(broadcast, &mut watch).await {
        return Ok(());
    }
    let mut reader = Reader::new(choose(broadcast), output)?;
    let mut track_check = tokio::time::interval(TRACK_CHECK_INTERVAL);
    loop {
        let now = Instant::now();
        // Read the state before the tracks, so that their last frames are not missed.
        let has_ended = broadcast.state() == BroadcastState::Ended;
        reader.pull(now);
        reader.send_due(now)?;
        if reader.has_ended() || has_ended {
            return Ok(());
        }
        let due = reader.interleaver.due().unwrap_or(now + TRACK_CHECK_INTERVAL);
        tokio::select! {
            () = reader.changed() => {}
            () = tokio::time::sleep_until(due.into()) => {}
            _ = track_check.tick() => reader.update_tracks(broadcast, Instant::now())?,
            _ = watch.changed() => reader.update_tracks(broadcast, Instant::now())?,
        }
    }
}

struct Reader<'a> {
    output: &'a Output,
    inputs: Vec<Input>,
    interleaver: Interleaver,
    muxer: Muxer,
    /// Muxed bytes not yet sent.
    out: BytesMut,
    /// Frames are dropped until the lead track starts an independent group.
    skipping: bool,
    /// A larger layer that has resumed; the reader switches to it at the next group.
    larger: Option<Track>,
    climb: LayerHysteresis,
}

impl<'a> Reader<'a> {
    fn new(chosen: Vec<(Track, Arc<TrackConfig>)>, output: &'a Output) -> Result<Self, MuxError> {
        let muxer = Muxer::new(chosen.iter().map(|(_, config)| &**config))?;
        let interleaver = Interleaver::new(0);
        let out = BytesMut::new();
        let (inputs, skipping, larger) = (Vec::new(), false, None);
        let climb = LayerHysteresis::default();
        let mut reader = Self { output, inputs, interleaver, muxer, out, skipping, larger, climb };
        for (track, config) in chosen {
            reader.add(track, config);
        }
        Ok(reader)
    }

    fn add(&mut self, track: Track, config: Arc<TrackConfig>) {
        // Start all tracks at the same group, as a broadcast's tracks share group numbers. Ignore
        // tracks that stalled long ago, such as a camera that was turned off.
        let beside = |input: &&Input| !input.ended && keeps_up_with(&input.track, &track);
        let lead = self.inputs.iter().find(beside).map(|input| &input.track);
        let lead = lead.and_then(|track| {
            let window = track.window();
            let independent = window.iter().rev().find(|group| group.header().independent);
            independent.or(window.last()).map(|group| group.seq())
        });
        let start = lead.map_or(Start::Newest, |seq| Start::At(seq, 0));
        self.muxer.expect_events_of(&track);
        let cursor = track.read(start);
        let kind = track.kind();
        let input = Input { track, cursor, config, group: None, first: false, ended: false };
        // A track that returns after ending reuses the old index.
        let index = self.inputs.iter().position(|input| input.ended && input.track.kind() == kind);
        match index.and_then(|at| Some((at, self.inputs.get_mut(at)?))) {
            Some((at, ended)) => {
                *ended = input;
                self.interleaver.restart(at);
            }
            None => {
                self.inputs.push(input);
                self.interleaver.add();
            }
        }
    }

    /// Adds new tracks and switches from a stalled track to an active one. Browsers pause their
    /// largest layer when bandwidth drops and resume it later.
    fn update_tracks(&mut self, broadcast: &Broadcast, now: Instant) -> Result<(), MuxError> {
        let (mut added, tracks) = (false, broadcast.tracks());
        for (track, config) in choose(broadcast) {
            if track.is_finished() {
                continue;
            }
            let has_stopped = |input: &&mut Input| {
                input.track.kind() == track.kind()
                    && !input.track.is(&track)
                    && !keeps_up(&input.track, &tracks)
            };
            let is_active = keeps_up(&track, &tracks);
            if is_active {
                for input in self.inputs.iter_mut().filter(has_stopped) {
                    self.climb.should_switch(&input.track, &track, true, now);
                    input.ended = true;
                }
            }
            let has = |input: &&Input| !input.ended && input.track.kind() == track.kind();
            let Some(read) = self.inputs.iter().find(has) else {
                self.add(track, config);
                added = true;
                continue;
            };
            if track.kind() == MediaKind::Video {
                // Switch to another camera only when this one stops.
                let is_layer = track.name().source_name() == read.track.name().source_name();
                let grows = is_active && is_layer && pixels(&track) > pixels(&read.track);
                if !grows {
                    self.climb.reset();
                }
                let is_awaited = self.larger.is_some();
                let switches = grows
                    && (is_awaited || self.climb.should_switch(&read.track, &track, false, now));
                self.larger = switches.then_some(track);
            }
        }
        if added { self.update_program() } else { Ok(()) }
    }

    fn update_program(&mut self) -> Result<(), MuxError> {
        self.muxer.change(self.inputs.iter().map(|input| &*input.config))?;
        self.muxer.set_pcr_track(self.leader());
        Ok(())
    }

    fn has_ended(&self) -> bool {
        self.inputs.iter().all(|input| input.ended)
    }

    /// Waits until any track has new data.
    async fn changed(&mut self) {
        let open = self.inputs.iter_mut().filter(|input| !input.ended);
        let changes: Vec<_> = open.map(|input| Box::pin(input.cursor.changed())).collect();
        if changes.is_empty() {
            return std::future::pending().await;
        }
        select_all(changes).await;
    }

    /// The track that carries the PCR and whose groups are entry points: active video, or else the
    /// first active track.
    fn leader(&self) -> usize {
        let is_open = |input: &Input| !input.ended;
        let is_active = |input: &Input| {
            let mut others = self.inputs.iter().filter(|other| is_open(other));
            is_open(input) && others.all(|other| keeps_up_with(&input.track, &other.track))
        };
        let is_video = |input: &Input| input.track.kind() == MediaKind::Video && is_active(input);
        let video = self.inputs.iter().position(is_video);
        let any = || self.inputs.iter().position(is_active);
        video.or_else(any).or_else(|| self.inputs.iter().position(is_open)).unwrap_or(0)
    }

    /// Queues all available frames and updates the PCR track.
    fn pull(&mut self, now: Instant) {
        self.queue_frames(now);
        self.muxer.set_pcr_track(self.leader());
    }

    fn queue_frames(&mut self, now: Instant) {
        for (index, input) in self.inputs.iter_mut().enumerate() {
            if input.ended {
                continue;
            }
            while let Some(item) = input.cursor.try_next() {
                match item {
                    Item::Group { group, skipped } => {
                        let at = group.seq();
                        // Group numbers are shared, but the larger layer may lack a keyframe here.
                        let begins = |larger: &mut Track| {
                            larger.group(at).is_none_or(|group| group.header().independent)
                        };
                        if input.track.kind() == MediaKind::Video
                            && let Some(larger) = self.larger.take_if(begins)
                        {
                            input.cursor = larger.read(Start::At(at, 0));
                            input.track = larger;
                            continue;
                        }
                        if skipped > 0 {
                            meters::skipped();
                        }
                        input.group = Some(group);
                        input.first = true;
                    }
                    Item::Frame(entry) => {
                        if let (Some(frame), Some(group)) = (entry.frame(), &input.group) {
                            let first = std::mem::take(&mut input.first);
                            let group = Arc::clone(group);
                            let (frame, events) = (frame.clone(), entry.events());
                            let queued = QueuedFrame { frame, events, group, first };
                            self.interleaver.push(now, index, queued);
                        }
                    }
                    Item::GroupEnd(_) => {}
                    Item::End => {
                        input.ended = true;
                        self.interleaver.end(index);
                        break;
                    }
                }
            }
        }
    }

    /// Muxes and sends the frames that are due.
    fn send_due(&mut self, now: Instant) -> Result<(), MuxError> {
        while let Some((index, queued)) = self.interleaver.pop(now) {
            if self.skip(index, &queued) {
                self.output.counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
                continue;
            }
            self.mux(index, &queued)?;
            if self.out.len() >= FLUSH_BYTES {
                self.flush(false);
            }
        }
        self.flush(true);
        Ok(())
    }

    /// Whether to drop a frame because the connection is congested.
    fn skip(&mut self, index: usize, queued: &QueuedFrame) -> bool {
        let backlog = self.output.backlog.load(Ordering::Relaxed);
        if backlog >= self.output.backlog_max && !self.skipping {
            self.skipping = true;
            meters::skipped();
        }
        let entry = index == self.leader() && queued.first && queued.group.header().independent;
        if self.skipping && entry && backlog < self.output.backlog_max / 2 {
            self.skipping = false;
        }
        self.skipping
    }

    fn mux(&mut self, index: usize, queued: &QueuedFrame) -> Result<(), MuxError> {
        let config = &queued.group.header().config;
        self.muxer.push_events(&queued.events, &mut self.out);
        let mut result = self.muxer.push(index, &queued.frame, config, &mut self.out);
        if matches!(result, Err(MuxError::CodecChanged(_)))
            && let Some(input) = self.inputs.get_mut(index)
        {
            input.config = Arc::clone(config);
            self.update_program()?;
            result = self.muxer.push(index, &queued.frame, config, &mut self.out);
        }
        let counters = &self.output.counters;
        match result {
            Ok(()) => {
                counters.frames_out.fetch_add(1, Ordering::Relaxed);
            }
            // Drop only the frame that cannot be muxed.
            Err(MuxError::NalUnits | MuxError::FrameSize(_)) => {
                counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    /// Sends full messages to the driver; with `all`, the remainder too.
    fn flush(&mut self, all: bool) {
        let size = self.output.payload_size;
        let mut messages: Vec<Bytes> = Vec::new();
        while self.out.len() >= size {
            messages.push(self.out.split_to(size).freeze());
        }
        if all && !self.out.is_empty() {
            messages.push(self.out.split().freeze());
        }
        if messages.is_empty() {
            return;
        }
        let added = messages.len();
        // Update the backlog here too, so that a burst shows before the driver runs.
        self.output.backlog.fetch_add(added, Ordering::Relaxed);
        let command = Command::Send(self.output.id, messages);
        if self.output.commands.try_send(command).is_err() && !self.skipping {
            self.skipping = true;
            meters::skipped();
        }
    }
}

#[cfg(test)]
mod tests;
