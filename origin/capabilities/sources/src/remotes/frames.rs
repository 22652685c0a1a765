//! Passes a source's frames to its stream, and counts them.

use std::sync::atomic::Ordering;

use headwater_live::ingest::{Publisher, PushError, RawFrame, TrackId};
use headwater_live::sessions::SessionHandle;
use headwater_media::WallTime;
use headwater_media::codec::{CodecError, FrameStamp, ParsedFrame};
use headwater_srt::ts::TsIngest;

/// A source's session.
pub(super) struct Frames {
    session: SessionHandle,
    has_warned: bool,
    /// What [`Self::count_ts`] has counted: frames, and dropped ones.
    counted: (u64, u64),
}

impl Frames {
    pub(super) fn new(session: SessionHandle) -> Self {
        Self { session, has_warned: false, counted: (0, 0) }
    }

    pub(super) fn count_bytes(&self, bytes: usize) {
        self.session.counters().bytes_in.fetch_add(bytes as u64, Ordering::Relaxed);
    }

    /// Counts what `ingest` has passed on since the last call.
    pub(super) fn count_ts(&mut self, ingest: &TsIngest) {
        let (counts, counters) = (ingest.counts(), self.session.counters());
        let (frames, dropped) =
            std::mem::replace(&mut self.counted, (counts.frames, counts.dropped));
        counters.frames_in.fetch_add(counts.frames - frames, Ordering::Relaxed);
        counters.frames_dropped.fetch_add(counts.dropped - dropped, Ordering::Relaxed);
    }

    /// Fails only if the session must end.
    pub(super) fn push(
        &mut self,
        (publisher, track): (&mut Publisher, TrackId),
        parsed: Result<ParsedFrame, CodecError>,
        now: WallTime,
    ) -> Result<(), PushError> {
        let counters = self.session.counters();
        let ParsedFrame { payload, keyframe, config, stamp } = match parsed {
            Ok(parsed) => parsed,
            Err(error) => {
                counters.frames_dropped.fetch_add(1, Ordering::Relaxed);
                // A source may begin within a frame.
                if error != CodecError::Headless && !std::mem::replace(&mut self.has_warned, true) {
                    publisher.warn(
                        "source_frame",
                        format!("a frame of the source was dropped: {error}"),
                    );
                }
                return Ok(());
            }
        };
        if let Some(codec) = config {
            publisher.configure(track, codec)?;
        }
        let Some(FrameStamp { pts, dts }) = stamp.filter(|_| !payload.is_empty()) else {
            return Ok(());
        };
        let frame = RawFrame { pts, dts, keyframe, capture: None, payload };
        let counter = match publisher.push(track, frame, now) {
            Ok(()) => &counters.frames_in,
            Err(error) if error.is_fatal() => return Err(error),
            Err(_) => &counters.frames_dropped,
        };
        counter.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
