//! Splits a viewer's compound RTCP packet into its reports (RFC 3550 §6.1).

use str0m::rtp::rtcp::Rtcp;

const HEADER_BYTES: usize = 4;
const PADDED: u8 = 1 << 5;

/// The reports that str0m can parse, up to the first whose length is wrong.
pub(crate) fn reports(mut compound: &[u8]) -> impl Iterator<Item = Rtcp> {
    let next = move || {
        let [first, _, high, low] = *compound.first_chunk::<HEADER_BYTES>()?;
        let length = HEADER_BYTES + 4 * usize::from(u16::from_be_bytes([high, low]));
        let (packet, rest) = compound.split_at_checked(length)?;
        compound = rest;
        let padding = if first & PADDED == 0 { 0 } else { usize::from(*packet.last()?) };
        packet.get(..length.checked_sub(padding)?)
    };
    std::iter::from_fn(next).filter_map(|packet| Rtcp::try_from(packet).ok())
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLI: [u8; 12] = [0x81, 206, 0, 2, 0, 0, 0, 1, 0, 0, 0, 7];

    fn plis(compound: &[u8]) -> usize {
        reports(compound).filter(|it| matches!(it, Rtcp::Pli(pli) if *pli.ssrc == 7)).count()
    }

    #[test]
    fn unknown_reports_and_padding_are_skipped() {
        let unknown = [0x80, 204, 0, 1, 1, 2, 3, 4];
        let padded = [&[0xa1, 206, 0, 3], &PLI[4..], &[0, 0, 0, 4]].concat();
        assert_eq!(plis(&[&PLI[..], &unknown, &PLI, &padded].concat()), 3);
    }

    #[test]
    fn a_wrong_length_ends_the_packet() {
        for end in 0..PLI.len() {
            assert_eq!(plis(&[&PLI, &PLI[..end]].concat()), 1, "{end}");
        }
        for padding in [9, 12, 13, 255] {
            let padded = [&[0xa1], &PLI[1..11], &[padding]].concat();
            assert_eq!(reports(&padded).count(), 0, "{padding}");
        }
    }
}
