//! The routes, on a node without sockets.

mod storages;

use std::collections::BTreeSet;
use std::net::TcpListener;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use headwater_context::meeting::{Events, KeptEvent, ReceiverId, Undelivered};
use headwater_context::testing::{OPERATOR, TestNode};
use headwater_media::{StreamName, WallTime};
use http::Request;

use crate::examples::{Stored, recording, whole};
use crate::{Archive, RecordService, SCHEMA, TrackKind};

struct NoWebhooks;

#[async_trait]
impl Events for NoWebhooks {
    fn receivers_of(&self, _: &str, _: &StreamName) -> Vec<ReceiverId> {
        Vec::new()
    }

    fn all_receivers_of(&self, _: &str) -> BTreeSet<ReceiverId> {
        BTreeSet::new()
    }

    fn queue(&self, _: &KeptEvent) {}

    async fn offer(&self, _: &str, _: &KeptEvent) -> Result<(), Undelivered> {
        unreachable!("there are no receivers")
    }
}

/// A node with one recording in a folder.
struct Studio {
    node: TestNode,
    service: Arc<RecordService>,
    folder: String,
    stored: Stored,
}

impl Studio {
    /// The recording has the video segments with these `numbers`.
    async fn start(config: &str, numbers: &[u64]) -> Self {
        let mut node = TestNode::start(&[SCHEMA], config).await;
        let service = RecordService::new(&node.context, Arc::new(NoWebhooks));
        node.serve(service.clone());
        let folder = node.context.startup.general.data.join("stored").display().to_string();
        let stored =
            Stored::in_archive(Archive::open(&folder, &[]).unwrap(), &[("video", numbers)]).await;
        node.reload(&*service, &format!("[[record]]\nstreams = 'cam'\nto = '{folder}'"));
        Self { node, service, folder, stored }
    }

    /// One of the recording's files, or its bytes `from` a position on.
    async fn get(&self, file: &str, from: Option<usize>) -> (u16, Bytes) {
        let mut request = Request::get(format!("/vod/cam/-/{file}?recording={}", recording()));
        if let Some(from) = from {
            request = request.header("range", format!("bytes={from}-"));
        }
        let (head, body) = self.node.respond(OPERATOR, request, "").await.into_parts();
        (head.status.as_u16(), axum::body::to_bytes(body, usize::MAX).await.unwrap())
    }
}

#[tokio::test]
async fn a_recording_whose_index_exceeds_the_memory_is_played_and_downloaded_whole() {
    let numbers: Vec<_> = (0..20_000).step_by(10).collect();
    let studio = Studio::start("[limits]\nplaylist_memory = '512KiB'", &numbers).await;
    let Stored { archive, stream, .. } = &studio.stored;
    assert!(studio.stored.select(whole()).await.memory() > 256 << 10);
    let timeline = archive.timeline(stream, whole(), WallTime(0)).await.unwrap();
    let playlist = timeline.playlist(TrackKind::Video, true).unwrap();
    assert_eq!(studio.get("index.m3u8", None).await.0, 200);
    assert_eq!(studio.get("video.m3u8", None).await, (200, playlist.into()));
    assert_eq!(studio.get("audio.m3u8", None).await.0, 404);

    let (status, file) = studio.get("index.mp4", None).await;
    assert!(status == 200 && file.ends_with(b"<video 19990>"), "{status}");
    let middle = file.len() / 2;
    assert_eq!(studio.get("index.mp4", Some(middle)).await, (206, file.slice(middle..)));
}

#[tokio::test]
async fn a_download_is_not_resumed_with_another_file_after_retention() {
    let studio = Studio::start("", &[0, 200, 400]).await;
    let (_, file) = studio.get("index.mp4", None).await;
    assert_eq!(studio.get("index.mp4", Some(9)).await, (206, file.slice(9..)));
    assert_eq!(studio.get("index.mp4", Some(file.len())).await, (416, Bytes::new()));
    let Stored { archive, stream, .. } = &studio.stored;
    assert_eq!(archive.expire(stream, WallTime(100_000_000), None).await.unwrap(), 1);
    let has_shrunk =
        |list: &serde_json::Value| list["recordings"][0]["start"] == "1970-01-01T00:05:20.000Z";
    studio.node.until("GET /api/v1/recordings", has_shrunk).await;
    assert_eq!(studio.get("index.mp4", Some(9)).await.0, 409);
    let (status, shorter) = studio.get("index.mp4", None).await;
    assert!(status == 200 && shorter.len() < file.len());
    assert_eq!(studio.get("index.mp4", Some(9)).await.0, 409, "it may have a part of either");
    assert_eq!(studio.get("index.mp4", Some(0)).await, (206, shorter.clone()));
    assert_eq!(studio.get("index.mp4", Some(9)).await, (206, shorter.slice(9..)), "a player seeks");
}

#[tokio::test]
async fn a_clip_continues_from_a_segment_that_only_another_node_has_listed_yet() {
    let studio = Studio::start("", &[0, 1]).await;
    let status_from = async |seconds: &str| {
        let times = format!("from=1970-01-01T00:00:{seconds}Z&to=1970-01-01T01:00:00Z");
        let request = Request::get(format!("/vod/cam/-/video.m3u8?{times}"));
        studio.node.respond(OPERATOR, request, "").await.status()
    };
    assert_eq!(status_from("02.400").await, 200);
    let elsewhere = Archive::open(&studio.folder, &[]).unwrap();
    Stored::in_archive(elsewhere, &[("video", &[0, 1, 2, 3])]).await;
    assert_eq!(status_from("05.600").await, 200);
    assert_eq!(status_from("30.000").await, 404);
}

#[tokio::test]
async fn a_storage_that_is_frozen_or_broken_is_named_and_the_others_are_listed() {
    let Studio { node, service, folder, .. } = Studio::start("", &[0, 1]).await;
    std::fs::write(format!("{folder}/file"), "").unwrap();
    let frozen = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = frozen.local_addr().unwrap();
    let config = format!(
        "[[record]]\nstreams = 'cam'\nto = '{folder}'\n\
         [[record]]\nstreams = 'broken'\nto = '{folder}/file/below'\n\
         [[record]]\nstreams = 'frozen'\nto = 's3://media'\n\
         options = ['endpoint=http://{address}', 'access_key_id=a', 'secret_access_key=b', 'timeout=1h']"
    );
    node.reload(&*service, &config);

    let list =
        async |query| node.send(OPERATOR, &format!("GET /api/v1/recordings{query}"), "").await;
    let ((status, all), working, failing) =
        tokio::join!(list(""), list("?stream=cam"), list("?stream=frozen"));
    let no_answer = "s3://media: the storage does not answer";
    assert_eq!((status, all["recordings"][0]["stream"].as_str()), (200, Some("cam")), "{all}");
    assert!(all["problems"][0].as_str().unwrap().contains("cannot create"), "{all}");
    assert_eq!(all["problems"][1], no_answer);
    assert_eq!((working.0, working.1["problems"].to_string()), (200, "[]".into()));
    assert_eq!((failing.0, failing.1["detail"].as_str()), (503, Some(no_answer)));
}
