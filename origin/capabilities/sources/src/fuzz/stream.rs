//! A stream without a node, into which readers push their frames.
#![allow(clippy::unwrap_used, reason = "for tests")]

use std::net::{Ipv4Addr, SocketAddr};

use headwater_live::clock::Clock;
use headwater_live::ingest::Publisher;
use headwater_live::ownership::Standalone;
use headwater_live::sessions::{Role, SessionHandle, SessionInfo, Sessions};
use headwater_live::streams::Streams;
use headwater_media::WallTime;
use headwater_media::upstream::NoUpstream;

/// The address of a peer to which nothing is sent.
pub(crate) const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

/// Runs `work` on a runtime that has no sockets.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(work)
}

/// Lets `publish` feed a new stream from the given time on, and returns the number of its frames.
pub(crate) fn count_frames(publish: impl FnOnce((Publisher, SessionHandle), WallTime)) -> usize {
    block_on(async {
        let clock = Clock::start();
        let streams = Streams::new(clock, Default::default(), Standalone::new(), NoUpstream);
        let stream = "source".parse().unwrap();
        let info = SessionInfo { role: Role::Publisher, protocol: "fuzz", stream, peer: PEER };
        let session = Sessions::new(clock, 1).open(info).unwrap();
        let publisher = streams.publish(&session.info().stream, &session).await.unwrap();
        let counters = session.counters().clone();
        publish((publisher, session), clock.now());
        counters.frames_in.load(std::sync::atomic::Ordering::Relaxed) as usize
    })
}
