//! The packets that a viewer has asked for again.

use std::sync::atomic::Ordering;
use std::time::Duration;

use super::visit::Visit;
use crate::egress::stream::Sent;
use crate::metrics;
use crate::pacer::Pacer;

/// Maximum pending retransmissions. The viewer will repeat NACKs that are dropped.
const PENDING_MAX: usize = 512;

#[derive(Default)]
pub(super) struct Resends {
    /// SSRCs and sequence numbers.
    pending: Vec<(u32, u16)>,
}

impl Resends {
    pub(super) fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    /// Takes an entry of a NACK (RFC 4585 §6.2.1): the packet `first`, and those of the next sixteen
    /// whose bit is set in `following`.
    pub(super) fn request(&mut self, ssrc: u32, first: u16, following: u16) {
        let set_bits = (0..16).filter(|bit| following >> bit & 1 == 1);
        let distances = std::iter::once(0).chain(set_bits.map(|bit| bit + 1));
        let packets = distances.map(|distance| (ssrc, first.wrapping_add(distance)));
        let capacity = PENDING_MAX.saturating_sub(self.pending.len());
        self.pending.extend(packets.take(capacity));
    }

    /// Retransmits the pending audio, and as much of the video as the pacer allows. Drops the rest.
    pub(super) fn send(&mut self, visit: &mut Visit<'_>, pacer: &mut Pacer) {
        let mut sent = Sent::default();
        let now = visit.now.instant;
        let round_trip = Duration::from_micros(visit.counters.rtt_micros.load(Ordering::Relaxed));
        let has_room = !pacer.is_limited();
        for (ssrc, sequence) in std::mem::take(&mut self.pending) {
            let Some(down_track) = visit.tracks.by_ssrc(ssrc) else { continue };
            let is_video = down_track.is_video();
            if is_video && !pacer.allows_resend() {
                continue;
            }
            let Some(stream) = &mut down_track.stream else { continue };
            let resent = stream.resend(&mut visit.egress, sequence, now, round_trip, has_room);
            if is_video {
                pacer.resent(resent.bytes);
            }
            sent += resent;
        }
        metrics::resent(sent.packets);
        visit.sent += sent;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_names_its_first_packet_and_one_for_each_bit_across_the_wrap() {
        let mut resends = Resends::default();
        resends.request(7, 65_534, 0b1000_0000_0000_0101);
        assert_eq!(resends.pending, [(7, 65_534), (7, 65_535), (7, 1), (7, 14)]);
    }

    #[test]
    fn requests_beyond_the_limit_are_dropped() {
        let mut resends = Resends::default();
        for entry in 0..100 {
            resends.request(7, entry * 17, u16::MAX);
        }
        assert_eq!(resends.pending.len(), PENDING_MAX);
        assert_eq!(resends.pending.last(), Some(&(7, 511)));
    }
}
