//! A publisher's messages on the data channel `events`, and their answers.

use headwater_live::events::{EventReceipt, EventRefusal, When};
use headwater_media::WallTime;
use headwater_media::event::{Content, Event, Format, Message};
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// In the answer to `OPTIONS`, it names the data channel. Other servers may refuse an offer that has one.
pub const CHANNEL_HEADER: &str = "headwater-data-channel";

/// As for the API. A node that pushes a stream also sends the other formats of a [`Message`].
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Posted {
    track: String,
    data: Box<RawValue>,
    #[serde(default)]
    state: bool,
    at: Option<Time>,
    #[serde(default)]
    format: Format,
    duration: Option<u32>,
}

#[derive(Serialize, Deserialize)]
#[serde(untagged, expecting = "`at` must be milliseconds since 1970, or RFC 3339")]
enum Time {
    Milliseconds(f64),
    Text(String),
}

/// The answer to a message that is not taken.
#[derive(Serialize, Deserialize)]
struct Refused {
    r#type: String,
    detail: String,
}

pub(crate) fn read(message: &[u8]) -> Result<(Content, When), EventRefusal> {
    let invalid =
        |why: &dyn std::fmt::Display| EventRefusal::Invalid(format!("{:.200}", why.to_string()));
    let Posted { track, data, state, at, format, duration } =
        serde_json::from_slice(message).map_err(|error| invalid(&error))?;
    let when = match at {
        None => When::NextFrame,
        Some(Time::Milliseconds(at)) => When::Date(WallTime((at * 1e3) as i64)),
        Some(Time::Text(at)) => {
            let at = OffsetDateTime::parse(&at, &Rfc3339)
                .map_err(|_| invalid(&"`at` is not RFC 3339"))?;
            When::Date(WallTime((at.unix_timestamp_nanos() / 1_000) as i64))
        }
    };
    let (state, duration) = (state && !format.is_text(), duration.unwrap_or(0));
    let message =
        Message { track, data: Some(data), state, format, duration, ..Message::default() };
    let content = content_of(&message).ok_or_else(|| invalid(&"`data` is not of this `format`"))?;
    Ok((content, when))
}

/// Closed captions are left out: they come in the video.
pub(crate) fn content_of(message: &Message) -> Option<Content> {
    message.to_event().map(|event| event.content).filter(|content| content.format != Format::Screen)
}

pub(crate) fn answer(posted: Result<EventReceipt, EventRefusal>) -> Option<Vec<u8>> {
    let json = match posted {
        Ok(receipt) => serde_json::to_vec(&receipt),
        Err(refusal) => serde_json::to_vec(&Refused {
            r#type: refusal.problem().1.into(),
            detail: refusal.to_string(),
        }),
    };
    json.ok()
}

/// The message with which a node passes an event on to a WHIP target, unless the video has it.
pub fn message_for_target(event: &Event) -> Option<Vec<u8>> {
    let Message { track, data, state, format, duration, .. } = Message::of(event);
    let data = data.filter(|_| format != Format::Screen)?;
    serde_json::to_vec(&Posted { track, data, state, at: None, format, duration: Some(duration) })
        .ok()
}

/// Why a target has refused an event, if its answer says so.
pub fn refusal_in(answer: &[u8]) -> Option<String> {
    serde_json::from_slice(answer).ok().map(|refused: Refused| format!("{:.200}", refused.detail))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_of_time_are_read_and_a_mistake_is_named() {
        for at in ["1801425600000", r#""2027-01-31T21:00:00+01:00""#] {
            let (content, when) =
                read(format!(r#"{{"track":"a","data":null,"state":true,"at":{at}}}"#).as_bytes())
                    .unwrap();
            assert!(
                content.clears_state()
                    && matches!(when, When::Date(WallTime(1_801_425_600_000_000)))
            );
        }
        let mistakes = [
            ("", "`data`"),
            (r#","data":1,"at":"noon""#, "`at`"),
            (r#","data":1,"format":"klv""#, "`format`"),
            (r#","date":1"#, "`date`"),
        ];
        for (rest, named) in mistakes {
            let refusal = read(format!(r#"{{"track":"a"{rest}}}"#).as_bytes()).unwrap_err();
            assert!(refusal_in(&answer(Err(refusal)).unwrap()).unwrap().contains(named), "{rest}");
        }
    }
}
