//! Connections that another listener accepts: ICE over TCP, and the TURN server's side of them.

use std::net::SocketAddr;
use std::time::Duration;

use headwater_media::StreamName;
use headwater_sfu::{Gateway, PlayTracks, TcpSlots};
use str0m::RtcConfig;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

use crate::client::viewer::{RECEIVE, broadcast, media};
use crate::client::{Client, TIMEOUT, session, sfu};
use crate::source::{Source, h264};

/// A listener that gives each connection to the gateway, as TURN or as ICE.
async fn listen(gateway: Gateway, is_turn: bool) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (gateway, Some(admitted)) = (gateway.clone(), gateway.admit(&stream)) else {
                continue;
            };
            tokio::spawn(async move {
                match is_turn {
                    true => gateway.serve_turn(stream, admitted).await,
                    false => gateway.serve_ice(stream, admitted).await,
                }
            });
        }
    });
    address
}

/// Sends `bytes`, and returns what arrives until the server closes the connection.
async fn exchange(address: SocketAddr, bytes: &[u8]) -> Vec<u8> {
    let mut stream = TcpStream::connect(address).await.unwrap();
    stream.write_all(bytes).await.unwrap();
    let mut received = Vec::new();
    // A reset closes it too.
    let _ = tokio::time::timeout(TIMEOUT, stream.read_to_end(&mut received)).await.unwrap();
    received
}

#[tokio::test]
async fn a_connection_on_a_shared_port_reaches_the_worker_of_its_session() {
    let server = sfu(|config| config.workers = 3);
    let shared = listen(server.gateway(), false).await;
    let broadcast = broadcast();
    let mut video = Source::new(&broadcast, "video", h264(0));
    video.write(true);
    let mut workers = std::collections::HashSet::new();
    for n in 0..8 {
        let mut client = Client::tcp(RtcConfig::new(), shared).await;
        let (_, offer, pending) = client.offer(&RECEIVE[..1]);
        let tracks = PlayTracks { video: Some(video.track()), audio: None };
        let name = StreamName::parse(&format!("viewer-{n}")).unwrap();
        let answer = server.play(&offer.to_sdp_string(), session(n), &name, tracks).await.unwrap();
        let worker = server.session(session(n)).unwrap().worker;
        let own_port = format!(" {} typ host", server.addresses()[worker].port());
        client.answer(
            pending,
            &answer.sdp.replace(&own_port, &format!(" {} typ host", shared.port())),
        );
        client.run_until("a frame", |client| !media(client).is_empty()).await;
        workers.insert(worker);
    }
    assert!(workers.len() > 1);
    assert!(server.shutdown(TIMEOUT).await, "the gateway keeps no worker running");
}

#[tokio::test]
async fn connections_that_name_no_session_or_do_not_log_in_are_closed() {
    let server = sfu(|config| config.handshake_timeout = Duration::from_millis(300));
    let ice = listen(server.gateway(), false).await;
    for sent in [&b""[..], b"\0\x02hi", b"\xff\xff"] {
        assert_eq!(exchange(ice, sent).await, b"");
    }
    let turn = listen(server.gateway(), true).await;
    for sent in [&b""[..], b"\x80 not TURN", b"\0\x03\xff\xfc"] {
        assert_eq!(exchange(turn, sent).await, b"");
    }
    let allocate = [&b"\0\x03\0\0\x21\x12\xa4\x42"[..], &[7; 12]].concat();
    assert_eq!(exchange(turn, &allocate).await[..2], [1, 0x13], "an error response");
}

#[tokio::test]
async fn the_limit_on_tcp_connections_applies() {
    let server = sfu(|config| config.handshake_timeout = 2 * TIMEOUT);
    server.limit_tcp(|_| None::<TcpSlots>);
    assert_eq!(exchange(listen(server.gateway(), true).await, b"").await, b"");
}
