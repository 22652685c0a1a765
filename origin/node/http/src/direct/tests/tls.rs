//! The direct path and the handover to hyper inside TLS.

use std::io::ErrorKind;

use headwater_access::Access;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, ServerConfig};

use super::*;

/// A listener, and a client that has made its handshake and has a small receive buffer.
async fn connected(write_timeout: Duration) -> (Running, TlsStream<TcpStream>) {
    let made = rcgen::generate_simple_self_signed(["node".to_owned()]).unwrap();
    let (provider, mut roots) = (Arc::new(default_provider()), RootCertStore::empty());
    roots.add(made.cert.der().clone()).unwrap();
    let key = made.signing_key.serialize_der().try_into().unwrap();
    let server = ServerConfig::builder_with_provider(Arc::clone(&provider));
    let server = server.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
    let server = server.with_single_cert(vec![made.cert.der().clone()], key).unwrap();
    let client = ClientConfig::builder_with_provider(provider);
    let client = client.with_safe_default_protocol_versions().unwrap();
    let client = Arc::new(client.with_root_certificates(roots).with_no_client_auth());

    let (listen, long) = (SocketAddr::from(([127, 0, 0, 1], 0)), 2 * TIMEOUT);
    let options = HttpOptions {
        listen,
        connections: 10,
        header_timeout: long,
        write_timeout,
        idle_timeout: long,
    };
    let listener = HttpServer::bind(options).unwrap().with_tls(server.into(), Access::new(true));
    let running = Running::of(listener, long);
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_recv_buffer_size(64 << 10).unwrap();
    let tcp = socket.connect(running.address).await.unwrap();
    let stream = TlsConnector::from(client).connect("node".try_into().unwrap(), tcp).await;
    (running, stream.unwrap())
}

async fn send(client: &mut TlsStream<TcpStream>, input: &str) {
    client.write_all(input.as_bytes()).await.unwrap();
    client.flush().await.unwrap();
}

#[tokio::test]
async fn shared_and_own_responses_stay_in_order_across_the_handover() {
    let (running, mut client) = connected(TIMEOUT).await;
    send(&mut client, &["/hls/queued", "/hls/1", "/other", "/hls/2"].map(get).concat()).await;
    assert_eq!(running.give(1, &response("shared")).await, 1);
    let text = read_to(&mut client, "hyper /hls/2").await;
    let positions = ["\nsharedHTTP", "\n/hls/1HTTP", "\nhyper /otherHTTP"].map(|it| text.find(it));
    assert!(positions.is_sorted() && positions.iter().all(Option::is_some), "{text}");
}

#[tokio::test]
async fn responses_that_the_socket_takes_only_in_part_arrive_whole() {
    let (running, mut client) = connected(TIMEOUT).await;
    // TLS takes each of them at once, also the one with which the socket becomes full.
    let shared = serialize(&Reply::with_body(SEGMENT.slice(..60_000)));
    let mut unread = 0;
    loop {
        send(&mut client, &get("/hls/queued")).await;
        let (writer, ticket) = running.queued(1).await.remove(0);
        assert!(writer.send(ticket, &shared, Instant::now()));
        unread += 1;
        if writer.try_flush().is_err() {
            break;
        }
    }
    let mut received = vec![0; unread * shared.len()];
    tokio::time::timeout(TIMEOUT, client.read_exact(&mut received)).await.unwrap().unwrap();
    assert!(received.chunks(shared.len()).all(|one| one == shared));

    received.resize(serialize(&Reply::with_body(SEGMENT.clone())).len(), 0);
    send(&mut client, &get("/hls/segment")).await;
    tokio::time::timeout(TIMEOUT, client.read_exact(&mut received)).await.unwrap().unwrap();
    assert!(received.ends_with(&SEGMENT));
}

#[tokio::test]
async fn http2_sends_large_responses_to_a_small_buffer() {
    let (_running, client) = connected(TIMEOUT).await;
    let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(client));
    let (mut client, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    assert_eq!(fetch(&mut client, "/big").await.unwrap().len(), BIG_BYTES);
    let mut other = client.clone();
    let both = tokio::try_join!(fetch(&mut client, "/media"), fetch(&mut other, "/media"));
    assert!(both.unwrap() == (SEGMENT.clone(), SEGMENT.clone()));
}

#[tokio::test]
async fn a_drain_ends_both_paths_with_close_notify() {
    for path in ["/hls/1", "/other"] {
        let (running, mut client) = connected(TIMEOUT).await;
        send(&mut client, &get(path)).await;
        read_to(&mut client, path).await;
        running.drain.cancel();
        assert_eq!(client.read(&mut [0]).await.unwrap(), 0, "{path}");
    }
}

#[tokio::test]
async fn a_broken_record_gets_an_alert_and_a_disconnect_cancels_the_request() {
    for path in ["/hls/wait", "/wait"] {
        let (running, mut client) = connected(TIMEOUT).await;
        send(&mut client, &get(path)).await;
        running.until_waiting(1).await;
        let record = [&[23, 3, 3, 0, 20][..], &[0; 20]].concat();
        client.get_mut().0.write_all(&record).await.unwrap();
        let error = client.read(&mut [0]).await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{path}: {error}");

        let (running, mut client) = connected(TIMEOUT).await;
        send(&mut client, &get(path)).await;
        running.until_waiting(1).await;
        drop(client);
        running.until_waiting(0).await;
    }
}

#[tokio::test]
async fn a_client_that_reads_nothing_is_closed() {
    let (running, mut client) = connected(Duration::from_millis(100)).await;
    send(&mut client, &get("/hls/big")).await;
    client.read_u8().await.unwrap();
    running.drain.cancel();
    tokio::time::timeout(TIMEOUT, running.server).await.unwrap().unwrap();
}
