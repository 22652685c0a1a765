//! A loopback UDP proxy that drops, delays and reorders datagrams in both directions, from a seed.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use headwater_tests::random::Random;
use tokio::net::UdpSocket;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// The emulated link, the same in both directions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Link {
    pub(crate) seed: u64,
    /// Packet loss.
    pub(crate) loss_percent: usize,
    /// Minimum one-way delay.
    pub(crate) delay: Duration,
    /// Maximum extra delay, uniformly distributed.
    pub(crate) jitter: Duration,
}

impl Link {
    /// No loss and no delay.
    pub(crate) const PERFECT: Self =
        Self { seed: 1, loss_percent: 0, delay: Duration::ZERO, jitter: Duration::ZERO };
}

pub(crate) struct Proxy {
    pub(crate) address: SocketAddr,
    pub(crate) lost: Arc<AtomicU64>,
    pub(crate) passed: Arc<AtomicU64>,
}

impl Proxy {
    /// Proxies any number of clients to `server` until the runtime ends.
    pub(crate) async fn start(server: SocketAddr, link: Link) -> Self {
        Self::start_as(server, link, false).await
    }

    /// A lossless proxy that makes the server look like libsrt 1.2, so that newer clients fall back
    /// to that version's handshake (version 4).
    pub(crate) async fn start_old(server: SocketAddr) -> Self {
        Self::start_as(server, Link::PERFECT, true).await
    }

    async fn start_as(server: SocketAddr, link: Link, is_old: bool) -> Self {
        let front = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
        let address = front.local_addr().unwrap();
        let (lost, passed) = (Arc::new(AtomicU64::new(0)), Arc::new(AtomicU64::new(0)));
        let queue = spawn_link(link, Arc::clone(&lost), Arc::clone(&passed));
        tokio::spawn(async move {
            let mut backs: HashMap<SocketAddr, Arc<UdpSocket>> = HashMap::new();
            let mut buffer = [0; 2_048];
            loop {
                let (length, client) = front.recv_from(&mut buffer).await.unwrap();
                if let Entry::Vacant(entry) = backs.entry(client) {
                    let back = Arc::new(UdpSocket::bind("127.0.0.1:0").await.unwrap());
                    entry.insert(Arc::clone(&back));
                    let front = Arc::clone(&front);
                    tokio::spawn(forward_replies(back, front, client, queue.clone(), is_old));
                }
                let datagram = (Arc::clone(&backs[&client]), server, buffer[..length].to_vec());
                queue.send(datagram).unwrap();
            }
        });
        Self { address, lost, passed }
    }
}

type Datagram = (Arc<UdpSocket>, SocketAddr, Vec<u8>);

/// Forwards the server's datagrams to one client.
async fn forward_replies(
    back: Arc<UdpSocket>,
    front: Arc<UdpSocket>,
    client: SocketAddr,
    queue: mpsc::UnboundedSender<Datagram>,
    is_old: bool,
) {
    let mut buffer = [0; 2_048];
    loop {
        let (length, _) = back.recv_from(&mut buffer).await.unwrap();
        // Rewrite the version and socket type of an induction response.
        if is_old && buffer[..2] == [0x80, 0] && buffer[36..40] == [0, 0, 0, 1] {
            buffer[16..24].copy_from_slice(&[0, 0, 0, 4, 0, 0, 0, 2]);
        }
        queue.send((Arc::clone(&front), client, buffer[..length].to_vec())).unwrap();
    }
}

/// Spawns the task that drops or delays each datagram sent to the returned channel.
fn spawn_link(
    link: Link,
    lost: Arc<AtomicU64>,
    passed: Arc<AtomicU64>,
) -> mpsc::UnboundedSender<Datagram> {
    let (sender, mut datagrams) = mpsc::unbounded_channel::<Datagram>();
    tokio::spawn(async move {
        let mut random = Random(link.seed);
        let mut in_flight: BTreeMap<(Instant, u64), Datagram> = BTreeMap::new();
        let mut number = 0;
        loop {
            let next = in_flight.keys().next().map(|(at, _)| *at);
            let sleep = tokio::time::sleep_until(
                next.unwrap_or_else(|| Instant::now() + Duration::from_secs(60)),
            );
            tokio::select! {
                datagram = datagrams.recv() => {
                    let Some(datagram) = datagram else { return };
                    if random.below(100) < link.loss_percent {
                        lost.fetch_add(1, Ordering::Relaxed);
                        continue;
                    }
                    let jitter = link.jitter.as_micros() as usize;
                    let delay = link.delay + Duration::from_micros(random.below(jitter) as u64);
                    number += 1;
                    in_flight.insert((Instant::now() + delay, number), datagram);
                }
                () = sleep => {}
            }
            while let Some(entry) = in_flight.first_entry()
                && entry.key().0 <= Instant::now()
            {
                let (socket, to, bytes) = entry.remove();
                // The other side may have closed its port already.
                let _ = socket.send_to(&bytes, to).await;
                passed.fetch_add(1, Ordering::Relaxed);
            }
        }
    });
    sender
}
