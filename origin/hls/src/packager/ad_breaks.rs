//! Announces ad breaks: as date ranges and interstitials in playlists, and as events in manifests.

use std::fmt::Write as _;
use std::ops::Range;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use headwater_media::{AdBreak, WallTime};
use serde_json::json;

use super::playlist::Seconds;

/// Writes the date ranges of the breaks that end after `first`, the playlist's first date. A range's
/// attributes must never change, so its end is a second tag.
pub(super) fn write_date_ranges(out: &mut String, breaks: &[AdBreak], first: WallTime) {
    let hex = |bytes: &[u8]| {
        bytes.iter().fold("0x".to_owned(), |text, byte| text + &format!("{byte:02X}"))
    };
    for one in breaks.iter().filter(|it| it.end() >= first) {
        let (id, date) = (one.id(), WallTime(one.start).to_rfc3339_micros());
        let tag = |kind: &str| format!("#EXT-X-DATERANGE:ID=\"{kind}-{id}\",START-DATE=\"{date}\"");
        let planned = |name: &str| {
            one.planned.map(|it| format!(",{name}={}", Seconds(it))).unwrap_or_default()
        };
        let _ = writeln!(
            out,
            "{}{},SCTE35-OUT={}",
            tag("splice"),
            planned("PLANNED-DURATION"),
            hex(&one.cue_out)
        );
        if let Some(duration) = one.duration {
            let _ = writeln!(
                out,
                "{},DURATION={},SCTE35-IN={}",
                tag("splice"),
                Seconds(duration),
                hex(&one.cue_in)
            );
        }
        let ads = one.ads.iter().filter(|ad| ad.hls.is_some());
        let length: u64 = ads.map(|ad| ad.duration_ms).sum();
        if length > 0 {
            // Without X-RESUME-OFFSET, players resume as far on as the ads took: at the live edge.
            let _ = writeln!(
                out,
                "{},CLASS=\"com.apple.hls.interstitial\",DURATION={}{},X-ASSET-LIST=\"../breaks/{id}.json\"",
                tag("ads"),
                Seconds(length as i64 * 1_000),
                planned("X-PLAYOUT-LIMIT"),
            );
        }
    }
}

/// The asset list of a break's interstitial.
pub(crate) fn asset_list(one: &AdBreak) -> String {
    let assets = one.ads.iter().filter_map(|ad| {
        Some(json!({ "URI": ad.hls.as_ref()?, "DURATION": ad.duration_ms as f64 / 1e3 }))
    });
    json!({ "ASSETS": assets.collect::<Vec<_>>() }).to_string()
}

/// Writes the cues within a period (SCTE 214-1), whose `dates` are in microseconds since 1970.
pub(super) fn write_events(out: &mut String, breaks: &[AdBreak], dates: Range<i64>) {
    let mut events = String::new();
    for one in breaks {
        let end = one.duration.map(|duration| (one.start + duration, None, &one.cue_in));
        for (date, duration, section) in
            [(one.start, one.planned, &one.cue_out)].into_iter().chain(end)
        {
            if !dates.contains(&date) {
                continue;
            }
            let duration = duration.map(|it| format!(" duration=\"{it}\"")).unwrap_or_default();
            // An encoder may use one event id for all its breaks.
            let id = (date / 1_000) as u32;
            let _ = writeln!(
                events,
                "      <Event id=\"{id}\" presentationTime=\"{}\"{duration}><Signal \
                 xmlns=\"http://www.scte.org/schemas/35/2016\"><Binary>{}</Binary></Signal></Event>",
                date - dates.start,
                BASE64_STANDARD.encode(section),
            );
        }
    }
    if !events.is_empty() {
        let scheme = "urn:scte:scte35:2014:xml+bin";
        let _ = writeln!(
            out,
            "    <EventStream schemeIdUri=\"{scheme}\" timescale=\"1000000\">\n{events}    </EventStream>"
        );
    }
}
