//! Reassembles H.264 frames from RTP packets (RFC 6184) just enough to detect when a stamped frame
//! is complete: all packets from the one with the stamp to the one with the marker.

use std::collections::VecDeque;

use crate::stamp::Stamp;

/// Maximum incomplete frames: two seconds at 30 per second, longer than any jitter buffer.
const OPEN_MAX: usize = 64;
/// A frame that lacks packets for this many microseconds is lost: a player would request a
/// keyframe.
const FRAME_TIMEOUT_US: u64 = 300_000;

/// Maximum packets of one frame remembered before its stamp arrives: 5 MB.
const PACKETS_MAX: usize = 4_096;

const TYPE_MASK: u8 = 0x1f;
const NAL_SLICE: u8 = 1;
const NAL_IDR: u8 = 5;
const NAL_SEI: u8 = 6;
const STAP_A: u8 = 24;
const FU_A: u8 = 28;
const FU_START: u8 = 0x80;

/// The frames of one video stream.
#[derive(Debug, Default)]
pub(super) struct Frames {
    /// Incomplete frames by RTP timestamp.
    open: VecDeque<Partial>,
    /// Whether the stream has stamps. Without them no frame counts as complete.
    stamped: bool,
}

#[derive(Debug, Default)]
struct Partial {
    time: u64,
    since_us: u64,
    stamp: Option<(u64, Stamp)>,
    last: Option<u64>,
    /// Packets from the one with the stamp on.
    count: u64,
    /// Sequence numbers of packets that arrived before the one with the stamp.
    early: Vec<u64>,
    complete: bool,
}

impl Partial {
    fn take(&mut self, number: u64, marker: bool, payload: &[u8]) {
        if marker {
            self.last = Some(number);
        }
        match self.stamp {
            Some((first, _)) => self.count += u64::from(number > first),
            None => match find(payload) {
                Some(stamp) => {
                    self.stamp = Some((number, stamp));
                    let later = self.early.iter().filter(|early| **early > number).count();
                    self.count = 1 + later as u64;
                    self.early = Vec::new();
                }
                None if self.early.len() < PACKETS_MAX => self.early.push(number),
                None => {}
            },
        }
    }

    fn is_complete(&self) -> bool {
        matches!((self.stamp, self.last), (Some((first, _)), Some(last))
            if last.checked_sub(first).is_some_and(|span| span + 1 == self.count))
    }
}

/// Searches packets that can hold a stamp: those with an SEI message or the start of a slice.
fn find(payload: &[u8]) -> Option<Stamp> {
    let [first, second, ..] = payload else { return None };
    let may = match first & TYPE_MASK {
        NAL_SLICE | NAL_IDR | NAL_SEI | STAP_A => true,
        FU_A => second & FU_START != 0,
        _ => false,
    };
    may.then(|| Stamp::find(payload)).flatten().map(|(stamp, _)| stamp)
}

impl Frames {
    /// Handles a packet with its extended sequence number and RTP timestamp. Returns the frame's
    /// stamp if this completes it. Must not be called with duplicates.
    pub(super) fn packet(
        &mut self,
        number: u64,
        time: u64,
        marker: bool,
        payload: &[u8],
        now_us: u64,
    ) -> Option<Stamp> {
        let at = match self.open.iter().rposition(|open| open.time <= time) {
            Some(at) if self.open.get(at).is_some_and(|open| open.time == time) => at,
            // Older than all frames kept: too late.
            None if self.open.len() >= OPEN_MAX => return None,
            before => {
                let at = before.map_or(0, |at| at + 1);
                self.open.insert(at, Partial { time, since_us: now_us, ..Partial::default() });
                if self.open.len() > OPEN_MAX {
                    self.open.pop_front();
                    at - 1
                } else {
                    at
                }
            }
        };
        let open = self.open.get_mut(at).filter(|open| !open.complete)?;
        open.take(number, marker, payload);
        self.stamped |= open.stamp.is_some();
        open.complete = open.is_complete();
        if open.complete { open.stamp.map(|(_, stamp)| stamp) } else { None }
    }

