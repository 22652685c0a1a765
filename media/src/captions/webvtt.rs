//! WebVTT renditions. Their playlists, segments and parts are made from those of the video, on request.

use std::fmt::Write as _;
use std::ops::Range;

use crate::event::{Event, Format, SentEvents};

pub const MEDIA_TYPE: &str = "text/vtt; charset=utf-8";
const HEADER: &str = "WEBVTT\nX-TIMESTAMP-MAP=MPEGTS:0,LOCAL:00:00:00.000\n";

/// The captions in `language` that still show at the time `from`. Each has its whole duration, also where
/// other parts repeat it (RFC 8216 §3.5).
pub fn document(events: &[Event], language: &str, from: i64) -> String {
    let mut out = String::from(HEADER);
    let mut written = SentEvents::default();
    for event @ Event { id, content, .. } in events {
        let is_wanted = content.format == Format::Caption && *content.track == *language;
        if !is_wanted || event.end() <= from || !written.insert(*id) {
            continue;
        }
        write_cue(&mut out, *id, event.due..event.end(), &content.payload);
    }
    out
}

/// What a channel of CEA-608 or 708 shows during each of `parts`, from the events of their segment so far.
/// When a text will go is not known yet, so each part has a cue of its own.
pub fn screens(events: &[Event], channel: &str, parts: impl Iterator<Item = Range<i64>>) -> String {
    let of_channel = events
        .iter()
        .filter(|event| event.content.format == Format::Screen && *event.content.track == *channel);
    let changes: Vec<_> = of_channel
        .map(|event| (if event.is_repeat { 0 } else { event.due }, &event.content.payload))
        .collect();
    let mut out = String::from(HEADER);
    for part in parts {
        let ends = changes.iter().skip(1).map(|(next, _)| *next).chain([part.end]);
        for ((start, text), end) in changes.iter().zip(ends) {
            let shown = part.start.max(*start)..part.end.min(end);
            if shown.start / 1_000 < shown.end / 1_000 && !text.is_empty() {
                write_cue(&mut out, shown.start.unsigned_abs(), shown, text);
            }
        }
    }
    out
}

fn write_cue(out: &mut String, id: u64, shown: Range<i64>, text: &[u8]) {
    let _ = writeln!(out, "\n{id}\n{} --> {}", timestamp(shown.start), timestamp(shown.end));
    // An empty line would end the cue.
    for line in
        String::from_utf8_lossy(text).split(['\r', '\n']).filter(|line| !line.trim().is_empty())
    {
        let _ = writeln!(
            out,
            "{}",
            line.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
        );
    }
}

fn timestamp(micros: i64) -> String {
    let (seconds, millis) = (micros.max(0) / 1_000_000, micros.max(0) / 1_000 % 1_000);
    format!("{:02}:{:02}:{:02}.{millis:03}", seconds / 3_600, seconds / 60 % 60, seconds % 60)
}

/// Turns whole lines of a media playlist into those of its captions, whose files end in `extension`.
pub fn playlist(media: &str, extension: &str) -> String {
    const OF_MEDIA: [&str; 4] =
        ["#EXT-X-MAP", "#EXT-X-KEY", "#EXT-X-DATERANGE", "#EXT-X-PRELOAD-HINT:TYPE=MAP"];
    let lines = media
        .split_inclusive('\n')
        .filter(|line| !OF_MEDIA.iter().any(|tag| line.starts_with(tag)));
    lines.collect::<String>().replace(".m4s", extension)
}
