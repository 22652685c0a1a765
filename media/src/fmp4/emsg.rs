//! Events before a fragment.
//!
//! Stock players read the `emsg` box (ISO/IEC 23009-1 §5.10.3.3). That has no field for an event's capture
//! time, or to mark state, so a `uuid` box with its [`Message`] comes first. A caption has that box alone.

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use super::boxes::{PutBox as _, children};
use crate::event::{Content, Event, Format, Message, id3};
use crate::time::{ClockRate, MediaTime, WallTime};

/// A `scheme_id_uri` and its `value`.
pub const ID3: (&str, &str) = ("https://aomedia.org/emsg/ID3", "0");
/// The value names the first synchronous stream (MISB ST 1910.1).
pub const KLV: (&str, &str) = ("urn:misb:KLV:bin:1910.1", "KLV1:01FC");
const MESSAGE_BOX: &[u8; 16] = b"headwater-event1";
/// Players pass over an event that is shorter than the interval at which they look.
const DURATION_SECONDS: u32 = 1;

/// Appends the boxes of events on a track with this clock rate.
pub fn write(events: &[Event], rate: ClockRate, out: &mut BytesMut) {
    for event in events {
        let standard = match event.content.format {
            Format::Klv => Some((KLV, event.content.payload.clone())),
            _ => event.content.to_id3().map(|tag| (ID3, tag)),
        };
        let message =
            if standard.is_some() { Message::without_data(event) } else { Message::of(event) };
        out.boxed(b"uuid", |out| {
            out.put_slice(MESSAGE_BOX);
            out.put_slice(&message.to_json());
        });
        let Some(((scheme, value), data)) = standard else { continue };
        out.full(b"emsg", 1, 0, |out| {
            out.put_u32(rate.hz());
            out.put_i64(MediaTime::new(event.due.max(0), ClockRate::MICROS).to_rate(rate).ticks());
            out.put_u32(rate.hz().saturating_mul(DURATION_SECONDS));
            out.put_u32(event.id as u32);
            for text in [scheme, value] {
                out.put_slice(text.as_bytes());
                out.put_u8(0);
            }
            out.put_slice(&data);
        });
    }
}

/// Whether [`write`] makes boxes of this type.
pub(super) fn is_event_box(kind: &[u8; 4]) -> bool {
    matches!(kind, b"uuid" | b"emsg")
}

/// The events in a part or a segment, also another packager's ID3 and KLV. Boxes of version 0 count from
/// `start`, the segment's time in microseconds.
pub fn read(segment: &[u8], start: i64) -> Vec<Event> {
    let (mut events, mut described) = (Vec::new(), None);
    for (kind, body) in children(segment) {
        match (kind, described.take()) {
            (b"uuid", _) => {
                let json = body.strip_prefix(MESSAGE_BOX);
                described = json.and_then(|json| serde_json::from_slice::<Message>(json).ok());
                let whole = described.take_if(|message| message.format.is_text());
                events.extend(whole.and_then(|message| message.to_event()));
            }
            (b"emsg", message) => events.extend(read_box(body, start, message)),
            _ => {}
        }
    }
    events
}

fn read_box(mut body: &[u8], start: i64, message: Option<Message>) -> Option<Event> {
    let is_relative = body.try_get_u32().ok()? >> 24 == 0;
    if is_relative {
        body = after_scheme(body)?;
    }
    let rate = ClockRate::new(body.try_get_u32().ok()?)?;
    let ticks = body.try_get_uint(if is_relative { 4 } else { 8 }).ok()?;
    let (_duration, id) = (body.try_get_u32().ok()?, body.try_get_u32().ok()?);
    let mut data = if is_relative { body } else { after_scheme(body)? };
    if let Some(message) = message {
        if message.format == Format::Json {
            data = id3::user_text_value(&message.track, data)?;
        }
        return Some(message.with_payload(Bytes::copy_from_slice(data)));
    }
    let micros = MediaTime::new(ticks.try_into().ok()?, rate).micros();
    let due = micros.saturating_add(if is_relative { start } else { 0 });
    let content = Content::recognize(Bytes::copy_from_slice(data))?;
    // Some packagers give all their events one id.
    let id = (due.cast_unsigned() << 20) ^ u64::from(id) ^ data.len() as u64;
    Some(Event { id, at: WallTime(0), due, is_repeat: false, content })
}

/// What follows `scheme_id_uri` and `value`.
fn after_scheme(body: &[u8]) -> Option<&[u8]> {
    body.splitn(3, |byte| *byte == 0).nth(2)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::event::tests::examples;

    #[test]
    fn events_are_read_back_and_a_cut_loses_only_the_rest() {
        let (events, mut boxes) = (examples(), BytesMut::new());
        write(&events, ClockRate::VIDEO, &mut boxes);
        assert_eq!(read(&boxes, 0), events);
        assert_eq!(children(&boxes).filter(|(kind, _)| *kind == b"emsg").count(), 3);
        (0..boxes.len()).for_each(|end| assert!(events.starts_with(&read(&boxes[..end], 0))));
    }

    #[test]
    fn another_packagers_box_of_version_0_counts_from_its_segment() {
        let mut boxes = BytesMut::new();
        for data in [&b"ID3 tag"[..], b"something else"] {
            boxes.full(b"emsg", 0, 0, |out| {
                out.put_slice(b"https://developer.apple.com/streaming/emsg-id3\0\0");
                [1_000, 250, 0, 7].into_iter().for_each(|field| out.put_u32(field));
                out.put_slice(data);
            });
        }
        let [event] = &read(&boxes, 4_000_000)[..] else { panic!() };
        assert_eq!((event.due, &*event.content.track), (4_250_000, "id3"));
    }
}
