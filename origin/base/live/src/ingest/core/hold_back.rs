//! Fixes how far behind the live edge a broadcast's players stay, when its first group begins.

use headwater_media::{HoldBack, MediaKind};

use super::StreamCore;

impl StreamCore {
    /// Does nothing if this node or an earlier owner has fixed it.
    pub(super) fn fix_hold_back(&self) {
        let Some(session) = self.session.as_ref().filter(|_| self.broadcast.hold_back().is_none())
        else {
            return;
        };
        let configured = i64::try_from(self.options.part_target.as_micros()).unwrap_or(i64::MAX);
        let parts = session.tracks.iter().map(|track| {
            let planned = track.plan.zip(track.rate());
            planned.map_or(configured, |(plan, rate)| plan.target(rate).micros())
        });
        let video = session.tracks.iter().find(|track| track.kind == MediaKind::Video);
        let codec = video.and_then(|track| track.codec.as_ref());
        let has_ladder = codec
            .zip(self.transcoder.get())
            .is_some_and(|(codec, transcoder)| (transcoder.has_ladder)(&self.broadcast, codec));
        self.broadcast.fix_hold_back(HoldBack::new(parts.max().unwrap_or(configured), has_ladder));
    }
}
