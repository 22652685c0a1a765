//! Fuzzes what a camera sends: its responses, its description and its packets.
#![allow(clippy::unwrap_used, reason = "for tests")]

mod samples;

use std::io::Cursor;

use bytes::{Bytes, BytesMut};
use url::Url;

use super::client::Client;
use super::message;
use super::sdp::{Description, control_url};
use super::setup::{self, Transport};
use super::tracks::{Track, Tracks};
use crate::fuzz::Reader;
use crate::fuzz::stream::{PEER, block_on, count_frames};
use crate::remotes::webrtc::as_to_publisher;

/// All bytes of a connection, from the response to DESCRIBE on.
pub const RTSP: Reader = Reader { read: connection, samples: samples::connections };
/// A camera's description, or a WHEP server's answer.
pub const SDP: Reader = Reader { read: description, samples: samples::descriptions };
/// A description, a zero byte, and packets. Before each packet are a byte with the milliseconds since
/// the last one, and a byte with its length. With an odd length of the description, they come by UDP.
pub const RTP: Reader = Reader { read: packets, samples: samples::sessions };

const URL: &str = "rtsp://camera.example/main";

fn connection(bytes: &[u8]) -> usize {
    let in_small_reads = messages(bytes, bytes.len() / 16 + 1);
    assert_eq!(in_small_reads, messages(bytes, usize::MAX), "the size of reads matters");
    block_on(Box::pin(open_session(bytes))).unwrap_or(0)
}

fn messages(bytes: &[u8], read_bytes: usize) -> Vec<String> {
    let mut input = BytesMut::new();
    let mut messages = Vec::new();
    for read in bytes.chunks(read_bytes) {
        input.extend_from_slice(read);
        while let Some(message) = message::take(&mut input) {
            messages.push(format!("{message:?}"));
        }
    }
    messages
}

/// Returns the number of tracks that play. It follows no redirect, and so opens no connection.
async fn open_session(bytes: &[u8]) -> anyhow::Result<usize> {
    let socket = tokio::io::join(Cursor::new(bytes.to_vec()), tokio::io::sink());
    let logins = vec![("user".into(), "password".into())];
    let mut client = Client::new(Box::new(socket), PEER, logins);
    let (_, response) = client.request("DESCRIBE", URL, "").await?;
    let described = (client, Url::parse(URL)?, response, String::new());
    Ok(setup::start(described, Transport::Tcp).await?.tracks.len())
}

fn description(bytes: &[u8]) -> usize {
    as_to_publisher(&String::from_utf8_lossy(bytes));
    let tracks = usable_tracks(bytes, false);
    for track in &tracks {
        control_url(URL, &track.media.control);
    }
    tracks.len()
}

fn usable_tracks(sdp: &[u8], is_udp: bool) -> Vec<Track> {
    let described = Description::parse(sdp).tracks.into_iter();
    described.filter_map(|media| Track::new(media, is_udp).ok()).collect()
}

fn packets(bytes: &[u8]) -> usize {
    let Some(end) = bytes.iter().position(|byte| *byte == 0) else { return 0 };
    let tracks = usable_tracks(&bytes[..end], end % 2 == 1);
    let track_count = tracks.len();
    let mut rest = &bytes[end + 1..];
    count_frames(|claimed, mut now| {
        let Ok(mut tracks) = Tracks::new(tracks, claimed, now) else { return };
        while let [milliseconds, length, after @ ..] = rest {
            let (packet, after) = after.split_at(usize::from(*length).min(after.len()));
            rest = after;
            now = now.plus_micros(i64::from(*milliseconds) * 1_000);
            // The last byte of the SSRC stands for the channel.
            let ssrc_end = if super::rtp::is_rtcp(packet) { 7 } else { 11 };
            let index = packet.get(ssrc_end).map(|byte| usize::from(*byte));
            let index = index.filter(|index| *index < track_count);
            if tracks.push(index, &Bytes::copy_from_slice(packet), now).is_err() {
                return;
            }
        }
    })
}
