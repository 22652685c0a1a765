//! One visit of the worker to a viewer, in which that sends what is due.

use str0m::Rtc;

use super::tracks::DownTracks;
use crate::egress::stream::{Egress, Sent};
use crate::now::Now;
use crate::stats::SessionCounters;

/// What a viewer's parts need to write packets, and the count of those that they have written.
pub(super) struct Visit<'a> {
    pub(super) rtc: &'a Rtc,
    pub(super) egress: Egress<'a>,
    pub(super) tracks: &'a mut DownTracks,
    pub(super) counters: &'a SessionCounters,
    pub(super) now: Now,
    pub(super) sent: Sent,
}

impl Visit<'_> {
    /// Sends the padding that a probe needs. While video is queued, that is the probe.
    pub(super) fn send_padding(&mut self, queued_frames: usize) {
        while self.needs_padding() && queued_frames == 0 {
            let Some(video) = self.tracks.video_stream() else { return };
            let padding = video.pad(&mut self.egress, self.now.instant);
            if padding.packets == 0 {
                return;
            }
            self.sent += padding;
        }
    }

    fn needs_padding(&mut self) -> bool {
        let estimator = self.egress.estimator.as_mut();
        estimator.is_some_and(|estimator| estimator.needs_padding(self.now.instant))
    }

    /// Sends the sender reports that are due.
    pub(super) fn send_reports(&mut self) {
        for down_track in self.tracks.iter_mut() {
            if let Some(stream) = &mut down_track.stream {
                self.sent += stream.report(&mut self.egress, self.now.instant, self.now.wall);
            }
        }
    }
}
