//! Holds a frame that an encoder with B-frames sends long before it is shown, with the B-frames before it.
//!
//! No repeat may come between them, since it would show that frame too soon. So they go on together
//! when their time has come, and B-frames that lie seconds before it are shown just before it.

use crate::ingest::core::MappedFrame;

/// H.264 has at most 16 B-frames in a row. More show that the first frame's time is wrong.
const FRAMES_MAX: usize = 17;

/// In decode order. Times are in ticks.
#[derive(Default)]
pub(super) struct Held(Vec<MappedFrame>);

/// How a frame relates to those that are held.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Relation {
    /// It is shown before the first, so it joins them.
    Before,
    /// It is shown after them all.
    After,
    /// It shows that the first one's time is wrong.
    Contradicts,
}

impl Held {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// `None` if no frame is held.
    pub(super) fn relation(&self, frame: &MappedFrame) -> Option<Relation> {
        Some(if frame.pts >= self.0.first()?.pts {
            Relation::After
        } else if frame.keyframe || self.0.len() >= FRAMES_MAX {
            Relation::Contradicts
        } else {
            Relation::Before
        })
    }

    pub(super) fn push(&mut self, frame: MappedFrame) {
        self.0.push(frame);
    }

    /// The frames with the publisher's times.
    pub(super) fn take(&mut self) -> Vec<MappedFrame> {
        std::mem::take(&mut self.0)
    }

    /// The frames' own and new PTS, in the order in which they are shown. No step is longer than `pause`.
    fn schedule(&self, frame_ticks: i64, pause: i64) -> Vec<(i64, i64)> {
        let mut times: Vec<_> = self.0.iter().map(|frame| (frame.pts, frame.pts)).collect();
        times.sort_unstable();
        for at in (1..times.len()).rev() {
            let step = times[at].0 - times[at - 1].0;
            times[at - 1].1 = times[at].1 - if step > pause { frame_ticks } else { step };
        }
        times
    }

    /// When the first would be shown.
    pub(super) fn start(&self, frame_ticks: i64, pause: i64) -> Option<i64> {
        self.schedule(frame_ticks, pause).first().map(|(_, pts)| *pts)
    }

    /// The frames, close together, and decoded at least `delay` ahead of those that are shown meanwhile.
    pub(super) fn release(&mut self, frame_ticks: i64, pause: i64, delay: i64) -> Vec<MappedFrame> {
        let times = self.schedule(frame_ticks, pause);
        let mut frames = self.take();
        for frame in &mut frames {
            frame.pts =
                times.iter().find(|(own, _)| *own == frame.pts).map_or(frame.pts, |it| it.1);
        }
        let needed = frames.iter().zip(&times).map(|(frame, (_, shown))| shown - frame.pts);
        let delay = needed.fold(delay, i64::max);
        for (frame, (_, shown)) in frames.iter_mut().zip(&times) {
            frame.dts = shown - delay;
        }
        frames
    }
}
