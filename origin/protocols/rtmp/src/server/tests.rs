use headwater_access::Access;
use headwater_live::clock::Clock;
use headwater_live::ownership::Standalone;
use headwater_live::sessions::Sessions;
use headwater_live::streams::{Policy, Streams, StreamsOptions};
use headwater_media::upstream::NoUpstream;
use headwater_media::{BroadcastState, StreamName, TrackName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::*;
use crate::reply::kind;
use crate::testing::{ClientBytes, Order, RECORDED, Responses};

/// Generous enough for a busy machine.
const TIMEOUT: Duration = Duration::from_secs(20);

struct Rig {
    address: SocketAddr,
    deps: RtmpDeps,
    shutdown: CancellationToken,
    running: JoinHandle<()>,
}

async fn rig(options: RtmpOptions, policy: Policy) -> Rig {
    let clock = Clock::start();
    let deps = RtmpDeps {
        access: Arc::new(Access::new(false)),
        sessions: Sessions::new(clock, 10),
        streams: Streams::new(
            clock,
            StreamsOptions { policy, ..StreamsOptions::default() },
            Standalone::new(),
            NoUpstream,
        ),
        clock,
    };
    let listen = SocketAddr::from(([127, 0, 0, 1], 0));
    let options = RtmpOptions { listen, ..options };
    let server = RtmpServer::bind(options, deps.clone()).await.unwrap();
    let address = server.local_addr().unwrap();
    let shutdown = CancellationToken::new();
    let running = tokio::spawn(server.run(shutdown.clone()));
    Rig { address, deps, shutdown, running }
}

async fn default_rig() -> Rig {
    rig(RtmpOptions::default(), Policy::Reject).await
}

struct Client {
    stream: TcpStream,
    responses: Responses,
    codes: Vec<String>,
}

impl Rig {
    async fn connect(&self, bytes: &[u8]) -> Client {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        Client { stream, responses: Responses::new(), codes: Vec::new() }
    }

    /// Connects a client and waits until it publishes `live/{key}`.
    async fn publish(&self, key: &str) -> Client {
        let bytes = ClientBytes::publishing("live", key, Order::ReleaseFirst).take();
        let mut client = self.connect(&bytes).await;
        client.until("NetStream.Publish.Start").await;
        client
    }

    fn sessions(&self) -> usize {
        self.deps.sessions.list().len()
    }
}

impl Client {
    /// Reads once. Returns false when the connection is closed.
    async fn read(&mut self) -> bool {
        let mut bytes = vec![0; 4_096];
        match timeout(TIMEOUT, self.stream.read(&mut bytes)).await.expect("an answer in time") {
            Ok(count @ 1..) => {
                self.codes.extend(self.responses.codes(&bytes[..count]));
                true
            }
            Ok(0) | Err(_) => false,
        }
    }

    async fn until(&mut self, code: &str) {
        while !self.codes.iter().any(|seen| seen == code) {
            assert!(self.read().await, "closed before {code}: {:?}", self.codes);
        }
    }

    /// The last code before the server closed the connection.
    async fn final_code(mut self) -> String {
        while self.read().await {}
        self.codes.pop().unwrap_or_default()
    }
}

#[tokio::test]
async fn a_recorded_publisher_reaches_the_bus_and_its_end_is_clean() {
    let rig = default_rig().await;
    let mut client = rig.connect(RECORDED).await;
    client.until("NetStream.Unpublish.Success").await;
    let name = StreamName::parse("live/cam").unwrap();
    let broadcast = rig.deps.streams.get(&name).unwrap();
    assert_eq!(broadcast.state(), BroadcastState::Waiting);
    for (track, frames) in [(TrackName::video(), 30), (TrackName::audio(), 87)] {
        let track = broadcast.track(&track).unwrap();
        let count: u32 = track.window().iter().map(|group| group.len()).sum();
        assert_eq!(count, frames, "{}", track.name());
    }
    assert_eq!(rig.sessions(), 0);
    let warnings = rig.deps.streams.snapshot(&name).unwrap().warnings;
    assert!(warnings.len() == 1 && warnings[0].contains("B-frames"), "{warnings:?}");
}

#[tokio::test]
async fn a_second_publisher_of_a_name_is_refused_and_the_first_continues() {
    let rig = default_rig().await;
    let mut first = rig.publish("cam").await;
    let bytes = ClientBytes::publishing("live", "cam", Order::CreateFirst).take();
    let second = rig.connect(&bytes).await;
    assert_eq!(second.final_code().await, "NetStream.Publish.BadName");
    let mut other = ClientBytes::default();
    other.command(1, "closeStream", &[]);
    first.stream.write_all(&other.take()).await.unwrap();
    first.until("NetStream.Unpublish.Success").await;
}

#[tokio::test]
async fn unsupported_codecs_are_reported_to_viewers_with_a_remedy() {
    let rig = default_rig().await;
    let mut client = rig.publish("old").await;
    let mut tags = ClientBytes::default();
    // ffmpeg's defaults: Sorenson H.263 and MP3.
    tags.message(kind::VIDEO, 1, 0, &[0x12, 0, 0, 0x84]);
    tags.message(kind::AUDIO, 1, 0, &[0x2f, 0xff, 0xfb]);
    tags.command(1, "closeStream", &[]);
    client.stream.write_all(&tags.take()).await.unwrap();
    client.until("NetStream.Unpublish.Success").await;
    let broadcast = rig.deps.streams.get(&StreamName::parse("live/old").unwrap()).unwrap();
    let why = broadcast.left_out().unwrap();
    for part in ["Sorenson", "-c:v libx264", "MP3", "-c:a aac"] {
        assert!(why.contains(part), "{why}");
    }
}

#[tokio::test]
async fn a_replaced_publisher_gets_a_status() {
    let rig = rig(RtmpOptions::default(), Policy::Replace).await;
    let first = rig.publish("cam").await;
    let _second = rig.publish("cam").await;
    assert_eq!(first.final_code().await, "NetStream.Publish.BadName");
    assert_eq!(rig.sessions(), 1);
}

#[tokio::test]
async fn a_kicked_publisher_gets_a_status_and_frees_its_name() {
    let rig = default_rig().await;
    let client = rig.publish("cam").await;
    assert!(rig.deps.sessions.kick(rig.deps.sessions.list()[0].id));
    assert_eq!(client.final_code().await, "NetStream.Publish.Denied");
    assert_eq!(rig.sessions(), 0);
    rig.publish("cam").await;
}

#[tokio::test]
async fn shutdown_ends_publishers_with_a_status_and_returns() {
    let rig = default_rig().await;
    let client = rig.publish("cam").await;
    let _idle = rig.connect(&[3]).await;
    rig.shutdown.cancel();
    assert_eq!(client.final_code().await, "NetStream.Unpublish.Success");
    timeout(TIMEOUT, rig.running).await.expect("run returns").unwrap();
    assert!(TcpStream::connect(rig.address).await.is_err(), "the port is closed");
}

#[tokio::test]
async fn a_full_node_refuses_with_a_status() {
    let rig = default_rig().await;
    let mut publishers = Vec::new();
    for n in 0..10 {
        publishers.push(rig.publish(&format!("cam{n}")).await);
    }
    let bytes = ClientBytes::publishing("live", "more", Order::CreateOnly).take();
    assert_eq!(rig.connect(&bytes).await.final_code().await, "NetStream.Publish.Failed");
}

#[tokio::test]
async fn silent_slow_and_half_open_clients_are_closed_in_time() {
    let short = Duration::from_millis(300);
    let options =
        RtmpOptions { handshake_timeout: short, idle_timeout: short, ..RtmpOptions::default() };
    let rig = rig(options, Policy::Reject).await;
    let silent = rig.connect(&[]).await;
    let half = rig.connect(&ClientBytes::new().take()[..1_000]).await;
    let idle = rig.publish("cam").await;
    let slow = tokio::spawn({
        let mut slow = rig.connect(&[3]).await;
        async move {
            // Trickling bytes does not extend the handshake timeout.
            while slow.stream.write_all(&[0]).await.is_ok() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        }
    });
    assert_eq!(silent.final_code().await, "");
    assert_eq!(half.final_code().await, "");
    assert_eq!(idle.final_code().await, "NetStream.Publish.Failed");
    timeout(TIMEOUT, slow).await.expect("closed").unwrap();
    assert_eq!(rig.sessions(), 0);
}

#[tokio::test]
async fn connections_beyond_the_limit_are_closed_and_the_rest_untouched() {
    let options = RtmpOptions { connections: 2, ..RtmpOptions::default() };
    let rig = rig(options, Policy::Reject).await;
    let first = rig.publish("a").await;
    let mut second = rig.publish("b").await;
    assert_eq!(rig.connect(&[]).await.final_code().await, "");
    drop(first);
    let bytes = ClientBytes::publishing("live", "c", Order::CreateOnly).take();
    let third = async {
        loop {
            let mut client = rig.connect(&bytes).await;
            if client.read().await {
                return client;
            }
        }
    };
    timeout(TIMEOUT, third).await.expect("a slot is free again");
    let mut bytes = ClientBytes::default();
    bytes.command(1, "closeStream", &[]);
    second.stream.write_all(&bytes.take()).await.unwrap();
    second.until("NetStream.Unpublish.Success").await;
}

#[tokio::test]
async fn an_encoder_evicts_an_idle_connection_when_all_slots_are_taken() {
    let (connections, handshake_timeout) = (8, TIMEOUT * 2);
    let options = RtmpOptions { connections, handshake_timeout, ..RtmpOptions::default() };
    let rig = rig(options, Policy::Reject).await;
    let mut silent = Vec::new();
    for _ in 0..connections {
        silent.push(rig.connect(&[3]).await);
    }
    let bytes = ClientBytes::publishing("live", "cam", Order::CreateOnly).take();
    let encoder = async {
        loop {
            let mut client = rig.connect(&bytes).await;
            if client.read().await {
                break client;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let mut encoder = timeout(TIMEOUT, encoder).await.expect("one of them is evicted");
    encoder.until("NetStream.Publish.Start").await;
    assert_eq!(rig.sessions(), 1);
}

#[tokio::test]
async fn hostile_clients_are_closed_without_affecting_others() {
    let options = RtmpOptions { message_bytes: 100_000, ..RtmpOptions::default() };
    let rig = rig(options, Policy::Reject).await;
    let mut bystander = rig.publish("bystander").await;

    let mut client = rig.publish("big").await;
    let mut bytes = ClientBytes::default();
    bytes.message(kind::VIDEO, 1, 0, &vec![0x17; 1_000_000]);
    client.stream.write_all(&bytes.take()).await.unwrap();
    assert_eq!(client.final_code().await, "NetStream.Publish.Failed");

    let mut client = rig.publish("bad-tags").await;
    let mut bytes = ClientBytes::default();
    (0..100).for_each(|_| bytes.message(kind::VIDEO, 1, 0, &[0x17, 9, 0, 0, 0]));
    client.stream.write_all(&bytes.take()).await.unwrap();
    assert_eq!(client.final_code().await, "NetStream.Publish.Failed");

    let http = rig.connect(b"GET / HTTP/1.1\r\nHost: x\r\n\r\n").await;
    assert_eq!(http.final_code().await, "");

    let mut bytes = ClientBytes::default();
    bytes.command(1, "closeStream", &[]);
    bystander.stream.write_all(&bytes.take()).await.unwrap();
    bystander.until("NetStream.Unpublish.Success").await;
}

#[tokio::test]
async fn frames_before_their_header_are_dropped_and_the_session_continues() {
    let rig = default_rig().await;
    let mut client = rig.publish("early").await;
    let mut bytes = ClientBytes::default();
    (0..200).for_each(|n| bytes.message(kind::AUDIO, 1, n * 21, &[0xaf, 1, 0x21, 0x10]));
    bytes.message(kind::AUDIO, 1, 4_200, &[0xaf, 0, 0x11, 0x90]);
    (200..300).for_each(|n| bytes.message(kind::AUDIO, 1, n * 21, &[0xaf, 1, 0x21, 0x10]));
    bytes.command(1, "closeStream", &[]);
    client.stream.write_all(&bytes.take()).await.unwrap();
    client.until("NetStream.Unpublish.Success").await;
    let broadcast = rig.deps.streams.get(&StreamName::parse("live/early").unwrap()).unwrap();
    let track = broadcast.track(&TrackName::audio()).unwrap();
    assert!(track.window().iter().map(|group| group.len()).sum::<u32>() > 50);
}

#[tokio::test]
async fn a_still_screen_without_audio_outlasts_the_idle_timeout() {
    let options =
        RtmpOptions { idle_timeout: Duration::from_millis(300), ..RtmpOptions::default() };
    let rig = rig(options, Policy::Reject).await;
    let (mut screen, mut bytes) = (rig.publish("screen").await, ClientBytes::default());
    let sps =
        b"\x67\x42\xc0\x1e\xda\x02\x80\xbf\xe5\xc0\x44\0\0\x03\0\x04\0\0\x03\0\xf0\x3c\x58\xba\x80";
    let header =
        [&b"\x17\0\0\0\0\x01\x42\xc0\x1e\xff\xe1\0\x19"[..], sps, b"\x01\0\x04\x68\xce\x0f\xc8"];
    bytes.message(kind::VIDEO, 1, 0, &header.concat());
    bytes.message(kind::VIDEO, 1, 0, b"\x17\x01\0\0\0\0\0\0\x04\x65\x88\x84\x3a");
    for n in 1..10 {
        bytes.message(kind::VIDEO, 1, n * 33, b"\x27\x01\0\0\0\0\0\0\x04\x41\x9a\x20\x26");
    }
    screen.stream.write_all(&bytes.take()).await.unwrap();
    // Each of these is silent for the timeout, and begins after the screen's last frame.
    for name in ["idle", "idle-too"] {
        assert_eq!(rig.publish(name).await.final_code().await, "NetStream.Publish.Failed");
    }
    bytes.command(1, "closeStream", &[]);
    screen.stream.write_all(&bytes.take()).await.unwrap();
    screen.until("NetStream.Unpublish.Success").await;
}
