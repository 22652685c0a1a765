//! The node's own requests, to a server that gives one fixed answer.

use std::net::SocketAddr;

use bytes::Bytes;
use http::{Request, Response};
use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use super::*;
use crate::HttpsClient;

/// Answers one request and hangs up. The task returns the request's head.
async fn serve(answer: impl Into<String>) -> (SocketAddr, JoinHandle<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let answer = answer.into();
    let task = tokio::spawn(async move {
        let mut socket = BufReader::new(listener.accept().await.unwrap().0);
        let mut head = String::new();
        while socket.read_line(&mut head).await.unwrap() > "\r\n".len() {}
        // The client may hang up first.
        socket.write_all(answer.as_bytes()).await.ok();
        head
    });
    (address, task)
}

async fn get(url: &str) -> anyhow::Result<Response<Bytes>> {
    let client = HttpsClient::with_config(client_trusting(RootCertStore::empty()));
    client.send(Request::get(url).body(Bytes::new()).unwrap()).await
}

#[tokio::test]
async fn a_login_in_the_url_is_sent_only_as_a_header() {
    let (address, request) = serve("HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\nok").await;
    let response = get(&format!("http://ann:p%40ss@{address}/hook?a=1")).await.unwrap();
    assert_eq!(response.body(), "ok");
    let head = request.await.unwrap();
    assert!(head.starts_with("GET /hook?a=1 HTTP/1.1\r\n"), "{head}");
    assert!(head.contains(&format!("host: {address}\r\n")), "{head}");
    // `ann:p@ss`
    assert!(head.contains("authorization: Basic YW5uOnBAc3M=\r\n"), "{head}");
}

#[tokio::test]
async fn a_redirect_is_returned_and_not_followed() {
    let (address, _) = serve("HTTP/1.1 307 Moved\r\nlocation: /other\r\n\r\n").await;
    assert_eq!(get(&format!("http://{address}/")).await.unwrap().status(), 307);
}

#[tokio::test]
async fn a_missing_cut_or_huge_response_is_an_error_without_the_url() {
    let huge = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(300_000));
    for answer in ["", "SSH-2.0\r\n", "HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\ncut", &huge] {
        let (address, _) = serve(answer).await;
        let error = get(&format!("http://ann:hidden@{address}/hidden")).await.unwrap_err();
        assert!(!format!("{error:#}").contains("hidden"), "{error:#}");
    }
}
