//! Reads ad cues from the data messages `onCuePoint` and `onAdCue`.

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use headwater_media::scte35::{self, Cue, CueError, CueKind};
use headwater_media::{ClockRate, MediaTime};

use super::amf0::Value;

/// The names of the messages.
pub(crate) const MESSAGES: [&str; 2] = ["onCuePoint", "onAdCue"];

/// The cues of one message.
#[derive(Debug, PartialEq)]
pub(crate) struct CueMessage {
    pub(crate) cues: Result<Vec<Cue>, CueError>,
    /// On the timeline of the tags; `None` for at once.
    pub(crate) time: Option<MediaTime>,
}

impl CueMessage {
    /// Understands a section in base64, and `"type": "SpliceOut"` or `"SpliceIn"` without one. `None` for
    /// other cue points.
    pub(crate) fn read(body: &Value) -> Option<Self> {
        let field = |name| body.get(name).or_else(|| body.get("parameters")?.get(name));
        let number =
            |name| field(name).and_then(|it| it.as_number().or_else(|| it.as_str()?.parse().ok()));
        let micros = |name| {
            number(name).filter(|seconds| *seconds > 0.0).map(|it| (it * 1e6).round() as i64)
        };
        let plain = |kind| Ok(vec![Cue::immediate(number("id").unwrap_or(0.0) as u32, kind)]);
        let section = ["cue", "scte35"].into_iter().find_map(|name| field(name)?.as_str());
        let cues = match (field("type").and_then(Value::as_str), section) {
            (Some("SpliceOut"), _) => plain(CueKind::Out(micros("duration"))),
            (Some("SpliceIn"), _) => plain(CueKind::In),
            (_, section) => BASE64_STANDARD
                .decode(section?)
                .map_err(|_| CueError::Damaged)
                .and_then(|it| scte35::parse(&it)),
        };
        Some(Self { cues, time: micros("time").map(|it| MediaTime::new(it, ClockRate::MICROS)) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_forms_are_read_and_other_cue_points_ignored() {
        let cue = Cue::immediate(5, CueKind::Out(Some(30_000_000)));
        let time = Some(MediaTime::new(12_500_000, ClockRate::MICROS));
        let expected = Some(CueMessage { cues: Ok(vec![cue.clone()]), time });
        let parameters =
            Value::object([("scte35", Value::text(&BASE64_STANDARD.encode(&cue.section)))]);
        assert_eq!(
            CueMessage::read(&Value::object([
                ("time", Value::Number(12.5)),
                ("parameters", parameters)
            ])),
            expected
        );
        let plain = [("type", "SpliceOut"), ("id", "5"), ("duration", "30"), ("time", "12.5")];
        assert_eq!(
            CueMessage::read(&Value::object(plain.map(|(name, text)| (name, Value::text(text))))),
            expected
        );
        assert_eq!(CueMessage::read(&Value::object([("name", Value::text("chapter"))])), None);
        let broken = CueMessage::read(&Value::object([("cue", Value::text("?"))]));
        assert_eq!(broken.unwrap().cues, Err(CueError::Damaged));
    }
}
