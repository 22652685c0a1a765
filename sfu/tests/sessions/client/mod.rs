//! A WebRTC test client: a second str0m instance on a loopback socket.

pub(crate) mod viewer;

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use headwater_media::{SessionId, StreamName};
use headwater_sfu::{Sfu, SfuConfig};
use str0m::change::{SdpAnswer, SdpOffer, SdpPendingOffer};
use str0m::format::{Codec, FormatParams};
use str0m::ice::StunMessage;
use str0m::media::{Direction, Frequency, MediaKind, Mid};
use str0m::net::{Protocol, Receive, TcpType};
use str0m::{Candidate, Event, Input, Output, Rtc, RtcConfig};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};

/// Timeout for events that must happen.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) fn session(n: u8) -> SessionId {
    SessionId::from_random([n; 16])
}

/// The stream name that test publishers use.
pub(crate) fn stream() -> StreamName {
    StreamName::parse("cam").unwrap()
}

/// An SFU on loopback with one worker.
pub(crate) fn sfu(change: impl FnOnce(&mut SfuConfig)) -> Sfu {
    let mut config =
        SfuConfig { listen: "127.0.0.1:0".parse().unwrap(), workers: 1, ..SfuConfig::default() };
    change(&mut config);
    Sfu::start(config).unwrap()
}

/// A client with H.264 and Opus, without RTX.
pub(crate) fn without_rtx() -> RtcConfig {
    let mut config = RtcConfig::new().clear_codecs().enable_opus(true, false);
    let format = FormatParams {
        packetization_mode: Some(1),
        profile_level_id: Some(0x42_e01f),
        ..FormatParams::default()
    };
    let clock = Frequency::NINETY_KHZ;
    config.codec_config().add_config(102.into(), None, Codec::H264, clock, None, format);
    config
}

/// A client whose Opus has RED, NACK, both or neither.
pub(crate) fn with_audio_repair(red: bool, nack: bool) -> RtcConfig {
    let mut config = RtcConfig::new().enable_opus(true, red);
    let opus = config.codec_config().iter_mut().filter(|it| it.spec().codec == Codec::Opus);
    opus.for_each(|opus| opus.set_fb_nack(nack));
    config
}

enum Link {
    Udp(UdpSocket),
    /// A connection and its partly received frame.
    Tcp(TcpStream, Vec<u8>),
}

impl Link {
    fn protocol(&self) -> Protocol {
        match self {
            Self::Udp(_) => Protocol::Udp,
            Self::Tcp(..) => Protocol::Tcp,
        }
    }

    async fn send(&mut self, data: &[u8], to: SocketAddr) {
        match self {
            Self::Udp(socket) => {
                socket.send_to(data, to).await.unwrap();
            }
            Self::Tcp(stream, _) => {
                let size = u16::try_from(data.len()).unwrap().to_be_bytes();
                stream.write_all(&[&size[..], data].concat()).await.unwrap();
            }
        }
    }

    /// The next datagram. Cancel-safe.
    async fn receive(&mut self) -> (Vec<u8>, SocketAddr) {
        match self {
            Self::Udp(socket) => {
                let mut buffer = vec![0; 2_000];
                let (size, source) = socket.recv_from(&mut buffer).await.unwrap();
                buffer.truncate(size);
                (buffer, source)
            }
            Self::Tcp(stream, partial) => loop {
                if let Some((size, rest)) = partial.split_first_chunk::<2>() {
                    let size = usize::from(u16::from_be_bytes(*size));
                    if let Some((frame, rest)) = rest.split_at_checked(size) {
                        let frame = frame.to_vec();
                        *partial = rest.to_vec();
                        return (frame, stream.peer_addr().unwrap());
                    }
                }
                if stream.read_buf(partial).await.unwrap() == 0 {
                    std::future::pending::<()>().await;
                }
            },
        }
    }
}

pub(crate) struct Client {
    pub(crate) rtc: Rtc,
    link: Link,
    address: SocketAddr,
    pub(crate) events: VecDeque<Event>,
    pub(crate) connected: bool,
    /// Sends from this socket but receives on the original one, like a spoofed source address.
    pub(crate) spoofed_source: Option<Arc<UdpSocket>>,
    /// Sends its checks from its own address even so.
    pub(crate) spoofs_no_checks: bool,
    /// Drops the checks that nominate a path.
    pub(crate) withholds_nomination: bool,
    /// Drops every nth received datagram; 0 drops none.
    pub(crate) drop_every: u32,
    received: u32,
    pub(crate) dropped: u32,
    /// Drops every nth sent datagram; 0 drops none.
    pub(crate) lose_every: u32,
    sent: u32,
    pub(crate) lost: u32,
}

