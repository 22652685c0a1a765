//! Announces ad breaks: as interstitials in playlists, and as events in manifests. The marks for stitchers
//! are in `splices`.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::ops::Range;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use headwater_media::{AdBreak, WallTime};
use serde_json::json;

use super::playlist::Seconds;

/// Writes the interstitials of the breaks that end after `first`, the playlist's first date. They are
/// announced ahead, so that players load their ads in time.
pub(super) fn write_interstitials(out: &mut String, breaks: &[AdBreak], first: WallTime) {
    for one in breaks.iter().filter(|it| it.end() >= first) {
        let (id, date) = (one.id(), WallTime(one.start).to_rfc3339_micros());
        let limit = one.planned.map(|planned| format!(",X-PLAYOUT-LIMIT={}", Seconds(planned)));
        let ads = one.ads.iter().filter(|ad| ad.hls.is_some());
        let length: u64 = ads.map(|ad| ad.duration_ms).sum();
        if length > 0 {
            // Without X-RESUME-OFFSET, players resume as far on as the ads took: at the live edge.
            let _ = writeln!(
                out,
                "#EXT-X-DATERANGE:ID=\"ads-{id}\",START-DATE=\"{date}\",CLASS=\"com.apple.hls.interstitial\",\
                 DURATION={}{},X-ASSET-LIST=\"../breaks/{id}.json\"",
                Seconds(length as i64 * 1_000),
                limit.unwrap_or_default(),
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
    // In order of time. A section that begins or ends several breaks is one event, as long as the longest.
    let mut cues = BTreeMap::new();
    for one in breaks {
        let planned = cues.entry((one.start, &one.cue_out)).or_default();
        *planned = one.planned.max(*planned);
        if let Some(duration) = one.duration {
            cues.entry((one.start + duration, &one.cue_in)).or_default();
        }
    }
    let mut events = String::new();
    for ((date, section), duration) in
        cues.into_iter().filter(|((date, _), _)| dates.contains(date))
    {
        let duration = duration.map(|it| format!(" duration=\"{it}\"")).unwrap_or_default();
        // An encoder may use one event id for all its breaks, and two sections may share a date.
        let checksum = u32::from_be_bytes(section.last_chunk().copied().unwrap_or_default());
        let id = (date / 1_000) as u32 ^ checksum;
        let _ = writeln!(
            events,
            "      <Event id=\"{id}\" presentationTime=\"{}\"{duration}><Signal \
             xmlns=\"http://www.scte.org/schemas/35/2016\"><Binary>{}</Binary></Signal></Event>",
            date - dates.start,
            BASE64_STANDARD.encode(section),
        );
    }
    if !events.is_empty() {
        let scheme = "urn:scte:scte35:2014:xml+bin";
        let _ = writeln!(
            out,
            "    <EventStream schemeIdUri=\"{scheme}\" timescale=\"1000000\">\n{events}    </EventStream>"
        );
    }
}
