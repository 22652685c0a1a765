//! Writes events as timed ID3, as Apple's HLS has it, and as KLV (SMPTE RP 217).
//!
//! A stream enters the PMT with its first event, so a program without events has none.

use bytes::{BufMut as _, BytesMut};

use super::{
    Muxer, STREAM_ID_PRIVATE_1, TIME_MASK, TIME_OFFSET_TICKS, TRACKS_MAX, packets, put_time,
};
use crate::bus::Track;
use crate::event::{Event, Format, SentEvents};
use crate::time::{ClockRate, MediaTime};

/// The PID, the type and the descriptors of the stream of ID3, and of KLV.
const STREAMS: [(u16, u8, &[u8]); 2] =
    [(0x200, 0x15, b"\x26\x0d\xff\xffID3 \xffID3 \0\x0f"), (0x201, 0x06, b"\x05\x04KLVA")];
/// The program's `metadata_pointer_descriptor`.
const ID3_POINTER: &[u8] = b"\x25\x0f\xff\xffID3 \xffID3 \0\x1f\0\x01";

#[derive(Debug, Default)]
pub(super) struct EventStreams {
    /// The continuity counter of each stream that the PMT lists.
    counters: [Option<u8>; 2],
    sent: SentEvents,
}

impl EventStreams {
    pub(super) fn describe_program(&self, table: &mut BytesMut) {
        put_descriptors(table, if self.counters[0].is_some() { ID3_POINTER } else { &[] });
    }

    pub(super) fn describe_streams(&self, table: &mut BytesMut) {
        for ((pid, stream_type, descriptors), counter) in STREAMS.into_iter().zip(self.counters) {
            if counter.is_some() {
                table.put_u8(stream_type);
                table.put_u16(0xe000 | pid);
                put_descriptors(table, descriptors);
            }
        }
    }
}

fn put_descriptors(table: &mut BytesMut, descriptors: &[u8]) {
    table.put_u16(0xf000 | descriptors.len() as u16);
    table.put_slice(descriptors);
}

#[doc(hidden)]
impl Muxer {
    /// Lists the streams for the events that `track` has had lately: many receivers read the PMT only once.
    pub fn expect_events_of(&mut self, track: &Track) {
        for event in track.window().iter().flat_map(|group| group.events()) {
            self.stream_for(event);
        }
    }

    /// Appends the events that it has not sent yet. Call it before [`Self::push`] of their frame.
    pub fn push_events(&mut self, events: &[Event], out: &mut BytesMut) {
        for event in events {
            let Some(stream) = self.stream_for(event).filter(|_| self.events.sent.insert(event.id))
            else {
                continue;
            };
            let ticks =
                MediaTime::new(event.due, ClockRate::MICROS).to_rate(ClockRate::VIDEO).ticks();
            if self.tables_at.is_none() {
                self.tables(out);
                self.tables_at = Some(ticks);
            }
            let data = event.content.to_id3().unwrap_or_else(|| event.content.payload.clone());
            self.pes.clear();
            self.pes.put_slice(&[0, 0, 1, STREAM_ID_PRIVATE_1]);
            self.pes.put_u16(8 + data.len() as u16);
            self.pes.put_slice(&[0x84, 0x80, 5]); // aligned, with a PTS
            put_time(
                &mut self.pes,
                2,
                ticks.wrapping_add(TIME_OFFSET_TICKS).cast_unsigned() & TIME_MASK,
            );
            self.pes.put_slice(&data);
            packets(
                out,
                (STREAMS[stream].0, self.events.counters[stream].get_or_insert(0)),
                &self.pes,
                None,
                false,
            );
        }
    }

    /// The index of an event's stream, which the PMT lists from now on. The fullest PMT has no room for it.
    fn stream_for(&mut self, event: &Event) -> Option<usize> {
        if event.content.format.is_text() || self.tracks.len() == TRACKS_MAX {
            return None;
        }
        let stream = usize::from(event.content.format == Format::Klv);
        if self.events.counters[stream].is_none() {
            self.events.counters[stream] = Some(0);
            (self.version, self.tables_at) = ((self.version + 1) & 0x1f, None);
        }
        Some(stream)
    }
}
