//! Reads Common Media Client Data (CTA-5004), versions 1 and 2.
//!
//! Values are the player's claims. Those that are malformed or implausible are ignored.

use headwater_access::request::percent_decoded;
use http::HeaderMap;

const HEADERS: [&str; 4] = ["cmcd-request", "cmcd-object", "cmcd-session", "cmcd-status"];
/// For start-up time, latency and buffer.
const MILLISECONDS_MAX: f64 = 120_000.0;
const KBPS_MAX: f64 = 500_000.0;
/// For timestamps and running totals.
const TOTAL_MAX: f64 = 1e13;

/// A player's state (`sta`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    Starting,
    Playing,
    Rebuffering,
    /// Paused, seeking or preloading.
    Idle,
    Gone,
}

/// What a request is for (`ot`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Object {
    Video,
    Audio,
    Manifest,
    #[default]
    Other,
}

/// One report. Times are in milliseconds.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Report {
    pub(super) session: String,
    /// It has `e`, and so is not tied to a request.
    pub(super) is_event: bool,
    pub(super) is_webrtc: bool,
    pub(super) timestamp: Option<f64>,
    pub(super) state: Option<State>,
    pub(super) object: Object,
    /// `su`: the player waits for this object.
    pub(super) is_urgent: bool,
    /// `bs`: the buffer ran empty since the previous request.
    pub(super) has_starved: bool,
    pub(super) buffer: Option<f64>,
    pub(super) duration: Option<f64>,
    pub(super) kbps: Option<f64>,
    pub(super) startup: Option<f64>,
    pub(super) latency: Option<f64>,
    /// Totals since the session began.
    pub(super) rebuffers: Option<f64>,
    pub(super) rebuffering: Option<f64>,
    pub(super) dropped_frames: Option<f64>,
}

impl Report {
    /// The report in a request's query or headers.
    pub(crate) fn of_request(query: Option<&str>, headers: &HeaderMap) -> Option<Self> {
        match query.unwrap_or_default().split('&').find_map(|pair| pair.strip_prefix("CMCD=")) {
            Some(text) => Self::parse([&*percent_decoded(&text.replace('+', " "))]),
            None => {
                Self::parse(HEADERS.iter().filter_map(|name| headers.get(*name)?.to_str().ok()))
            }
        }
    }

    /// `None` without a session id.
    pub(crate) fn parse<'a>(lists: impl IntoIterator<Item = &'a str>) -> Option<Self> {
        let mut report = Self::default();
        for (key, value) in lists.into_iter().flat_map(members) {
            let is_true = matches!(value, "" | "?1" | "true");
            match key {
                "sid" => value.trim_matches('"').clone_into(&mut report.session),
                "e" => report.is_event = true,
                "sf" => report.is_webrtc = value == "o",
                "ts" => report.timestamp = number(value, TOTAL_MAX),
                "sta" => report.state = state(value),
                "ot" => report.object = object(value),
                "su" => report.is_urgent = is_true,
                "bs" => report.has_starved = is_true,
                "bl" => report.buffer = number(value, MILLISECONDS_MAX),
                "d" => report.duration = number(value, MILLISECONDS_MAX),
                "br" => report.kbps = number(value, KBPS_MAX),
                "msd" => report.startup = number(value, MILLISECONDS_MAX),
                "ltc" => report.latency = number(value, MILLISECONDS_MAX),
                "bsa" => report.rebuffers = number(value, TOTAL_MAX),
                "bsda" => report.rebuffering = number(value, TOTAL_MAX),
                "dfa" => report.dropped_frames = number(value, TOTAL_MAX),
                _ => {}
            }
        }
        (!report.session.is_empty()).then_some(report)
    }
}

/// The keys and values of a dictionary. Commas within quotes do not separate.
fn members(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let (mut is_quoted, mut is_escaped) = (false, false);
    let separates = move |character: char| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == ',' && !is_quoted
    };
    text.split(separates)
        .map(str::trim)
        .map(|member| member.split_once('=').unwrap_or((member, "")))
}

/// A number, or the first of a list such as `(3200;v 128;a)`.
fn number(value: &str, max: f64) -> Option<f64> {
    let first = value.trim_start_matches('(').split([';', ' ', ')']).next()?;
    first.parse().ok().filter(|number| (0.0..=max).contains(number))
}

fn state(value: &str) -> Option<State> {
    Some(match value.trim_matches('"') {
        "s" => State::Starting,
        "p" => State::Playing,
        "r" => State::Rebuffering,
        "k" | "a" | "w" | "d" => State::Idle,
        "e" | "f" | "q" => State::Gone,
        _ => return None,
    })
}

fn object(value: &str) -> Object {
    match value {
        "v" | "av" => Object::Video,
        "a" => Object::Audio,
        "m" => Object::Manifest,
        _ => Object::Other,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn query_and_headers_of_both_versions_say_the_same() {
        let query = "_HLS_msn=7&CMCD=bl%3D300%2Cbr%3D2500%2Cbs%2Ccid%3D%22a%2Csu%22%2Cot%3Dv%2Csid%3D%22x%22";
        let first = Report::of_request(Some(query), &HeaderMap::new()).unwrap();
        let headers = HEADERS.into_iter().zip([
            "bl=(300)",
            "br=(2500;v 64;a), ot=v",
            r#"cid="\",su",sid="x",v=2"#,
            "bs",
        ]);
        let headers =
            headers.map(|(name, value)| (name.parse().unwrap(), value.parse().unwrap())).collect();
        assert_eq!(
            (first.buffer, first.kbps, first.has_starved, first.is_urgent),
            (Some(300.0), Some(2500.0), true, false)
        );
        assert_eq!(Report::of_request(None, &headers), Some(first));
    }

    #[test]
    fn made_up_values_are_ignored() {
        let report = Report::parse([r#"sid="x",ltc=-5,msd=1e30,br=NaN,bl=inf,sta=zz,d=(,=,,""#]);
        assert_eq!(report, Some(Report { session: "x".into(), ..Report::default() }));
        assert_eq!(Report::parse(["ltc=5"]), None);
    }
}
