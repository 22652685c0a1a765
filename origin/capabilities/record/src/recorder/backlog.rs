//! The complete segments that are not spooled yet. A fallback's wait here until its publisher returns.

use std::collections::VecDeque;

use headwater_hls::packager::Rope;
use headwater_media::GroupSeq;
use tokio::sync::watch;

use crate::index::{Format, Segment};
use crate::recordings::breaks::{Gate, Verdict};
use crate::spool::SpoolWriter;

/// Beyond this, the rest of a break is not recorded. It is over an hour of clear segments.
const HELD_BYTES_MAX: u64 = 64 << 20;
/// What a clear segment of a fallback takes: its frames are shared with the loop.
const CLEAR_SEGMENT_BYTES: u64 = 8 << 10;
pub(super) const NO_ROOM: &str = "a break in the show is too long to keep in memory";
/// After this many, the recorder looks for new segments before they leave the window.
const WRITES_AT_ONCE: usize = 32;

/// A segment as the spool takes it.
pub(super) struct Pending {
    pub(super) format: Format,
    pub(super) segment: Segment,
    pub(super) data: Rope,
}

impl Pending {
    fn memory(&self) -> u64 {
        if self.format.keys.is_empty() { CLEAR_SEGMENT_BYTES } else { self.segment.bytes }
    }
}

pub(crate) struct Backlog {
    gate: watch::Receiver<Gate>,
    /// In the order in which they are spooled.
    segments: VecDeque<Pending>,
    memory: u64,
}

impl Backlog {
    pub(crate) fn new(gate: watch::Receiver<Gate>) -> Self {
        Self { gate, segments: VecDeque::new(), memory: 0 }
    }

    /// Returns false if there is no room for the segment.
    #[must_use]
    pub(super) fn push(&mut self, pending: Pending) -> bool {
        // A publisher's segments queue behind a full break, as long as the disk keeps up with them.
        let is_held = self.gate.borrow().verdict(GroupSeq(pending.segment.seq)) == Verdict::Hold;
        let limit = if is_held { HELD_BYTES_MAX } else { 2 * HELD_BYTES_MAX };
        let has_room = self.memory < limit;
        if has_room {
            self.memory += pending.memory();
            self.segments.push_back(pending);
        }
        has_room
    }

    /// The next segment to spool. One of the publisher's last may have come after the fallback's first.
    fn pop(&mut self) -> Option<Pending> {
        loop {
            let gate = *self.gate.borrow();
            let verdict = |pending: &Pending| gate.verdict(GroupSeq(pending.segment.seq));
            let at = self.segments.iter().position(|pending| verdict(pending) != Verdict::Hold)?;
            let pending = self.segments.remove(at)?;
            self.memory -= pending.memory();
            if verdict(&pending) == Verdict::Record {
                return Some(pending);
            }
        }
    }

    /// Spools some of the segments that are due. Returns whether there may be more.
    pub(super) async fn write(&mut self, writer: &SpoolWriter) -> bool {
        for _ in 0..WRITES_AT_ONCE {
            let Some(Pending { format, segment, data }) = self.pop() else { return false };
            writer.write(format, segment, data).await;
        }
        true
    }

    /// Spools all that is due.
    pub(crate) async fn flush(&mut self, writer: &SpoolWriter) {
        while self.write(writer).await {}
    }

    /// For a stream that has moved to another origin: waits until its break is decided, and spools it.
    pub(crate) async fn settle(&mut self, writer: &SpoolWriter) {
        self.flush(writer).await;
        while !self.segments.is_empty() && self.gate.changed().await.is_ok() {
            self.flush(writer).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use headwater_live::fallback::FallbackSession;
    use headwater_media::{SessionId, WallTime};

    use super::*;
    use crate::config::Recording;
    use crate::examples::Stored;
    use crate::index::Track;

    const NOW: WallTime = WallTime(1_800_000_000_000_000);

    fn feed(gate: &watch::Sender<Gate>, session: SessionId, first: u64) {
        let keys = Recording::default();
        gate.send_modify(|gate| *gate = gate.after((session, GroupSeq(first)), &keys, NOW));
    }

    fn due(backlog: &mut Backlog) -> Vec<u64> {
        std::iter::from_fn(|| backlog.pop()).map(|pending| pending.segment.seq).collect()
    }

    #[tokio::test]
    async fn a_break_is_held_within_its_memory_and_spooled_before_the_publishers_return() {
        let example = Stored::new(&[("video", &[0])]).await.entries[0].segment;
        let encrypted = |seq| Pending {
            format: Format { keys: "#EXT-X-KEY".into(), ..Format::example(Track::VIDEO) },
            segment: Segment { seq, bytes: HELD_BYTES_MAX / 3 + 1, ..example },
            data: Rope::default(),
        };
        let gate = watch::Sender::default();
        let mut backlog = Backlog::new(gate.subscribe());
        feed(&gate, FallbackSession { publisher_left: Some(NOW) }.id(0), 10);
        assert_eq!([10, 9].map(|seq| backlog.push(encrypted(seq))), [true; 2]);
        assert_eq!(due(&mut backlog), [9]);
        assert_eq!([11, 12, 13].map(|seq| backlog.push(encrypted(seq))), [true, true, false]);
        assert_eq!(due(&mut backlog), [0; 0]);
        feed(&gate, SessionId::from_random([1; 16]), 14);
        assert!(backlog.push(encrypted(14)));
        assert_eq!((due(&mut backlog), backlog.memory), (vec![10, 11, 12, 14], 0));
    }
}
