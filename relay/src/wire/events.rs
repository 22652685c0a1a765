//! The events that precede their frame on a group's stream.

use bytes::{BufMut as _, Bytes, BytesMut};
use headwater_media::WallTime;
use headwater_media::event::{
    Content, Event, Events, FRAME_BYTES_MAX, Format, OVERHEAD_BYTES, PAYLOAD_BYTES_MAX,
    TRACK_BYTES_MAX,
};

use super::input::{put_bytes, put_len};
use super::{Input, WireError, put_text, put_uint, zigzag};

/// In place of a frame's flags. A node that does not know it gives the group up, and so serves no part
/// without its events.
pub(super) const EVENTS: u8 = 0x40;
/// By their number on the wire.
const FORMATS: [Format; 5] =
    [Format::Json, Format::Id3, Format::Klv, Format::Caption, Format::Screen];

/// Encodes a frame's events, if it has any; its head follows.
pub(crate) fn encode_events(events: &[Event], out: &mut BytesMut) {
    if events.is_empty() {
        return;
    }
    let mut body = BytesMut::new();
    put_len(&mut body, events.len());
    for Event { id, at, due, is_repeat, content } in events {
        put_uint(&mut body, *id);
        put_uint(&mut body, zigzag(at.0));
        put_uint(&mut body, zigzag(*due));
        body.put_u8((*is_repeat).into());
        put_text(&mut body, &content.track);
        put_len(&mut body, FORMATS.iter().take_while(|format| **format != content.format).count());
        body.put_u8(content.is_state.into());
        put_uint(&mut body, content.duration_ms.into());
        put_bytes(&mut body, &content.payload);
    }
    out.put_u8(EVENTS);
    put_bytes(out, &body);
}

/// Reads what follows [`EVENTS`].
pub(super) fn read_events(input: &mut Input<'_>) -> Result<Events, WireError> {
    let body = &mut Input::new(input.run("events", FRAME_BYTES_MAX)?);
    let count = body.count("events", FRAME_BYTES_MAX / OVERHEAD_BYTES);
    match count
        .and_then(|count| (0..count).map(|_| read_event(body)).collect::<Result<Vec<_>, _>>())
    {
        // A body that ends within a field is malformed, not incomplete.
        Err(WireError::Truncated) => Err(WireError::Text("event")),
        other => other.map(Events::from),
    }
}

fn read_event(input: &mut Input<'_>) -> Result<Event, WireError> {
    Ok(Event {
        id: input.uint()?,
        at: WallTime(input.int()?),
        due: input.int()?,
        is_repeat: input.flag("repeat")?,
        content: Content {
            track: input.text("event's track", TRACK_BYTES_MAX)?.into(),
            format: FORMATS[input.count("event's format", FORMATS.len() - 1)?],
            is_state: input.flag("state")?,
            duration_ms: input.small("event's duration")?,
            payload: Bytes::copy_from_slice(input.run("event", PAYLOAD_BYTES_MAX)?),
        },
    })
}
