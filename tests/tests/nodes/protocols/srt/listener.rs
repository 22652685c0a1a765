//! An in-process SRT listener.

use std::net::SocketAddr;

use headwater::ownership::alone::{self, Alone};
use headwater_access::Access;
use headwater_live::clock::Clock;
use headwater_live::sessions::Sessions;
use headwater_live::streams::{Streams, StreamsOptions};
use headwater_media::{Broadcast, StreamName};
use headwater_srt::{SrtDeps, SrtOptions, SrtServer};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

use crate::protocols::support::TIMEOUT;

pub(crate) struct Listener {
    pub(crate) address: SocketAddr,
    pub(crate) streams: Streams,
    pub(crate) sessions: Sessions,
    shutdown: CancellationToken,
    server: JoinHandle<std::io::Result<()>>,
}

impl Listener {
    pub(crate) fn start(passphrase: Option<&str>) -> Self {
        let passphrase = passphrase.map(str::to_owned);
        Self::start_with(SrtOptions { passphrase, ..SrtOptions::default() })
    }

    /// Starts a listener with these options on a free loopback port.
    pub(crate) fn start_with(options: SrtOptions) -> Self {
        // RUST_LOG shows the listener's log for a failing test.
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        // Another test in this process may have installed it already.
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
        let clock = Clock::start();
        let sessions = Sessions::new(clock, 100);
        let streams = Streams::new(clock, StreamsOptions::default(), Alone::new(), alone::pulls());
        let access = Access::new(false);
        let options = SrtOptions { listen: "127.0.0.1:0".parse().unwrap(), ..options };
        let deps = SrtDeps { clock, access, sessions: sessions.clone(), streams: streams.clone() };
        let server = SrtServer::bind(options, deps).unwrap();
        let address = server.local_addr();
        let shutdown = CancellationToken::new();
        let server = tokio::spawn(server.run(shutdown.clone()));
        Self { address, streams, sessions, shutdown, server }
    }

    /// URL at which ffmpeg reaches the listener, or a proxy in front of it.
    pub(crate) fn url(address: SocketAddr, stream_id: &str, options: &str) -> String {
        format!("srt://{address}?streamid={stream_id}&pkt_size=1316{options}")
    }

    pub(crate) async fn broadcast(&self, name: &str) -> Broadcast {
        let name = StreamName::parse(name).unwrap();
        self.streams.wait(&name, TIMEOUT).await.expect("the stream goes live")
    }

    pub(crate) async fn stop(self) {
        self.shutdown.cancel();
        tokio::time::timeout(TIMEOUT, self.server).await.unwrap().unwrap().unwrap();
    }
}
