//! Detects lost and duplicate packets by the continuity counter (ISO/IEC 13818-1 §2.4.3.3).

use super::packet::Packet;

/// Tracks the continuity counter of one PID.
#[derive(Debug, Default)]
pub(super) struct Continuity {
    /// `None` accepts any counter in the next packet.
    last: Option<u8>,
    /// The last payload, to distinguish a duplicate from a loss that wraps the counter.
    payload: Vec<u8>,
    repeated: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Order {
    /// In sequence.
    Next,
    /// A repeat of the previous packet.
    Duplicate,
    /// Packets are missing before it.
    Gap,
}

impl Continuity {
    /// Accepts any counter in the next packet.
    pub(super) fn reset(&mut self) {
        self.last = None;
    }

    /// Classifies a packet relative to the previous one.
    pub(super) fn check(&mut self, packet: &Packet<'_>, payload: &[u8]) -> Order {
        let order = match self.last {
            None => Order::Next,
            Some(last) if packet.continuity == (last + 1) & 0x0f => Order::Next,
            Some(last)
                if packet.continuity == last && !self.repeated && self.payload == payload =>
            {
                Order::Duplicate
            }
            // A signalled discontinuity is not a loss.
            Some(_) if packet.discontinuity && packet.starts => Order::Next,
            Some(_) => Order::Gap,
        };
        self.repeated = order == Order::Duplicate;
        if !self.repeated {
            self.last = Some(packet.continuity);
            self.payload.clear();
            self.payload.extend_from_slice(payload);
        }
        order
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ts::PACKET_BYTES;

    /// Checks a sequence of (counter, discontinuity, start, payload).
    fn check(packets: &[(u8, bool, bool, u8)]) -> Vec<Order> {
        let mut continuity = Continuity::default();
        let orders = packets.iter().map(|&(counter, discontinuity, starts, fill)| {
            let mut bytes = [fill; PACKET_BYTES];
            bytes[..3].copy_from_slice(&[0x47, u8::from(starts) << 6 | 1, 0]);
            bytes[3..6].copy_from_slice(&[0x30 | counter, 1, u8::from(discontinuity) << 7]);
            let packet = Packet::parse(&bytes).unwrap();
            continuity.check(&packet, packet.payload.unwrap())
        });
        orders.collect()
    }

    #[test]
    fn the_counter_detects_duplicates_and_gaps() {
        use Order::{Duplicate, Gap, Next};
        let plain = |counter, fill| (counter, false, false, fill);
        assert_eq!(check(&[plain(14, 0), plain(15, 0), plain(0, 0)]), [Next, Next, Next]);
        assert_eq!(check(&[plain(3, 0), plain(5, 0), plain(6, 0)]), [Next, Gap, Next]);
        // Only one repeat is a duplicate, and only with the same payload.
        assert_eq!(check(&[plain(3, 0), plain(3, 0), plain(4, 0)]), [Next, Duplicate, Next]);
        assert_eq!(check(&[plain(3, 0), plain(3, 0), plain(3, 0)]), [Next, Duplicate, Gap]);
        assert_eq!(check(&[plain(3, 0), plain(3, 1)]), [Next, Gap]);
    }

    #[test]
    fn a_discontinuity_at_a_pes_start_is_not_a_loss() {
        use Order::{Gap, Next};
        assert_eq!(check(&[(3, false, true, 0), (9, true, true, 0)]), [Next, Next]);
        assert_eq!(check(&[(3, false, true, 0), (9, true, false, 0)]), [Next, Gap]);
    }
}
