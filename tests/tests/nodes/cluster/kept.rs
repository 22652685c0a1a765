//! Looks at what a cluster must keep for years: keys, recordings and revocations.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use headwater_access::signing;
use headwater_tests::cluster::Member;
use headwater_tests::cluster::member::TIMEOUT;
use headwater_tests::program::Program;
use serde_json::{Value, json};

use crate::cluster::rooms::call;

/// The secret of the `[[auth.keys]]` in these tests and in the released data.
pub(crate) const SECRET: &str = "a-made-up-secret-of-more-than-32-bytes";
const YEAR_2100: u64 = 4_102_444_800;

/// A token that may play, publish and bid everywhere, with these further claims.
pub(crate) fn token(more: Value) -> String {
    let mut claims =
        json!({ "exp": YEAR_2100, "play": ["**"], "publish": ["**"], "room": ["bid", "chat"] });
    claims.as_object_mut().expect("an object").extend(more.as_object().cloned().expect("claims"));
    signing::sign(SECRET, &claims).expect("a token")
}

/// Whether the node refuses the token with this id, and admits another.
pub(crate) async fn is_revoked(node: &Member, id: &str) -> bool {
    let status = async |id: &str| {
        let path = format!("/rooms/any?token={}", token(json!({ "jti": id })));
        call(node, "POST", &path, &json!({ "kind": "ping" })).await.0
    };
    status("not-revoked").await == 200 && matches!(status(id).await, 401 | 403)
}

/// The ClearKey key with this id, once the node gives it.
pub(crate) async fn licensed_key(node: &Member, stream: &str, id: u128) -> u128 {
    let request = json!({ "kids": [BASE64_URL_SAFE_NO_PAD.encode(id.to_be_bytes())] });
    let path = format!("/drm/clearkey?stream={stream}&token={}", token(json!({})));
    let end = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let (status, licence) = call(node, "POST", &path, &request).await;
        if let Some(key) = licence["keys"][0]["k"].as_str() {
            let key = BASE64_URL_SAFE_NO_PAD.decode(key).expect("base64url");
            return u128::from_be_bytes(key.try_into().expect("16 bytes"));
        }
        assert!(status == 503 && tokio::time::Instant::now() < end, "{status} {licence}");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// A recording's playlist or file. The request has a token.
pub(crate) async fn download(node: &Member, path: &str) -> Bytes {
    let joint = if path.contains('?') { '&' } else { '?' };
    let response = node.client().get(&format!("{path}{joint}token={}", token(json!({})))).await;
    let response = response.expect("a response");
    assert_eq!(response.status, 200, "{path}: {}", String::from_utf8_lossy(&response.body));
    response.body
}

/// Recorded media, as one file.
pub(crate) struct Media {
    pub(crate) bytes: Vec<u8>,
    /// The content key, if it is encrypted.
    pub(crate) key: Option<u128>,
}

impl Media {
    /// All that a track's playlist lists, with the node's licence if it is encrypted.
    pub(crate) async fn of_playlist(node: &Member, stream: &str, path: &str) -> Self {
        let playlist = download(node, path).await;
        let playlist = String::from_utf8_lossy(&playlist);
        let (folder, _) = path.rsplit_once('/').expect("a path");
        let mut bytes = Vec::new();
        for line in playlist.lines() {
            let init = line.strip_prefix("#EXT-X-MAP:URI=\"").map(|uri| uri.trim_end_matches('"'));
            if let Some(name) = init.or(Some(line).filter(|line| !line.starts_with('#'))) {
                bytes.extend(download(node, &format!("{folder}/{name}")).await);
            }
        }
        let mut key = None;
        if let Some((_, id)) = playlist.split_once("KEYID=0x") {
            let id = u128::from_str_radix(&id[..32], 16).expect("a key id");
            key = Some(licensed_key(node, stream, id).await);
        }
        Self { bytes, key }
    }

    /// The MD5 of each frame that ffmpeg puts out with `options`. A frame that cannot be decoded is
    /// an error.
    pub(crate) async fn frame_checksums(&self, node: &Member, options: &str) -> Vec<String> {
        let file = node.data().with_extension("mp4");
        std::fs::write(&file, &self.bytes).expect("a file");
        let ffmpeg = "ffmpeg -v error -xerror";
        let input = match self.key {
            // Debian's ffmpeg decrypts fragments only from a pipe.
            Some(key) => format!("cat \"$0\" | {ffmpeg} -decryption_key {key:032x} -i -"),
            None => format!("{ffmpeg} -i \"$0\""),
        };
        let line = format!("{input} {options} -vsync 0 -f framemd5 -");
        let ffmpeg = Program::start("sh", ["-c".as_ref(), line.as_ref(), file.as_os_str()]);
        let output = ffmpeg.expect("ffmpeg").finish(TIMEOUT).await.expect("ffmpeg ends");
        assert!(output.status.success() && output.err.is_empty(), "{line}: {}", output.err);
        let frames = output.out.lines().filter(|line| line.starts_with("0,"));
        // After the stream, two times, the duration and the size.
        let checksum = |line: &str| line.split(',').nth(5).expect("a checksum").trim().to_owned();
        frames.map(checksum).collect()
    }
}

/// The number of frames that ffmpeg decodes from a recording's track.
pub(crate) async fn frames_in(node: &Member, stream: &str, recording: &str, track: &str) -> usize {
    let playlist = format!("/vod/{stream}/-/{track}.m3u8?recording={recording}");
    let media = Media::of_playlist(node, stream, &playlist).await;
    media.frame_checksums(node, "").await.len()
}
