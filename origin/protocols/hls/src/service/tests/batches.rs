//! Blocking requests that are queued and answered in batches.

use std::sync::Arc;

use tokio::io::AsyncReadExt as _;
use tokio::net::{TcpListener, TcpStream};

use super::*;
use crate::service::SharedWriter;

/// The client and server ends of a new connection.
async fn connected() -> (TcpStream, Arc<SharedWriter>, impl Sized) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (read, write) = listener.accept().await.unwrap().0.into_split();
    (client, Arc::new(SharedWriter::new(write)), read)
}

impl Server {
    /// Tries to queue a request.
    fn enqueue(&self, path: &str, writer: &Arc<SharedWriter>) -> Option<Duration> {
        let request = Request::builder().uri(path).body(()).unwrap();
        self.service.enqueue(&request, LOOPBACK, writer)
    }
}

async fn read_answer(client: &mut TcpStream) -> (String, Vec<u8>) {
    let mut all = Vec::new();
    loop {
        assert!(client.read_buf(&mut all).await.unwrap() > 0, "the response is truncated");
        let Some(at) = all.windows(4).position(|window| window == b"\r\n\r\n") else { continue };
        let head = String::from_utf8(all[..at].to_vec()).unwrap();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        if all.len() - at - 4 == length.unwrap().parse::<usize>().unwrap() {
            return (head, all.split_off(at + 4));
        }
    }
}

#[tokio::test]
async fn batched_responses_equal_regular_ones() {
    let (server, mut rig) = running().await;
    let playlist = "/hls/a/-/video/index.m3u8?_HLS_msn=3&_HLS_part=2";
    let delta = "/hls/a/-/video/index.m3u8?_HLS_msn=3&_HLS_part=2&_HLS_skip=YES";
    let (part, later) =
        ("/hls/a/-/video/3.2.m4s", "/hls/a/-/video/index.m3u8?_HLS_msn=4&_HLS_part=0");
    let mut waiting = Vec::new();
    for path in [playlist, playlist, delta, part, later] {
        let (client, writer, read) = connected().await;
        assert!(server.enqueue(path, &writer).is_some(), "{path}");
        waiting.push((path, client, writer, read));
    }
    for _ in 0..6 {
        rig.frame();
    }
    let (_, _client, _writer, _read) = waiting.pop().unwrap();
    for (path, mut client, _writer, _read) in waiting {
        let (head, body) = read_answer(&mut client).await;
        let regular = server.get(path).await;
        assert!(body == regular.body, "{path}");
        assert!(head.starts_with("HTTP/1.1 200 OK\r\n"), "{head}");
        for (name, value) in &regular.headers {
            let line = format!("{name}: {}", value.to_str().unwrap());
            assert!(head.lines().any(|known| known == line), "{path}: {line} is not in {head}");
        }
    }
}

#[tokio::test]
async fn only_blocking_part_and_playlist_requests_are_queued() {
    let (server, _rig) = running().await;
    let (_client, writer, _read) = connected().await;
    for path in [
        "/hls/a/-/video/index.m3u8",
        "/hls/a/-/video/index.m3u8?_HLS_msn=3&_HLS_part=1",
        "/hls/a/-/video/index.m3u8?_HLS_msn=9",
        "/hls/a/-/video/3.1.m4s",
        "/hls/a/-/video/3.m4s",
        "/hls/a/index.m3u8",
        "/hls/b/-/video/index.m3u8?_HLS_msn=3&_HLS_part=2",
    ] {
        assert!(server.enqueue(path, &writer).is_none(), "{path}");
    }
}

#[tokio::test]
async fn shutdown_releases_queued_requests_to_the_regular_handler() {
    let (server, _rig) = running().await;
    let next = "/hls/a/-/video/index.m3u8?_HLS_msn=3&_HLS_part=2";
    let (_client, writer, _read) = connected().await;
    assert!(server.enqueue(next, &writer).is_some());
    server.service.close();
    server.settle().await;
    assert!(writer.take_outcome().is_some(), "the wait has ended");
    assert!(server.enqueue(next, &writer).is_none(), "no new waits are accepted");
}
