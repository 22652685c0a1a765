//! Moves a stream's dates when the node's clock is set, and leaves its timeline as it is.

use headwater_media::WallTime;

use super::StreamCore;

impl StreamCore {
    /// Players place segments by their dates, so the next group begins a discontinuity.
    pub(crate) fn step_clock(&mut self, micros: i64) {
        let step = |time: &mut WallTime| *time = time.plus_micros(micros);
        self.zero.iter_mut().for_each(step);
        let Some(session) = &mut self.session else { return };
        [&mut session.since, &mut session.last_arrival].into_iter().for_each(step);
        session.video_since.iter_mut().for_each(step);
        session.clock.step_clock(micros);
        session.outages.step_clock(micros);
        session.bitrate.step_clock();
        for track in &mut session.tracks {
            track.breaks |= track.begun;
            let times = [&mut track.last_keyframe, &mut track.last_arrival, &mut track.sent_at];
            times.into_iter().flatten().for_each(step);
            track.queue.iter_mut().map(|frame| &mut frame.now).for_each(step);
        }
    }
}
