//! The server's answers to a client whose messages another project's STUN library writes and reads.

use std::time::Duration;

use rtc_stun::attributes::{ATTR_CHANNEL_NUMBER, ATTR_DATA, ATTR_LIFETIME, ATTR_NONCE, ATTR_REALM};
use rtc_stun::attributes::{
    ATTR_USERNAME, ATTR_XOR_PEER_ADDRESS, ATTR_XOR_RELAYED_ADDRESS, AttrType,
};
use rtc_stun::error_code::ErrorCodeAttribute;
use rtc_stun::message::{CLASS_INDICATION, CLASS_REQUEST, Getter as _, Message, MessageClass};
use rtc_stun::message::{METHOD_ALLOCATE, METHOD_CHANNEL_BIND, METHOD_CREATE_PERMISSION};
use rtc_stun::message::{METHOD_REFRESH, METHOD_SEND, MessageType, Method};
use rtc_stun::xoraddr::XorMappedAddress;

use super::login::sha1_hmac;
use super::*;

const WORKER: &str = "203.0.113.1:8189";
const SECOND_ADDRESS: &str = "198.51.100.1:8189";
const DAY: Duration = Duration::from_secs(86_400);

fn address(text: &str) -> SocketAddr {
    text.parse().unwrap()
}

fn server() -> Arc<TurnServer> {
    TurnServer::new([7; 32], vec![address(SECOND_ADDRESS), address(WORKER)])
}

fn message(method: Method, class: MessageClass, peer: Option<&str>) -> Message {
    let mut message = Message::new();
    message.new_transaction_id().unwrap();
    message.set_type(MessageType::new(method, class));
    message.write_header();
    if let Some(peer) = peer.map(address) {
        let peer = XorMappedAddress { ip: peer.ip(), port: peer.port() };
        peer.add_to_as(&mut message, ATTR_XOR_PEER_ADDRESS).unwrap();
    }
    message
}

fn parse(bytes: &[u8]) -> Message {
    let mut message = Message::new();
    message.unmarshal_binary(bytes).unwrap();
    message
}

fn address_in(message: &Message, attribute: AttrType) -> SocketAddr {
    let mut found = XorMappedAddress::default();
    found.get_from_as(message, attribute).unwrap();
    SocketAddr::new(found.ip, found.port)
}

struct Client {
    connection: TurnConnection,
    login: TurnLogin,
    challenge: Message,
    now: SystemTime,
}

impl Client {
    /// A client that has had its first request refused.
    fn new(server: &Arc<TurnServer>) -> Self {
        let (client, local) = (address("192.0.2.9:50000"), address(WORKER).ip());
        let mut connection = TurnConnection::new(Arc::clone(server), client, local, 5);
        let now = SystemTime::UNIX_EPOCH + 20_000 * DAY;
        let first = message(METHOD_ALLOCATE, CLASS_REQUEST, None);
        let Action::Reply(challenge) = connection.handle(&first.raw, now) else {
            panic!("no reply")
        };
        Self { connection, login: server.login("ann", now), challenge: parse(&challenge), now }
    }

    fn allocated() -> Self {
        let mut client = Self::new(&server());
        client.request(METHOD_ALLOCATE, None, &[]).unwrap();
        client
    }

    /// Signs and sends a request. Returns the response, or its error code.
    fn request(
        &mut self,
        method: Method,
        peer: Option<&str>,
        more: &[(AttrType, [u8; 4])],
    ) -> Result<Message, u16> {
        use md5::Digest as _;
        let mut request = message(method, CLASS_REQUEST, peer);
        more.iter().for_each(|(attribute, value)| request.add(*attribute, value));
        let TurnLogin { username, password } = &self.login;
        request.add(ATTR_USERNAME, username.as_bytes());
        for attribute in [ATTR_REALM, ATTR_NONCE] {
            request.add(attribute, &self.challenge.get(attribute).unwrap());
        }
        let key = md5::Md5::digest(format!("{username}:headwater:{password}"));
        let mut raw = request.raw;
        let length = (raw.len() - 20 + 24) as u16;
        raw[2..4].copy_from_slice(&length.to_be_bytes());
        let integrity = sha1_hmac(&key, &[&raw]);
        raw.extend([0, 8, 0, 20].into_iter().chain(integrity));
        let Action::Reply(reply) = self.connection.handle(&raw, self.now) else {
            panic!("no reply")
        };
        assert_eq!(message_bytes(*reply.first_chunk().unwrap()), Some(reply.len()));
        let (response, mut error) = (parse(&reply), ErrorCodeAttribute::default());
        if error.get_from(&response).is_ok() { Err(error.code.0) } else { Ok(response) }
    }

    fn permit(&mut self, peer: &str) -> Option<u16> {
        self.request(METHOD_CREATE_PERMISSION, Some(peer), &[]).err()
    }

    fn bind(&mut self, channel: u8, peer: &str) -> Option<u16> {
        let number = [(ATTR_CHANNEL_NUMBER, [0x40, channel, 0, 0])];
        self.request(METHOD_CHANNEL_BIND, Some(peer), &number).err()
    }

