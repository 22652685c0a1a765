//! Finds SCTE-35 in a program: in sections, or in the private data that ffmpeg makes of them.

use super::event::Event;
use super::packet::Packet;
use super::psi::{self, Elementary, SectionBuffer};
use crate::scte35::{self, CueError};

/// The start of a PES of `private_stream_1`, or of a data stream as ffmpeg labels it.
const PES_STARTS: [[u8; 4]; 2] = [[0, 0, 1, 0xbd], [0, 0, 1, 0xfc]];

/// The PIDs that may carry cues. Those of private data have no buffer.
#[derive(Debug, Default)]
pub(super) struct CuePids(Vec<(u16, Option<SectionBuffer>)>);

impl CuePids {
    pub(super) fn of(streams: &[Elementary]) -> Self {
        let pids = streams.iter().filter_map(|stream| match stream.format {
            Err(psi::SCTE_35) => Some((stream.pid, Some(SectionBuffer::default()))),
            Err(psi::PRIVATE_DATA) => Some((stream.pid, None)),
            _ => None,
        });
        Self(pids.collect())
    }

    /// The checksum detects lost packets, and the receiver ignores repeated cues.
    pub(super) fn push(&mut self, packet: &Packet<'_>, mut emit: impl FnMut(Event)) {
        let Some((_, sections)) = self.0.iter_mut().find(|(pid, _)| *pid == packet.pid) else {
            return;
        };
        let Some(payload) = packet.payload else { return };
        match (sections, payload.split_first_chunk()) {
            (Some(sections), _) => sections.push(packet.starts, payload, |section| {
                emit(Event::Cues(section.map_err(|()| CueError::Damaged).and_then(scte35::parse)));
            }),
            (None, Some((start, [_, _, _, _, header_bytes, rest @ ..])))
                if packet.starts && PES_STARTS.contains(start) =>
            {
                // Private data may be anything, so a failure is no error.
                if let Some(cues @ Ok(_)) =
                    rest.get(usize::from(*header_bytes)..).map(scte35::parse)
                {
                    emit(Event::Cues(cues));
                }
            }
            (None, _) => {}
        }
    }
}
