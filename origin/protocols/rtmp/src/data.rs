//! Converts between data messages and events. A message's name is the event's track.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::{Bytes, BytesMut};
use headwater_media::Language;
use headwater_media::event::{Content, Format};
use serde_json::Value as Json;

use crate::amf0::{self, Value};
use crate::cue::{self, CueMessage};

const CAPTION: &str = "onTextData";
/// Before a message that a server keeps for players who join later.
pub(crate) const KEPT: &str = "@setDataFrame";

/// What a data message other than `onMetaData` means.
#[derive(Debug, PartialEq)]
pub(crate) enum DataMessage {
    Cue(CueMessage),
    /// With the message's timestamp.
    Event(u32, Content),
    /// Why one was dropped.
    Dropped(&'static str),
}

/// Whether messages of this name belong to the protocol.
fn is_reserved(name: &str) -> bool {
    name.starts_with(['@', '|']) || ["onMetaData", "onStatus", "onPlayStatus"].contains(&name)
}

impl DataMessage {
    pub(crate) fn read(
        name: &str,
        arguments: &[Value],
        (time, is_state): (u32, bool),
    ) -> Option<Self> {
        if let Some(cue) =
            arguments.first().filter(|_| cue::MESSAGES.contains(&name)).and_then(CueMessage::read)
        {
            return Some(Self::Cue(cue));
        }
        let json =
            |data: Json| Content { is_state, ..Content::new(name, Format::Json, data.to_string()) };
        let content = match (name, arguments) {
            _ if is_reserved(name) => return None,
            (CAPTION, [body, ..]) => {
                let field = |name| body.get(name).and_then(Value::as_str);
                let text = field("text").filter(|text| !text.trim().is_empty())?;
                Content::caption(field("language").or(field("lang")).unwrap_or_default(), text)
            }
            ("id3" | "klv", [Value::String(text)]) if let Some(binary) = from_base64(text) => {
                binary
            }
            (_, [one]) => json(to_json(one)),
            (_, several) => json(several.iter().map(to_json).collect()),
        };
        Some(Self::Event(time, content))
    }
}

fn from_base64(text: &str) -> Option<Content> {
    Content::recognize(BASE64_STANDARD.decode(text).ok()?.into())
}

fn to_json(value: &Value) -> Json {
    match value {
        Value::Number(number) | Value::Date(number)
            if number.fract() == 0.0 && number.abs() < 9e15 =>
        {
            (*number as i64).into()
        }
        Value::Number(number) | Value::Date(number) => (*number).into(),
        Value::Boolean(flag) => (*flag).into(),
        Value::String(text) => text.as_str().into(),
        Value::Object(members) => {
            members.iter().map(|(name, value)| (name, to_json(value))).collect()
        }
        Value::Array(items) => items.iter().map(to_json).collect(),
        Value::Null | Value::Undefined => Json::Null,
    }
}

fn from_json(json: Json) -> Value {
    match json {
        Json::Null => Value::Null,
        Json::Bool(flag) => Value::Boolean(flag),
        Json::Number(number) => number.as_f64().map_or(Value::Null, Value::Number),
        Json::String(text) => Value::String(text),
        Json::Array(items) => Value::Array(items.into_iter().map(from_json).collect()),
        Json::Object(members) => {
            Value::Object(members.into_iter().map(|(name, json)| (name, from_json(json))).collect())
        }
    }
}

/// The message for a target. State goes without [`KEPT`], which many servers take for `onMetaData`.
pub(crate) fn write(Content { track, format, payload, .. }: &Content) -> Option<Bytes> {
    let (name, body) = match format {
        _ if is_reserved(track) => return None,
        Format::Json => (&**track, from_json(serde_json::from_slice(payload).ok()?)),
        Format::Id3 | Format::Klv => (&**track, Value::String(BASE64_STANDARD.encode(payload))),
        Format::Caption => {
            let language = Language::parse(track).and_then(|language| language.three_letters());
            let [text, language] = [payload, &language.unwrap_or(*b"und")[..]]
                .map(|bytes| Value::text(&String::from_utf8_lossy(bytes)));
            (CAPTION, Value::object([("text", text), ("language", language)]))
        }
        // The video has them.
        Format::Screen => return None,
    };
    let mut message = BytesMut::new();
    [Value::text(name), body].iter().for_each(|value| amf0::encode(value, &mut message));
    Some(message.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_target_gets_is_read_as_the_same_event() {
        let json = Content::new("onCuePoint", Format::Json, r#"{"a":[1,2.5,null,true],"b":"ü"}"#);
        for content in
            [json, Content::recognize("ID3\0".into()).unwrap(), Content::caption("deu", "Tor")]
        {
            let values = amf0::decode_all(&write(&content).unwrap()).unwrap();
            let read = DataMessage::read(values[0].as_str().unwrap(), &values[1..], (7, false));
            assert_eq!(read, Some(DataMessage::Event(7, content)));
        }
    }

    #[test]
    fn the_protocols_own_messages_are_no_events_in_either_direction() {
        for name in ["|RtmpSampleAccess", "onStatus", "onMetaData", "@clearDataFrame"] {
            assert_eq!(DataMessage::read(name, &[Value::Null], (0, false)), None);
            assert_eq!(write(&Content::new(name, Format::Json, "1")), None);
        }
    }
}
