//! Fuzzes what an HLS source sends: its headers, playlists and segments.
#![allow(clippy::unwrap_used, reason = "for tests")]

mod samples;

use bytes::Bytes;
use http::header::SET_COOKIE;
use http::{HeaderMap, HeaderValue};
use url::Url;

use super::Content;
use super::client::Client;
use super::playlist::{AUDIO_MAX, Playlist};
use super::segment::{Unpacker, decrypt};
use crate::RemoteUrl;
use crate::fuzz::Reader;

/// A redirect's `Location`, and a `Set-Cookie` on each further line.
pub const HTTP: Reader = Reader { read: headers, samples: samples::headers };
/// A playlist, which may be compressed.
pub const PLAYLIST: Reader = Reader { read: playlist, samples: samples::playlists };
/// The length of an init section in two bytes, that section, and a segment.
pub const SEGMENT: Reader = Reader { read: segment, samples: samples::segments };

fn base_url() -> Url {
    Url::parse("https://cdn.live.example/show/index.m3u8").unwrap()
}

/// Returns the number of headers in the request that follows the redirect. That is never sent.
fn headers(bytes: &[u8]) -> usize {
    let mut lines = bytes.split(|byte| *byte == b'\n');
    let location = String::from_utf8_lossy(lines.next().unwrap_or_default());
    let cookies = lines.filter_map(|line| HeaderValue::from_bytes(line).ok());
    let client = Client::default();
    client.keep_cookies(&base_url(), &HeaderMap::from_iter(cookies.map(|line| (SET_COOKIE, line))));
    let Ok(next) = base_url().join(&location) else { return 0 };
    // A camera's redirect is read so.
    if let Some(remote) = RemoteUrl::parse(next.as_str()) {
        remote.login();
    }
    client.request(&next, None).map_or(0, |request| request.headers().len())
}

fn playlist(bytes: &[u8]) -> usize {
    Content::of(bytes);
    match Playlist::parse(&base_url(), bytes) {
        Ok(Playlist::Multivariant(_, audio)) => {
            assert!(audio.len() <= AUDIO_MAX);
            1 + audio.len()
        }
        Ok(Playlist::Media(playlist)) => {
            let count = playlist.segments.len();
            let played = playlist.segments.last().map(|last| last.identity());
            assert!(playlist.start(1, None) <= count);
            assert!(playlist.start(0, played.as_ref()) <= count);
            for next in [0, played.map_or(1, |(number, _)| number), u64::MAX] {
                assert!(playlist.resume(next) <= count);
            }
            count
        }
        Err(_) => 0,
    }
}

fn segment(bytes: &[u8]) -> usize {
    let Some((length, rest)) = bytes.split_first_chunk() else { return 0 };
    let (init, segment) = rest.split_at(usize::from(u16::from_be_bytes(*length)).min(rest.len()));
    drop(decrypt(segment, [1; 16], [2; 16]));
    let mut unpacker = Unpacker::default();
    if unpacker.set_init(Bytes::copy_from_slice(init)).is_err() {
        return 0;
    }
    let segment = Bytes::copy_from_slice(segment);
    // The second time, it continues from the first one's timestamps.
    drop(unpacker.unpack(&segment));
    unpacker.unpack(&segment).map_or(0, |unpacked| unpacked.payloads.len())
}
