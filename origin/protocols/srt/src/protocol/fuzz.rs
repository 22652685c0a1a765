//! Fuzz target: a caller that completes the handshake, then sends arbitrary datagrams.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use super::handshake::{
    CONCLUSION, DATAGRAM, FLAGS, HAS_REQUEST, HS_REQUEST, Handshake, INDUCTION, LIBRARY, VERSION,
    VERSION_LEGACY, capabilities, extend,
};
use super::packet::{Control, HANDSHAKE, HEADER_BYTES, Packet, parse};
use super::{ConnId, Event, Listener, Options};

const OPTIONS: Options = Options {
    latency: Duration::from_millis(20),
    passphrase: None,
    connections_max: 8,
    handshakes_per_second: 400,
    receive_packets: 64,
    send_packets: 64,
    peer_idle: Duration::from_secs(5),
    key_packets: 1 << 24,
};
const PEER: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 5_000);

/// Completes a handshake.
fn connect(listener: &mut Listener, now: Instant) -> Option<ConnId> {
    let mut handshake = Handshake {
        version: VERSION_LEGACY,
        extension: DATAGRAM,
        initial: 1,
        mtu: 1_500,
        window: 64,
        kind: INDUCTION,
        socket: 7,
        cookie: 0,
    };
    let call = Control::new(HANDSHAKE, 0, handshake.encode(PEER)).encode(0, 0);
    listener.handle_datagram(now, PEER, &call);
    let (_, answer) = listener.poll_transmit(now)?;
    let (_, Packet::Control(answer)) = parse(&answer)? else { return None };
    let (Handshake { cookie, .. }, _) = Handshake::parse(&answer.body)?;
    (handshake.version, handshake.extension) = (VERSION, HAS_REQUEST);
    (handshake.kind, handshake.cookie) = (CONCLUSION, cookie);
    let mut body = handshake.encode(PEER);
    extend(&mut body, HS_REQUEST, &capabilities(LIBRARY, FLAGS, 20, 20));
    listener.handle_datagram(now, PEER, &Control::new(HANDSHAKE, 0, body).encode(0, 0));
    let Some(Event::Connect { id, .. }) = listener.poll_event() else { return None };
    listener.accept(now, id).then_some(id)
}

/// Feeds datagrams to a listener. Each has a two-byte prefix: the delay in milliseconds (7 bits)
/// with a flag that addresses it to the connection, then its length.
pub fn fuzz_target(mut bytes: &[u8]) {
    #[allow(clippy::disallowed_methods, reason = "needs a start time")]
    let mut now = Instant::now();
    let mut listener = Listener::new(OPTIONS, now, [7; 32]);
    let id = connect(&mut listener, now);
    assert!(id.is_some(), "a valid caller is accepted");
    while let Some(([prefix, length], rest)) = bytes.split_first_chunk::<2>() {
        let (datagram, rest) = rest.split_at(rest.len().min(usize::from(*length)));
        bytes = rest;
        let mut datagram = datagram.to_vec();
        now += Duration::from_millis(u64::from(prefix >> 1));
        if let (1, Some(id), Some(target)) = (prefix & 1, id, datagram.get_mut(12..HEADER_BYTES)) {
            target.copy_from_slice(&id.0.to_be_bytes());
        }
        listener.handle_datagram(now, PEER, &datagram);
        listener.handle_timeout(now);
        while let Some(event) = listener.poll_event() {
            if let Event::Connect { id, .. } = event {
                listener.accept(now, id);
            }
        }
        if let Some(id) = id {
            // The connection may be closed or full.
            let _ = listener.send(now, id, bytes::Bytes::from_static(&[0x47; 188]));
        }
        let answers = std::iter::from_fn(|| listener.poll_transmit(now)).count();
        assert!(answers <= 1_000, "{answers} datagrams for one");
        assert!(listener.connections() <= OPTIONS.connections_max);
    }
}
