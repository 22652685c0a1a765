//! The storages that the cluster remembers.

use std::net::TcpListener;
use std::sync::Arc;

use headwater_context::testing::OPERATOR;
use headwater_media::WallTime;

use super::Studio;
use crate::Archive;
use crate::examples::{Stored, recording};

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

#[tokio::test]
async fn a_storage_that_the_cluster_refuses_is_played_from_and_remembered_later() {
    let studio = Studio::start("", &[0]).await;
    studio.until_remembered(1).await;
    let cluster = &studio.node.context.cluster;
    let view = cluster.view().borrow().clone();
    let shard = format!("storages/{}", view.shared_below("storages/").next().unwrap().0);
    cluster.change_shared(&shard, |_| Some("of a later release".into())).await.unwrap();
    let rule = studio.service.0.archives.rule(&studio.stored.stream).unwrap();
    let error = studio.service.0.archives.storages.remember(&rule, false).await.unwrap_err();
    assert!(!error.is_temporary(), "{error}");
    studio.until_remembered(0).await;
    assert_eq!(studio.get("index.mp4", None).await.0, 200);
    cluster.change_shared(&shard, |_| None).await.unwrap();
    studio.until_remembered(1).await;
}

#[tokio::test]
async fn without_a_quorum_a_storage_is_neither_forgotten_nor_set_apart() {
    let studio = Studio::start("", &[0]).await;
    let listed = studio.until_remembered(1).await;
    studio.node.context.cluster.shutdown().await;
    let archives = &studio.service.0.archives;
    let (rule, known) = (archives.rule(&studio.stored.stream).unwrap(), archives.remembered());
    let forget = format!("DELETE /api/v1/storages/{}", known[0].id);
    assert_eq!(studio.node.send(OPERATOR, &forget, "").await.0, 503);
    assert!(archives.storages.set_apart(&known[0], "old").await.unwrap_err().is_temporary());
    assert!(archives.storages.remember(&rule, false).await.unwrap_err().is_temporary());
    assert_eq!(studio.until_remembered(1).await, listed);
    assert_eq!(studio.count_recordings().await, 1);
}
