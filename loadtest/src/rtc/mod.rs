//! A WebRTC peer: str0m with a socket of its own. Shared by WHIP publishers and WHEP viewers.
//!
//! str0m must be drained to its next timeout after every mutation. Within a batch of datagrams only
//! packets are drained, see [`Drain`].

pub(crate) mod socket;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use str0m::config::{CryptoProvider, DtlsCert};
use str0m::net::{Protocol, Receive};
use str0m::{Candidate, Event, IceConnectionState, Input, Output, Rtc, RtcConfig};

use self::socket::{BatchSocket, Outbox};
use crate::process::name_own_limit;

/// Maximum time from the SDP answer to a completed DTLS handshake.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

/// State shared by all peers: creating a certificate for each would cost more than its connection.
#[derive(Clone)]
pub(crate) struct Engine {
    crypto: Arc<CryptoProvider>,
    certificate: DtlsCert,
}

impl Engine {
    /// # Errors
    /// No certificate can be created.
    pub(crate) fn new() -> anyhow::Result<Self> {
        let crypto = Arc::new(str0m::crypto::from_feature_flags());
        let certificate = crypto.dtls_provider.generate_certificate();
        let certificate = certificate.ok_or_else(|| anyhow::anyhow!("no DTLS certificate"))?;
        Ok(Self { crypto, certificate })
    }

    /// The configuration for H.264 and Opus.
    pub(crate) fn config(&self) -> RtcConfig {
        RtcConfig::new()
            .set_crypto_provider(Arc::clone(&self.crypto))
            .set_dtls_cert(self.certificate.clone())
            .clear_codecs()
            .enable_h264(true)
            .enable_opus(true, false)
    }
}

/// State of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ConnectionState {
    /// ICE or DTLS is not complete.
    Connecting,
    /// Media flows.
    Connected,
    /// The other side closed it, or it timed out.
    Lost,
}

/// Receives a peer's packets and events.
pub(crate) trait Handler {
    /// Called for each datagram before the engine sees it, with the Unix time at which the kernel
    /// received it. Returning false drops it.
    fn admits(&mut self, datagram: &[u8], arrived: Option<Duration>) -> bool {
        let _ = (datagram, arrived);
        true
    }
    /// Called for each event of the engine.
    fn event(&mut self, rtc: &mut Rtc, event: Event);
}

/// A peer and its socket.
pub(crate) struct Peer {
    pub(crate) rtc: Rtc,
    pub(crate) state: ConnectionState,
    /// When the engine needs to be called next.
    pub(crate) deadline: Instant,
    socket: BatchSocket,
    outbox: Outbox,
}

impl Peer {
    /// Creates a peer with a socket on this address.
    ///
    /// # Errors
    /// No socket is left.
    pub(crate) fn new(config: RtcConfig, local: SocketAddr, now: Instant) -> anyhow::Result<Self> {
        let socket = BatchSocket::bind(local).map_err(|error| name_own_limit(error.into()))?;
        let mut rtc = config.build(now);
        rtc.add_local_candidate(Candidate::host(socket.local(), "udp")?);
        let (state, outbox) = (ConnectionState::Connecting, Outbox::default());
        Ok(Self { rtc, socket, outbox, state, deadline: now })
    }

    /// Resolves when there is something to read.
    pub(crate) async fn readable(&self) {
        self.socket.readable().await;
    }

    /// Passes received datagrams to the engine, a few batches at most. Returns whether there were
    /// any.
    pub(crate) fn read(&mut self, now: Instant, handler: &mut impl Handler) -> bool {
        let Self { rtc, state, deadline, socket, outbox } = self;
        let local = socket.local();
        let any = socket.read(|meta, datagram| {
            if !handler.admits(datagram, meta.timestamp) {
                return;
            }
            let Ok(receive) = Receive::new(Protocol::Udp, meta.addr, local, datagram) else {
                return;
            };
            // One bad packet must not end the session; a failed engine shows in `drain`.
            let _ = rtc.handle_input(Input::Receive(now, receive));
            drain(rtc, state, deadline, outbox, handler, Drain::Packet);
        });
        if any {
            drain(rtc, state, deadline, outbox, handler, Drain::Empty);
        }
        any
    }

    /// Runs the engine's timers. Also call this after writing to it.
    pub(crate) fn tick(&mut self, now: Instant, handler: &mut impl Handler) {
        let Self { rtc, state, deadline, outbox, .. } = self;
        let _ = rtc.handle_input(Input::Timeout(now));
        drain(rtc, state, deadline, outbox, handler, Drain::Empty);
    }

    /// Sends the queued datagrams. Call this before each wait.
    pub(crate) fn flush(&mut self) {
        self.outbox.flush(&self.socket);
    }
}

/// How far to drain the engine's output.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Drain {
    /// Completely: required before any call other than passing in the next datagram.
    Empty,
    /// Up to the RTP packet in the last datagram. The engine holds only one, which the next
    /// datagram would replace. Other output can wait until the batch has been read; polling for it
    /// after every packet would be a good part of a packet's cost.
    Packet,
}

/// Drains the engine's output.
fn drain(
    rtc: &mut Rtc,
    state: &mut ConnectionState,
    deadline: &mut Instant,
    outbox: &mut Outbox,
    handler: &mut impl Handler,
    extent: Drain,
) {
    loop {
        match rtc.poll_output() {
            Ok(Output::Timeout(at)) => {
                *deadline = at;
                break;
            }
            Ok(Output::Transmit(transmit)) => {
                outbox.queue(transmit.destination, &transmit.contents);
            }
            Ok(Output::Event(event)) => {
                match &event {
                    Event::Connected => *state = ConnectionState::Connected,
                    Event::Closed
                    | Event::IceConnectionStateChange(IceConnectionState::Disconnected) => {
                        *state = ConnectionState::Lost;
                    }
                    _ => {}
                }
                let packet = matches!(event, Event::RtpPacket(_));
                handler.event(rtc, event);
                if packet && extent == Drain::Packet {
                    return;
                }
            }
            Err(_) => {
                *state = ConnectionState::Lost;
                break;
            }
        }
    }
    if !rtc.is_alive() {
        *state = ConnectionState::Lost;
    }
}
