//! One address floods a node with TLS handshakes and wrong tokens while others watch.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use headwater_tests::options::{is_strict, seconds_or};
use tokio::net::TcpSocket;
use tokio_rustls::rustls::ClientConfig;

use crate::access::https::{self, Https};
use crate::access::players::Players;
use crate::access::support::{self, Key, metric};

/// Far more than the connections and the limits' tables need.
const GROWTH_KIB_MAX: u64 = 64 << 10;

/// Connects from an address of its own, and sends `requests` wrong tokens for made-up streams.
async fn attempt(
    node: SocketAddr,
    config: &Arc<ClientConfig>,
    token: &str,
    requests: usize,
) -> anyhow::Result<()> {
    let socket = TcpSocket::new_v4()?;
    socket.set_zero_linger()?;
    socket.bind(([127, 0, 0, 9], 0).into())?;
    let port = socket.local_addr()?.port();
    let mut https = Https::over(socket.connect(node).await?, Arc::clone(config)).await?;
    for index in 0..requests {
        let response =
            https.get(&format!("/hls/made-up/{port}-{index}/index.m3u8?token={token}")).await?;
        assert!([401, 429].contains(&response.status().as_u16()), "{response:?}");
    }
    Ok(())
}

fn resident_kib(pid: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
    let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
    line.split_whitespace().nth(1).unwrap().parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_flood_from_one_address_harms_no_other_viewer() {
    let mut nodes = headwater_tests::cluster::member::Trio::new("access-flood", &[]).unwrap();
    let (key, address) = (Key::eddsa(), support::free_address(0));
    let root = https::write_certificate(nodes.folder());
    let config = https::config(nodes.folder(), address) + &key.config;
    support::start(&mut nodes, &config).await;
    let node = &nodes.members[0];
    let _publishing = support::publish(node, &key).await;
    let mut players = Players::default();
    for index in 0..10 {
        players.add(address, &root, &key.viewer(&index.to_string())).await;
    }
    players.assert_playing().await;
    players.report("before the flood");
    let before = resident_kib(node.pid().unwrap());

    let end = Instant::now() + Duration::from_secs(seconds_or(5).into());
    let flooders = [200, 200, 200, 200, 0, 0, 0, 0].map(|requests| {
        let (config, token) = (https::trusting(&root, "h2"), Key::eddsa().viewer("flood"));
        tokio::spawn(async move {
            let mut attempts = 0;
            while Instant::now() < end {
                // The node closes most connections at once.
                drop(attempt(address, &config, &token, requests).await);
                attempts += 1;
            }
            attempts
        })
    });
    let attempts: usize = join_all(flooders).await.into_iter().map(Result::unwrap).sum();
    let longest = players.report("during the flood");
    players.add(address, &root, &key.viewer("newcomer")).await;
    players.assert_playing().await;

    let limited = async |limit| {
        metric(node, &format!("headwater_access_limited_total{{limit=\"client_{limit}\"")).await
    };
    let (handshakes, refusals) = (limited("handshakes").await, limited("refusals").await);
    let after = resident_kib(node.pid().unwrap());
    println!(
        "{attempts} connections; over the limits: {handshakes} handshakes, {refusals} tokens; memory {before} KiB, then {after} KiB"
    );
    assert!(handshakes + refusals > 0.0);
    assert!(after < before + GROWTH_KIB_MAX);
    assert!(!is_strict() || longest < Duration::from_millis(600));
    assert_eq!(metric(node, "headwater_streams").await, 1.0);
}
