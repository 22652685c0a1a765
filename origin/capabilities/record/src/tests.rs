//! The routes, on a node without sockets.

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

impl Studio {
    async fn until_remembered(&self, count: usize) -> serde_json::Value {
        let has_count =
            |list: &serde_json::Value| list["storages"].as_array().unwrap().len() == count;
        self.node.until("GET /api/v1/storages", has_count).await
    }

    async fn count_recordings(&self) -> u64 {
        self.node.send(OPERATOR, "GET /api/v1/recordings", "").await.1["total"].as_u64().unwrap()
    }
}

#[tokio::test]
async fn a_recording_outlives_its_section_until_its_storage_is_forgotten() {
    let studio = Studio::start("", &[0, 1]).await;
    let id = studio.until_remembered(1).await["storages"][0]["id"].as_str().unwrap().to_owned();
    let (_, file) = studio.get("index.mp4", None).await;
    let elsewhere =
        format!("[[record]]\nstreams = 'cam'\nto = '{}-new'\nkeep = '1s'", studio.folder);
    let narrowed = format!("[[record]]\nstreams = 'other'\nto = '{}'\nkeep = '1s'", studio.folder);
    for config in [&*elsewhere, &narrowed, ""] {
        studio.node.reload(&*studio.service, config);
        assert_eq!(studio.count_recordings().await, 1, "{config}");
        assert_eq!(studio.get("index.mp4", None).await, (200, file.clone()), "{config}");
    }
    let forget = format!("DELETE /api/v1/storages/{id}");
    assert_eq!(studio.node.send(OPERATOR, &forget, "").await.0, 204);
    assert_eq!(studio.node.send(OPERATOR, &forget, "").await.0, 404);
    assert_eq!((studio.count_recordings().await, studio.get("index.mp4", None).await.0), (0, 404));
    let Stored { archive, stream, .. } = &studio.stored;
    assert_eq!(archive.recordings(stream).await.unwrap(), [recording()]);
}

#[tokio::test]
async fn a_recording_that_ran_while_its_storage_changed_is_one() {
    let studio = Studio::start("", &[0, 1]).await;
    studio.until_remembered(1).await;
    let new = format!("{}-new", studio.folder);
    Stored::in_archive(Archive::open(&new, &[]).unwrap(), &[("video", &[400, 401])]).await;
    studio.node.reload(&*studio.service, &format!("[[record]]\nstreams = 'cam'\nto = '{new}'"));
    assert_eq!(studio.count_recordings().await, 1);
    let file = String::from_utf8_lossy(&studio.get("index.mp4", None).await.1).into_owned();
    assert!(file.contains("<video 1><video 400>") && file.ends_with("<video 401>"));
}

#[tokio::test]
async fn an_earlier_storage_that_fails_costs_only_its_own_recordings() {
    let Studio { stored: Stored { archive, stream, .. }, node: _node, .. } =
        Studio::start("", &[0]).await;
    let unused = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let options = [
        ("endpoint", &*format!("http://{unused}")),
        ("access_key_id", "a"),
        ("secret_access_key", "b"),
    ];
    let away = Archive::open("s3://old", &options.map(|(name, value)| (name.into(), value.into())));
    let both = archive.with_earlier(vec![Arc::new(away.unwrap())]);
    assert_eq!(both.recordings(&stream).await.unwrap(), [recording()]);
    assert!(both.summary(&stream, recording()).await.unwrap().is_some());
    let missing = both.get(&stream, recording(), "samples/none").await;
    assert!(matches!(missing, Err(crate::StorageError::NotFound)));
    let other = both.summary(&stream, crate::RecordingId::at(WallTime(1 << 40))).await;
    assert!(other.unwrap_err().to_string().contains("nothing listens"));
}

#[tokio::test]
async fn a_files_credentials_are_remembered_sealed() {
    let studio = Studio::start("", &[0]).await;
    studio.until_remembered(1).await;
    let view = studio.node.context.cluster.view().borrow().clone();
    let (_, json) = view.shared_below("storages/").next().unwrap();
    assert!(String::from_utf8_lossy(json).contains(r#""access":{"File":["#));
}

#[tokio::test]
async fn a_bucket_of_the_same_name_at_another_endpoint_is_another_storage() {
    const LISTING: &str = "<ListBucketResult><CommonPrefixes><Prefix>cam/-/19700101T000000.000Z/</Prefix>\
                           </CommonPrefixes></ListBucketResult>";
    let bucket = async || {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(
            axum::serve(listener, axum::Router::new().fallback(async || LISTING)).into_future(),
        );
        address
    };
    let studio = Studio::start("", &[0]).await;
    let (old, new) = (bucket().await, bucket().await);
    let mut names = Vec::new();
    for (count, address) in [(2, old), (3, new)] {
        studio.until_remembered(count - 1).await;
        let options =
            format!("['endpoint=http://{address}', 'access_key_id=a', 'secret_access_key=b']");
        studio.node.reload(
            &*studio.service,
            &format!("[[record]]\nstreams = 'cam'\nto = 's3://shows'\noptions = {options}"),
        );
        studio.node.send(OPERATOR, "GET /api/v1/recordings?stream=cam", "").await;
        studio.until_remembered(count).await;
        names = studio.service.0.archives.locations_of(&studio.stored.stream);
    }
    assert!(
        names[0] == "s3://shows" && names.contains(&format!("s3://shows at {old}")),
        "{names:?}"
    );
}
