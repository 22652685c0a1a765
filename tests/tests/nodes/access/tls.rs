//! HTTPS from certificate files, and HTTP/3.

use std::sync::Arc;

use bytes::{BufMut as _, Bytes};
use h3_quinn::quinn;
use headwater_tests::cluster::member::until;
use headwater_tests::conformance::client::Client;
use http::Request;

use crate::access::https::{self, DOMAIN, Https};
use crate::access::support::{self, Key, PLAYLIST, STREAM, json_of, metric};

#[tokio::test(flavor = "multi_thread")]
async fn changed_certificate_files_are_used_and_broken_ones_are_not() {
    let (mut nodes, address) = (support::nodes("files"), support::free_address(0));
    let config = https::config(nodes.folder(), address);
    nodes.members[0].configure(&config).unwrap();
    let missing = nodes.members[0].restart().await.unwrap_err().to_string();
    assert!(missing.contains("http.tls: cannot read") && missing.contains("cert.pem"), "{missing}");

    let first = https::write_certificate(nodes.folder());
    support::start(&mut nodes, &config).await;
    let node = &nodes.members[0];
    let mut connection = Https::connect(address, &first).await.unwrap();
    let plain = Client::new(format!("http://{address}")).get("/").await.unwrap();
    assert_eq!(json_of(&plain)["type"], "needs-https");

    std::fs::write(nodes.folder().join("cert.pem"), &first[..200]).unwrap();
    let message = "cannot reload the certificate; the old one stays in use";
    until("the node reports the file", || async { !node.logged(message).is_empty() })
        .await
        .unwrap();
    until("and counts it", || async {
        metric(node, "headwater_tls_reload_failures_total").await > 0.0
    })
    .await
    .unwrap();
    Https::connect(address, &first).await.unwrap();

    let second = https::write_certificate(nodes.folder());
    until("the new certificate is used", || async {
        Https::connect(address, &second).await.is_ok()
    })
    .await
    .unwrap();
    let response = connection.get("/healthz").await.unwrap();
    assert!(response.status() == 200 && !response.headers().contains_key("alt-svc"));
}

#[tokio::test(flavor = "multi_thread")]
async fn http3_is_advertised_and_serves_hls_and_whep() {
    let (mut nodes, key, address) =
        (support::nodes("http3"), Key::eddsa(), support::free_address(0));
    let root = https::write_certificate(nodes.folder());
    let config = format!("{}http3 = true\n{}", https::config(nodes.folder(), address), key.config);
    support::start(&mut nodes, &config).await;
    let _publishing = support::publish(&nodes.members[0], &key).await;
    let mut tcp = Https::connect(address, &root).await.unwrap();
    assert_eq!(
        tcp.get("/").await.unwrap().headers()["alt-svc"],
        format!("h3=\":{}\"; ma=3600", address.port())
    );

    let crypto =
        quinn::crypto::rustls::QuicClientConfig::try_from(https::trusting(&root, "h3")).unwrap();
    let endpoint = quinn::Endpoint::client(([127, 0, 0, 1], 0).into()).unwrap();
    let quic =
        endpoint.connect_with(quinn::ClientConfig::new(Arc::new(crypto)), address, DOMAIN).unwrap();
    let (mut driver, mut sender) =
        h3::client::new(h3_quinn::Connection::new(quic.await.unwrap())).await.unwrap();
    tokio::spawn(async move { driver.wait_idle().await });
    let mut send = async |path: &str, offer: Option<Bytes>| {
        let request = Request::builder().method(if offer.is_some() { "POST" } else { "GET" });
        let request = request
            .uri(format!("https://{DOMAIN}{path}"))
            .header("content-type", "application/sdp");
        let mut stream = sender.send_request(request.body(()).unwrap()).await.unwrap();
        if let Some(offer) = offer {
            stream.send_data(offer).await.unwrap();
        }
        stream.finish().await.unwrap();
        let (status, mut body) =
            (stream.recv_response().await.unwrap().status().as_u16(), Vec::new());
        while let Some(data) = stream.recv_data().await.unwrap() {
            body.put(data);
        }
        (status, body)
    };
    let (token, text) = (key.viewer("a"), |(_, body)| String::from_utf8(body).unwrap());
    assert_eq!(send(PLAYLIST, None).await.0, 401);
    let folder =
        support::video_folder(&text(send(&format!("{PLAYLIST}?token={token}"), None).await));
    let playlist = text(send(&format!("{folder}index.m3u8"), None).await);
    let part = format!("{folder}{}", support::next_part(&playlist).unwrap());
    assert_eq!(send(&part, None).await, (200, tcp.get(&part).await.unwrap().into_body().to_vec()));
    assert_eq!(
        send(&format!("/whep/{STREAM}?token={token}"), Some(support::play_offer())).await.0,
        201
    );
}
