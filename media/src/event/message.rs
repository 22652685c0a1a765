//! An event as JSON: on data channels, beside its `emsg` box, and in calls between nodes.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::value::{RawValue, to_raw_value};

use super::{Content, Event, Format};
use crate::time::WallTime;

/// Times are in milliseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Message {
    pub id: u64,
    pub track: String,
    pub at: i64,
    /// On the broadcast's timeline, but for a WebRTC viewer a capture time.
    pub due: f64,
    #[serde(skip_serializing_if = "is_default")]
    pub format: Format,
    #[serde(skip_serializing_if = "is_default")]
    pub state: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub repeat: bool,
    #[serde(skip_serializing_if = "is_default")]
    pub duration: u32,
    /// JSON as it is, text as a string, and ID3 or KLV as a string of base64.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data: Option<Box<RawValue>>,
}

fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl Message {
    pub fn of(event: &Event) -> Self {
        let payload = &event.content.payload;
        let data = match event.content.format {
            Format::Json => serde_json::from_slice(payload),
            Format::Id3 | Format::Klv => to_raw_value(&BASE64_STANDARD.encode(payload)),
            Format::Caption | Format::Screen => to_raw_value(&String::from_utf8_lossy(payload)),
        };
        // The owner has checked the JSON.
        Self { data: data.ok(), ..Self::without_data(event) }
    }

    pub(crate) fn without_data(Event { id, at, due, is_repeat, content }: &Event) -> Self {
        Self {
            id: *id,
            track: content.track.to_string(),
            at: at.0.div_euclid(1_000),
            due: *due as f64 / 1e3,
            format: content.format,
            state: content.is_state,
            repeat: *is_repeat,
            duration: content.duration_ms,
            data: None,
        }
    }

    pub fn to_json(&self) -> Vec<u8> {
        // Numbers and strings always have a JSON form.
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// `None` if `data` is not of the format.
    pub fn to_event(&self) -> Option<Event> {
        let data = self.data.as_deref().map_or("null", RawValue::get);
        let text = || serde_json::from_str::<String>(data).ok();
        Some(self.with_payload(match self.format {
            Format::Json => data.to_owned().into(),
            Format::Id3 | Format::Klv => BASE64_STANDARD.decode(text()?).ok()?.into(),
            Format::Caption | Format::Screen => text()?.into(),
        }))
    }

    pub(crate) fn with_payload(&self, payload: Bytes) -> Event {
        let content = Content::new(&self.track, self.format, payload);
        Event {
            id: self.id,
            at: WallTime(self.at.saturating_mul(1_000)),
            due: (self.due * 1e3).round() as i64,
            is_repeat: self.repeat,
            content: Content { is_state: self.state, duration_ms: self.duration, ..content },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_format_is_read_back() {
        for event in crate::event::tests::examples() {
            let message: Message = serde_json::from_slice(&Message::of(&event).to_json()).unwrap();
            assert_eq!(message.to_event(), Some(event));
        }
        let wrong: Message = serde_json::from_str(r#"{"format":"klv","data":"?"}"#).unwrap();
        assert_eq!(wrong.to_event(), None);
    }
}
