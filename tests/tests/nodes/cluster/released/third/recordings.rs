//! Recordings in the store and in a spool: their frames, languages, events and captions.

use aws_lc_rs::digest::{SHA256, digest};
use headwater_media::event::{Event, Format};
use headwater_media::fmp4::emsg;
use headwater_tests::cluster::Member;
use headwater_tests::cluster::member::until;
use serde_json::{Map, Value, json};

use super::expected::{EXPECTED, assert_includes, list, members_of, text};
use crate::cluster::kept::{Media, download, licensed_key};
use crate::cluster::released::data::hex;
use crate::cluster::rooms::call;

/// The checksums are of decoded video, but of audio packets: decoders of AAC round differently.
const VIDEO: &str = "-map 0:v";
const AUDIO: &str = "-c copy -map 0:a";

pub(super) async fn check_content_key(node: &Member) {
    let parse = |name| u128::from_str_radix(text(&EXPECTED["content key"][name]), 16).expect("hex");
    assert_eq!(licensed_key(node, "paid/film", parse("id")).await, parse("key"));
}

pub(super) async fn check_stored(node: &Member) {
    for (stream, expected) in members_of(&EXPECTED["recordings"]) {
        let listed = listed(node, stream, &expected["listed"]["id"]).await;
        assert_includes(&listed, &expected["listed"]);
        let played = play(node, stream, text(&listed["playlist"])).await;
        assert_eq!(played, expected["hls"], "{stream}");
        // An encrypted recording has no file.
        if let Some(tracks) = expected.get("mp4") {
            assert_eq!(&tracks_of_file(node, text(&listed["download"])).await, tracks, "{stream}");
        }
    }
}

/// The spool of `eu-2` is uploaded.
pub(super) async fn check_spooled(node: &Member) {
    let expected = &EXPECTED["spooled"];
    let find = || listed(node, "cam2", &expected["id"]);
    let is_finished = || async { find().await["state"] == "finished" };
    until("the spool is uploaded", is_finished).await.expect("no timeout");
    let played = play(node, "cam2", text(&find().await["playlist"])).await;
    assert_eq!(played["tracks"], expected["tracks"]);
}

/// A recording's entry in the API's list, or null.
async fn listed(node: &Member, stream: &str, id: &Value) -> Value {
    let path = format!("/api/v1/recordings?stream={stream}");
    let (status, answer) = call(node, "GET", &path, &Value::Null).await;
    assert_eq!(status, 200, "{answer}");
    let entry = list(&answer["recordings"]).iter().find(|entry| &entry["id"] == id);
    entry.cloned().unwrap_or_default()
}

/// The tracks, events and captions that a multivariant playlist leads to.
async fn play(node: &Member, stream: &str, path: &str) -> Value {
    let playlist = download(node, path).await;
    let fetch = async |uri: &str| {
        let below_stream = uri.strip_prefix("../").expect("a sibling of the recording");
        Media::of_playlist(node, stream, &format!("/vod/{stream}/{below_stream}")).await
    };
    let (mut tracks, mut events, mut captions) = (Map::new(), Vec::new(), Map::new());
    for line in std::str::from_utf8(&playlist).expect("UTF-8").lines() {
        if line.starts_with("#EXT-X-MEDIA:TYPE=AUDIO") {
            let audio = fetch(attribute(line, "URI")).await;
            let name = format!("audio {}", attribute(line, "LANGUAGE"));
            tracks.insert(name, summary(node, &audio, AUDIO).await);
        } else if line.starts_with("#EXT-X-MEDIA:TYPE=SUBTITLES") {
            let cues = cues_in(&fetch(attribute(line, "URI")).await);
            captions.insert(attribute(line, "LANGUAGE").to_owned(), cues.into());
        } else if !line.starts_with('#') {
            let video = fetch(line).await;
            tracks.insert("video".to_owned(), summary(node, &video, VIDEO).await);
            events = events_in(&video);
        }
    }
    json!({ "tracks": tracks, "events": events, "captions": captions })
}

/// The value of a tag's quoted attribute.
fn attribute<'a>(tag: &'a str, name: &str) -> &'a str {
    let (_, rest) = tag.split_once(&format!(",{name}=\"")).expect(name);
    rest.split_once('"').expect("a closing quote").0
}

async fn tracks_of_file(node: &Member, path: &str) -> Value {
    let file = Media { bytes: download(node, path).await.to_vec(), key: None };
    let mut tracks = json!({ "video": summary(node, &file, VIDEO).await });
    for language in ["eng", "deu"] {
        let options = format!("{AUDIO}:m:language:{language}");
        tracks[format!("audio {language}")] = summary(node, &file, &options).await;
    }
    tracks
}

/// The number of a track's frames, and one checksum over theirs.
async fn summary(node: &Member, media: &Media, options: &str) -> Value {
    let checksums = media.frame_checksums(node, options).await;
    let whole = digest(&SHA256, checksums.concat().as_bytes());
    json!({ "frames": checksums.len(), "sha256": hex(whole.as_ref()) })
}

/// The JSON events, without the repeats of state. `due` is in milliseconds.
fn events_in(video: &Media) -> Vec<Value> {
    let mut events = emsg::read(&video.bytes, 0);
    events.retain(|event| event.content.format == Format::Json && !event.is_repeat);
    let describe = |event: &Event| {
        let data: Value = serde_json::from_slice(&event.content.payload).expect("JSON");
        json!({ "track": &*event.content.track, "data": data, "due": event.due / 1_000 })
    };
    events.iter().map(describe).collect()
}

/// The texts of WebVTT segments. A cue that spans segments counts once.
fn cues_in(subtitles: &Media) -> Vec<String> {
    let lines: Vec<_> = std::str::from_utf8(&subtitles.bytes).expect("UTF-8").lines().collect();
    let timed = lines.windows(2).filter(|pair| pair[0].contains(" --> "));
    let mut cues: Vec<_> = timed.map(|pair| pair[1].to_owned()).collect();
    cues.dedup();
    cues
}
