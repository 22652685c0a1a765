//! Decides when a viewer's frames are sent: at once, in a batch, or when the pacer allows.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use super::backlog::Backlog;
use super::frame::{FrameView, Progress, Queued};
use super::tracks::DownTracks;
use super::visit::Visit;
use super::writer::FrameWriter;
use crate::batcher::Batcher;
use crate::error::CloseReason;
use crate::pacer::Pacer;

/// A viewer's frames that are not completely sent.
pub(super) struct Outbox {
    /// Frames that wait for their batch.
    batcher: Batcher<Queued>,
    /// A batch has begun, and an ordinary frame needs nothing but a place in it.
    pub(super) is_collecting: bool,
    /// Video that waits for the pacer.
    queue: VecDeque<Queued>,
    pub(super) pacer: Pacer,
    writer: FrameWriter,
}

impl Outbox {
    pub(super) fn new(now: Instant) -> Self {
        Self {
            batcher: Batcher::default(),
            is_collecting: false,
            queue: VecDeque::new(),
            pacer: Pacer::new(now),
            writer: FrameWriter::default(),
        }
    }

    /// The frames that wait for the pacer.
    pub(super) fn queued_frames(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn has_batch(&self) -> bool {
        !self.batcher.is_empty()
    }

    /// See [`Batcher::is_holding`].
    pub(super) fn is_holding(&self) -> bool {
        self.batcher.is_holding()
    }

    pub(super) fn is_batch_due(&self, now: Instant) -> bool {
        self.batcher.is_due(now)
    }

    /// See [`Batcher::reported`].
    pub(super) fn reported(&mut self, has_loss: bool, now: Instant) {
        self.batcher.reported(has_loss, now);
    }

    /// See [`Batcher::sent`].
    pub(super) fn count_sent(&mut self, bytes: u64, now: Instant) {
        self.batcher.sent(bytes as usize, now);
    }

    /// The deadline for calling [`Self::send`].
    pub(super) fn deadline(&self) -> Option<Instant> {
        let pacer = (!self.queue.is_empty()).then(|| self.pacer.ready());
        pacer.into_iter().chain(self.batcher.deadline()).min()
    }

    /// Whether more video is queued than the link carries in time. A keyframe does not count against the
    /// frames that follow it: it may be most of a stream that fits.
    pub(super) fn is_congested(&self, next: &FrameView<'_>) -> bool {
        self.pacer.is_overloaded_by(|| {
            let counts = |queued: &&Queued| next.is_keyframe() || !queued.view().is_keyframe();
            self.queue.iter().filter(counts).map(Queued::unsent_bytes).sum()
        })
    }

    pub(super) fn push_backlog(&mut self, backlog: Backlog) {
        self.pacer.catch_up(backlog.payload_bytes(), backlog.span());
        self.queue.extend(backlog.into_queued());
    }

    /// Drops a track's waiting frames. One that is partly sent must be completed.
    pub(super) fn drop_unsent(&mut self, track_index: usize) {
        self.batcher.retain(|held| held.track_index != track_index);
        self.queue.retain(|queued| queued.track_index != track_index || queued.progress.sent > 0);
    }

    /// Drops the queue, and the held video, which would follow a gap. Returns the queue's length.
    pub(super) fn drop_video(&mut self, tracks: &DownTracks) -> usize {
        let dropped = self.queue.len();
        self.queue.clear();
        self.batcher.retain(|held| !tracks.is_video(held.track_index));
        dropped
    }

    /// Adds an ordinary frame to the batch that has begun. Returns false for any other.
    pub(super) fn try_hold(&mut self, view: FrameView<'_>, now: Instant) -> bool {
        let holds = self.is_collecting && !self.batcher.is_due(now) && view.is_ordinary();
        if holds {
            self.hold(view, now);
        }
        holds
    }

    /// Holds a frame that may be `spare` late if that leaves time for a batch, or else returns it.
    pub(super) fn unless_held<'a>(
        &mut self,
        view: FrameView<'a>,
        is_video: bool,
        spare: Duration,
        now: Instant,
    ) -> Option<FrameView<'a>> {
        self.batcher.set_spare(spare, now);
        if self.batcher.is_holding() {
            self.hold(view, now);
            return None;
        }
        if is_video {
            self.batcher.count_hold(Duration::ZERO);
        }
        Some(view)
    }

    fn hold(&mut self, view: FrameView<'_>, now: Instant) {
        let progress = Progress { held_since: Some(now), ..Progress::default() };
        self.batcher.push(view.queued(progress), view.size(), now);
    }

    /// Sends a batch that is due, queued video as far as the pacer allows, and then the `new` frame.
    ///
    /// # Errors
    /// The session is over: all tracks have ended or none can be sent.
    pub(super) fn send(
        &mut self,
        visit: &mut Visit<'_>,
        new: Option<FrameView<'_>>,
    ) -> Result<(), CloseReason> {
        self.pacer.refill(visit.now.instant);
        self.release_batch(visit)?;
        self.send_queued(visit)?;
        if let Some(view) = new {
            self.send_new(visit, &view)?;
        }
        let is_drained = self.queue.is_empty() && self.batcher.is_empty();
        if is_drained && visit.tracks.have_ended() {
            return Err(CloseReason::Ended);
        }
        Ok(())
    }

    /// Sends the audio of a batch that is due, and queues its video for the pacer.
    fn release_batch(&mut self, visit: &mut Visit<'_>) -> Result<(), CloseReason> {
        let mut audio = Vec::new();
        self.batcher.release(visit.now.instant, |mut held, padding| {
            if visit.tracks.is_video(held.track_index) {
                self.queue.push_back(held);
            } else {
                held.progress.padding = padding;
                audio.push(held);
            }
        });
        for held in audio {
            let mut progress = held.progress;
            self.write(visit, &held.view(), &mut progress)?;
        }
        Ok(())
    }

    fn send_queued(&mut self, visit: &mut Visit<'_>) -> Result<(), CloseReason> {
        while self.pacer.budget > 0
            && let Some(mut queued) = self.queue.pop_front()
        {
            let mut progress = queued.progress;
            self.write(visit, &queued.view(), &mut progress)?;
            if progress.sent < queued.view().packet_count() {
                queued.progress = progress;
                self.queue.push_front(queued);
            }
        }
        if self.queue.is_empty() {
            self.pacer.caught_up();
        }
        Ok(())
    }

    /// Audio never waits. Video is queued behind other video, and for the pacer.
    fn send_new(&mut self, visit: &mut Visit<'_>, view: &FrameView<'_>) -> Result<(), CloseReason> {
        let mut progress = Progress::default();
        let is_clear = self.queue.is_empty() && self.pacer.budget > 0;
        if is_clear || !visit.tracks.is_video(view.track_index) {
            self.write(visit, view, &mut progress)?;
        }
        if progress.sent < view.packet_count() {
            self.queue.push_back(view.queued(progress));
        }
        Ok(())
    }

    fn write(
        &mut self,
        visit: &mut Visit<'_>,
        view: &FrameView<'_>,
        progress: &mut Progress,
    ) -> Result<(), CloseReason> {
        let mean_hold_micros = self.batcher.mean_hold_micros();
        self.writer.write(visit, view, progress, mean_hold_micros, &mut self.pacer.budget)
    }
}
