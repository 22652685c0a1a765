//! Sources that are down, silent, or not what their URL says.

use std::iter::successors;

use futures_util::future::join_all;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpSocket};

use super::Puller;
use super::camera::{Camera, Request, VIDEO};
use crate::remotes::{Denied, RETRY_FIRST, longer_pause};

/// The address of a server that gives every request this answer; with `None`, none.
async fn server(answer: Option<String>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            let answer = answer.clone().unwrap_or_default();
            tokio::spawn(async move {
                while socket.read(&mut [0; 4_096]).await.ok()? > 0 {
                    socket.write_all(answer.as_bytes()).await.ok()?;
                }
                Some(())
            });
        }
    });
    address
}

async fn web_server(status: &str, body: &str) -> String {
    server(Some(format!("HTTP/1.1 {status}\r\nContent-Length: {}\r\n\r\n{body}", body.len()))).await
}

/// Pulls from all at once: a scheme, an address, and words of the problem.
async fn expect_problems(cases: &[(&str, &str, &str)]) {
    let expect = async |(scheme, address, words): &(&str, &str, &str)| {
        let puller =
            Puller::start(&format!("{scheme}://ann:hidden-word@{address}/live/hidden-key")).await;
        assert_ne!(puller.expect_problem(words).await["state"], "connected");
    };
    join_all(cases.iter().map(expect)).await;
}

#[tokio::test]
async fn a_port_that_is_closed_or_has_another_protocol_is_named() {
    // Bound, so that no other test takes it.
    let unused = TcpSocket::new_v4().unwrap();
    unused.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let (closed, web) =
        (unused.local_addr().unwrap().to_string(), web_server("400 Bad Request", "").await);
    let camera = server(Some("RTSP/1.0 400 Bad Request\r\n\r\n".into())).await;
    expect_problems(&[
        ("rtsp", &closed, "nothing listens"),
        ("rtmp", &closed, "nothing listens"),
        ("http", &closed, "nothing listens"),
        ("whep", &closed, "nothing listens"),
        ("rtsp", &web, "does not speak RTSP"),
        ("rtmp", &web, "does not speak RTMP"),
        ("rtsps", &web, "does not speak TLS"),
        ("https", &web, "does not speak TLS"),
        ("http", &camera, "does not speak HTTP"),
        ("whep", &web, "may need other codecs"),
    ])
    .await;
}

#[tokio::test]
async fn a_server_that_is_silent_is_named() {
    let silent = server(None).await;
    let stalled = server(Some("HTTP/1.1 200 OK\r\nContent-Length: 99\r\n\r\n#EXTM3U".into())).await;
    let stops =
        Camera { packets: |number, packets| packets.retain(|_| number < 5), ..Camera::default() };
    expect_problems(&[
        ("rtsp", &silent, "does not answer"),
        ("rtmp", &silent, "does not answer"),
        ("http", &silent, "does not answer"),
        ("rtmps", &silent, "gets no answer"),
        ("http", &stalled, "stopped sending"),
        ("rtsp", &stops.listen().await.address.to_string(), "camera has stopped sending"),
    ])
    .await;
}

#[tokio::test]
async fn what_a_web_server_gives_instead_of_a_stream_is_named() {
    let drm = "#EXTM3U\n#EXT-X-KEY:METHOD=SAMPLE-AES,URI=\"skd://1\"\n#EXTINF:2,\n1.ts\n";
    expect_problems(&[
        ("http", &web_server("401 Unauthorized", "").await, "refuses the credentials"),
        ("http", &web_server("404 Not Found", "").await, "does not have this URL"),
        ("http", &web_server("302 Found\r\nLocation: /again", "").await, "in a cycle"),
        ("http", &web_server("200 OK", "<html>Log in</html>").await, "a web page"),
        ("http", &web_server("200 OK", "<?xml?><MPD>").await, "a DASH manifest"),
        (
            "http",
            &web_server("200 OK", "#EXTM3U\n#EXTINF:-1,News\nnews.m3u8\n").await,
            "list of channels",
        ),
        ("http", &web_server("200 OK", drm).await, "DRM"),
        (
            "http",
            &web_server("200 OK", "#EXTM3U\n#EXTINF:2,\n1.ts\n#EXT-X-ENDLIST\n").await,
            "a segment is neither",
        ),
    ])
    .await;
}

#[tokio::test]
async fn a_cameras_refusals_are_named() {
    let address = async |camera: Camera| camera.listen().await.address.to_string();
    let answering =
        |answer: fn(&Request, &mut String)| address(Camera { answer, ..Camera::default() });
    let jpeg = Camera { media: VIDEO.replace("H264", "JPEG").into(), ..Camera::default() };
    let login =
        answering(|_, head| *head = "401 No\r\nWWW-Authenticate: Basic realm=\"a\"\r\n".into());
    expect_problems(&[
        ("rtsp", &login.await, "refuses the user or the password"),
        ("rtsp", &answering(|_, head| *head = "401 No\r\n".into()).await, "refuses the user"),
        (
            "rtsp",
            &answering(|_, head| *head = "453 Not Enough Bandwidth\r\n".into()).await,
            "too many clients",
        ),
        (
            "rtsp",
            &answering(|_, head| *head = "302 Found\r\nLocation: /again\r\n".into()).await,
            "in a cycle",
        ),
        ("rtsp", &address(jpeg).await, "it is JPEG: set it to H.264 or H.265"),
    ])
    .await;
}

#[test]
fn a_refused_login_is_retried_too_rarely_to_lock_the_account() {
    let seconds = |error: anyhow::Error| {
        let pauses = successors(Some(RETRY_FIRST), |pause| Some(longer_pause(*pause, &error)));
        pauses.skip(1).take(4).map(|pause| pause.as_secs()).collect::<Vec<_>>()
    };
    assert_eq!(seconds(Denied("no".into()).into()), [5, 30, 30, 30]);
    assert_eq!(seconds(anyhow::anyhow!("down")), [1, 2, 4, 5]);
}