impl Client {
    pub(crate) async fn new(config: RtcConfig) -> Self {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let candidate = Candidate::host(address, "udp").unwrap();
        Self::over(config, Link::Udp(socket), address, candidate)
    }

    /// A client that can only do ICE-TCP.
    pub(crate) async fn tcp(config: RtcConfig, server: SocketAddr) -> Self {
        let stream = TcpStream::connect(server).await.unwrap();
        let address = stream.local_addr().unwrap();
        let builder = Candidate::builder().tcp().host(address).tcptype(TcpType::Active);
        Self::over(config, Link::Tcp(stream, Vec::new()), address, builder.build().unwrap())
    }

    fn over(config: RtcConfig, link: Link, address: SocketAddr, candidate: Candidate) -> Self {
        let mut rtc = config.build(Instant::now());
        rtc.add_local_candidate(candidate);
        Self {
            rtc,
            link,
            address,
            events: VecDeque::new(),
            connected: false,
            spoofed_source: None,
            spoofs_no_checks: false,
            withholds_nomination: false,
            drop_every: 0,
            received: 0,
            dropped: 0,
            lose_every: 0,
            sent: 0,
            lost: 0,
        }
    }

    /// Sends an arbitrary datagram from this client's address.
    pub(crate) async fn forge(&mut self, datagram: &[u8], to: SocketAddr) {
        self.link.send(datagram, to).await;
    }

    /// Moves to another port, as after a NAT rebinding.
    pub(crate) async fn rebind(&mut self) {
        self.link = Link::Udp(UdpSocket::bind("127.0.0.1:0").await.unwrap());
    }

    /// An offer with the given m-lines.
    pub(crate) fn offer(
        &mut self,
        lines: &[(MediaKind, Direction)],
    ) -> (Vec<Mid>, SdpOffer, SdpPendingOffer) {
        let mut api = self.rtc.sdp_api();
        let mids = lines
            .iter()
            .map(|(kind, direction)| api.add_media(*kind, *direction, None, None, None))
            .collect();
        let (offer, pending) = api.apply().unwrap();
        (mids, offer, pending)
    }

    pub(crate) fn answer(&mut self, pending: SdpPendingOffer, answer: &str) {
        let answer = SdpAnswer::from_sdp_string(answer).unwrap();
        self.rtc.sdp_api().accept_answer(pending, answer).unwrap();
    }

    async fn drain(&mut self) -> Instant {
        loop {
            match self.rtc.poll_output().unwrap() {
                Output::Timeout(at) => return at,
                Output::Transmit(t) => {
                    let nominates =
                        || StunMessage::parse(&t.contents).is_ok_and(|it| it.use_candidate());
                    if self.withholds_nomination && nominates() {
                        continue;
                    }
                    self.sent += 1;
                    if self.lose_every > 0 && self.sent.is_multiple_of(self.lose_every) {
                        self.lost += 1;
                        continue;
                    }
                    let is_exempt =
                        self.spoofs_no_checks && StunMessage::parse(&t.contents).is_ok();
                    if let Some(spoofed_source) = &self.spoofed_source
                        && !is_exempt
                    {
                        spoofed_source.send_to(&t.contents, t.destination).await.unwrap();
                        continue;
                    }
                    self.link.send(&t.contents, t.destination).await;
                }
                Output::Event(event) => {
                    self.connected |= matches!(event, Event::Connected);
                    self.events.push_back(event);
                }
            }
        }
    }

    /// Runs for at most `span`, or until a datagram arrives.
    pub(crate) async fn step(&mut self, span: Duration) {
        let at = self.drain().await.min(Instant::now() + span);
        let received = tokio::time::timeout_at(at.into(), self.link.receive()).await;
        let now = Instant::now();
        if let Ok((datagram, source)) = received {
            self.received += 1;
            if self.connected
                && self.drop_every > 0
                && self.received.is_multiple_of(self.drop_every)
            {
                self.dropped += 1;
                return;
            }
            let receive =
                Receive::new(self.link.protocol(), source, self.address, &datagram).unwrap();
            // Responses to forged requests are rejected here.
            let _ = self.rtc.handle_input(Input::Receive(now, receive));
        } else {
            self.rtc.handle_input(Input::Timeout(now)).unwrap();
        }
        self.drain().await;
    }

    /// Runs until `done` returns true.
    pub(crate) async fn run_until(&mut self, what: &str, mut done: impl FnMut(&mut Self) -> bool) {
        let end = Instant::now() + TIMEOUT;
        while !done(self) {
            assert!(Instant::now() < end, "timed out waiting for: {what}");
            self.step(Duration::from_millis(5)).await;
        }
    }
}