    /// Gives up frames that have lacked packets for too long. Returns whether there were any, in
    /// which case a player would request a keyframe. Always false without stamps.
    pub(super) fn drop_late(&mut self, now_us: u64) -> bool {
        let late = |open: &Partial| !open.complete && open.since_us + FRAME_TIMEOUT_US < now_us;
        let any = self.open.iter().any(late);
        if any {
            self.open.iter_mut().filter(|open| late(open)).for_each(|open| open.complete = true);
        }
        any && self.stamped
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(sequence: u64) -> Stamp {
        Stamp { stream: 1, sequence, sent_us: 5 }
    }

    /// A frame of four packets: the stamp, two fragments, the last.
    fn packets(sequence: u64) -> Vec<(u64, u64, bool, Vec<u8>)> {
        let (first, time) = (sequence * 4, sequence * 3_000);
        let fragment = vec![28, 0x05, 1, 2, 3];
        vec![
            (first, time, false, stamp(sequence).to_sei()),
            (first + 1, time, false, fragment.clone()),
            (first + 2, time, false, fragment.clone()),
            (first + 3, time, true, fragment),
        ]
    }

    fn feed(frames: &mut Frames, packets: &[(u64, u64, bool, Vec<u8>)]) -> Vec<u64> {
        let complete = packets.iter().filter_map(|(number, time, marker, payload)| {
            frames.packet(*number, *time, *marker, payload, 0)
        });
        complete.map(|stamp| stamp.sequence).collect()
    }

    #[test]
    fn a_frame_is_complete_with_its_last_packet() {
        let mut frames = Frames::default();
        for sequence in 0..300 {
            assert_eq!(feed(&mut frames, &packets(sequence)), [sequence]);
        }
    }

    #[test]
    fn packets_may_arrive_in_any_order() {
        let [a, b, c, d] = packets(7).try_into().unwrap();
        for order in [[&d, &c, &b, &a], [&b, &a, &d, &c], [&c, &d, &a, &b]] {
            let mut frames = Frames::default();
            let order = order.map(Clone::clone);
            assert_eq!(feed(&mut frames, &order[..3]), [] as [u64; 0]);
            assert_eq!(feed(&mut frames, &order[3..]), [7]);
        }
    }

    #[test]
    fn a_retransmitted_packet_completes_its_frame_after_later_ones() {
        let mut frames = Frames::default();
        let mut first = packets(0);
        let missing = first.remove(2);
        assert_eq!(feed(&mut frames, &first), [] as [u64; 0]);
        assert_eq!(feed(&mut frames, &packets(1)), [1]);
        assert_eq!(feed(&mut frames, &[missing]), [0]);
    }

    #[test]
    fn parameter_sets_before_the_stamp_are_not_required() {
        let mut frames = Frames::default();
        let mut all = vec![(99, 12 * 3_000, false, vec![7, 1, 2])];
        let shifted = packets(12)
            .into_iter()
            .map(|(number, time, marker, payload)| (number + 100 - 48, time, marker, payload));
        all.extend(shifted);
        assert_eq!(feed(&mut frames, &all), [12]);
    }

    #[test]
    fn an_incomplete_frame_is_given_up_once() {
        let mut frames = Frames::default();
        let first = packets(0).remove(0);
        frames.packet(first.0, first.1, first.2, &first.3, 1_000);
        assert!(!frames.drop_late(1_000 + FRAME_TIMEOUT_US));
        assert!(frames.drop_late(1_001 + FRAME_TIMEOUT_US));
        assert!(!frames.drop_late(1_002 + FRAME_TIMEOUT_US));
    }

    #[test]
    fn keyframes_are_requested_only_for_streams_with_stamps() {
        let mut frames = Frames::default();
        let unstamped = packets(0).remove(3);
        frames.packet(unstamped.0, unstamped.1, unstamped.2, &unstamped.3, 0);
        assert!(!frames.drop_late(1 + FRAME_TIMEOUT_US));
        let stamped = packets(1).remove(0);
        frames.packet(stamped.0, stamped.1, stamped.2, &stamped.3, 0);
        assert!(frames.drop_late(1 + FRAME_TIMEOUT_US));
    }

    #[test]
    fn incomplete_frames_are_bounded() {
        let mut frames = Frames::default();
        for sequence in 0..10_000 {
            let first = packets(sequence).remove(0);
            frames.packet(first.0, first.1, first.2, &first.3, 0);
            assert!(frames.open.len() <= OPEN_MAX);
        }
        let old = packets(3).remove(0);
        assert_eq!(frames.packet(old.0, old.1, true, &old.3, 0), None);
        assert_eq!(frames.open.len(), OPEN_MAX);
    }
}
