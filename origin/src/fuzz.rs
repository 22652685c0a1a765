//! Fuzzing entry points for private parsers of untrusted input. Not a stable API.

use bytes::BytesMut;
use headwater_hls::service::fuzz_target;
use headwater_rtmp::session::{Event, Session, SessionLimits};
use headwater_rtmp::tracks::Demuxer;

const LIMITS: SessionLimits =
    SessionLimits { message_bytes: 64 << 10, buffered_bytes: 96 << 10, chunk_streams: 16 };
/// C0, C1 and C2, which have no structure worth guessing.
const HANDSHAKE_BYTES: usize = 1 + 2 * 1_536;

/// A path below `/hls/` and its query.
pub fn hls_request(text: &str) {
    let (path, query) = text.split_once('?').unwrap_or((text, ""));
    fuzz_target(path, query);
}

/// A token, a pass or a query with credentials.
pub fn credentials(text: &str) {
    headwater_access::fuzz_target(text);
}

/// The bytes that an HTTP client sends.
pub fn http_head(bytes: &[u8]) {
    headwater_http::fuzz_target(bytes);
    headwater_observe::fuzz_target(&String::from_utf8_lossy(bytes));
}

/// A backup's archive.
pub fn backup(bytes: &[u8]) {
    drop(crate::backup::read(bytes, None));
}

/// Datagrams for the SRT port, each with a two-byte prefix.
pub fn srt_port(bytes: &[u8]) {
    headwater_srt::fuzz_target(bytes);
}

/// The bytes that an RTMP client sends after its handshake, including media tags.
pub fn rtmp_session(bytes: &[u8]) {
    let (mut session, mut tracks) = (Session::new(LIMITS, 1), Demuxer::default());
    let mut input = BytesMut::zeroed(HANDSHAKE_BYTES);
    if let Some(version) = input.first_mut() {
        *version = 3;
    }
    input.extend_from_slice(bytes);
    session.received(input.len());
    while let Ok(Some(event)) = session.handle(&mut input) {
        let parsed = match event {
            Event::Publish(_) => {
                session.accept();
                Ok(())
            }
            Event::Metadata(metadata) => {
                tracks.metadata(&metadata);
                Ok(())
            }
            Event::Video(time, body) => tracks.video(time, body),
            Event::Audio(time, body) => tracks.audio(time, body),
            Event::Unpublished => {
                tracks.finish();
                Ok(())
            }
            Event::Close(_) => return,
        };
        // An unreadable tag is skipped and the session continues.
        drop(parsed);
        while tracks.poll().is_some() {}
        assert!(session.take_output().len() < 64 << 10, "answers grow without bound");
    }
}

/// The answer of a key server, and of an ad server.
pub fn xml_answers(text: &str) {
    headwater_drm::fuzz_target(text);
    headwater_ads::fuzz_target(text);
}
