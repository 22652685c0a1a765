//! Finds ID3 and KLV in a program. They are recognized by their bytes, since remuxers drop their descriptors.

use bytes::{Bytes, BytesMut};

use super::continuity::{Continuity, Order};
use super::packet::Packet;
use super::pes::{Assembler, Chunk, RawPes};
use super::psi::{self, Elementary};
use crate::event::Content;

/// The most that a PES with a length takes.
const PES_BYTES_MAX: usize = 66 << 10;

#[derive(Debug, Default)]
pub(super) struct MetadataPids(Vec<(u16, Continuity, Assembler)>);

impl MetadataPids {
    pub(super) fn of(streams: &[Elementary]) -> Self {
        let candidates =
            streams.iter().filter(|stream| stream.format.is_err_and(psi::may_be_metadata));
        Self(
            candidates
                .map(|stream| (stream.pid, Continuity::default(), Assembler::new(false)))
                .collect(),
        )
    }

    /// Calls `emit` with each unit and its 33-bit time. Private data may be anything, so nothing is an error.
    pub(super) fn push(&mut self, packet: &Packet<'_>, mut emit: impl FnMut(Option<u64>, Content)) {
        let found = self.0.iter_mut().find(|(pid, ..)| *pid == packet.pid);
        let Some(((_, continuity, assembler), payload)) = found.zip(packet.payload) else { return };
        if packet.error || packet.scrambled {
            return assembler.skip_frame();
        }
        match continuity.check(packet, payload) {
            Order::Next => {}
            Order::Duplicate => return,
            Order::Gap => assembler.skip_frame(),
        }
        let chunk =
            Chunk { starts: packet.starts, random_access: false, stuffed: packet.stuffed, payload };
        assembler.push(chunk, PES_BYTES_MAX, &mut |pes| {
            if let Ok(RawPes { pts, data, .. }) = pes
                && let Some(content) = Content::recognize(data.clone())
                    .or_else(|| Content::recognize(join_cells(&data)?))
            {
                emit(pts, content);
            }
        });
    }
}

/// The data in the cells of a synchronous stream (ISO/IEC 13818-1 §2.12.4).
fn join_cells(mut cells: &[u8]) -> Option<Bytes> {
    let mut data = BytesMut::new();
    while let Some(&[_, _, _, high, low]) = cells.split_off(..5) {
        data.extend_from_slice(cells.split_off(..usize::from(u16::from_be_bytes([high, low])))?);
    }
    Some(data.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cells_are_joined_unless_one_is_cut_off() {
        let cells = b"\0\x07\x9f\0\x02ab\0\x08\x5f\0\x01c";
        assert_eq!(join_cells(cells).unwrap(), "abc");
        assert_eq!(join_cells(&cells[..12]), None);
    }
}
