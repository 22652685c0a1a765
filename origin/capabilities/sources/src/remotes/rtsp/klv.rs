//! Joins the packets of a unit of KLV (RFC 6597).

use headwater_media::event::{Content, PAYLOAD_BYTES_MAX};

use super::rtp::Packet;

#[derive(Default)]
pub(super) struct Klv {
    unit: Vec<u8>,
}

impl Klv {
    /// The rest of a damaged unit does not begin with a key, and so is not recognized.
    pub(super) fn lose(&mut self) {
        self.unit.clear();
    }

    /// A unit beyond the limit is returned too, so that the stream warns of it.
    pub(super) fn push(&mut self, packet: &Packet) -> Option<Content> {
        if self.unit.len() <= PAYLOAD_BYTES_MAX {
            self.unit.extend_from_slice(&packet.payload);
        }
        packet.marker.then(|| Content::recognize(std::mem::take(&mut self.unit).into()))?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_joined_unless_a_packet_is_lost() {
        let unit = b"\x06\x0e\x2b\x34\x02\x0b\x01\x01\x0e\x01\x03\x01\x01\0\0\0\x07\x03\x05Drone";
        let [first, last] = [(96, &unit[..18]), (0x80 | 96, &unit[18..])].map(|(second, part)| {
            Packet::parse(&[&[0x80, second][..], &[0; 10], part].concat().into()).unwrap()
        });
        let mut klv = Klv::default();
        assert_eq!(klv.push(&first), None);
        klv.lose();
        assert_eq!((klv.push(&last), klv.push(&first)), (None, None));
        assert_eq!(klv.push(&last).unwrap().payload, &unit[..]);
    }
}
