//! `headwater streams` and `headwater kick`.

use headwater_media::{SessionId, StreamName};
use http::Method;
use serde_json::Value;

use super::client::{call, list, text};
use super::{FindArgs, print, print_json};

/// Lists streams, or shows one with its sessions.
pub(super) fn streams(
    find: &FindArgs,
    name: Option<&StreamName>,
    json: bool,
) -> anyhow::Result<()> {
    let Some(name) = name else {
        let answer = call(find, Method::GET, "/api/v1/streams")?;
        return if json { print_json(&answer) } else { print(&table(&answer)) };
    };
    let mut stream = call(find, Method::GET, &format!("/api/v1/streams/{name}"))?;
    let mut sessions =
        call(find, Method::GET, &format!("/api/v1/sessions?stream={name}&limit={}", u32::MAX))?;
    let sessions = sessions.get_mut("sessions").map(Value::take).unwrap_or_default();
    if json {
        if let Some(members) = stream.as_object_mut() {
            members.insert("sessions".into(), sessions);
        }
        print_json(&stream)
    } else {
        print(&description(&stream, &sessions))
    }
}

/// Ends a session.
pub(super) fn kick(find: &FindArgs, id: SessionId, json: bool) -> anyhow::Result<()> {
    call(find, Method::DELETE, &format!("/api/v1/sessions/{id}"))?;
    if json {
        print(&format!("{}\n", serde_json::json!({ "kicked": id.to_string() })))
    } else {
        print(&format!("kicked {id}\n"))
    }
}

fn number(value: &Value, key: &str) -> u64 {
    value.get(key).and_then(Value::as_u64).unwrap_or(0)
}

fn table(answer: &Value) -> String {
    let streams = list(answer, "streams");
    if streams.is_empty() {
        return "no streams\n".into();
    }
    let mut out =
        format!("{:<32} {:<8} {:<6} {:>7}  TRACKS\n", "STREAM", "STATE", "FROM", "VIEWERS");
    for stream in streams {
        let from = stream.get("publisher").map_or("-", |publisher| text(publisher, "protocol"));
        let tracks: Vec<_> = list(stream, "tracks").iter().map(track).collect();
        out += &format!(
            "{:<32} {:<8} {from:<6} {:>7}  {}\n",
            text(stream, "name"),
            text(stream, "state"),
            number(stream, "viewers") + number(stream, "hls_viewers"),
            tracks.join(", ")
        );
    }
    out
}

/// Summarises a track: `video h264 1280x720 30 fps 2500 kb/s`.
fn track(track: &Value) -> String {
    let mut words = vec![text(track, "name").to_owned(), text(track, "codec").to_owned()];
    if let Some(size) = track.get("resolution").filter(|size| size.is_object()) {
        words.push(format!("{}x{}", number(size, "width"), number(size, "height")));
        if let Some(rate) = track.get("frame_rate").and_then(Value::as_f64) {
            words.push(format!("{rate:.2} fps").replace(".00", ""));
        }
    }
    if let Some(bitrate) = track.get("bitrate").and_then(Value::as_u64) {
        words.push(format!("{} kb/s", bitrate / 1_000));
    }
    words.join(" ")
}

fn description(stream: &Value, sessions: &Value) -> String {
    let mut out = format!(
        "{} ({}) since {}\n",
        text(stream, "name"),
        text(stream, "state"),
        text(stream, "since")
    );
    out += &format!(
        "  {} viewers by sessions, about {} by HLS\n",
        number(stream, "viewers"),
        number(stream, "hls_viewers")
    );
    for one in list(stream, "tracks") {
        out += &format!("  {}\n", track(one));
    }
    for warning in list(stream, "warnings") {
        out += &format!("  warning: {}\n", warning.as_str().unwrap_or_default());
    }
    for session in sessions.as_array().map_or(&[][..], Vec::as_slice) {
        out += &format!(
            "  {} {:<9} {:<5} {} since {}, {} kB in, {} kB out, {} dropped\n",
            text(session, "id"),
            if session["standby"] == true { "standby" } else { text(session, "role") },
            text(session, "protocol"),
            text(session, "peer"),
            text(session, "since"),
            number(session, "bytes_in") / 1_000,
            number(session, "bytes_out") / 1_000,
            number(session, "frames_dropped")
        );
    }
    out
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_frame_rate_has_at_most_two_decimals() {
        for (rate, shown) in [(30.0, "30 fps"), (29.970_03, "29.97 fps"), (15.216, "15.22 fps")] {
            let size = json!({"width": 640, "height": 360});
            let video =
                json!({"name": "video", "codec": "h264", "resolution": size, "frame_rate": rate});
            assert_eq!(track(&video), format!("video h264 640x360 {shown}"));
        }
    }

    #[test]
    fn a_standby_session_is_not_listed_as_a_viewer() {
        let sessions = json!([
            {"id": "a", "role": "viewer", "standby": true},
            {"id": "b", "role": "viewer"},
        ]);
        let listed = description(&json!({}), &sessions);
        assert!(listed.contains("  a standby ") && listed.contains("  b viewer "), "{listed}");
    }
}