    fn is_relayed(&mut self, peer: &str) -> bool {
        let mut indication = message(METHOD_SEND, CLASS_INDICATION, Some(peer));
        indication.add(ATTR_DATA, b"hello");
        matches!(self.connection.handle(&indication.raw, self.now), Action::Relay(_, b"hello"))
    }

    fn wrapped(&self, datagram: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        self.connection.wrap(datagram, &mut out);
        out
    }
}

#[test]
fn data_is_relayed_by_indications_and_then_on_a_channel() {
    let mut client = Client::new(&server());
    let allocated = client.request(METHOD_ALLOCATE, None, &[]).unwrap();
    let relayed = address_in(&allocated, ATTR_XOR_RELAYED_ADDRESS);
    assert_eq!(relayed.ip(), address(WORKER).ip());
    assert!(!client.is_relayed(WORKER), "it has no permission yet");
    assert_eq!(client.permit(WORKER), None);
    assert!(client.is_relayed(WORKER));
    let indication = parse(&client.wrapped(b"reply"));
    assert_eq!(address_in(&indication, ATTR_XOR_PEER_ADDRESS), address(WORKER));
    assert_eq!(indication.get(ATTR_DATA).unwrap(), b"reply");

    assert_eq!([client.bind(1, WORKER), client.bind(1, WORKER)], [None, None]);
    let framed = b"\x40\x01\x00\x05reply\0\0\0";
    assert_eq!(client.wrapped(b"reply"), framed);
    assert_eq!(message_bytes(*framed.first_chunk().unwrap()), Some(framed.len()));
    assert_eq!(client.connection.handle(framed, client.now), Action::Relay(relayed, b"reply"));
    for ignored in [&b"\x40\x02\x00\x01x\0\0\0"[..], b"\x40\x01\x00\x09short", b"\0\x03\0\0junk"] {
        assert_eq!(client.connection.handle(ignored, client.now), Action::Ignore);
    }
}

#[test]
fn nothing_is_relayed_to_another_address_or_port() {
    let mut client = Client::allocated();
    for other in ["203.0.113.2:8189", "[2001:db8::1]:8189"] {
        assert_eq!([client.permit(other), client.bind(1, other)], [Some(403); 2], "{other}");
        assert!(!client.is_relayed(other), "{other}");
    }
    let other_port = "203.0.113.1:22";
    assert_eq!([client.permit(other_port), client.bind(1, other_port)], [None, Some(403)]);
    assert!(!client.is_relayed(other_port));
}

#[test]
fn only_the_first_of_the_nodes_addresses_is_served() {
    let mut client = Client::allocated();
    assert_eq!([client.bind(1, WORKER), client.bind(2, SECOND_ADDRESS)], [None; 2]);
    assert_eq!([client.bind(1, SECOND_ADDRESS), client.bind(3, WORKER)], [Some(400); 2]);
    let relayed = [SECOND_ADDRESS, WORKER, SECOND_ADDRESS].map(|peer| client.is_relayed(peer));
    assert_eq!(relayed, [true, false, true]);
    assert_eq!(client.wrapped(b"")[..2], [0x40, 2]);
}

#[test]
fn a_login_must_be_right_and_recent_but_an_allocation_outlasts_it() {
    let server = server();
    let refusal = |change: &dyn Fn(&mut Client)| {
        let mut client = Client::new(&server);
        change(&mut client);
        client.request(METHOD_ALLOCATE, None, &[]).err()
    };
    assert_eq!(refusal(&|_| {}), None);
    assert_eq!(refusal(&|client| client.login.password.push('x')), Some(401));
    assert_eq!(refusal(&|client| client.login = TurnLogin::new(b"", "ann", client.now)), Some(401));
    assert_eq!(refusal(&|client| client.now += DAY), Some(401));

    let mut client = Client::allocated();
    client.now += 2 * DAY;
    assert!(client.request(METHOD_REFRESH, None, &[]).is_ok());
}

#[test]
fn a_connection_has_one_allocation_whose_address_is_its_own_until_it_ends() {
    let server = server();
    let mut clients = [Client::new(&server), Client::new(&server)];
    assert_eq!(clients[0].permit(WORKER), Some(437));
    let relayed = clients.each_mut().map(|client| {
        address_in(&client.request(METHOD_ALLOCATE, None, &[]).unwrap(), ATTR_XOR_RELAYED_ADDRESS)
    });
    assert_ne!(relayed[0], relayed[1]);
    let [mut first, second] = clients;
    assert_eq!(first.request(METHOD_ALLOCATE, None, &[]).err(), Some(437));
    first.request(METHOD_REFRESH, None, &[(ATTR_LIFETIME, [0; 4])]).unwrap();
    drop(second);
    assert!(!first.connection.is_allocated() && server.ports().used.is_empty());

    server.ports().used.extend(RELAYED_PORTS);
    assert_eq!(first.request(METHOD_ALLOCATE, None, &[]).err(), Some(508));
}
